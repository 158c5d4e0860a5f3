//! What may happen next, in a random order.

use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rustix::process::Signal;

use super::folder::{Contents, Copy, POOL, Trust, clear, remove_kept_copies, snapshot_stamp};
use super::world::{PATIENCE, World};
use crate::damage::reboot;
use crate::{Server, wait_until};

/// How many copies are kept.
const COPIES_MAX: usize = 4;
/// How many servers there may be.
const NODES_MAX: usize = 5;

/// One kind of step.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A client writes.
    Write,
    /// SAVE, or BGSAVE amid writes.
    Save,
    /// SIGKILL amid writes, perhaps while a snapshot is written.
    Kill,
    /// An orderly end amid writes.
    Stop,
    /// The machine is restarted.
    Reboot,
    /// A folder is copied while its server takes writes.
    CopyInUse,
    /// A folder is copied while its server is down.
    CopyAtRest,
    /// An older copy is put back.
    Restore,
    /// A copy lives on by itself, and perhaps joins others later.
    Clone,
    /// REPLICAOF NO ONE amid writes to the old primary.
    Promote,
    /// FAILOVER.
    HandOver,
    /// REPLICAOF another server.
    Follow,
    /// All servers that are down are started.
    WakeAll,
}

const ALL: [Step; 13] = [
    Step::Write,
    Step::Save,
    Step::Kill,
    Step::Stop,
    Step::Reboot,
    Step::CopyInUse,
    Step::CopyAtRest,
    Step::Restore,
    Step::Clone,
    Step::Promote,
    Step::HandOver,
    Step::Follow,
    Step::WakeAll,
];

impl World {
    /// Takes one step of each kind in a random order, and checks the rules after each.
    pub fn take_all_steps(&mut self) {
        let mut steps = ALL;
        steps.shuffle(&mut self.rng);
        for step in steps {
            self.steps += 1;
            println!("step {}: {step:?}; {self:?}", self.steps);
            self.take(step);
            self.check_rules();
            for node in &self.nodes {
                remove_kept_copies(node.server.dir());
            }
        }
    }

    fn take(&mut self, step: Step) {
        let node = self.rng.random_range(0..self.nodes.len());
        match step {
            Step::Write => {
                let root = self.awake_root(node);
                let commands = self.rng.random_range(1..2000);
                self.write(root, commands);
            }
            Step::Save => self.save(node),
            Step::Kill => {
                self.ready(node);
                if self.rng.random() {
                    // It is refused while another snapshot runs.
                    let _ = self.nodes[node].server.client().call(&["BGSAVE"]);
                }
                self.end(node, Server::kill9);
            }
            Step::Stop => self.stop(node),
            Step::Reboot => self.reboot(node),
            Step::CopyInUse => self.copy_in_use(node),
            Step::CopyAtRest => self.copy_at_rest(node),
            Step::Restore => self.restore(),
            Step::Clone => self.clone_copy(),
            Step::Promote => self.promote(),
            Step::HandOver => self.hand_over(),
            Step::Follow => self.follow_another(node),
            Step::WakeAll => (0..self.nodes.len()).for_each(|node| self.awake(node)),
        }
    }

    /// Starts a server if it is down. One that refuses its folder gets an empty one.
    fn awake(&mut self, node: usize) {
        if !self.nodes[node].server.is_running() && !self.start(node) {
            println!("  node {node} refuses its folder, and begins again");
            let branch = self.new_branch();
            let one = &mut self.nodes[node];
            clear(one.server.dir());
            let mut data = one.contents.pool.emptied();
            data.part_ways(branch);
            one.contents = Contents::new(data, one.contents.is_logged);
            assert!(self.start(node));
        }
    }

    /// Starts a server if it is down, has it agree with its primary if that runs, and waits until its files are whole.
    fn ready(&mut self, node: usize) {
        self.awake(node);
        self.check_rules();
        self.nodes[node].wait_logged();
    }

    /// The node that takes the writes for `node`, which is started with all nodes between the two.
    fn awake_root(&mut self, node: usize) -> usize {
        let mut at = Some(node);
        while let Some(node) = at {
            self.awake(node);
            at = self.nodes[node].follows;
        }
        self.root(node)
    }

    fn save(&mut self, node: usize) {
        let root = self.awake_root(node);
        self.check_rules();
        let before = self.nodes[root].contents.pool.clone();
        self.under_load(root, |world, load| {
            let _ = world.nodes[node].server.client().call(&["BGSAVE"]);
            load.wait(100);
            world.wait_saved(node);
        });
        let some_time = self.nodes[root].contents.pool.some_time_since(&before);
        let one = &mut self.nodes[node];
        if snapshot_stamp(one.server.dir()) != one.snapshot_stamp {
            one.has_saved(some_time);
        }
    }

