//! Handshakes that wait for their turns, on real sockets.

use super::TLS13_AES;
use super::trial::{good_client, hear, new_handshake, read_all, sent_by};
use std::io::Write;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// The client's and the server's end of a connection.
async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await;
    (client.unwrap(), listener.accept().await.unwrap().0)
}

/// The server's error and answer for a client that sends `bytes` and closes before its turn.
async fn closing_after(bytes: &[u8]) -> (String, Vec<u8>) {
    let (mut client, mut server) = sockets().await;
    client.write_all(bytes).await.unwrap();
    client.shutdown().await.unwrap();
    while !(server.ready(Interest::READABLE).await.unwrap()).is_read_closed() {
        tokio::task::yield_now().await;
    }
    let outcome = new_handshake().run(&mut server, &Semaphore::new(1)).await;
    server.shutdown().await.unwrap();
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.unwrap();
    (outcome.err().unwrap().to_string(), answer)
}

#[tokio::test]
async fn a_client_that_has_closed_gets_no_signature() {
    let (error, answer) = closing_after(&sent_by(&mut good_client(TLS13_AES))).await;
    assert_eq!(error, "the peer has left during the TLS handshake");
    assert_eq!(answer.len(), 0);

    let (error, _) = closing_after(b"PING\r\n").await;
    assert_eq!(error, "the peer does not speak TLS");
}

#[tokio::test]
async fn an_answered_client_does_not_wait_behind_new_ones_and_may_close() {
    let (mut socket, mut server) = sockets().await;
    let (first_turns, later_turns) = (Semaphore::new(1), Semaphore::new(1));
    let serving =
        new_handshake().run_in_queues(&mut server, || first_turns.acquire(), &later_turns);
    let asking = async {
        let (mut client, mut bytes) = (good_client(TLS13_AES), [0; 4096]);
        socket.write_all(&sent_by(&mut client)).await.unwrap();
        while client.is_handshaking() {
            let count = socket.read(&mut bytes).await.unwrap();
            hear(&mut client, &bytes[..count]);
        }
        // The turn of a new client, which never ends.
        first_turns.acquire().await.unwrap().forget();
        client.writer().write_all(b"PING").unwrap();
        socket.write_all(&sent_by(&mut client)).await.unwrap();
        socket.shutdown().await.unwrap();
    };
    let serving = tokio::time::timeout(Duration::from_secs(60), serving);
    let (accepted, ()) = tokio::join!(serving, asking);
    let records = accepted.expect("a turn").unwrap().unwrap().records;
    assert_eq!(read_all(&records, &[], 1, 64).0, b"PING");
}
