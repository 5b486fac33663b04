//! [`Device`]: a small file system that can be filled up.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Less than the log alone would take with default sizes: the store has to make do with it.
const SIZE: &str = "size=320m";
const BLOCK: usize = 64 << 10;

/// A file system in memory, mounted on a directory of its own; without the right to mount, a plain
/// directory. It goes away at the end.
pub(crate) struct Device {
    directory: PathBuf,
    is_mounted: bool,
}

impl Device {
    #[expect(clippy::disallowed_methods, reason = "a real device for a real process")]
    pub(crate) fn mount(number: u64) -> Self {
        let name = format!("ferrokit-hardship-{}-{number}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&directory).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", SIZE, "tmpfs"])
            .arg(&directory)
            .status();
        let is_mounted = mounted.is_ok_and(|status| status.success());
        if !is_mounted {
            ferrokit_testing::skip("no device fills up, since mounting one needs root");
        }
        Self { directory, is_mounted }
    }

    /// Whether it can be filled up.
    pub(crate) fn is_real(&self) -> bool {
        self.is_mounted
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn data_directory(&self) -> String {
        self.directory.join("data").display().to_string()
    }

    /// Takes all the room that is left.
    pub(crate) fn fill(&self) {
        let ballast = self.directory.join("ballast");
        let mut file = File::options().create(true).append(true).open(ballast).unwrap();
        for block in [BLOCK, 4096] {
            while file.write_all(&vec![0; block]).is_ok() {}
        }
    }

    pub(crate) fn make_room(&self) {
        #[expect(clippy::disallowed_methods, reason = "a real device for a real process")]
        std::fs::remove_file(self.directory.join("ballast")).unwrap();
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        if self.is_mounted {
            // Lazily: a server that is still ending holds files there.
            let _ = Command::new("umount").arg("--lazy").arg(&self.directory).status();
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
