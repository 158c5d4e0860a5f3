//! Worker threads: each runs a single-threaded runtime, with the tasks of connections and a reactor for parked ones.
//!
//! A command runs to completion on the worker that has read its bytes. There is no hand-off between
//! threads on the way of a request, and no lock is held across an `.await`.

use crate::command::{blocking, serve_relay};
use crate::net::accept::arrival;
use crate::net::workers::group::EVENTS_MAX;
use crate::net::workers::heartbeat::now_ns;
use crate::net::workers::reactor::Reactor;
use crate::net::workers::seat::Seat;
use crate::net::workers::team::{Member, Team};
use crate::net::workers::watchdog::Watchdog;
use crate::node::{Node, Parked, Thread};
use eagle_base::config::topic::Assignment;
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Weak, atomic::Ordering::Relaxed, mpsc};
use std::thread::JoinHandle;
use tokio::runtime::Runtime;
use tokio::task::{LocalSet, spawn_local};

/// An accepted connection on its way to a worker.
pub enum Incoming {
    Tcp(std::net::TcpStream),
    /// A TLS connection before its handshake.
    Tls(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream, String),
}

/// Stack size of a worker. Scripts recurse deeply. Memory is used only for the part that is touched.
const STACK_BYTES: usize = 16 << 20;

/// A worker drops this when it has started.
type Starting = mpsc::Sender<Infallible>;

/// The worker threads.
pub struct Pool {
    team: Arc<Team>,
    workers: Vec<Worker>,
    watchdog: Option<Watchdog>,
}

impl Pool {
    /// Starts `count` workers, and waits until each has its memory and its log.
    pub fn start(node: &Arc<Node>, count: usize) -> io::Result<Arc<Pool>> {
        let assignment = node.config.load().process.worker_assignment;
        let is_on_demand = assignment == Assignment::OnDemand && count > 1;
        let spare = Spare {
            node: Arc::downgrade(node),
            worker: Mutex::new(None),
        };
        let team = Arc::new(Team::new(count, is_on_demand, spare)?);
        let (starting, started) = mpsc::channel();
        let members = team.members().iter().enumerate();
        let workers = members.map(|(index, member)| {
            let seat = Seat::new(member.clone(), Some((team.clone(), index)));
            Worker::start(
                node.clone(),
                seat,
                format!("worker-{index}"),
                Some(starting.clone()),
            )
        });
        let workers = workers.collect::<io::Result<Vec<_>>>()?;
        drop(starting);
        let Err(mpsc::RecvError) = started.recv();
        let threads = workers.iter().flat_map(|worker| &worker.thread);
        let watchdog = is_on_demand.then(|| Watchdog::start(team.clone(), threads));
        Ok(Arc::new(Pool {
            watchdog: watchdog.transpose()?,
            workers,
            team,
        }))
    }

    /// Wakes the watchdog thread if a worker is stalled in a slow command, or is likely to wait for the disk. Call it periodically.
    pub(crate) fn look_for_stalls(&self, expects_waits: bool) {
        self.team.expects_waits.store(expects_waits, Relaxed);
        if expects_waits || self.team.stalled(now_ns()).next().is_some() {
            self.watchdog.iter().for_each(Watchdog::wake);
        }
    }

    pub(in crate::net) fn team(&self) -> &Arc<Team> {
        &self.team
    }

    /// Waits for the workers to end, which they do after shutdown was requested, and closes the parked connections.
    pub fn join(self) {
        drop(self.watchdog);
        let mut members: Vec<_> = self.workers.into_iter().map(Worker::join).collect();
        // Take the spare worker only now: another worker may have started it.
        let spare = self.team.spare.worker.lock().take();
        members.extend(spare.map(Worker::join));
        for member in members {
            member.group.close();
            let late = std::mem::take(&mut *member.arrivals.lock());
            drop(late);
        }
    }
}

/// Serves new connections while slow scripts block all other workers. It is started when it is first needed.
pub(in crate::net) struct Spare {
    node: Weak<Node>,
    worker: Mutex<Option<Worker>>,
}

impl Spare {
    /// The spare worker's `Member`, if that worker has been started.
    pub(in crate::net) fn started(&self) -> Option<Arc<Member>> {
        (self.worker.lock().as_ref()).map(|worker| worker.member.clone())
    }

