//! Memory and processor time of the process on macOS, which has no `/proc`.

use super::{ProcessMemory, ProcessTime, portable};

impl ProcessMemory {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        // SAFETY: the struct has only integers, so zeros are valid. It is the one that this flavour
        // fills; a later flavour would write beyond it.
        let info = unsafe {
            let mut info: libc::rusage_info_v0 = std::mem::zeroed();
            libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V0, (&raw mut info).cast());
            info
        };
        let resident_bytes = info.ri_resident_size;
        // macOS counts this in bytes, and not in KiB.
        let peak_bytes = portable::usage(libc::RUSAGE_SELF).ru_maxrss.unsigned_abs();
        Self {
            resident_bytes,
            // The footprint leaves files out, but includes compressed pages.
            anonymous_bytes: info.ri_phys_footprint.min(resident_bytes),
            peak_bytes: peak_bytes.max(resident_bytes),
        }
    }
}

impl ProcessTime {
    /// The current values; zeros if the system does not tell.
    pub(crate) fn now() -> Self {
        portable::process_time()
    }

    /// Zeros, because `getrusage` does not tell the time of one thread.
    pub(crate) fn of_main_thread() -> Self {
        Self::default()
    }
}
