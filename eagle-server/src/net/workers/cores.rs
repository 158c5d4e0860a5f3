//! Whether the machine has a core for another worker.
//!
//! Without one, another worker takes its processor time from other programs, often from the server's own clients.

use std::fs::read_to_string;
use std::sync::LazyLock;

/// Whether fewer threads want to run at this moment than the machine has cores. True if the kernel does not tell.
///
/// In a container both numbers are those of the host, so the idle core may be one that the server must not use.
pub(in crate::net) fn has_idle_core() -> bool {
    static CORES: LazyLock<Option<usize>> =
        LazyLock::new(|| count_cores(&read_to_string("/proc/stat").ok()?));
    let load = read_to_string("/proc/loadavg").unwrap_or_default();
    let counts = count_runnable(&load).zip(*CORES);
    counts.is_none_or(|(runnable, cores)| runnable < cores)
}

/// `/proc/stat` has a line for each core that is online, and one for their sum.
fn count_cores(stat: &str) -> Option<usize> {
    let lines = stat.lines().filter(|line| line.starts_with("cpu"));
    lines.count().checked_sub(1).filter(|cores| *cores > 0)
}

/// The fourth word of `/proc/loadavg` begins with the number of threads that run or wait for a core.
fn count_runnable(load: &str) -> Option<usize> {
    load.split(' ').nth(3)?.split_once('/')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_the_kernel_are_read() {
        let stat = "cpu  9 0 9\ncpu0 4 0 5\ncpu2 5 0 4\nintr 7\nprocs_running 3\n";
        assert_eq!(count_cores(stat), Some(2));
        assert_eq!(count_runnable("0.52 0.58 0.59 3/467 1234\n"), Some(3));
        assert_eq!(
            (count_cores("cpu  0 0\n"), count_runnable("")),
            (None, None)
        );
    }
}
