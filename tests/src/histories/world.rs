//! Servers with folders of their own, copies of these folders, and what each must have.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::folder::{Contents, Copy, snapshot_stamp};
use super::node::{Node, SAVE_AT_THE_END, WINDOW, new_data};
use crate::{Launch, Server, wait_until};

/// The time limit for whatever a busy machine may delay.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// All servers and copies.
pub struct World {
    pub(super) nodes: Vec<Node>,
    pub(super) copies: Vec<Copy>,
    pub(super) rng: SmallRng,
    /// Number of histories so far.
    branches: u64,
    /// Number of steps so far.
    pub(super) steps: u64,
    /// How often the data of a server was compared with the model.
    pub compared_with_model: usize,
    /// How often the data of a replica was compared with that of its primary.
    pub compared_with_primary: usize,
}

/// Writes that go on while something else happens.
#[derive(Default)]
pub(super) struct Load {
    /// Acknowledged writes.
    told: AtomicU64,
    /// How many of them are waited for.
    wanted: AtomicU64,
    is_over: AtomicBool,
    has_ended: AtomicBool,
}

impl Load {
    /// How many more writes there are than are waited for, so that what comes next happens amid writes.
    const AHEAD: u64 = 300;
    /// Both sides look this often.
    const LOOK_EVERY: Duration = Duration::from_micros(200);

    /// Waits until so many more writes were acknowledged, or the connection broke.
    pub fn wait(&self, writes: u64) {
        let enough = self.told.load(Relaxed) + writes;
        self.wanted.store(enough, Relaxed);
        while self.told.load(Relaxed) < enough && !self.has_ended.load(Relaxed) {
            thread::sleep(Load::LOOK_EVERY);
        }
    }

    /// For the client that writes: notes how many writes were acknowledged, and waits until more are wanted. Returns whether
    /// it is over.
    fn go_on(&self, told: u64) -> bool {
        self.told.store(told, Relaxed);
        while told > self.wanted.load(Relaxed) + Load::AHEAD && !self.is_over.load(Relaxed) {
            thread::sleep(Load::LOOK_EVERY);
        }
        self.is_over.load(Relaxed)
    }
}

/// Sets a flag when it is dropped, also by a panic.
struct SetAtEnd<'a>(&'a AtomicBool);

impl Drop for SetAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

impl World {
    /// A primary with two replicas. One of the replicas has append-only files.
    pub fn new(seed: u64) -> World {
        let mut world = World {
            nodes: Vec::new(),
            copies: Vec::new(),
            rng: SmallRng::seed_from_u64(seed),
            branches: 0,
            steps: 0,
            compared_with_model: 0,
            compared_with_primary: 0,
        };
        for is_logged in [false, true, false] {
            let contents = Contents::new(new_data(seed), is_logged);
            world.add(contents).server.start();
        }
        world.follow(1, 0);
        world.follow(2, 0);
        world.check_rules();
        world
    }

    /// A server with an empty folder, which has not been started.
    pub(super) fn add(&mut self, contents: Contents) -> &mut Node {
        let fsync = if contents.is_logged { "yes" } else { "no" };
        let launch = Launch::eagledb()
            .option("save", SAVE_AT_THE_END)
            .option("appendonly", fsync)
            .option("appendfsync", "always")
            .option("repl-diskless-sync-delay", "0")
            // The steps decide which history counts, and the rules look at the data of every node.
            .option("replica-accept-data-loss", "yes")
            .option("replica-serve-before-sync", "yes")
            .option("shutdown-timeout", "1");
        self.nodes.push(Node::new(launch, contents));
        self.nodes.last_mut().expect("just added")
    }

    /// The node whose writes this node has in the end.
    pub(super) fn root(&self, mut node: usize) -> usize {
        while let Some(primary) = self.nodes[node].follows {
            node = primary;
        }
        node
    }

    /// Whether a node gets the writes of its root.
    pub(super) fn is_connected(&self, mut node: usize) -> bool {
        while self.nodes[node].server.is_running() {
            match self.nodes[node].follows {
                Some(primary) => node = primary,
                None => return true,
            }
        }
        false
    }

    /// The node and all that get its writes.
    pub(super) fn with_followers(&self, node: usize) -> Vec<usize> {
        let mut found = vec![node];
        let mut at = 0;
        while at < found.len() {
            let of = found[at];
            found.extend((0..self.nodes.len()).filter(|&n| self.nodes[n].follows == Some(of)));
            at += 1;
        }
        found
    }

