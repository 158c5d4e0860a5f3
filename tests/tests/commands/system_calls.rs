//! No ordinary setting makes the server send each reply by a system call of its own.

use eagledb_tests::{Launch, skip, tool};
use std::time::Duration;

const REQUESTS: usize = 4000;

/// The calls of sendto(2) while 50 clients send GET without a pipeline. Replies in a batch go through io_uring instead.
fn single_sends(setting: &str) -> usize {
    let trace = tempfile::NamedTempFile::new().unwrap();
    let output = format!("--output={}", trace.path().display());
    let strace = [
        "strace",
        "--daemonize",
        "--follow-forks",
        "--trace=sendto",
        &output,
    ];
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.config_file(setting).under(&strace).start();
    let line = format!("-p {} -c 50 -n {REQUESTS} -q GET app:key", server.port());
    let words: Vec<&str> = line.split(' ').collect();
    tool::run("redis-benchmark", &words, "", Duration::from_secs(300)).success();
    std::fs::read_to_string(trace.path())
        .unwrap()
        .matches("sendto(")
        .count()
}

#[test]
fn replies_leave_in_batches_under_each_ordinary_setting() {
    if single_sends("") >= REQUESTS {
        return skip("replies are not sent through io_uring here");
    }
    for setting in [
        "maxmemory 1gb",
        "maxmemory-clients 100mb",
        "appendonly yes",
        "notify-keyspace-events KEA",
        "user default on nopass ~app:* +@all -@dangerous",
    ] {
        let sends = single_sends(setting);
        assert!(sends < REQUESTS * 9 / 10, "{setting}: {sends} calls");
    }
}
