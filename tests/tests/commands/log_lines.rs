//! Lines of the log that scripts wait for: redis-server writes the same ones, in the same order.

use std::time::Duration;

use eagledb_tests::replicas::{follow, wait_linked, wait_online};
use eagledb_tests::{Kind, Launch, Server, wait_until};

const LIMIT: Duration = Duration::from_secs(60);

/// Waits until the log has these texts in this order.
fn wait_logged(server: &Server, texts: &[&str]) {
    let what = format!("{:?} to log {texts:?}", server.kind());
    wait_until(&what, LIMIT, || {
        let log = server.log();
        let mut texts = texts.iter();
        let rest = texts.try_fold(log.as_str(), |rest, text| Some(rest.split_once(text)?.1));
        rest.is_some()
    });
}

#[test]
fn a_start_and_a_snapshot() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let launch = Launch::of(kind).config_file("");
        let server = launch.option("unixsocket", "socket").start();
        server.client().call(&["BGSAVE"]).assert_no_error();
        wait_logged(
            &server,
            &[
                "Configuration loaded",
                "Running mode=standalone, port=",
                "Ready to accept connections",
                "The server is now ready to accept connections at socket",
                "Background saving started by pid",
                "Background saving terminated with success",
            ],
        );
    }
}

#[test]
fn a_full_and_a_partial_synchronization() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let launch = Launch::of(kind).option("repl-diskless-sync-delay", "0");
        let (primary, replica) = (launch.clone().start(), launch.start());
        follow(&replica, &primary);
        wait_online(&primary);
        primary
            .client()
            .call(&["CLIENT", "KILL", "TYPE", "replica"])
            .assert_no_error();
        wait_logged(
            &replica,
            &[
                "MASTER <-> REPLICA sync: Finished with success",
                "Successful partial resynchronization with master",
                "Master accepted a Partial Resynchronization",
            ],
        );
        wait_linked(&replica);
        wait_logged(
            &primary,
            &[
                "asks for synchronization",
                "Starting BGSAVE for SYNC with target: replicas sockets",
                "Background RDB transfer terminated with success",
            ],
        );
        let mut newcomer = primary.client();
        newcomer.send(&["PSYNC", "?", "-1"]).unwrap();
        newcomer.flush().unwrap();
        wait_logged(&primary, &["Full resync requested by replica"]);
    }
}

#[test]
fn only_values_that_somebody_chose_are_said_to_have_no_effect() {
    let stock = "activerehashing yes\njemalloc-bg-thread yes\nlist-compress-depth 0\nlocale-collate \"\"\n\
                 set-max-listpack-entries 128\ncommandlog-reply-larger-than 1048576\nio-threads 4\n";
    let launch = Launch::eagledb().config_file(stock);
    let log = launch.option("mptcp", "yes").start().log();
    let said: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("no effect"))
        .collect();
    assert!(
        matches!(said[..], [one, two] if one.contains("'io-threads'") && two.contains("'mptcp'")),
        "{log}"
    );
}

#[test]
fn the_log_says_where_the_pool_is() {
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let pool = memory.path().join("pool");
    for (path, place) in [
        (pool.to_str().unwrap(), "on tmpfs"),
        ("", "in this process's memory"),
    ] {
        let log = Launch::eagledb().option("pool-path", path).start().log();
        assert!(log.contains(&format!("The pool is {place}")), "{log}");
    }
}
