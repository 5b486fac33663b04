//! Memory and processor time of the process, from `/proc`.

use std::fs::File;
use std::io::Read;
use std::sync::LazyLock;

use super::{ProcessMemory, ProcessTime};

impl ProcessMemory {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        let status = read_proc("/proc/self/status");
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

/// Empty if the file cannot be read. Its size shows as 0, so `fs::read_to_string` would begin with
/// 32 bytes, and take eight system calls.
#[expect(clippy::disallowed_methods, reason = "a file of the kernel, and no stored data")]
fn read_proc(path: &str) -> String {
    let mut text = String::with_capacity(4096);
    // Through `take`, the file is not asked for its size.
    let read = File::open(path).and_then(|file| file.take(u64::MAX).read_to_string(&mut text));
    read.map(|_| text).unwrap_or_default()
}

/// Ticks per second of the times in `/proc`: part of Linux' interface.
const TICKS_PER_SECOND: f64 = 100.0;

impl ProcessTime {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        Self::read("/proc/self/stat")
    }

    /// The time of the process' main thread.
    pub(crate) fn of_main_thread() -> Self {
        Self::read(&format!("/proc/self/task/{}/stat", std::process::id()))
    }

    fn read(path: &str) -> Self {
        let stat = read_proc(path);
        // The name in parentheses may contain anything. Fields 3, 4 and so on follow it.
        let after_name = stat.rsplit_once(") ").map_or("", |(_, after)| after);
        let fields: Vec<&str> = after_name.split_whitespace().collect();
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
