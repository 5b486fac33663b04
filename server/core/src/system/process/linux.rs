//! Memory and processor time of the process, from `/proc`.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{LazyLock, OnceLock};

use super::{ProcessMemory, ProcessTime};

impl ProcessMemory {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        static STATUS: ProcFile = ProcFile::new();
        let status = STATUS.read(|| "/proc/self/status".to_owned());
        let bytes = |field: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(field))?;
            line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
        };
        let resident_bytes = bytes("VmRSS:").unwrap_or(0);
        Self {
            resident_bytes,
            anonymous_bytes: bytes("RssAnon:").unwrap_or(0),
            peak_bytes: bytes("VmHWM:").unwrap_or(0).max(resident_bytes),
        }
    }
}

/// Memory of the machine at the first call; 0 if the system does not tell.
pub(crate) fn system_memory_bytes() -> u64 {
    static BYTES: LazyLock<Option<u64>> = LazyLock::new(ferrokit_service::memory::machine_bytes);
    BYTES.unwrap_or(0)
}

/// A file of `/proc` that stays open. Opening it takes longer than reading it, and would fail when
/// clients have taken all descriptors.
struct ProcFile(OnceLock<File>);

impl ProcFile {
    const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// The kernel writes the text anew for each read at its start. Empty if that fails.
    #[expect(clippy::disallowed_methods, reason = "a file of the kernel, and no stored data")]
    fn read(&self, path: impl FnOnce() -> String) -> String {
        let open = || File::open(path()).ok().map(|file| self.0.get_or_init(|| file));
        let Some(file) = self.0.get().or_else(open) else { return String::new() };
        let mut bytes = vec![0; 4096];
        loop {
            let len = file.read_at(&mut bytes, 0).unwrap_or(0);
            if len < bytes.len() {
                return String::from_utf8_lossy(&bytes[..len]).into_owned();
            }
            bytes.resize(2 * len, 0);
        }
    }
}

/// Ticks per second of the times in `/proc`: part of Linux' interface.
const TICKS_PER_SECOND: f64 = 100.0;

impl ProcessTime {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        static STAT: ProcFile = ProcFile::new();
        Self::parse(&STAT.read(|| "/proc/self/stat".to_owned()))
    }

    /// The time of the process' main thread.
    pub(crate) fn of_main_thread() -> Self {
        static STAT: ProcFile = ProcFile::new();
        Self::parse(&STAT.read(|| format!("/proc/self/task/{}/stat", std::process::id())))
    }

    fn parse(stat: &str) -> Self {
        // The name in parentheses may contain anything. Fields 3, 4 and so on follow it.
        let after_name = stat.rsplit_once(") ").map_or("", |(_, after)| after);
        let fields: Vec<&str> = after_name.split(' ').take(15).collect();
        let secs = |column: usize| {
            let ticks = fields.get(column).and_then(|field| field.parse::<f64>().ok());
            ticks.unwrap_or(0.0) / TICKS_PER_SECOND
        };
        Self {
            user_secs: secs(11),
            system_secs: secs(12),
            children_user_secs: secs(13),
            children_system_secs: secs(14),
        }
    }
}