    fn stop(&mut self, node: usize) {
        self.ready(node);
        let ways: [&[&str]; 4] = [
            &["SIGTERM"],
            &["SIGINT"],
            &["SHUTDOWN", "SAVE"],
            &["SHUTDOWN", "NOSAVE"],
        ];
        let way = *ways.choose(&mut self.rng).expect("there are some");
        println!("  node {node}, {}", way.join(" "));
        self.end(node, |server| {
            match way {
                ["SIGTERM"] => server.signal(Signal::TERM),
                ["SIGINT"] => server.signal(Signal::INT),
                // It never replies if it ends.
                _ => drop(server.client().try_call(way)),
            }
            assert!(server.wait_exit().success(), "{}", server.log_since_start());
        });
    }

    fn reboot(&mut self, node: usize) {
        self.ready(node);
        if self.rng.random() {
            println!("  node {node}, after a power cut");
            self.end(node, Server::kill9);
            self.nodes[node].contents.trust = Trust::Never;
        } else {
            self.stop(node);
        }
        reboot(&self.nodes[node].server.dir().join(POOL));
        self.awake(node);
    }

    fn keep(&mut self, copy: Copy) {
        if self.copies.len() == COPIES_MAX {
            let oldest = self.rng.random_range(0..COPIES_MAX);
            self.copies.remove(oldest);
        }
        self.copies.push(copy);
    }

    /// Copies the folder of a server in use, and starts another server in the copy.
    fn copy_in_use(&mut self, node: usize) {
        let root = self.awake_root(node);
        self.ready(node);
        println!("  of node {node}");
        let before = self.nodes[root].contents.pool.clone();
        let mut copy = self.under_load(root, |world, load| {
            let one = &world.nodes[node];
            Copy::in_use(&one.server, &one.contents, load)
        });
        copy.contents.pool = self.nodes[root].contents.pool.some_time_since(&before);
        self.keep(copy);
        self.live_on(self.copies.len() - 1);
    }

    fn copy_at_rest(&mut self, node: usize) {
        self.ready(node);
        let was_killed = self.rng.random();
        if was_killed {
            self.end(node, Server::kill9);
        } else {
            self.stop(node);
        }
        let one = &self.nodes[node];
        let copy = Copy::at_rest(&one.server, &one.contents, was_killed);
        println!("  of node {node}, killed: {was_killed}");
        self.keep(copy);
        self.awake(node);
    }

    /// Puts a copy in place of a server's folder. Its replicas are down meanwhile, or look for it all the time.
    fn restore(&mut self) {
        if self.copies.is_empty() {
            self.copy_at_rest(0);
        }
        let copy = self.rng.random_range(0..self.copies.len());
        let is_logged = self.copies[copy].contents.is_logged;
        let mut alike: Vec<usize> = (0..self.nodes.len())
            .filter(|&node| self.nodes[node].contents.is_logged == is_logged)
            .collect();
        alike.shuffle(&mut self.rng);
        // What a restore undoes must not stay with replicas, so it happens to the server that has most.
        let node = alike
            .into_iter()
            .max_by_key(|&node| self.with_followers(node).len())
            .expect("one that was copied");
        let root = self.awake_root(node);
        self.check_rules();
        let reached = self.offset(root);
        let are_down = self.rng.random_ratio(2, 3);
        println!("  copy {copy} to node {node}, its replicas are down: {are_down}");
        let mut replicas = self.with_followers(node).split_off(1);
        replicas.retain(|&replica| self.nodes[replica].server.is_running());
        if are_down {
            for &replica in &replicas {
                self.end(replica, Server::kill9);
            }
        }
        self.end(node, Server::kill9);
        self.put(copy, node);
        if self.root(node) == node {
            // Its replicas find a stream that is longer than what they have, so positions tell them nothing.
            self.lengthen_stream(node, reached);
            self.write(node, 1000);
        }
        if are_down {
            replicas.into_iter().for_each(|replica| self.awake(replica));
        }
    }

    /// Starts a server in a copy. From there on it has a history of its own.
    fn put(&mut self, copy: usize, node: usize) {
        let branch = self.new_branch();
        let (copy, one) = (&self.copies[copy], &mut self.nodes[node]);
        copy.put_back(&one.server);
        one.contents = copy.contents.clone();
        one.snapshot_stamp = snapshot_stamp(one.server.dir());
        self.awake(node);
        self.nodes[node].contents.pool.part_ways(branch);
    }

