//! Streams that a replica cannot follow word by word.

use std::io::{self, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use super::folder::{Contents, POOL, Trust};
use super::node::Node;
use super::rules::check_same;
use super::world::PATIENCE;
use crate::damage::reboot;
use crate::{Launch, Reply, wait_until};

/// A server that plays a primary: it accepts a replica, and gives it an empty dataset.
fn accept_replica(listener: &TcpListener) -> io::Result<TcpStream> {
    const EMPTY: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";
    let (mut link, _) = listener.accept()?;
    link.set_read_timeout(Some(PATIENCE))?;
    let mut requests = BufReader::new(link.try_clone()?);
    loop {
        let request = Reply::read(&mut requests)?;
        match request.items()[0].text().to_ascii_uppercase().as_str() {
            "PING" => link.write_all(b"+PONG\r\n")?,
            "PSYNC" => break,
            _ => link.write_all(b"+OK\r\n")?,
        }
    }
    write!(
        link,
        "+FULLRESYNC {} 0\r\n${}\r\n",
        "7".repeat(40),
        EMPTY.len()
    )?;
    link.write_all(EMPTY)?;
    Ok(link)
}

/// Whether the other end has closed the connection. Whatever it sends is read.
fn is_closed(link: &mut TcpStream) -> bool {
    let mut bytes = [0; 1000];
    link.set_read_timeout(Some(Duration::from_millis(10)))
        .expect("own socket");
    match link.read(&mut bytes) {
        Ok(length) => length == 0,
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
    }
}

/// A line of text in the stream means that the two ends disagree about where a request begins. A replica must not run it.
pub fn a_line_of_text_is_in_the_stream() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port().to_string();
    let node = Node::alone(Launch::eagledb(), 7);
    let mut client = node.server.client();
    client.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
    let mut link = accept_replica(&listener).expect("a replica");
    let whole = "*3\r\n$3\r\nSET\r\n$5\r\nfirst\r\n$1\r\n1\r\n";
    write!(link, "{whole}SET second 2\r\n").expect("the replica reads");
    let mut has = |key: &str| client.call(&["EXISTS", key]) == Reply::Int(1);
    wait_until("the replica to read", PATIENCE, || {
        is_closed(&mut link) || has("second")
    });
    assert!(has("first"), "{}", node.server.log());
    assert!(!has("second"), "it runs what is no request");
}

/// A replica may refuse a command of its primary. Its append-only file must still have what it serves.
pub fn a_replica_lacks_a_command() {
    let mut primary = Node::alone(Launch::eagledb(), 6);
    let launch = Launch::eagledb()
        .config_file("rename-command MULTI \"\"\n")
        .option("appendonly", "yes")
        .option("appendfsync", "always");
    let mut replica = Node::new(launch, Contents::new(primary.contents.pool.clone(), true));
    replica.server.start();
    crate::replicas::follow(&replica.server, &primary.server);
    primary.write(1000);
    check_same(0, &primary.server, 1, &replica.server);
    replica.wait_logged();
    // From here on the replica is alone.
    let mut client = replica.server.client();
    client.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
    client.call(&["SET", "last", "1"]).assert_ok();
    client.call(&["DEL", "last"]).assert_no_error();
    replica.server.kill9();
    reboot(&replica.server.dir().join(POOL));
    replica.contents.pool = primary.contents.pool.clone();
    replica.contents.trust = Trust::Never;
    assert!(
        replica.start(Some(1)),
        "the pool was set aside, and the files are whole"
    );
}
