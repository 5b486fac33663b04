//! The time for which the system lets a thread run while others wait for its processor.
//!
//! From Linux 6.12 on, a thread may ask for short slices. It gets no other share of the time by that.

use std::io;
use std::time::Duration;

/// Sets the slice of this thread. `None` is the system's default.
///
/// # Errors
/// Those of the system, which may forbid the calls.
#[cfg(target_os = "linux")]
pub(crate) fn set(slice: Option<Duration>) -> io::Result<()> {
    const THIS_THREAD: libc::pid_t = 0;
    const SIZE: libc::c_uint = size_of::<libc::sched_attr>() as libc::c_uint;
    let checked = |result| if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
    // SAFETY: the struct has only integers, so zeros are valid.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes at most `SIZE` bytes, which the struct has.
    checked(unsafe {
        libc::syscall(libc::SYS_sched_getattr, THIS_THREAD, &raw mut attributes, SIZE, 0)
    })?;
    if attributes.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }
    // The threads that this one starts must not inherit the slice.
    attributes.sched_flags |= libc::SCHED_FLAG_RESET_ON_FORK as u64;
    attributes.sched_runtime = slice.unwrap_or_default().as_nanos() as u64;
    // SAFETY: the call reads as many bytes as the first one has written and noted in the struct.
    checked(unsafe {
        libc::syscall(libc::SYS_sched_setattr, THIS_THREAD, &raw const attributes, 0)
    })
}

/// Other systems have no such request.
#[cfg(not(target_os = "linux"))]
pub(crate) fn set(_: Option<Duration>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
