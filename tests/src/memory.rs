//! Measuring the memory of a server's process.

use std::fs;

use crate::Server;

/// By how many bytes the server's resident memory grew at most while `work` ran.
pub fn growth(server: &Server, work: impl FnOnce()) -> usize {
    let before = peak(server, || ());
    peak(server, work).saturating_sub(before)
}

/// The most resident memory of the server while `work` ran, in bytes; 0 if the server has ended meanwhile.
pub fn peak(server: &Server, work: impl FnOnce()) -> usize {
    let process = format!("/proc/{}", server.pid().as_raw_pid());
    // Resets the peak to the present value.
    fs::write(format!("{process}/clear_refs"), "5").expect("it is ours");
    work();
    let status = fs::read_to_string(format!("{process}/status")).expect("it runs");
    let line = status.lines().find(|line| line.starts_with("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    kib.map_or(0, |kib| 1024 * kib.parse::<usize>().expect("a number"))
}
