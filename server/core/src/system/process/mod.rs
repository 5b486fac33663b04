//! [`ProcessMemory`] and [`ProcessTime`]: memory and processor time of the process.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "a system call that rustix lacks")]
mod macos;
#[cfg(any(test, target_os = "macos"))]
#[expect(unsafe_code, reason = "system calls that rustix lacks")]
mod portable;

#[cfg(target_os = "linux")]
pub(crate) use linux::system_memory_bytes;
#[cfg(target_os = "macos")]
pub(crate) use portable::system_memory_bytes;

/// Memory of the process.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProcessMemory {
    pub(crate) resident_bytes: u64,
    /// The part of the resident bytes that belongs to no file.
    pub(crate) anonymous_bytes: u64,
    pub(crate) peak_bytes: u64,
}

/// Processor time of the process, in seconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProcessTime {
    pub(crate) system_secs: f64,
    pub(crate) user_secs: f64,
    pub(crate) children_system_secs: f64,
    pub(crate) children_user_secs: f64,
}
