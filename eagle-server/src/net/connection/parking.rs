//! The place where a task leaves its connection while it waits for requests.
//!
//! A slow script blocks its thread, and so the tasks of all connections there. Redis still replies to them: with BUSY,
//! or by running SCRIPT KILL, FUNCTION KILL and SHUTDOWN. So the script's hook finds the connections here, reads their
//! sockets, runs what has arrived, and writes the replies. Work that the hook cannot finish is left to the task.

use crate::net::connection::state::Connection;
use crate::node::Parked;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::os::fd::RawFd;
use std::rc::Rc;

/// The place where one connection waits.
pub(in crate::net) struct Parking {
    fd: RawFd,
    connection: RefCell<Option<Box<Connection>>>,
    /// The socket, until the task has begun.
    lent: RefCell<Option<Socket>>,
    /// A second descriptor of the socket. Opened when a script's hook needs the socket while the runtime has it.
    second: RefCell<Option<Socket>>,
    /// Something is left for the task to do.
    served: Cell<bool>,
}

impl Parking {
    /// Creates the place for a connection, and registers it with the thread. The place must not outlive the socket.
    pub(in crate::net) fn new(connection: &Connection) -> Rc<Parking> {
        let parking = Rc::new(Parking {
            fd: connection.session.info.fd,
            connection: RefCell::default(),
            lent: RefCell::default(),
            second: RefCell::default(),
            served: Cell::new(false),
        });
        connection.thread.park(Rc::<Parking>::downgrade(&parking));
        parking
    }

    /// Whether the connection was served since the last call, with something left for the task to do.
    #[inline]
    pub(in crate::net) fn was_served(&self) -> bool {
        self.served.replace(false)
    }

    pub(in crate::net) fn put(&self, connection: Box<Connection>) {
        *self.connection.borrow_mut() = Some(connection);
    }

    pub(in crate::net) fn take(&self) -> Option<Box<Connection>> {
        self.connection.borrow_mut().take()
    }

    /// Leaves the socket here until the task has begun.
    pub(in crate::net) fn lend(&self, socket: Socket) {
        *self.lent.borrow_mut() = Some(socket);
    }

    /// Takes the socket back.
    pub(in crate::net) fn take_back(&self) -> Option<Socket> {
        self.lent.borrow_mut().take()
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
            self.served.set(true);
            connection.session.info.outbox.wake();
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
