//! The processor time that this process has used, from system calls that cost far less than reading `/proc`.

use std::mem::MaybeUninit;
use std::time::Duration;

/// The user time and the system time of all threads.
pub fn own_times() -> (Duration, Duration) {
    times_of(libc::RUSAGE_SELF)
}

/// The user time and the system time of child processes that have ended and were waited for.
pub fn children_times() -> (Duration, Duration) {
    times_of(libc::RUSAGE_CHILDREN)
}

fn times_of(who: libc::c_int) -> (Duration, Duration) {
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the call writes at most one `rusage`, to a place of that size. The structure has only integers, so it is
    // valid as zeros if the call fails.
    let usage = unsafe {
        libc::getrusage(who, usage.as_mut_ptr());
        usage.assume_init()
    };
    let duration = |time: libc::timeval| {
        Duration::from_secs(time.tv_sec as u64) + Duration::from_micros(time.tv_usec as u64)
    };
    (duration(usage.ru_utime), duration(usage.ru_stime))
}

/// The processor time that the calling thread has used.
pub(crate) fn own_thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// How long the process's first thread has run, in user mode and in the kernel. `None` if the system does not tell.
pub fn main_thread_time() -> Option<Duration> {
    /// Linux names a clock of a thread by the complement of its ID, above three bits: 4 for a thread, 2 for its run time.
    const RUN_TIME_OF_THREAD: libc::clockid_t = 4 | 2;
    let clock = !(std::process::id() as libc::clockid_t) << 3 | RUN_TIME_OF_THREAD;
    let mut time = MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the call writes at most one `timespec`, to a place of that size, and refuses a clock that does not exist.
    // The structure has only integers, so it is valid as zeros.
    let (result, time) = unsafe {
        (
            libc::clock_gettime(clock, time.as_mut_ptr()),
            time.assume_init(),
        )
    };
    (result == 0).then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_has_used_at_least_the_time_of_its_first_thread() {
        let first = main_thread_time().expect("Linux has this clock");
        let (user, system) = own_times();
        assert!(!first.is_zero());
        // Each of the two is rounded down to a microsecond.
        assert!(user + system + Duration::from_micros(2) >= first);
    }
}
