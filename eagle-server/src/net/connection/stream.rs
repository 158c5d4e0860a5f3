//! Client sockets that are registered with the tokio runtime.

use socket2::Socket;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// A socket of a client in the runtime.
pub(in crate::net) trait ClientStream:
    AsyncRead + AsyncWrite + AsFd + AsRawFd + Unpin + Sized
{
    /// Takes the socket out of the runtime.
    fn into_socket(self) -> io::Result<Socket>;
}

impl ClientStream for TcpStream {
    fn into_socket(self) -> io::Result<Socket> {
        Ok(OwnedFd::from(self.into_std()?).into())
    }
}

impl ClientStream for UnixStream {
    fn into_socket(self) -> io::Result<Socket> {
        Ok(OwnedFd::from(self.into_std()?).into())
    }
}
