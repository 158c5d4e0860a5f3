//! HOTKEYS. The errors and the fields are those of Redis 8.8.

use eagledb_tests::{Client, Launch, Reply, wait_until};
use std::time::Duration;

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

fn field(client: &mut Client, name: &str) -> Reply {
    let reply = call(client, "HOTKEYS GET");
    let mut pairs = reply.items()[0].items().chunks(2);
    pairs.find(|pair| pair[0].text() == name).expect(name)[1].clone()
}

fn weights(client: &mut Client, name: &str) -> Vec<(String, i64)> {
    let list = field(client, name);
    list.items()
        .chunks(2)
        .map(|pair| (pair[0].text(), pair[1].int()))
        .collect()
}

#[test]
fn bytes_are_counted_for_keys_while_a_run_is_active() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    assert!(call(client, "HOTKEYS GET").is_nil() && call(client, "HOTKEYS STOP").is_nil());
    call(client, "HOTKEYS START METRICS 2 NET CPU").assert_ok();
    for line in ["SET a 1", "MULTI", "GET a", "EXEC", "MGET a bb", "PING"] {
        call(client, line).assert_no_error();
    }
    for (line, error) in [
        ("HOTKEYS START METRICS 1 CPU", "already in progress"),
        ("HOTKEYS RESET", "stop tracking first"),
    ] {
        assert!(call(client, line).expect_error().ends_with(error));
    }
    call(client, "HOTKEYS STOP").assert_ok();
    call(client, "GET a").assert_no_error();
    assert_eq!(
        weights(client, "by-net-bytes"),
        [("a".into(), 81), ("bb".into(), 22)]
    );
    assert_eq!(weights(client, "by-cpu-time-us").len(), 2);
    assert_eq!(field(client, "total-net-bytes").int(), 103);
    call(client, "HOTKEYS RESET").assert_ok();
    assert!(call(client, "HOTKEYS GET").is_nil());
    call(client, "HOTKEYS START METRICS 1 CPU DURATION 1").assert_ok();
    wait_until("the end of the run", Duration::from_secs(60), || {
        field(client, "tracking-active").int() == 0
    });
    assert_eq!(field(client, "collection-duration-ms").int(), 1000);
}

#[test]
fn a_hot_key_is_found_among_many_in_the_selected_slots() {
    let server = Launch::eagledb().cluster_node(60_000).start_alone();
    let client = &mut server.client();
    for (options, error) in [
        ("SLOTS 2 5 5", "ERR duplicate slot number"),
        ("SLOTS 2 5", "ERR not enough slot numbers provided"),
        ("SLOTS 1 16384", "ERR Invalid or out of range slot"),
        ("COUNT 65", "ERR COUNT must be between 1 and 64"),
        ("SAMPLE 0", "ERR SAMPLE ratio must be positive"),
        ("COUNT", "ERR syntax error"),
    ] {
        assert_eq!(
            call(client, &format!("HOTKEYS START METRICS 1 NET {options}")).expect_error(),
            error
        );
    }
    call(client, "HOTKEYS START METRICS 1 NET COUNT 1 SLOTS 1 3300").assert_ok();
    let key = |n| match n % 20 {
        0 => "{b}hot".to_owned(),
        1 | 2 => "elsewhere".to_owned(),
        _ => format!("{{b}}{n}"),
    };
    client.run_all(&Vec::from_iter(
        (0..4000).map(|n| vec!["GET".to_owned(), key(n)]),
    ));
    assert_eq!(
        weights(client, "by-net-bytes"),
        [("{b}hot".into(), 200 * 30)]
    );
}
