//! Memory and processor time of the process, from `/proc`.

use super::{ProcessMemory, ProcessTime};

impl ProcessMemory {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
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

/// Memory of the machine; 0 if the system does not tell.
pub(crate) fn system_memory_bytes() -> u64 {
    ferrokit_service::memory::machine_bytes().unwrap_or(0)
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
        let stat = std::fs::read_to_string(path).unwrap_or_default();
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
