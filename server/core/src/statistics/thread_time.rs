//! [`thread_time`]: the processor time of a thread, which other load on the machine does not add to.

use std::time::Duration;

/// That of the calling thread, or zero if the system does not tell. It takes a system call.
#[cold]
pub(crate) fn thread_time() -> Duration {
    // SAFETY: the struct has only integers, so zeros are valid. The call writes one such struct,
    // and would write foreign memory through any other pointer.
    let time = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time);
        time
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
