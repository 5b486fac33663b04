//! [`History`]: the file that keeps the typed lines, one to a line.

use std::fs::{File, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(super) const LINES_MAX: usize = 1000;
const LINE_BYTES_MAX: usize = 4096;
const FILE_BYTES_MAX: u64 = (LINES_MAX * (LINE_BYTES_MAX + 1)) as u64;
const OWNER_ONLY: u32 = 0o600;

/// Lines are appended at once, so several prompts can share the file, and a kill loses nothing.
pub(super) struct History(File);

impl History {
    /// `None` if the user wants no file.
    pub(super) fn path() -> Option<PathBuf> {
        match std::env::var_os("REDISCLI_HISTFILE").filter(|it| !it.is_empty()) {
            Some(path) if path == "/dev/null" => None,
            Some(path) => Some(path.into()),
            None => Some(std::env::home_dir()?.join(".ferrokit_history")),
        }
    }

    /// Also returns the latest lines, and removes older ones from the file.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Vec<String>)> {
        let mut file =
            File::options().read(true).append(true).create(true).mode(OWNER_ONLY).open(path)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::other("it is no regular file"));
        }
        file.set_permissions(Permissions::from_mode(OWNER_ONLY))?;
        let start = file.seek(SeekFrom::Start(metadata.len().saturating_sub(FILE_BYTES_MAX)))?;
        let mut bytes = Vec::new();
        (&file).take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        let whole_lines = text.lines().skip(usize::from(start > 0));
        let mut lines: Vec<_> = whole_lines.filter(|it| is_kept(it)).map(String::from).collect();
        let surplus = lines.drain(..lines.len().saturating_sub(LINES_MAX)).count();
        if surplus > 0 || start > 0 {
            file.set_len(0)?;
            file.write_all(lines.iter().flat_map(|it| [it, "\n"]).collect::<String>().as_bytes())?;
        }
        Ok((Self(file), lines))
    }

    pub(super) fn append(&mut self, line: &str) -> io::Result<()> {
        if is_kept(line) { self.0.write_all(format!("{line}\n").as_bytes()) } else { Ok(()) }
    }
}

/// The editor would print control characters as they are.
fn is_kept(line: &str) -> bool {
    line.len() <= LINE_BYTES_MAX && !line.contains(char::is_control)
}
