//! A new connection: what its socket is set to, whether it may stay, and the client that it becomes.

use super::connection::Connection;
use super::encrypted::EncryptedStream;
use super::parking::Parking;
use super::reactor::Reactor;
use super::replies::Replies;
use super::requests::Requests;
use super::stream::ClientStream;
use super::worker::Incoming;
use crate::clock::unix_ms;
use crate::node::{Node, Parked, Thread};
use crate::session::{ClientInfo, Session};
use crate::tracking::TurnChanges;
use bytes::BytesMut;
use eagle_core::resp::{Protocol, Writer};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// Serves one connection to its end.
pub(super) async fn serve(thread: Rc<Thread>, reactor: Rc<Reactor>, incoming: Incoming) {
    match incoming {
        Incoming::Tcp(stream) => serve_tcp(thread, reactor, stream).await,
        // On the heap, so that the tasks of plain clients stay as small as they are.
        Incoming::Tls(stream) => Box::pin(serve_tls(thread, reactor, stream)).await,
        Incoming::Unix(stream, path) => {
            if stream.set_nonblocking(true).is_err() {
                return;
            }
            let Ok(stream) = tokio::net::UnixStream::from_std(stream) else {
                return;
            };
            let id = thread.node.clients.next_id();
            let addr = format!("{path}:0");
            let info = ClientInfo::new(id, addr.clone(), addr, None, stream.as_raw_fd(), unix_ms());
            serve_stream(thread, reactor, stream, info).await;
        }
    }
}

async fn serve_tcp(thread: Rc<Thread>, reactor: Rc<Reactor>, stream: std::net::TcpStream) {
    let Ok((mut stream, peer)) = set_up(&thread.node, stream) else {
        return;
    };
    if is_protected(&thread.node, peer) {
        thread.stats.connections_rejected.add(1);
        let _ = stream.write_all(PROTECTED.as_bytes()).await;
        return;
    }
    if let Ok(info) = describe(&thread.node, &stream, peer) {
        serve_stream(thread, reactor, stream, info).await;
    }
}

/// As in Redis, a TLS connection is a client from before its handshake. So `maxclients` bounds the handshakes in
/// progress, and one connection too many is closed without a word.
async fn serve_tls(thread: Rc<Thread>, reactor: Rc<Reactor>, stream: std::net::TcpStream) {
    let Ok((mut socket, peer)) = set_up(&thread.node, stream) else {
        return;
    };
    let Ok(mut info) = describe(&thread.node, &socket, peer) else {
        return;
    };
    info.is_tls = true;
    let (node, info) = (&thread.node, Arc::new(info));
    let Some(mut connection) = admit(&thread, info.clone()) else {
        return node.tls.tally.log(format_args!(
            "Error accepting a client connection: max number of clients reached (addr={peer} laddr={})",
            info.laddr
        ));
    };
    // On the heap, so that its memory is released afterwards.
    let Some(records) = Box::pin(connection.shake_hands(&mut socket, &reactor)).await else {
        return;
    };
    let mut stream = EncryptedStream::new(socket, records.clone());
    if is_protected(node, peer) {
        drop(connection);
        thread.stats.connections_rejected.add(1);
        let _ = stream.write_all(PROTECTED.as_bytes()).await;
        return;
    }
    run(stream, reactor, connection).await;
    if let Some(error) = records.failure() {
        let (tally, id) = (&node.tls.tally, info.id);
        tally.log(format_args!(
            "Closing TLS client: {error} (id={id} addr={peer})"
        ));
    }
}

/// Sets the options of a client's socket, and puts it into the runtime. Also returns the client's address.
fn set_up(node: &Node, stream: std::net::TcpStream) -> io::Result<(TcpStream, SocketAddr)> {
    let _ = stream.set_nodelay(true);
    let peer = stream.peer_addr()?;
    let keepalive = node.config.load().network.tcp_keepalive;
    if keepalive > 0 {
        let every = Duration::from_secs(keepalive as u64);
        let probes = TcpKeepalive::new()
            .with_time(every)
            .with_interval(every / 3)
            .with_retries(3);
        let _ = SockRef::from(&stream).set_tcp_keepalive(&probes);
    }
    stream.set_nonblocking(true)?;
    Ok((TcpStream::from_std(stream)?, peer))
}

fn describe(node: &Node, stream: &TcpStream, peer: SocketAddr) -> io::Result<ClientInfo> {
    let local = stream.local_addr()?;
    Ok(ClientInfo::new(
        node.clients.next_id(),
        peer.to_string(),
        local.to_string(),
        Some(peer),
        stream.as_raw_fd(),
        unix_ms(),
    ))
}

/// Protected mode: without a password only this machine may connect.
fn is_protected(node: &Node, peer: SocketAddr) -> bool {
    let config = node.config.load();
    config.network.protected_mode
        && node.acl.default_user().user().is_nopass()
        && !peer.ip().to_canonical().is_loopback()
}

const PROTECTED: &str = "-DENIED EagleDB is running in protected mode because protected mode is enabled and no \
     password is set for the default user. In this mode connections are only accepted from the loopback interface. \
     To accept connections from other hosts set a password (requirepass), or turn protected mode off with \
     'CONFIG SET protected-mode no' from this machine and with 'protected-mode no' in the configuration file.\r\n";

async fn serve_stream<S: ClientStream>(
    thread: Rc<Thread>,
    reactor: Rc<Reactor>,
    mut stream: S,
    info: ClientInfo,
) {
    match admit(&thread, Arc::new(info)) {
        Some(connection) => run(stream, reactor, connection).await,
        None => {
            let _ = stream
                .write_all(b"-ERR max number of clients reached\r\n")
                .await;
        }
    }
}

/// Adds a client to the registry, unless `maxclients` are connected. It stays there until its connection is dropped.
fn admit(thread: &Rc<Thread>, info: Arc<ClientInfo>) -> Option<Box<Connection>> {
    let node = &thread.node;
    let clients_max = node.config.load().clients.maxclients as usize;
    if !node.clients.insert(info.clone(), clients_max) {
        thread.stats.connections_rejected.add(1);
        return None;
    }
    Some(Box::new(Connection {
        thread: thread.clone(),
        unfinished: None,
        turn_changes: TurnChanges::default(),
        requests: Requests::new(),
        input: BytesMut::new(),
        input_size: 0,
        used_at_ms: 0,
        session: Session::new(info, node.acl.default_user()),
        awaited_slot: None,
        out: Writer::new(Protocol::Resp2),
        replies: Replies::of(node),
        held_for: 0,
        is_sent_by_reactor: false,
        has_wiped: false,
        tls: None,
    }))
}

/// Begins to serve a client that may stay.
fn run<S: ClientStream>(
    stream: S,
    reactor: Rc<Reactor>,
    mut connection: Box<Connection>,
) -> impl Future<Output = ()> {
    let thread = &connection.thread;
    thread.stats.connections_received.add(1);
    connection
        .session
        .enter_namespace(&thread.node.config.load());
    let parking = Parking::new(stream.as_raw_fd(), connection.session.info.clone());
    let parked: Weak<dyn Parked> = Rc::downgrade(&(parking.clone() as Rc<dyn Parked>));
    thread.park(parked);
    Connection::run(stream, parking, reactor, connection)
}