    /// Notes that a node and its followers get no more writes of their root: they have its data of some time since the
    /// last check. Called after the link was cut, and before the root gets other data.
    pub(super) fn cut(&mut self, node: usize) {
        let root = self.root(node);
        for part in self.with_followers(node) {
            if part != root && self.nodes[part].contents.is_in_sync {
                let data = &self.nodes[root].contents.pool;
                let some_time = data.some_time_since(&self.nodes[part].contents.pool);
                self.nodes[part].contents.pool = some_time;
                self.nodes[part].contents.is_in_sync = false;
            }
        }
    }

    /// Makes a node follow another one, or none.
    pub(super) fn follow(&mut self, node: usize, primary: impl Into<Option<usize>>) {
        let primary = primary.into();
        self.cut(node);
        let port = primary.map(|primary| self.nodes[primary].server.port().to_string());
        let words = match &port {
            Some(port) => ["127.0.0.1", port],
            None => ["no", "one"],
        };
        let one = &mut self.nodes[node];
        one.server.set_option("replicaof", &words.join(" "));
        if one.server.is_running() {
            let mut client = one.server.client();
            // It may say that it does so already.
            let reply = client.call(&["REPLICAOF", words[0], words[1]]);
            assert!(reply.error().is_none(), "{reply:?}");
        }
        one.follows = primary;
    }

    /// A number for a history that begins.
    pub(super) fn new_branch(&mut self) -> u64 {
        self.branches += 1;
        self.branches
    }

    /// Does something while a client writes to a node that follows none.
    pub(super) fn under_load<T>(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut World, &Load) -> T,
    ) -> T {
        assert_eq!(self.nodes[node].follows, None, "replicas take no writes");
        let mut client = self.nodes[node].server.client();
        let mut writer = self.nodes[node].contents.pool.clone();
        let load = Load::default();
        load.told.store(writer.acknowledged, Relaxed);
        let outcome = thread::scope(|scope| {
            let over = SetAtEnd(&load.is_over);
            let run = scope.spawn(|| {
                let _ended = SetAtEnd(&load.has_ended);
                // The error is a broken connection. A wrong reply panics in the writer.
                let _ = writer.run_until(&mut client, WINDOW, |told| load.go_on(told));
            });
            load.wait(50);
            let outcome = act(self, &load);
            drop(over);
            if let Err(panic) = run.join() {
                resume_unwind(panic);
            }
            outcome
        });
        self.nodes[node].contents.pool = writer;
        outcome
    }

    /// Writes at least so many commands.
    pub(super) fn write(&mut self, node: usize, commands: u64) {
        self.under_load(node, |_, load| load.wait(commands));
    }

    /// Starts a node's process, and checks that it serves what its folder must have, unless its primary is there to tell
    /// it. `false` if it refuses to, and may.
    pub(super) fn start(&mut self, node: usize) -> bool {
        let is_told = self.nodes[node]
            .follows
            .is_some_and(|of| self.is_connected(of));
        let branch = self.new_branch();
        self.nodes[node].start((!is_told).then_some(branch))
    }

    /// Ends a node's process by `end`, amid writes to its root.
    pub(super) fn end(&mut self, node: usize, end: impl FnOnce(&mut Server)) {
        let root = self.root(node);
        let before = self.nodes[node].contents.pool.clone();
        let is_told = root == node || self.nodes[node].contents.is_in_sync;
        if self.nodes[root].server.is_running() {
            self.under_load(root, |world, load| {
                load.wait(50);
                end(&mut world.nodes[node].server);
            });
        } else {
            end(&mut self.nodes[node].server);
        }
        if snapshot_stamp(self.nodes[node].server.dir()) != self.nodes[node].snapshot_stamp {
            let some_time = match is_told {
                true => self.nodes[root].contents.pool.some_time_since(&before),
                false => before,
            };
            self.nodes[node].has_saved(some_time);
        }
        self.cut(node);
    }

    /// Waits until a snapshot that runs in the background has ended.
    pub(super) fn wait_saved(&self, node: usize) {
        let mut client = self.nodes[node].server.client();
        wait_until("the snapshot", PATIENCE, || {
            client.info("rdb_bgsave_in_progress") == "0"
        });
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, node) in self.nodes.iter().enumerate() {
            let state = match (node.server.is_running(), node.follows) {
                (false, _) => "down".to_owned(),
                (true, None) => "primary".to_owned(),
                (true, Some(of)) => format!("follows {of}"),
            };
            write!(f, "{at}: {state}; ")?;
        }
        write!(f, "{} copies", self.copies.len())
    }
}
