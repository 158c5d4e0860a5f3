//! Writers that go on through any failure of a cluster, and record each acknowledged write.
//!
//! Each write appends a new number to one of many lists. A write without a reply may or may not have happened.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::replicas::LONG;
use crate::{Client, Reply, wait_for, wait_until};

const WRITERS: usize = 2;
/// Between two writes of a writer, which leaves the processors to the servers.
const PACE: Duration = Duration::from_millis(5);
const REDIRECTS_MAX: usize = 4;

/// Connects to a port of this machine, and signs in.
type Connect = dyn Fn(u16) -> io::Result<Client> + Send + Sync;

/// Running writers. They stop when this is dropped.
pub struct Ledger {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

struct Shared {
    seed: u16,
    connect: Box<Connect>,
    keys: Vec<String>,
    next: AtomicU64,
    acknowledged: Mutex<Vec<u64>>,
    is_stopped: AtomicBool,
}

impl Ledger {
    /// Starts to write to `keys` in turn, and returns as [`Ledger::resume`] does. Every request goes first to the node at
    /// `seed`, which must stay in the cluster.
    pub fn start(
        seed: u16,
        keys: Vec<String>,
        connect: impl Fn(u16) -> io::Result<Client> + Send + Sync + 'static,
    ) -> Ledger {
        let mut ledger = Ledger {
            shared: Arc::new(Shared {
                seed,
                connect: Box::new(connect),
                keys,
                next: AtomicU64::new(0),
                acknowledged: Mutex::default(),
                is_stopped: AtomicBool::new(false),
            }),
            writers: Vec::new(),
        };
        ledger.resume();
        ledger
    }

    /// Stops the writers, and waits for the writes that are under way.
    pub fn pause(&mut self) {
        self.shared.is_stopped.store(true, SeqCst);
        for writer in self.writers.drain(..) {
            writer.join().expect("a writer does not panic");
        }
    }

    /// Starts the writers, and waits for as many acknowledged writes as there are keys.
    pub fn resume(&mut self) {
        let count = |shared: &Shared| shared.acknowledged.lock().expect("not poisoned").len();
        let enough = count(&self.shared) + self.shared.keys.len();
        self.go_on();
        wait_until("writes to be acknowledged", LONG, || {
            count(&self.shared) >= enough
        });
    }

    /// Starts the writers, also if the cluster is down.
    pub fn go_on(&mut self) {
        self.shared.is_stopped.store(false, SeqCst);
        while self.writers.len() < WRITERS {
            let shared = self.shared.clone();
            self.writers
                .push(std::thread::spawn(move || shared.write()));
        }
    }

    /// Stops the writers. Fails if an acknowledged write is missing, or any write is there twice.
    #[track_caller]
    pub fn check(&mut self) {
        self.pause();
        let (mut found, mut clients) = (BTreeSet::new(), HashMap::new());
        for key in &self.shared.keys {
            let list = wait_for("a list to be served", LONG, || {
                let reply = self.shared.call(&mut clients, &["LRANGE", key, "0", "-1"]);
                reply.ok().filter(|reply| reply.error().is_none())
            });
            for item in list.items() {
                let number: u64 = item.text().parse().expect("a number");
                assert!(found.insert(number), "{key} has {number} twice");
            }
        }
        let mut lost = self
            .shared
            .acknowledged
            .lock()
            .expect("not poisoned")
            .clone();
        lost.retain(|number| !found.contains(number));
        assert!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, SeqCst);
    }
}

impl Shared {
    fn write(&self) {
        let mut clients = HashMap::new();
        while !self.is_stopped.load(SeqCst) {
            let number = self.next.fetch_add(1, SeqCst);
            let key = &self.keys[number as usize % self.keys.len()];
            if let Ok(Reply::Int(_)) = self.call(&mut clients, &["RPUSH", key, &number.to_string()])
            {
                self.acknowledged.lock().expect("not poisoned").push(number);
            }
            std::thread::sleep(PACE);
        }
    }

    /// Follows MOVED and ASK. A connection that has failed is closed.
    fn call(&self, clients: &mut HashMap<u16, Client>, words: &[&str]) -> io::Result<Reply> {
        let (mut port, mut is_asking) = (self.seed, false);
        for _ in 0..REDIRECTS_MAX {
            let mut client = clients
                .remove(&port)
                .map_or_else(|| (self.connect)(port), Ok)?;
            if is_asking {
                client.try_call(&["ASKING"])?.assert_no_error();
            }
            let reply = client.try_call(words)?;
            clients.insert(port, client);
            let error = reply.error().unwrap_or_default();
            is_asking = error.starts_with("ASK ");
            let next = error
                .rsplit_once(':')
                .and_then(|(_, port)| port.parse().ok());
            match next.filter(|_| is_asking || error.starts_with("MOVED ")) {
                Some(next) => port = next,
                None => return Ok(reply),
            }
        }
        Err(io::Error::other("too many redirections"))
    }
}
