//! The socket of a TLS client while it is registered with the tokio runtime.

use crate::net::connection::replies::drop_if_closed;
use crate::net::connection::stream::ClientStream;
use eagle_tls::Records;
use socket2::{SockRef, Socket};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

const IN_RUNTIME: &str = "only `into_socket` takes the socket, and that ends the stream";

/// Reads and writes through the connection's TLS records. The stream buffers no bytes itself, so the reactor can
/// continue with the bare socket and the same records.
pub(in crate::net) struct EncryptedStream {
    /// `None` once the connection goes on without this stream.
    socket: Option<TcpStream>,
    records: Arc<Records>,
}

impl EncryptedStream {
    pub(in crate::net) fn new(socket: TcpStream, records: Arc<Records>) -> EncryptedStream {
        EncryptedStream {
            socket: Some(socket),
            records,
        }
    }

    fn parts(&mut self) -> (&mut TcpStream, &Records) {
        (self.socket.as_mut().expect(IN_RUNTIME), &self.records)
    }

    /// Sends the closing TLS alert (usually `close_notify`) to the client, if the socket takes it without blocking.
    fn say_goodbye(&self) {
        // If the socket was taken, the connection continues, so its TLS session must stay open.
        if let Some(socket) = &self.socket
            && let Some(record) = self.records.close()
        {
            let _ = SockRef::from(socket).send(&record);
        }
    }
}

impl Drop for EncryptedStream {
    fn drop(&mut self) {
        self.say_goodbye();
    }
}

impl ClientStream for EncryptedStream {
    fn into_socket(mut self) -> io::Result<Socket> {
        self.socket.take().expect(IN_RUNTIME).into_socket()
    }
}

impl AsyncRead for EncryptedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (socket, records) = self.get_mut().parts();
        let read = |bytes: &mut [u8]| {
            let mut buffer = ReadBuf::new(bytes);
            now(Pin::new(&mut *socket).poll_read(cx, &mut buffer))?;
            Ok(buffer.filled().len())
        };
        later(records.read(read, into.remaining(), |plain| into.put_slice(plain))).map_ok(drop)
    }
}

impl AsyncWrite for EncryptedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        plain: &[u8],
    ) -> Poll<io::Result<usize>> {
        let (socket, records) = self.get_mut().parts();
        // If the client has closed the connection, discard the encrypted output. Unsent output would stop us from reading the requests that
        // the client sent before it closed.
        let write =
            |bytes: &[u8]| drop_if_closed(now(Pin::new(&mut *socket).poll_write(cx, bytes)), bytes);
        later(records.write(write, plain))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.say_goodbye();
        Pin::new(self.get_mut().parts().0).poll_shutdown(cx)
    }
}

impl AsFd for EncryptedStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_ref().expect(IN_RUNTIME).as_fd()
    }
}

impl AsRawFd for EncryptedStream {
    fn as_raw_fd(&self) -> RawFd {
        self.as_fd().as_raw_fd()
    }
}

/// Converts a poll into the result of a non-blocking socket: `Pending` becomes `WouldBlock`.
fn now<T>(poll: Poll<io::Result<T>>) -> io::Result<T> {
    match poll {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// The opposite of [`now`].
fn later<T>(outcome: io::Result<T>) -> Poll<io::Result<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        outcome => Poll::Ready(outcome),
    }
}
