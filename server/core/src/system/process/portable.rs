//! The figures that every Unix gives without `/proc`.

use super::ProcessTime;

/// Memory of the machine; 0 if the system does not tell.
pub(crate) fn system_memory_bytes() -> u64 {
    // SAFETY: the call reads a figure of the system, and touches no memory of this process.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).unwrap_or(0) * rustix::param::page_size() as u64
}

pub(super) fn process_time() -> ProcessTime {
    let secs = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    let own = usage(libc::RUSAGE_SELF);
    let children = usage(libc::RUSAGE_CHILDREN);
    ProcessTime {
        system_secs: secs(own.ru_stime),
        user_secs: secs(own.ru_utime),
        children_system_secs: secs(children.ru_stime),
        children_user_secs: secs(children.ru_utime),
    }
}

/// The answer of `getrusage`; zeros if it fails.
pub(super) fn usage(who: libc::c_int) -> libc::rusage {
    // SAFETY: the struct has only integers, so zeros are valid. The call writes one such struct,
    // and would write foreign memory through any other pointer.
    unsafe {
        let mut usage = std::mem::zeroed();
        libc::getrusage(who, &raw mut usage);
        usage
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::super::linux;
    use super::*;

    #[test]
    fn the_figures_agree_with_those_of_proc() {
        let mut times = std::iter::repeat_with(|| ProcessTime::now().user_secs);
        let before = times.find(|secs| *secs > 0.0).unwrap();
        let portable = process_time().user_secs;
        // `/proc` rounds down to hundredths.
        let after = times.next().unwrap() + 0.02;
        assert!((before - 0.001..after).contains(&portable), "{before} {portable} {after}");
        // In a container, `/proc` may show less than the machine has.
        assert!(system_memory_bytes() >= linux::system_memory_bytes());
    }
}
