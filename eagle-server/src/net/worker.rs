//! Worker threads: each runs a single-threaded runtime that serves its share of the connections.
//!
//! A command runs to completion on the worker where its bytes arrive. There is no hand-off between
//! threads on the way of a request, and no lock is held across an `.await`.

use super::arrival;
use super::reactor::Reactor;
use crate::command::{blocking, serve_relay};
use crate::node::{Node, Parked, Thread};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::rc::{self, Rc};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

/// An accepted connection on its way to a worker.
pub enum Incoming {
    Tcp(std::net::TcpStream),
    /// Before its handshake.
    Tls(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream, String),
}

/// Stack size of a worker. Scripts recurse deeply. Memory is used only for the part that is touched.
const STACK_BYTES: usize = 16 << 20;

/// The worker threads.
pub struct Pool {
    node: Weak<Node>,
    workers: Vec<Worker>,
    /// Serves new connections while slow scripts block all other workers.
    spare: Mutex<Option<Worker>>,
    next: AtomicUsize,
}

struct Worker {
    inbox: mpsc::UnboundedSender<Incoming>,
    thread: JoinHandle<()>,
    /// A slow script blocks it.
    stuck: Arc<AtomicBool>,
}

impl Worker {
    fn start(node: &Arc<Node>, pool: Weak<Pool>, name: String) -> io::Result<Worker> {
        // Bounded by `maxclients`, which the listener enforces before it hands over.
        let (inbox, handed) = mpsc::unbounded_channel();
        let (node, stuck) = (node.clone(), Arc::<AtomicBool>::default());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let epoll = {
            let _entered = runtime.enter();
            Reactor::epoll()?
        };
        let is_stuck = stuck.clone();
        let thread = std::thread::Builder::new()
            .name(name)
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let inbox = Inbox {
                    handed: RefCell::new(handed),
                    arrived: RefCell::default(),
                    pool,
                };
                let serve = serve(node, epoll, Rc::new(inbox), stuck);
                tokio::task::LocalSet::new().block_on(&runtime, serve);
            })?;
        Ok(Worker {
            inbox,
            thread,
            stuck: is_stuck,
        })
    }

    fn is_stuck(&self) -> bool {
        self.stuck.load(Ordering::Acquire)
    }
}

impl Pool {
    /// Starts `count` workers.
    pub fn start(node: &Arc<Node>, count: usize) -> io::Result<Arc<Pool>> {
        let mut started = Ok(());
        let pool = Arc::new_cyclic(|pool| {
            let start = |index| Worker::start(node, Weak::clone(pool), format!("worker-{index}"));
            let workers: io::Result<_> = (0..count).map(start).collect();
            Pool {
                node: Arc::downgrade(node),
                workers: workers.unwrap_or_else(|error| {
                    started = Err(error);
                    Vec::new()
                }),
                spare: Mutex::new(None),
                next: AtomicUsize::new(0),
            }
        });
        started.map(|()| pool)
    }

    /// Hands a connection to the next worker in turn.
    pub fn assign(&self, incoming: Incoming) {
        let count = self.workers.len();
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let free = (0..count)
            .map(|offset| &self.workers[(first + offset) % count])
            .find(|worker| !worker.is_stuck());
        let Some(worker) = free else {
            return self.assign_to_spare(incoming);
        };
        // Fails only if the worker has ended because the server shuts down. Then the connection is closed.
        let _ = worker.inbox.send(incoming);
    }

    fn assign_to_spare(&self, incoming: Incoming) {
        let mut spare = self.spare.lock();
        if spare.is_none() {
            let start = |node| Worker::start(&node, Weak::new(), "worker-spare".to_owned());
            *spare = self.node.upgrade().and_then(|node| start(node).ok());
        }
        if let Some(worker) = &*spare {
            let _ = worker.inbox.send(incoming);
        }
    }

    /// Waits for the workers to end, which they do after shutdown was requested.
    pub fn join(self) {
        let spare = self.spare.into_inner();
        for Worker { inbox, thread, .. } in self.workers.into_iter().chain(spare) {
            drop(inbox);
            let _ = thread.join();
        }
    }
}

/// Connections that were handed to a worker but are not served yet.
struct Inbox {
    handed: RefCell<mpsc::UnboundedReceiver<Incoming>>,
    /// Those whose task was spawned but has not run yet.
    arrived: RefCell<VecDeque<Incoming>>,
    /// For handing connections on to other workers. The spare worker has none: there is no other worker left.
    pool: Weak<Pool>,
}

impl Inbox {
    /// Waits for the next connection and leaves it to [`Inbox::take`]. `None` if no more will come.
    async fn receive(&self) -> Option<()> {
        let incoming = poll_fn(|cx| self.handed.borrow_mut().poll_recv(cx)).await?;
        self.arrived.borrow_mut().push_back(incoming);
        Some(())
    }

    fn take(&self) -> Option<Incoming> {
        self.arrived.borrow_mut().pop_front()
    }
}

/// A script blocks the thread: new connections move to another worker. Otherwise their clients could not even kill the
/// script.
impl Parked for Inbox {
    fn serve(&self) {
        let Some(pool) = self.pool.upgrade() else {
            return;
        };
        let next = || {
            self.take()
                .or_else(|| self.handed.borrow_mut().try_recv().ok())
        };
        while let Some(incoming) = next() {
            pool.assign(incoming);
        }
    }
}

async fn give_back_when_asked(thread: Rc<Thread>) {
    thread.node.surrender.obey(|| thread.give_back()).await;
}

async fn serve(node: Arc<Node>, epoll: AsyncFd<OwnedFd>, inbox: Rc<Inbox>, stuck: Arc<AtomicBool>) {
    let mut thread = Thread::new(node.clone());
    thread.stuck = stuck;
    let thread = Rc::new(thread);
    tokio::task::spawn_local(blocking::serve_posted(thread.clone()));
    tokio::task::spawn_local(serve_relay(thread.clone()));
    let parked: rc::Weak<dyn Parked> = Rc::downgrade(&(inbox.clone() as Rc<dyn Parked>));
    thread.park(parked);
    let reactor = Rc::new(Reactor::new(thread.clone(), epoll));
    let parked: rc::Weak<dyn Parked> = Rc::downgrade(&(reactor.clone() as Rc<dyn Parked>));
    thread.park(parked);
    tokio::task::spawn_local(reactor.clone().run());
    tokio::task::spawn_local(reactor.clone().send_held());
    tokio::task::spawn_local(reactor.clone().send_mail());
    tokio::task::spawn_local(give_back_when_asked(thread.clone()));
    let mut debug_sleep = pin!(node.halt.obey());
    loop {
        let received = tokio::select! {
            biased;
            () = node.shutdown.requested() => {
                // Lets the client that asked for the shutdown run once more.
                tokio::task::yield_now().await;
                break;
            }
            received = inbox.receive() => received,
            () = &mut debug_sleep => break,
        };
        if received.is_none() {
            break;
        }
        let (thread, reactor, inbox) = (thread.clone(), reactor.clone(), inbox.clone());
        tokio::task::spawn_local(async move {
            if let Some(incoming) = inbox.take() {
                arrival::serve(thread, reactor, incoming).await;
            }
        });
    }
}
