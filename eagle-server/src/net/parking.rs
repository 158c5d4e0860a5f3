//! Where an idle connection is *parked*, so that it can be served without its task. Two can do that:
//!
//! - The [reactor](super::reactor::Reactor), which has the socket of a parked connection, runs requests as they
//!   arrive. Most requests run that way.
//! - A slow script blocks its thread, and so the reactor and the tasks of all connections there. Redis still replies
//!   to them: with BUSY, or by running SCRIPT KILL, FUNCTION KILL and SHUTDOWN. So the script's hook finds the
//!   connections here, reads their sockets, runs what has arrived, and writes the replies.
//!
//! What neither can finish is left to the task.

use super::connection::{Connection, Event};
use super::reactor::Room;
use crate::command::Batch;
use crate::node::Parked;
use crate::session::{Alert, ClientInfo};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::Shutdown;
use std::os::fd::RawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

/// The place where one connection is parked.
pub(super) struct Parking {
    fd: RawFd,
    connection: RefCell<Option<Box<Connection>>>,
    /// The socket, while the reactor serves the connection.
    lent: RefCell<Option<Socket>>,
    /// A second descriptor of the socket. Opened when a script's hook needs the socket while the runtime has it.
    second: RefCell<Option<Socket>>,
    /// Wakes the task.
    pub(super) info: Arc<ClientInfo>,
    /// Something is left for the task to do.
    served: Cell<bool>,
    /// The connection's reply is among those that are being sent together.
    pub(super) is_being_sent: Cell<bool>,
}

impl Parking {
    /// Creates the place for a client's connection. `fd` must be its socket for as long as the place exists.
    pub(super) fn new(fd: RawFd, info: Arc<ClientInfo>) -> Rc<Parking> {
        Rc::new(Parking {
            fd,
            info,
            connection: RefCell::default(),
            lent: RefCell::default(),
            second: RefCell::default(),
            served: Cell::new(false),
            is_being_sent: Cell::new(false),
        })
    }

    /// Whether the connection was served since the last call, with something left for the task to do.
    #[inline]
    pub(super) fn was_served(&self) -> bool {
        self.served.replace(false)
    }

    pub(super) fn put(&self, connection: Box<Connection>) {
        *self.connection.borrow_mut() = Some(connection);
    }

    pub(super) fn take(&self) -> Option<Box<Connection>> {
        self.connection.borrow_mut().take()
    }

    /// Leaves the socket here while the reactor serves the connection.
    pub(super) fn lend(&self, socket: Socket) {
        *self.lent.borrow_mut() = Some(socket);
    }

    /// Takes the socket back.
    pub(super) fn take_back(&self) -> Option<Socket> {
        self.lent.borrow_mut().take()
    }

    /// Runs `work` with the socket that was left here.
    pub(super) fn with_lent<T>(
        &self,
        work: impl FnOnce(&Socket) -> io::Result<T>,
    ) -> io::Result<T> {
        let lent = self.lent.borrow();
        work(lent.as_ref().ok_or(io::ErrorKind::NotConnected)?)
    }

    /// Sleeps until the task is needed. Returns the reason.
    pub(super) async fn until_needed(&self) -> Event<()> {
        poll_fn(|cx| {
            loop {
                if self.was_served() {
                    return Poll::Ready(Event::Other(()));
                }
                match self.info.poll_alert(cx) {
                    Poll::Ready(Alert::Trim) => self.trim(),
                    other => return other.map(Event::Alert),
                }
            }
        })
        .await
    }

    /// Releases the connection's read buffer. It is allocated again when bytes arrive.
    fn trim(&self) {
        if let Some(connection) = &mut *self.connection.borrow_mut() {
            connection.give_back_input();
        }
    }

