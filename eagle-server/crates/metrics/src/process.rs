//! Memory and CPU time of this process, from the kernel.
//!
//! INFO asks for these at each call, so no file is opened where a system call or an open file tells the same. Values
//! that cannot be read are shown as zero: an incomplete report is better than none.

use eagle_base::cgroup::{self, number_behind};
use eagle_core::process::usage;
use parking_lot::Mutex;
use std::time::Duration;

/// CPU time used so far.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub struct CpuTimes {
    pub user: Duration,
    pub system: Duration,
    /// CPU time of child processes that have ended and were waited for.
    pub children_user: Duration,
    pub children_system: Duration,
}

/// CPU time of all threads.
pub fn cpu_times() -> CpuTimes {
    let (user, system) = usage::own_times();
    let (children_user, children_system) = usage::children_times();
    CpuTimes {
        user,
        system,
        children_user,
        children_system,
    }
}

/// CPU time of the process's first thread.
pub fn main_thread_times() -> CpuTimes {
    /// Only `/proc` divides another thread's time into user and system time, in ticks of this length.
    const TICK: Duration = Duration::from_millis(10);
    /// The thread's run time when its file was last read, and the times in the file.
    static LAST: Mutex<Option<(Duration, CpuTimes)>> = Mutex::new(None);
    let (mut last, run_time) = (LAST.lock(), usage::main_thread_time());
    match (*last, run_time) {
        (Some((then, times)), Some(now)) if now < then + TICK => times,
        _ => {
            let times = times_in(&format!("/proc/self/task/{}/stat", std::process::id()));
            *last = run_time.zip(times);
            times.unwrap_or_default()
        }
    }
}

/// Resident memory of this process in bytes, including mapped files.
pub fn resident_bytes() -> u64 {
    super::resident::Resident::read().all
}

/// Memory of this machine in bytes.
pub fn machine_bytes() -> u64 {
    let info = rustix::system::sysinfo();
    info.totalram * u64::from(info.mem_unit)
}

/// Bytes that this process has made the kernel write to disks. A page of a file counts when it is first changed after a write-back.
/// It is 0 if the kernel does not count them.
pub fn written_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    number_behind(&text, "write_bytes:").unwrap_or(0)
}

/// Memory that this process can still get, in bytes: of the machine, or less if its container has a limit.
pub fn available_bytes() -> Option<u64> {
    let machine = std::fs::read_to_string("/proc/meminfo").ok()?;
    let machine = number_behind(&machine, "MemAvailable:")? * 1024;
    Some(cgroup::available_bytes().map_or(machine, |left| left.min(machine)))
}

fn times_in(path: &str) -> Option<CpuTimes> {
    let text = std::fs::read_to_string(path).ok()?;
    parse_times(&text, rustix::param::clock_ticks_per_second())
}

/// Parses a line of `/proc/*/stat`. The process's name, in parentheses, may contain anything.
fn parse_times(stat: &str, ticks_per_second: u64) -> Option<CpuTimes> {
    /// Position of `utime` after the name; `stime`, `cutime` and `cstime` follow.
    const USER: usize = 11;
    let (_, rest) = stat.rsplit_once(')')?;
    let mut times = rest.split_ascii_whitespace().skip(USER).map(|word| {
        let ticks: u64 = word.parse().ok()?;
        Some(Duration::from_nanos(
            ticks.saturating_mul(1_000_000_000 / ticks_per_second.max(1)),
        ))
    });
    let mut next = || times.next().flatten();
    Some(CpuTimes {
        user: next()?,
        system: next()?,
        children_user: next()?,
        children_system: next()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_follow_a_name_of_any_kind() {
        let line = "7 (a) b (c) S 1 7 7 0 -1 4194304 100 0 0 0 250 30 2 1 20 0 4 0 5 6 7";
        let times = parse_times(line, 100).unwrap();
        assert_eq!(times.user, Duration::from_millis(2500));
        assert_eq!(times.system, Duration::from_millis(300));
        assert_eq!(times.children_user, Duration::from_millis(20));
        assert_eq!(times.children_system, Duration::from_millis(10));
        assert_eq!(parse_times("7 (a) S 1", 100), None);
        assert_eq!(parse_times("", 100), None);
    }

    #[test]
    fn resident_memory_follows_a_change_at_once() {
        const BYTES: u64 = 64 << 20;
        let before = resident_bytes();
        let block = std::hint::black_box(vec![1u8; BYTES as usize]);
        assert!(resident_bytes() > before + BYTES / 2);
        drop(block);
    }

    #[test]
    fn this_process_has_memory() {
        assert!(resident_bytes() > 0);
        assert!(machine_bytes() > resident_bytes());
        assert!(available_bytes().is_some_and(|bytes| bytes > 0));
        assert_eq!(number_behind("anon_thp 1\nanon 2\n", "anon"), Some(2));
    }
}
