//! The TLS port: its clients are served like plain ones, and those who misbehave hold up nobody.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use eagledb_tests::port::Port;
use eagledb_tests::replicas::{assert_same, fill, follow, generate, number};
use eagledb_tests::{Certificates, Client, Launch, Server, memory, monitoring, tool, wait_until};
use rustix::process::Signal;
use rustls::HandshakeKind;

const PATIENCE: Duration = Duration::from_secs(120);

fn wait_logged(server: &Server, text: &str) {
    wait_until(text, PATIENCE, || server.log().contains(text));
}

/// Sends single requests until the server's reactor serves the client, and no longer its task.
fn calm(mut client: Client) -> Client {
    for _ in 0..20 {
        assert_eq!(client.call(&["PING"]).text(), "PONG");
    }
    client
}

fn value_of(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

#[test]
fn values_of_every_length_come_back_in_both_versions() {
    let server = Launch::eagledb().tls(&Certificates::make()).start();
    let mut control = server.client();
    for version in ["TLSv1.2", "TLSv1.3"] {
        control
            .call(&["CONFIG", "SET", "tls-protocols", version])
            .assert_ok();
        let mut client = server.client();
        let spoken = client.with_tls(|tls| format!("{:?}", tls.protocol_version().unwrap()));
        assert_eq!(spoken.replace('_', "."), version);
        for len in [
            0,
            1,
            16_370,
            16_384,
            16_385,
            18_437,
            65_536,
            70_000,
            9 << 20,
        ] {
            let value = value_of(len);
            for _ in 0..2 {
                client.call(&[&b"SET"[..], b"key", &value]).assert_ok();
                assert!(
                    client.call(&["GET", "key"]).bytes() == Some(&value),
                    "{len}"
                );
                client = calm(client);
            }
        }
    }
}

/// The socket is full while short replies are due, so that it takes only a part of a record.
#[test]
fn clients_that_read_late_lose_no_byte() {
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.tls(&Certificates::make()).start();
    let value = value_of(15_000);
    server
        .client()
        .call(&[&b"SET"[..], b"key", &value])
        .assert_ok();
    let mut clients: Vec<Client> = (0..3).map(|_| calm(server.client())).collect();
    let mut control = server.client();
    let (rounds, mut served) = (500, 0);
    for _ in 0..rounds {
        for client in &mut clients {
            client.send(&["GET", "key"]).unwrap();
            client.flush().unwrap();
        }
        served += clients.len();
        while control.info_number("stats", "keyspace_hits") < Some(served) {}
    }
    assert!(
        control
            .call(&["CLIENT", "LIST"])
            .text()
            .contains("events=rw")
    );
    for client in &mut clients {
        for _ in 0..rounds {
            assert!(client.receive().unwrap().bytes() == Some(&value));
        }
        assert_eq!(client.call(&["PING"]).text(), "PONG");
    }
}

#[test]
fn messages_blocked_clients_and_new_keys_work() {
    let server = Launch::eagledb().tls(&Certificates::make()).start();
    let (mut writer, mut listener, mut waiter) =
        (server.client(), server.client(), server.client());
    listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
    for number in 0..40 {
        let text = "x".repeat(number * 700);
        writer.with_tls(|tls| tls.refresh_traffic_keys().unwrap());
        assert_eq!(writer.call(&["PUBLISH", "news", &text]).int(), 1);
        assert_eq!(listener.message(), ["message", "news", &text]);
    }
    waiter.send(&["BLPOP", "queue", "0"]).unwrap();
    waiter.flush().unwrap();
    wait_until("the client to block", PATIENCE, || {
        writer.info("blocked_clients") == "1"
    });
    writer.call(&["RPUSH", "queue", "job"]).assert_no_error();
    assert_eq!(waiter.message(), ["queue", "job"]);

    // TLS's own goodbye ends a connection whose socket stays open, after the request before it.
    let mut leaving = calm(server.client());
    leaving.with_tls(|tls| {
        tls.writer().write_all(b"ECHO last\r\n").unwrap();
        tls.send_close_notify();
    });
    assert_eq!(leaving.receive().unwrap().text(), "last");
    assert!(leaving.receive().is_err());
    assert!(leaving.with_tls(|tls| tls.process_new_packets().unwrap().peer_has_closed()));
}

#[test]
fn a_slow_script_can_be_killed() {
    let launch = Launch::eagledb()
        .option("worker-threads", "1")
        .option("busy-reply-threshold", "10");
    let server = launch.tls(&Certificates::make()).start();
    let (mut runner, mut parked, mut fresh) =
        (server.client(), calm(server.client()), server.client());
    fresh.call(&["PING"]).assert_no_error();
    runner.send(&["EVAL", "while true do end", "0"]).unwrap();
    runner.flush().unwrap();
    let is_busy = |client: &mut Client| {
        client
            .call(&["PING"])
            .error()
            .is_some_and(|e| e.starts_with("BUSY"))
    };
    wait_until("the script to be busy", PATIENCE, || is_busy(&mut parked));
    assert!(is_busy(&mut fresh));
    server.client().call(&["SCRIPT", "KILL"]).assert_ok();
    assert!(
        runner
            .receive()
            .unwrap()
            .expect_error()
            .contains("Script killed")
    );
}

#[test]
fn redis_follows_over_tls() {
    let certificates = Certificates::make();
    let primary = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let primary = primary.tls(&certificates).start();
    let replica = Launch::redis().option("tls-replication", "yes");
    let replica = replica.tls(&certificates).start();
    fill(&primary);
    follow(&replica, &primary);
    generate(&primary, 7, 300);
    // More than the socket takes while the replica is stopped: it falls behind in the middle of a record.
    replica.signal(rustix::process::Signal::STOP);
    let (mut client, value) = (primary.client(), value_of(50_000));
    for number in 0..300 {
        client
            .call(&[
                &b"SET"[..],
                format!("key:{}", number % 7).as_bytes(),
                &value,
            ])
            .assert_ok();
    }
    replica.signal(rustix::process::Signal::CONT);
    assert_same(&primary, &replica);
    assert_eq!(
        (client.info("sync_full"), client.info("sync_partial_ok")),
        ("1".into(), "0".into())
    );
}

#[test]
fn those_who_misbehave_are_closed_and_named() {
    let certificates = Certificates::make();
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.tls(&certificates).start();
    let send = |bytes: &[u8]| {
        let mut socket = TcpStream::connect(server.address()).unwrap();
        socket.write_all(bytes).unwrap();
        socket
    };
    let mut silent = send(b"");
    let mut endless = send(&[22, 3, 1, 2, 0, 1]);
    let mut client = server.client();
    // A probe of the port is no failure.
    drop(send(b""));
    let mut plain = Client::connect(server.port()).unwrap();
    assert!(plain.try_call(&["PING"]).is_err());
    wait_logged(&server, "the peer does not speak TLS (addr=127.0.0.1:");
    drop(send(&[22, 3, 1, 2, 0, 1]));
    wait_logged(&server, "the peer has left during the TLS handshake");

    client
        .call(&["CONFIG", "SET", "tls-protocols", "TLSv1.2"])
        .assert_ok();
    let (cert, key) = (
        certificates.path("client.crt"),
        certificates.path("client.key"),
    );
    let line = [
        "s_client",
        "-quiet",
        "-no_ign_eof",
        "-cert",
        &cert,
        "-key",
        &key,
        "-connect",
        &server.address(),
    ];
    // Its command for a renegotiation.
    tool::run("openssl", &line, "R\n", PATIENCE);
    wait_logged(&server, "Closing TLS client: the peer asks to renegotiate");

    assert_eq!(endless.read(&mut [0]).unwrap(), 0);
    wait_logged(&server, "the TLS handshake has not ended within 10 seconds");
    assert_eq!(client.info("tls_failed_handshakes"), "3");
    // Its time begins with its first byte: here that of a hello without content, which is answered by an alert.
    silent.write_all(&[22, 3, 1, 0, 4, 1, 0, 0, 0]).unwrap();
    let mut kind = [0];
    silent.read_exact(&mut kind).unwrap();
    assert_eq!(kind, [21]);
    wait_until("all others to be gone", PATIENCE, || {
        client.info("connected_clients") == "1"
    });
}

#[test]
fn handshakes_count_as_clients() {
    let launch = Launch::eagledb().option("maxclients", "2");
    let certificates = Certificates::make();
    let server = launch.tls(&certificates).start();
    let mut client = server.client();
    let mut silent = TcpStream::connect(server.address()).unwrap();
    wait_until("it to be counted", PATIENCE, || {
        client.info("connected_clients") == "2"
    });
    assert!(Client::connect_tls(server.port(), &certificates).is_err());
    wait_logged(&server, "max number of clients reached");
    assert_eq!(client.call(&["CLIENT", "KILL", "TYPE", "normal"]).int(), 1);
    assert_eq!(silent.read(&mut [0]).unwrap(), 0);
    assert_eq!(server.client().call(&["PING"]).text(), "PONG");
}

#[test]
fn sessions_are_resumed_until_the_configuration_changes() {
    let certificates = Certificates::make();
    let launch = Launch::eagledb().option("tls-auth-clients-user", "CN");
    let server = launch.tls_beside_plain(&certificates).start();
    let mut control = server.client();
    control
        .call(&["ACL", "SETUSER", "client", "on", "+@all"])
        .assert_ok();
    let config = certificates.client_config(Some("client"));
    let resumes = || {
        let mut client = Client::connect_tls_with(server.tls_port(), config.clone()).unwrap();
        assert_eq!(client.call(&["ACL", "WHOAMI"]).text(), "client");
        client.with_tls(|tls| tls.handshake_kind() == Some(HandshakeKind::Resumed))
    };
    for version in ["TLSv1.3", "TLSv1.2"] {
        for (caching, expected) in [("yes", [false, true, true]), ("no", [false; 3])] {
            let line = [
                "CONFIG",
                "SET",
                "tls-protocols",
                version,
                "tls-session-caching",
                caching,
            ];
            control.call(&line).assert_ok();
            assert_eq!([resumes(), resumes(), resumes()], expected, "{line:?}");
        }
    }
    assert_eq!(number(&mut control, "tls_resumed_handshakes"), 4);
}

#[test]
fn a_certificate_logs_its_user_in() {
    let certificates = Certificates::make();
    certificates.issue("alice");
    let launch = Launch::eagledb()
        .option("requirepass", "word")
        .option("tls-auth-clients", "optional");
    let server = launch.tls_beside_plain(&certificates).start();
    let mut control = server.client();
    control.call(&["AUTH", "word"]).assert_ok();
    let who = |name| {
        let config = certificates.client_config(name);
        let reply = Client::connect_tls_with(server.tls_port(), config)
            .unwrap()
            .call(&["ACL", "WHOAMI"]);
        reply
            .error()
            .map_or_else(|| reply.text(), |error| error[..6].to_owned())
    };
    for user in ["alice", "urn:test:alice"] {
        control
            .call(&["ACL", "SETUSER", user, "on", "+@all"])
            .assert_ok();
    }
    control
        .call(&["ACL", "SETUSER", "client", "off", "+@all"])
        .assert_ok();
    for (field, user) in [
        ("off", "NOAUTH"),
        ("uri", "urn:test:alice"),
        ("CN", "alice"),
    ] {
        control
            .call(&["CONFIG", "SET", "tls-auth-clients-user", field])
            .assert_ok();
        assert_eq!(who(Some("alice")), user);
    }
    assert_eq!([who(None), who(Some("client"))], ["NOAUTH"; 2]);
    let log = control.call(&["ACL", "LOG"]);
    let entry = log.items()[0].items();
    assert_eq!([entry[3].text(), entry[9].text()], ["tls-cert", "client"]);
    assert_eq!(control.info("acl_access_denied_tls_cert"), "1");
}

#[test]
fn reports_tell_who_came_over_tls_and_the_metrics_port_speaks_it() {
    let (certificates, metrics) = (Certificates::make(), Port::claim());
    let launch = Launch::eagledb().option("metrics-port", &metrics.number().to_string());
    let server = launch
        .option("metrics-tls", "mutual")
        .tls_beside_plain(&certificates)
        .start();
    let (mut plain, mut encrypted) = (server.client(), server.tls_client());
    let ids =
        [&mut plain, &mut encrypted].map(|client| client.call(&["CLIENT", "ID"]).int().to_string());
    let lines = ids.map(|id| plain.call(&["CLIENT", "LIST", "ID", &id]).text());
    assert_eq!(
        lines.map(|line| line.ends_with(" tls=yes\n")),
        [false, true]
    );
    assert_eq!(plain.info("tls_connected_clients"), "1");
    let serial = certificates.openssl("x509 -in server.crt -noout -serial");
    assert_eq!(
        format!("serial={}\n", plain.info("tls_server_cert_serial")),
        serial
    );
    let days = number(&mut plain, "tls_server_cert_expires_in_seconds").div_ceil(24 * 3600);
    assert_eq!(days, 365);

    let _silent = TcpStream::connect(("127.0.0.1", metrics.number())).unwrap();
    let page = |name| {
        let mut client =
            Client::connect_tls_with(metrics.number(), certificates.client_config(name)).unwrap();
        client.send_raw(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut lines = String::new();
        if client.has_reply_within(PATIENCE).is_ok() {
            lines = String::from_utf8(client.rest()).unwrap();
        }
        lines
    };
    let text = page(Some("client"));
    for line in [
        "eagledb_tls_connected_clients 1\n",
        "eagledb_tls_handshakes_total{outcome=\"full\"} 1\n",
        "eagledb_tls_certificate_expiry_timestamp_seconds{certificate=\"ca\"} ",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
    assert_eq!(page(None), "");
    assert!(!monitoring::page(metrics.number(), "/healthz").contains("HTTP"));
}

#[test]
fn idle_clients_cost_little_more_than_plain_ones() {
    const CLIENTS: usize = 300;
    let certificates = Certificates::make();
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.tls_beside_plain(&certificates).start();
    let config = certificates.client_config(Some("client"));
    let mut kept = vec![calm(server.client()), calm(server.tls_client())];
    let [plain, encrypted] = [None, Some(config)].map(|config| {
        let grown = memory::growth(&server, || {
            for _ in 0..CLIENTS {
                let client = match &config {
                    None => Client::connect(server.port()),
                    Some(config) => Client::connect_tls_with(server.tls_port(), config.clone()),
                };
                kept.push(client.unwrap());
                kept.last_mut().unwrap().call(&["PING"]).assert_no_error();
            }
        });
        grown / CLIENTS
    });
    println!("bytes of a plain client: {plain}, of a TLS client: {encrypted}");
    assert!(encrypted < plain + 8192, "{encrypted} and {plain}");
}

#[test]
fn redis_cli_and_redis_py_verify_the_server() {
    let (certificates, others) = (Certificates::make(), Certificates::make());
    let mut server = Launch::eagledb().tls(&certificates).start();
    let line = [
        eagledb_tests::libraries::script("encrypted.py")
            .display()
            .to_string(),
        server.port().to_string(),
        certificates.path(""),
        others.path("ca.crt"),
    ];
    let text = tool::run(eagledb_tests::libraries::python(), &line, "", PATIENCE).success();
    assert_eq!(text.trim(), "ok");

    assert_eq!(server.cli(&["GET", "key:7"]).success(), "7\n");
    let refused = server
        .cli(&["--cacert", &others.path("ca.crt"), "PING"])
        .failure();
    assert!(refused.contains("certificate verify failed"), "{refused}");
    wait_logged(
        &server,
        "the peer does not accept our certificate (UnknownCA)",
    );
    assert_eq!(server.cli(&["SHUTDOWN"]).success(), "");
    assert!(server.wait_exit().success());
}

#[test]
fn in_a_storm_neither_the_newest_handshakes_nor_the_oldest_wait_for_all_others() {
    const COUNT: usize = 18;
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.tls(&Certificates::make()).start();
    let mut control = server.client();
    let sockets = [(); COUNT].map(|()| TcpStream::connect(server.address()).unwrap());
    wait_until("all to be clients", PATIENCE, || {
        number(&mut control, "connected_clients") > COUNT as u64
    });
    // Send plain text, so that each handshake fails the first time the server works on it. The log then shows the order in which the server
    // took the handshakes.
    server.signal(Signal::STOP);
    for mut socket in &sockets {
        socket.write_all(b"PING\r\n").unwrap();
    }
    server.signal(Signal::CONT);
    let logged_at = sockets.each_ref().map(|socket| {
        let name = format!("(addr={} ", socket.local_addr().unwrap());
        wait_logged(&server, &name);
        server.log().find(&name)
    });
    let turns = logged_at.map(|own| logged_at.iter().filter(|at| **at < own).count());
    assert!(turns[2].max(turns[COUNT - 2]) < COUNT / 2, "{turns:?}");
}
