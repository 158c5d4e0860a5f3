//! A line to a server on which a test can hold back what is under way, as a broken network does: the bytes of a
//! connection arrive later, even if the sender has closed it.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use crate::port::Port;

const ORDER: Ordering = Ordering::SeqCst;
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// A port whose connections lead to a server.
pub struct Line {
    port: Port,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// The server's port.
    target: u16,
    /// The time that bytes take in each direction.
    delay: Duration,
    /// The time for which each byte occupies the line.
    byte_time: Duration,
    /// Nothing passes on new connections.
    is_cut: AtomicBool,
    connections: Mutex<Vec<Connection>>,
}

/// One connection through the line, with a thread that delivers each direction.
struct Connection {
    is_held: Arc<AtomicBool>,
    /// The client has closed it.
    is_closed: Arc<AtomicBool>,
    threads: [JoinHandle<()>; 2],
}

impl Line {
    /// Opens a line to the server with this port.
    pub fn to(target: u16) -> Line {
        Line::delayed(target, Duration::ZERO)
    }

    /// The same over a distance: bytes take `delay` in each direction.
    pub fn delayed(target: u16, delay: Duration) -> Line {
        Line::open(Shared {
            target,
            delay,
            ..Shared::default()
        })
    }

    /// A line that takes all bytes at once, and delivers them at this rate.
    pub fn narrow(target: u16, bytes_per_second: u32) -> Line {
        Line::open(Shared {
            target,
            byte_time: Duration::from_secs(1) / bytes_per_second,
            ..Shared::default()
        })
    }

    fn open(shared: Shared) -> Line {
        let (port, shared) = (Port::claim(), Arc::new(shared));
        let listener = TcpListener::bind(("127.0.0.1", port.number())).expect("the port is free");
        let line = Line {
            port,
            shared: shared.clone(),
        };
        // It ends with the process.
        spawn(move || {
            for near in listener.incoming().flatten() {
                // Locked first, so that `hold` finds each connection over which a reply has come.
                let mut connections = shared.connections();
                connections.extend(Connection::through(&shared, near));
            }
        });
        line
    }

    /// The port to connect to.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// Holds back all that is sent from now on over the present connections.
    pub fn hold(&self) {
        for connection in &*self.shared.connections() {
            connection.is_held.store(true, ORDER);
        }
    }

    /// Lets no new connection through, or lets through those that wait.
    pub fn cut(&self, is_cut: bool) {
        self.shared.is_cut.store(is_cut, ORDER);
    }

    /// Delivers what was held back. Returns when the server has done all that came from closed connections, or has closed
    /// them as well.
    pub fn deliver(&self) {
        let is_held = |connection: &mut Connection| connection.is_held.load(ORDER);
        let held: Vec<_> = self.shared.connections().extract_if(.., is_held).collect();
        for connection in held {
            connection.is_held.store(false, ORDER);
            if !connection.is_closed.load(ORDER) {
                self.shared.connections().push(connection);
                continue;
            }
            for thread in connection.threads {
                thread.join().expect("it does not panic");
            }
        }
    }
}

impl Shared {
    fn connections(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// Nothing if the server is gone.
    fn through(shared: &Arc<Shared>, near: TcpStream) -> Option<Connection> {
        let is_held = Arc::<AtomicBool>::default();
        let far = TcpStream::connect(("127.0.0.1", shared.target)).ok()?;
        let copy = |stream: &TcpStream| stream.try_clone().expect("there are descriptors left");
        let (was_cut, is_closed) = (shared.is_cut.load(ORDER), Arc::default());
        let ends = [
            (copy(&near), copy(&far), Arc::clone(&is_closed)),
            (far, near, Arc::default()),
        ];
        let threads = ends.map(|(from, to, is_closed)| {
            let chunks = read(from, is_closed, shared.delay, shared.byte_time);
            let (shared, is_held) = (shared.clone(), is_held.clone());
            let is_stopped = move || is_held.load(ORDER) || was_cut && shared.is_cut.load(ORDER);
            spawn(move || pass_on(&chunks, to, is_stopped))
        });
        Some(Connection {
            is_held,
            is_closed,
            threads,
        })
    }
}

/// Takes all that comes off a connection, until its end. Each chunk has the time at which it is due.
fn read(
    mut from: TcpStream,
    is_closed: Arc<AtomicBool>,
    delay: Duration,
    byte_time: Duration,
) -> Receiver<(Instant, Vec<u8>)> {
    let (sender, chunks) = channel();
    spawn(move || {
        let mut room = vec![0; 64 * 1024];
        let mut free_at = Instant::now();
        // A reset is an end as well.
        while let Ok(count @ 1..) = from.read(&mut room) {
            free_at = free_at.max(Instant::now()) + byte_time * count as u32;
            // Nobody takes it if the other end is closed.
            let _ = sender.send((free_at + delay, room[..count].to_vec()));
        }
        is_closed.store(true, ORDER);
    });
    chunks
}

/// Delivers one direction of a connection, and then its end.
fn pass_on(
    chunks: &Receiver<(Instant, Vec<u8>)>,
    mut to: TcpStream,
    is_stopped: impl Fn() -> bool,
) {
    let wait = || {
        while is_stopped() {
            sleep(LOOK_EVERY);
        }
    };
    for (due, chunk) in chunks {
        sleep(due.saturating_duration_since(Instant::now()));
        wait();
        if to.write_all(&chunk).is_err() {
            break;
        }
    }
    wait();
    let _ = to.shutdown(Shutdown::Write);
}
