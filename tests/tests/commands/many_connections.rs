//! Plain sockets in numbers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use eagledb_tests::{Launch, wait_until};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// How long connections may take to come and go on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

#[test]
fn ten_thousand_idle_connections_are_held() {
    const WANTED: u64 = 10_000;
    let limit = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    )
    .unwrap();
    // Both processes need some file descriptors besides those of the connections.
    let count = WANTED.min(limit.maximum.unwrap_or(u64::MAX) - 500);
    if count < WANTED {
        println!(
            "only {count} connections: the limit of open files is {:?}",
            limit.maximum
        );
    }
    let server = Launch::eagledb().option("maxclients", "10100").start();
    let mut connections: Vec<TcpStream> = (0..count)
        .map(|index| {
            let connect = TcpStream::connect(("127.0.0.1", server.port()));
            connect.unwrap_or_else(|error| panic!("connection {index}: {error}"))
        })
        .collect();
    let mut client = server.client();
    // The kernel accepts connections before the server does.
    let all = (count + 1).to_string();
    wait_until("all connections to be accepted", PATIENCE, || {
        client.info("connected_clients") == all
    });
    // All of them are served, not merely accepted.
    for stream in &mut connections {
        stream.write_all(b"PING\r\n").unwrap();
    }
    for stream in &mut connections {
        stream
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        let mut reply = [0; 7];
        stream.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"+PONG\r\n");
    }
    drop(connections);
    wait_until("the connections to go", PATIENCE, || {
        client.info("connected_clients") == "1"
    });
}

/// While connections arrive at a high rate, a worker accepts them. The main thread must take over if that worker stalls.
#[test]
fn a_script_that_begins_amid_new_connections_can_be_killed_through_another() {
    for threads in ["1", "2"] {
        let launch = Launch::eagledb().option("busy-reply-threshold", "10");
        let server = launch.option("worker-threads", threads).start();
        let connect = |_| TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        let mut script = server.client();
        for _ in 0..10 {
            let mut others = Vec::from_iter((0..50).map(connect));
            script.send(&["EVAL", "while true do end", "0"]).unwrap();
            script.flush().unwrap();
            others.extend((0..50).map(connect));
            wait_until("the script to be killed", PATIENCE, || {
                server.client().call(&["SCRIPT", "KILL"]).error().is_none()
            });
            assert!(script.receive().unwrap().expect_error().contains("killed"));
            for mut stream in others {
                let mut reply = [0; 7];
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                stream.write_all(b"PING\r\n").unwrap();
                stream.read_exact(&mut reply).unwrap();
                assert_eq!(&reply, b"+PONG\r\n");
            }
        }
    }
}
