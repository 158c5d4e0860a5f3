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
    status_bytes(server, "VmHWM:")
}

/// The resident bytes of the server that belong to no file and to no shared memory.
pub fn heap(server: &Server) -> usize {
    status_bytes(server, "RssAnon:")
}

/// Like [`growth`], without the pages of files and shared memory: the program and the pool.
pub fn heap_growth(server: &Server, work: impl FnOnce()) -> usize {
    let before = heap(server);
    let peak = peak(server, work);
    peak.saturating_sub(
        before + status_bytes(server, "RssFile:") + status_bytes(server, "RssShmem:"),
    )
}

/// A size in the status of the server's process; 0 if the server has ended.
fn status_bytes(server: &Server, name: &str) -> usize {
    let status =
        fs::read_to_string(format!("/proc/{}/status", server.pid().as_raw_pid())).expect("it runs");
    let line = status.lines().find(|line| line.starts_with(name));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    kib.map_or(0, |kib| 1024 * kib.parse::<usize>().expect("a number"))
}

/// The resident bytes of the server's program file. The kernel can drop these pages at any time, and a debug build has many of them.
pub fn program(server: &Server) -> usize {
    let process = format!("/proc/{}", server.pid().as_raw_pid());
    let path = fs::read_link(format!("{process}/exe")).expect("it runs");
    let maps = fs::read_to_string(format!("{process}/smaps")).expect("it runs");
    let (mut is_program, mut kib) = (false, 0);
    for line in maps.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["Rss:", count, _] if is_program => kib += count.parse::<usize>().expect("a number"),
            [range, rights, ..] if !range.ends_with(':') => {
                is_program = !rights.contains('w') && line.ends_with(&*path.to_string_lossy());
            }
            _ => {}
        }
    }
    1024 * kib
}