    /// Serves the connection, whose socket has something to read. `is_ended`: nothing will follow.
    #[inline]
    pub(super) fn serve_ready(&self, batch: &mut Batch<'_>, is_ended: bool, room: &Room) {
        if self.served.get() {
            return;
        }
        let (lent, connection) = (self.lent.borrow(), self.take());
        let (Some(socket), Some(mut connection)) = (&*lent, connection) else {
            return;
        };
        // A panic in a command must end only its own connection, as in a task, and not all of the thread.
        let served = catch_unwind(AssertUnwindSafe(|| {
            let waits = connection.serve_ready(batch, socket, is_ended, room);
            (waits, connection)
        }));
        let waits = match served {
            Ok((waits, connection)) => {
                self.put(connection);
                waits
            }
            Err(_) => {
                *batch = Batch::new(batch.thread, batch.guard);
                false
            }
        };
        if !waits {
            self.call_task();
        }
    }

    /// Serves the messages that others have sent to the client. Returns false if the task is needed.
    pub(super) fn serve_mail(&self) -> bool {
        let (lent, mut connection) = (self.lent.borrow(), self.connection.borrow_mut());
        match (&*lent, &mut *connection) {
            (Some(socket), Some(connection)) => connection.serve_mail(socket),
            _ => false,
        }
    }

    /// The position that the disk must reach before the connection's replies may be sent; 0 if none are held.
    #[inline]
    pub(super) fn held_for(&self) -> u64 {
        let connection = self.connection.borrow();
        connection
            .as_ref()
            .map_or(0, |connection| connection.held_for)
    }

    /// Whether the connection's replies are not held for the disk any more.
    pub(super) fn release_held(&self) -> bool {
        let mut connection = self.connection.borrow_mut();
        // If the connection is not here any more, its task sends them.
        connection
            .as_mut()
            .is_none_or(|connection| connection.release_held())
    }

    /// Lets `send` have the connection's socket and the bytes for it, if there is a reply to send now.
    #[inline]
    pub(super) fn with_reply<T>(&self, send: impl FnOnce(&Socket, &[u8]) -> T) -> Option<T> {
        let (lent, connection) = (self.lent.borrow(), self.connection.borrow());
        let (socket, connection) = (lent.as_ref()?, connection.as_ref()?);
        let reply = connection.reply()?;
        Some(match &connection.tls {
            None => send(socket, reply),
            Some(records) => records.with_sealed(reply, |sealed| send(socket, sealed)),
        })
    }

    /// Sends the connection's reply, if there is one to send now.
    pub(super) fn send_reply(&self) {
        if let Some(count) = self.with_reply(|socket, reply| socket.send(reply).unwrap_or(0)) {
            self.drop_sent(count);
        }
    }

    /// Closes the socket. The task will see it.
    pub(super) fn hang_up(&self) {
        let _ = self.with_lent(|socket| socket.shutdown(Shutdown::Both));
        self.call_task();
    }

    /// The socket has taken `count` bytes of the reply. The task sends what is left.
    #[inline]
    pub(super) fn drop_sent(&self, count: usize) {
        let mut connection = self.connection.borrow_mut();
        if let Some(connection) = &mut *connection
            && !connection.drop_sent(count)
        {
            self.call_task();
        }
    }

    /// Wakes the task to do the rest.
    fn call_task(&self) {
        self.served.set(true);
        self.info.outbox.wake();
    }
}

impl Parked for Parking {
    fn serve(&self) {
        let mut slot = self.connection.borrow_mut();
        let Some(connection) = &mut *slot else {
            return;
        };
        let lent = self.lent.borrow();
        let mut second = self.second.borrow_mut();
        if lent.is_none() && second.is_none() {
            *second = duplicate(self.fd);
        }
        let socket = lent.as_ref().or(second.as_ref());
        if socket.is_some_and(|socket| connection.serve_beside_script(socket)) {
            self.call_task();
        }
    }
}

/// Opens a second descriptor of a socket of this process.
fn duplicate(fd: RawFd) -> Option<Socket> {
    let this: Pid = getpid();
    let process = pidfd_open(this, PidfdFlags::empty()).ok()?;
    let socket = pidfd_getfd(process, fd, PidfdGetfdFlags::empty()).ok()?;
    Some(Socket::from(socket))
}
