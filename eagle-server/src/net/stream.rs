//! Client sockets, and moving them between the runtime and the reactor.

use super::connection::Event;
use super::parking::Parking;
use super::reactor::Reactor;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::rc::Rc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// A socket of a client in the runtime.
pub(super) trait ClientStream:
    AsyncRead + AsyncWrite + AsFd + AsRawFd + Unpin + Sized
{
    /// Lets the reactor serve the connection parked at `place` until its task is needed. Returns the socket, and why
    /// the task is needed.
    async fn serve_in(
        self,
        reactor: &Reactor,
        place: &Rc<Parking>,
    ) -> io::Result<(Self, Event<()>)>;
}

impl ClientStream for TcpStream {
    async fn serve_in(
        self,
        reactor: &Reactor,
        place: &Rc<Parking>,
    ) -> io::Result<(Self, Event<()>)> {
        let socket = OwnedFd::from(self.into_std()?).into();
        let (socket, event) = reactor.serve(place, socket).await?;
        Ok((TcpStream::from_std(OwnedFd::from(socket).into())?, event))
    }
}

impl ClientStream for UnixStream {
    async fn serve_in(
        self,
        reactor: &Reactor,
        place: &Rc<Parking>,
    ) -> io::Result<(Self, Event<()>)> {
        let socket = OwnedFd::from(self.into_std()?).into();
        let (socket, event) = reactor.serve(place, socket).await?;
        Ok((UnixStream::from_std(OwnedFd::from(socket).into())?, event))
    }
}
