//! A blocking pop takes no element for a client that is gone, however much the client has sent behind it.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use crate::move_pair::{PATIENCE, run};
use eagledb_tests::{Cluster, Launch, Server, wait_until};

/// The third node has this key.
const KEY: &str = "foo";

fn cluster() -> Cluster {
    let launch = Launch::eagledb().option("cluster-routing", "proxy");
    Cluster::create(vec![launch.option("client-query-buffer-limit", "1mb"); 3])
}

fn wait_blocked(owner: &Server, count: &str) {
    let mut client = owner.client();
    wait_until("the number of blocked clients", PATIENCE / 4, || {
        client.info("blocked_clients") == count
    });
}

#[test]
fn a_client_that_disconnects_behind_a_long_pipeline_pops_nothing() {
    let cluster = cluster();
    let owner = &cluster.nodes[2];
    // The end of the longer pipeline does not fit into the sockets, so the node never receives the end of the connection.
    for (node, pings) in [(0, 190_000), (0, 5_000_000), (2, 5_000_000)] {
        let mut socket = TcpStream::connect(cluster.nodes[node].address()).unwrap();
        write!(socket, "BLPOP {KEY} 0\r\n").unwrap();
        wait_blocked(owner, "1");
        (socket.set_write_timeout(Some(Duration::from_secs(1)))).unwrap();
        // The node may stop reading, or close the connection.
        let _ = socket.write_all("PING\r\n".repeat(pings).as_bytes());
        drop(socket);
        wait_blocked(owner, "0");
        let client = &mut owner.client();
        assert_eq!(run(client, &format!("RPUSH {KEY} job")).int(), 1);
        assert_eq!(run(client, &format!("LPOP {KEY}")).text(), "job");
    }
}

#[test]
fn a_pop_that_need_not_wait_is_answered_before_a_long_pipeline() {
    let cluster = cluster();
    let (mut client, value) = (cluster.nodes[0].client(), "v".repeat(100_000));
    let mut requests = vec![vec!["RPUSH", KEY, "job"], vec!["BLPOP", KEY, "0"]];
    requests.extend(vec![vec!["SET", "{b}", &value]; 50]);
    let replies = client.pipeline(&requests);
    assert_eq!(replies[1].items()[1].text(), "job");
    replies[2..].iter().for_each(|reply| reply.assert_ok());
}

#[test]
fn a_client_that_closes_only_its_sending_side_gets_the_replies_of_one_server() {
    let cluster = cluster();
    let cases = [
        ("RPUSH foo job\r\nLLEN foo\r\n", ":1\r\n:1\r\n"),
        (
            "BLPOP foo 0\r\nRPUSH foo next\r\nDEL foo\r\n",
            "*2\r\n$3\r\nfoo\r\n$3\r\njob\r\n:1\r\n:1\r\n",
        ),
        // A command that has to wait ends the connection.
        ("LLEN foo\r\nBLPOP foo 0\r\nRPUSH foo never\r\n", ":0\r\n"),
        ("LLEN foo\r\nBLPOP bar 0\r\nRPUSH foo never\r\n", ":0\r\n"),
        ("LLEN foo\r\n", ":0\r\n"),
    ];
    for node in [2, 0] {
        for (requests, replies) in cases {
            let mut client = cluster.nodes[node].client();
            client.send_raw(requests.as_bytes()).unwrap();
            assert_eq!(
                String::from_utf8(client.finish()).unwrap(),
                replies,
                "{requests}"
            );
        }
    }
    wait_blocked(&cluster.nodes[2], "0");
}