    /// Starts the spare worker if necessary, and returns its `Member`. `None` if the worker cannot be started.
    pub(in crate::net) fn member(&self) -> Option<Arc<Member>> {
        let mut worker = self.worker.lock();
        if worker.is_none() {
            let seat = Seat::new(Member::new().ok()?, None);
            *worker =
                Worker::start(self.node.upgrade()?, seat, "worker-spare".to_owned(), None).ok();
        }
        worker.as_ref().map(|worker| worker.member.clone())
    }
}

/// The runtime of a thread that may fail to start. Dropping a runtime in the usual way panics inside a task.
struct Unstarted(Option<Runtime>);

impl Unstarted {
    fn take(&mut self) -> Runtime {
        self.0.take().expect("a thread starts once")
    }
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Dropping a worker tells its thread to end.
struct Worker {
    member: Arc<Member>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    fn start(
        node: Arc<Node>,
        seat: Seat,
        name: String,
        starting: Option<Starting>,
    ) -> io::Result<Worker> {
        let member = seat.member.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_io_events_per_tick(EVENTS_MAX)
            .build()?;
        member.group.set_runtime(runtime.handle());
        let mut runtime = Unstarted(Some(runtime));
        let is_first = name == "worker-0";
        let thread = std::thread::Builder::new()
            .name(name)
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let runtime = runtime.take();
                let mut ids = node.stats.measured.worker_ids();
                let place = if is_first { 0 } else { ids.len() };
                ids.insert(place, rustix::thread::gettid().as_raw_pid());
                drop(ids);
                let (seat, tasks) = (Rc::new(seat), LocalSet::new());
                // Wrap the worker's main future in a `FuturesUnordered`. That way it is polled only when it was woken itself, and not
                // whenever some other task runs.
                let mut main = FuturesUnordered::from_iter([serve(node, seat.clone(), starting)]);
                let mut serving = pin!(tasks.run_until(main.next()));
                runtime.block_on(poll_fn(|cx| seat.while_busy(|| serving.as_mut().poll(cx))));
            })?;
        Ok(Worker {
            member,
            thread: Some(thread),
        })
    }

    fn join(mut self) -> Arc<Member> {
        let (member, thread) = (self.member.clone(), self.thread.take());
        drop(self);
        if let Some(thread) = thread {
            let _ = thread.join();
        }
        member
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.member.is_dismissed.notify_one();
    }
}

/// A script blocks the thread: new connections move to another worker. Otherwise their clients could not even kill the
/// script.
impl Parked for Seat {
    fn serve(&self) {
        if let Some(team) = self.team() {
            team.reassign_arrivals(&self.member);
        }
    }
}

async fn give_back_when_asked(thread: Rc<Thread>) {
    thread
        .node
        .storage
        .surrender
        .obey(|| thread.give_back())
        .await;
}

async fn serve(node: Arc<Node>, seat: Rc<Seat>, starting: Option<Starting>) {
    let member = &seat.member;
    let mut thread = Thread::new(node.clone());
    thread.stuck = member.stuck.clone();
    let thread = Rc::new(thread);
    spawn_local(blocking::serve_posted(thread.clone()));
    spawn_local(serve_relay(thread.clone()));
    thread.park(Rc::<Seat>::downgrade(&seat));
    let reactor = Reactor::new(thread.clone(), seat.clone());
    thread.park(Rc::<Reactor>::downgrade(&reactor));
    spawn_local(reactor.clone().run());
    spawn_local(reactor.clone().send_held());
    spawn_local(reactor.timeouts.clone().run(node.clone()));
    spawn_local(give_back_when_asked(thread.clone()));
    drop(starting);
    let mut debug_sleep = pin!(node.process.debug.sleep.obey());
    let mut shutdown = pin!(node.process.shutdown.requested());
    let mut dismissal = pin!(member.is_dismissed.notified());
    loop {
        tokio::select! {
            biased;
            () = &mut shutdown => {
                // Lets the client that asked for the shutdown run once more.
                tokio::task::yield_now().await;
                break;
            }
            () = member.has_arrivals.notified() => {}
            () = &mut dismissal => break,
            () = &mut debug_sleep => break,
        }
        // Each connection stays in the queue until its task runs, so that it can be reassigned if this worker stalls
        // first.
        let count = member.arrivals.lock().len();
        for _ in 0..count {
            spawn_local(arrival::serve_next(reactor.clone()));
        }
    }
}