    /// Adds messages that nobody hears to a node's stream until it has so many bytes. They change no data. Without a stream,
    /// which only a server with replicas has, there is nothing that a replica could go on with.
    fn lengthen_stream(&self, node: usize, bytes: u64) {
        const MESSAGE_MAX: u64 = 1 << 20;
        let mut client = self.nodes[node].server.client();
        let mut reached = self.offset(node);
        while reached < bytes {
            let message = "x".repeat((bytes - reached).min(MESSAGE_MAX) as usize);
            client
                .call(&["PUBLISH", "nobody", &message])
                .assert_no_error();
            let before = std::mem::replace(&mut reached, self.offset(node));
            if reached == before {
                return;
            }
        }
    }

    fn offset(&self, node: usize) -> u64 {
        let mut client = self.nodes[node].server.client();
        crate::replicas::number(&mut client, "master_repl_offset")
    }

    fn clone_copy(&mut self) {
        if self.copies.is_empty() {
            self.copy_at_rest(0);
        }
        let copy = self.rng.random_range(0..self.copies.len());
        self.live_on(copy);
    }

    /// Starts another server in a copy, writes to it, and perhaps joins it with the others.
    fn live_on(&mut self, copy: usize) {
        if self.nodes.len() == NODES_MAX {
            self.remove_last();
        }
        let node = self.nodes.len();
        self.add(self.copies[copy].contents.clone());
        println!("  copy {copy} lives on as node {node}");
        self.put(copy, node);
        let commands = self.rng.random_range(1..1000);
        self.write(node, commands);
        if self.rng.random() {
            self.follow_another(node);
        }
    }

    /// Removes the last server. Its replicas are promoted.
    fn remove_last(&mut self) {
        let last = self.nodes.len() - 1;
        for node in 0..last {
            if self.nodes[node].follows == Some(last) {
                self.follow(node, None);
                let branch = self.new_branch();
                self.nodes[node].contents.pool.part_ways(branch);
            }
        }
        self.nodes.pop();
    }

    fn promote(&mut self) {
        let replicas = (0..self.nodes.len()).filter(|&node| self.nodes[node].follows.is_some());
        let replicas: Vec<usize> = replicas.collect();
        let Some(&node) = replicas.choose(&mut self.rng) else {
            return self.follow_another(0);
        };
        println!("  node {node}");
        let root = self.awake_root(node);
        self.check_rules();
        self.under_load(root, |world, load| {
            let mut client = world.nodes[node].server.client();
            client.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
            load.wait(100);
        });
        self.follow(node, None);
        let branch = self.new_branch();
        self.nodes[node].contents.pool.part_ways(branch);
    }

    fn hand_over(&mut self) {
        let direct = |&node: &usize| {
            let primary = self.nodes[node].follows;
            primary.is_some_and(|primary| self.nodes[primary].follows.is_none())
        };
        let replicas: Vec<usize> = (0..self.nodes.len()).filter(direct).collect();
        let Some(&node) = replicas.choose(&mut self.rng) else {
            return self.follow_another(0);
        };
        let root = self.awake_root(node);
        self.check_rules();
        println!("  from node {root} to node {node}");
        let [mut old, mut new] = [root, node].map(|node| self.nodes[node].server.client());
        let port = self.nodes[node].server.port().to_string();
        wait_until("the primary to agree", PATIENCE, || {
            let reply = old.call(&["FAILOVER", "TO", "127.0.0.1", &port]);
            reply.error().is_none()
        });
        wait_until("the replica to take over", PATIENCE, || {
            old.info("master_failover_state") == "no-failover" && new.info("role") == "master"
        });
        self.exchange(root, node);
    }

    /// Notes that a replica has taken over from its primary.
    fn exchange(&mut self, old: usize, new: usize) {
        self.cut(old);
        let port = self.nodes[new].server.port();
        self.nodes[new].server.set_option("replicaof", "no one");
        self.nodes[new].follows = None;
        let followed = format!("127.0.0.1 {port}");
        self.nodes[old].server.set_option("replicaof", &followed);
        self.nodes[old].follows = Some(new);
        let branch = self.new_branch();
        self.nodes[new].contents.pool.part_ways(branch);
    }

    fn follow_another(&mut self, node: usize) {
        self.awake(node);
        let below = self.with_followers(node);
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|at| !below.contains(at))
            .collect();
        let Some(&other) = others.choose(&mut self.rng) else {
            return;
        };
        println!("  node {node} follows node {other}");
        self.follow(node, other);
        if self.is_connected(node) && self.rng.random() {
            // It may have its own data, those of the other, or be just replacing the ones by the others.
            let after_us = self.rng.random_range(0..50_000);
            println!("  and is killed after {after_us} us");
            std::thread::sleep(Duration::from_micros(after_us));
            self.nodes[node].server.kill9();
            self.awake(node);
        }
    }
}
