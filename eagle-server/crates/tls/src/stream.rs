//! Connections that are plain or TLS, for the runtime and for threads that block.
//!
//! Both differ from a socket in two ways if they are TLS:
//!
//! - A write may leave encrypted bytes in a buffer, if the socket is full. Flush before waiting for an answer.
//! - A read may leave decrypted bytes in a buffer, and a socket may be readable with nothing for the reader. So the
//!   socket does not tell whether there is something to read.
//!
//! A peer that closes its socket without `close_notify` ends the stream normally. Redis closes connections that way,
//! and the protocols above TLS detect a truncated message.

use super::failure::explained_io;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, StreamOwned};
use std::io::{self, Read, Write};
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The time limit of a handshake.
pub const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// The server's side of handshakes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor(pub(super) Arc<ServerConfig>);

/// The client's side of handshakes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Connector(pub(super) Arc<ClientConfig>);

/// A connection for async tasks.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Makes the server's side of the handshake, if there is an acceptor.
    pub async fn accept(socket: TcpStream, acceptor: Option<&Acceptor>) -> io::Result<Stream> {
        let Some(Acceptor(config)) = acceptor else {
            return Ok(Stream::Plain(socket));
        };
        let stream = handshake(TlsAcceptor::from(config.clone()).accept(socket)).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    /// Makes the client's side of the handshake, if there is a connector. If `host` is a name, it is sent to the server
    /// (SNI).
    ///
    /// In TLS 1.3 a server checks the client's certificate after this has returned. If it refuses, the first read fails.
    pub async fn connect(
        socket: TcpStream,
        connector: Option<&Connector>,
        host: &str,
    ) -> io::Result<Stream> {
        let Some(Connector(config)) = connector else {
            return Ok(Stream::Plain(socket));
        };
        let connecting = TlsConnector::from(config.clone()).connect(server_name(host), socket);
        let stream = handshake(connecting).await.map_err(of_client)?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    /// The socket, for its addresses and options.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.get_ref().0,
        }
    }

    pub fn is_tls(&self) -> bool {
        matches!(self, Stream::Tls(_))
    }
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream::Plain(socket)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Stream::Tls(stream) => Pin::new(stream).poll_read(cx, buffer).map(ended_if_closed),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Stream::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_write_vectored(cx, pieces),
            Stream::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, pieces),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Stream::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Stream::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// A connection of a thread that blocks. The time limits of the socket apply.
#[derive(Debug)]
pub enum BlockingStream {
    Plain(std::net::TcpStream),
    Tls(Box<StreamOwned<ClientConnection, std::net::TcpStream>>),
}

impl BlockingStream {
    /// The same as [`Stream::connect`]. The time limits that the socket has do not apply to the handshake, and are
    /// kept.
    pub fn connect(
        mut socket: std::net::TcpStream,
        connector: Option<&Connector>,
        host: &str,
    ) -> io::Result<BlockingStream> {
        let Some(Connector(config)) = connector else {
            return Ok(BlockingStream::Plain(socket));
        };
        let mut connection =
            ClientConnection::new(config.clone(), server_name(host)).map_err(io::Error::other)?;
        let limits = (socket.read_timeout()?, socket.write_timeout()?);
        let mut timed = Timed {
            socket: &mut socket,
            ends: Instant::now() + HANDSHAKE_TIME_MAX,
        };
        while connection.is_handshaking() || connection.wants_write() {
            let step = connection.complete_io(&mut timed);
            step.map_err(|error| of_client(of_handshake(error)))?;
        }
        socket.set_read_timeout(limits.0)?;
        socket.set_write_timeout(limits.1)?;
        let stream = StreamOwned::new(connection, socket);
        Ok(BlockingStream::Tls(Box::new(stream)))
    }

    /// The socket, for its addresses and options.
    pub fn socket(&self) -> &std::net::TcpStream {
        match self {
            BlockingStream::Plain(socket) => socket,
            BlockingStream::Tls(stream) => &stream.sock,
        }
    }
}

impl Read for BlockingStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            BlockingStream::Plain(socket) => socket.read(into),
            BlockingStream::Tls(stream) => ended_if_closed(stream.read(into)),
        }
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            BlockingStream::Plain(socket) => socket.write(bytes),
            BlockingStream::Tls(stream) => stream.write(bytes).map_err(explained_io),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            BlockingStream::Plain(socket) => socket.flush(),
            BlockingStream::Tls(stream) => stream.flush().map_err(explained_io),
        }
    }
}

/// A blocking socket with one time limit for all reads and writes together.
struct Timed<'a> {
    socket: &'a mut std::net::TcpStream,
    ends: Instant,
}

impl Timed<'_> {
    fn left(&self) -> io::Result<Option<Duration>> {
        match self.ends.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(too_slow()),
            left => Ok(Some(left)),
        }
    }
}

impl Read for Timed<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.set_read_timeout(self.left()?)?;
        self.socket.read(into)
    }
}

impl Write for Timed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.set_write_timeout(self.left()?)?;
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs a handshake within its time limit.
async fn handshake<T>(steps: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match tokio::time::timeout(HANDSHAKE_TIME_MAX, steps).await {
        Ok(outcome) => outcome.map_err(of_handshake),
        Err(_) => Err(too_slow()),
    }
}

pub(super) fn of_handshake(error: io::Error) -> io::Error {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof, WouldBlock};
    match error.kind() {
        WouldBlock => too_slow(),
        kind @ (UnexpectedEof | ConnectionReset | BrokenPipe) => {
            io::Error::new(kind, "the peer has left during the TLS handshake")
        }
        _ => explained_io(error),
    }
}

/// Adds the likely cause to the timeout of a client's handshake: a Redis port without TLS does not answer one.
fn of_client(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ io::ErrorKind::TimedOut => {
            io::Error::new(kind, format!("{error}; the port may not use TLS"))
        }
        _ => error,
    }
}

pub(super) fn too_slow() -> io::Error {
    let seconds = HANDSHAKE_TIME_MAX.as_secs();
    let text = format!("the TLS handshake has not ended within {seconds} seconds");
    io::Error::new(io::ErrorKind::TimedOut, text)
}

/// Maps the result of a read so that a closed socket is the end of the stream, not an error.
fn ended_if_closed<T: Default>(read: io::Result<T>) -> io::Result<T> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(T::default()),
        read => read.map_err(explained_io),
    }
}

/// rustls needs a name, though it is not verified. An IP address is not sent to the server as SNI.
fn server_name(host: &str) -> ServerName<'static> {
    ServerName::try_from(host.to_owned()).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}
