//! Clients that know nothing of EagleDB: redis-py, redis-benchmark, and long pipelines.

use std::time::Duration;

use eagledb_tests::{Cluster, Kind, Launch, tool, wait_until};

/// How long a program may run, or connections may take to come and go, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

/// Runs one of the scripts in `tests/cases/clients` against a node.
fn python(script: &str, port: u16) {
    let line = [
        eagledb_tests::libraries::script(script)
            .display()
            .to_string(),
        port.to_string(),
    ];
    let text = tool::run(eagledb_tests::libraries::python(), &line, "", PATIENCE).success();
    assert_eq!(text.trim(), "ok");
}

#[test]
fn redis_py_cluster() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    python("cluster_sync.py", cluster.nodes[0].port());
    python("cluster_asyncio.py", cluster.nodes[1].port());
}

/// The client learns of the moved slots by redirections, in the middle of its writes.
#[test]
fn redis_py_writes_through_a_reshard() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let writes = || {
        let reply = cluster.client().call(&["GET", "writes"]).unwrap();
        if reply.is_nil() {
            0
        } else {
            reply.text().parse::<u64>().unwrap()
        }
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| python("cluster_writer.py", cluster.nodes[1].port()));
        // The first test that needs the Python environment creates it, which takes a while.
        wait_until("the writer to write", PATIENCE, || writes() > 500);
        // The writer must be told to stop even when the move fails, or it writes on until its time is up.
        let moved = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            cluster.reshard(0, 2, 400);
            assert_eq!(cluster.slots_of(2), 5861);
            let during = writes();
            wait_until("the writer to go on", PATIENCE, || writes() > during + 100);
        }));
        cluster
            .client()
            .call(&["SET", "stop", "1"])
            .unwrap()
            .assert_ok();
        let written = writer.join();
        for outcome in [moved, written] {
            outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
    cluster.check();
}

#[test]
fn redis_py_without_cluster_through_a_proxying_node() {
    let cluster = Cluster::forwarding();
    python("plain.py", cluster.nodes[2].port());
}

#[test]
fn redis_py_without_cluster_on_a_standalone_server() {
    python("plain.py", Launch::eagledb().start().port());
}

#[test]
fn redis_benchmark_over_the_cluster() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let port = cluster.nodes[0].port().to_string();
    let tests = [
        "-t",
        "set,get,incr,hset",
        "-n",
        "20000",
        "-r",
        "10000",
        "-P",
        "8",
        "-q",
    ];
    let line = [&["-p", port.as_str(), "--cluster"], &tests[..]].concat();
    let text = tool::run("redis-benchmark", &line, "", PATIENCE).success();
    assert_eq!(text.matches("requests per second").count(), 4, "{text}");
}

#[test]
fn ten_thousand_commands_in_one_pipeline_are_answered_in_order() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let commands: Vec<Vec<String>> = (0..10_000)
        .map(|index| match index % 4 {
            0 => vec!["SET".into(), format!("key:{index}"), index.to_string()],
            1 => vec!["GET".into(), format!("key:{}", index - 1)],
            2 => vec!["ECHO".into(), index.to_string()],
            _ => vec!["INCR".into(), "counter".into()],
        })
        .collect();
    for (index, reply) in client.pipeline(&commands).iter().enumerate() {
        match index % 4 {
            0 => reply.assert_ok(),
            1 => assert_eq!(reply.text(), (index - 1).to_string()),
            2 => assert_eq!(reply.text(), index.to_string()),
            _ => assert_eq!(reply.int(), (index / 4 + 1) as i64),
        }
    }
}

/// Most connections inherit their options from the listener.
#[test]
fn each_connection_has_the_keepalive_of_its_time() {
    const KEEPALIVE_TIMER: &str = "02:";
    let server = Launch::eagledb().start();
    let mut admin = server.client();
    for seconds in [300, 300, 0, 50, 300] {
        admin
            .call(&["CONFIG", "SET", "tcp-keepalive", &seconds.to_string()])
            .assert_ok();
        let client = std::net::TcpStream::connect(server.address()).unwrap();
        let ends = format!(
            ":{:04X} 0100007F:{:04X} ",
            server.port(),
            client.local_addr().unwrap().port()
        );
        eagledb_tests::wait_until("the timer", eagledb_tests::replicas::LONG, || {
            let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
            let line = sockets.lines().find(|line| line.contains(&ends));
            line.and_then(|line| line.split_whitespace().nth(5))
                .is_some_and(|timer| {
                    let ticks = timer.strip_prefix(KEEPALIVE_TIMER).unwrap_or("0");
                    let left_s = u64::from_str_radix(ticks, 16).unwrap() / 100;
                    (seconds / 2..=seconds).contains(&left_s)
                })
        });
    }
}
