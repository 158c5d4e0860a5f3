//! Rings of atomic slot migrations between real processes, while a node is killed or stopped at a random step.
//!
//! Writers record each acknowledged write. Without replicas every one must survive. With replicas those must that WAIT has
//! confirmed, as a failover may lose the others. `EAGLEDB_MOVE_SECONDS` asks for a long run.

use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, moves, number_from_env, wait_until};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(120);
const NODE_TIMEOUT_MS: &str = "1000";
const WRITERS: usize = 3;
/// The rounds of a short run.
const ROUNDS: u64 = 3;
/// Slots move in blocks of this many. The last block of each of the first three primaries is shorter.
const BLOCK_SLOTS: u16 = 1400;
/// Of each round's keys, this many stay until the end, as old data.
const KEPT_KEYS: usize = 10;

#[test]
fn no_acknowledged_write_is_lost() {
    run(false);
}

#[test]
fn no_confirmed_write_is_lost_to_a_failover() {
    run(true);
}

/// The keys that one writer has tried to write.
#[derive(Default)]
struct Written {
    acknowledged: Vec<String>,
    /// They may exist or not.
    doubtful: Vec<String>,
}

struct Ring {
    cluster: Cluster,
    ids: Vec<String>,
    has_replicas: bool,
    rng: StdRng,
    /// Keys that must exist, and keys that were deleted.
    kept: Vec<String>,
    deleted: Vec<String>,
    counts: BTreeMap<&'static str, usize>,
}

fn run(has_replicas: bool) {
    let launch = Launch::eagledb()
        .option("cluster-allow-replica-migration", "no")
        .option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    for primary in 0..3 * usize::from(has_replicas) {
        cluster.add_replica(launch.clone(), primary);
    }
    for node in &mut cluster.nodes {
        node.set_option("cluster-node-timeout", NODE_TIMEOUT_MS);
        let line = ["CONFIG", "SET", "cluster-node-timeout", NODE_TIMEOUT_MS];
        node.client().call(&line).assert_ok();
    }
    let mut ring = Ring {
        ids: (0..cluster.nodes.len())
            .map(|node| cluster.id(node))
            .collect(),
        cluster,
        has_replicas,
        rng: StdRng::seed_from_u64(seed()),
        kept: Vec::new(),
        deleted: Vec::new(),
        counts: BTreeMap::new(),
    };
    let (began, seconds) = (Instant::now(), number_from_env("EAGLEDB_MOVE_SECONDS"));
    for round in 0.. {
        if round >= ROUNDS && began.elapsed().as_secs() >= seconds.unwrap_or(0) {
            break;
        }
        ring.round(round);
    }
    let took_s = began.elapsed().as_secs();
    println!(
        "replicas: {has_replicas}, {took_s} s, none lost: {:?}",
        ring.counts
    );
    assert!(ring.counts["writes that count"] > 0 && ring.counts["moves begun"] > 0);
}

impl Ring {
    fn count(&mut self, event: &'static str, count: usize) {
        *self.counts.entry(event).or_default() += count;
    }

    fn round(&mut self, round: u64) {
        let owners = self.wait_at_rest();
        let (stop, confirms) = (AtomicBool::new(false), self.has_replicas);
        let ports: Vec<u16> = self.cluster.nodes.iter().map(Server::port).collect();
        let written: Vec<Written> = std::thread::scope(|scope| {
            struct Stop<'s>(&'s AtomicBool);
            impl Drop for Stop<'_> {
                fn drop(&mut self) {
                    self.0.store(true, Relaxed);
                }
            }
            let (stop, ports) = (&stop, &ports);
            let writer = |number| {
                scope.spawn(move || write(&format!("{round}:{number}"), ports, confirms, stop))
            };
            let writers: Vec<_> = (0..WRITERS).map(writer).collect();
            let stop = Stop(stop);
            let sources = self.begin_moves(&owners);
            self.strike(&sources);
            self.wait_at_rest();
            drop(stop);
            let join =
                |writer: std::thread::ScopedJoinHandle<'_, _>| writer.join().expect("no panic");
            writers.into_iter().map(join).collect()
        });
        let after = self.wait_at_rest();
        self.rejoin_shards(&after);
        let is_moved = |block: &&(u16, u16)| {
            let slot = usize::from(block.0);
            self.shard_of(owners[slot]) != self.shard_of(after[slot])
        };
        let moved = blocks().iter().filter(is_moved).count();
        let primaries = |owners: &[usize]| {
            (0..6)
                .filter(|node| owners.contains(node))
                .collect::<Vec<_>>()
        };
        let elected = primaries(&after)
            .iter()
            .filter(|node| !owners.contains(node))
            .count();
        self.count("rounds", 1);
        self.count("moves completed", moved);
        self.count("failovers", elected);
        self.check(round, written);
    }

    /// A target that is replaced before its replica has heard of its claim stays the primary of the new slots alone. An
    /// administrator would join the two again.
    fn rejoin_shards(&mut self, owners: &[usize]) {
        for (one, other) in [(0, 3), (1, 4), (2, 5)] {
            let is_primary =
                |node: usize| self.cluster.nodes[node].client().info("role") == "master";
            if !self.has_replicas || !is_primary(one) || !is_primary(other) {
                continue;
            }
            let (one, other) = if owners.contains(&one) {
                (one, other)
            } else {
                (other, one)
            };
            let has_slots = owners.contains(&other);
            self.count(
                if has_slots {
                    "shards split"
                } else {
                    "primaries left empty"
                },
                1,
            );
            let source = &self.cluster.nodes[other];
            for block in blocks()
                .iter()
                .filter(|block| owners[usize::from(block.0)] == other)
            {
                moves::begin(&mut source.client(), *block, &self.ids[one]).assert_ok();
            }
            wait_until("the shard to be one again", PATIENCE, || {
                let line = ["CLUSTER", "REPLICATE", &self.ids[one]];
                moves::are_over(source) && source.client().call(&line).error().is_none()
            });
        }
    }

    /// Each replica stays with the primary that it was added to.
    fn shard_of(&self, node: usize) -> usize {
        node % 3
    }

    /// Each primary that has several blocks gives one to the next primary. Returns the sources and their targets.
    fn begin_moves(&mut self, owners: &[usize]) -> Vec<(usize, usize)> {
        let step = self.rng.random_range(1..3);
        let mut moves = Vec::new();
        for source in 0..self.ids.len() {
            let mut own = blocks();
            own.retain(|block| owners[usize::from(block.0)] == source);
            let shard = self.shard_of(source + step);
            let target = owners.iter().find(|node| self.shard_of(**node) == shard);
            let (Some(block), Some(&target)) = (own.choose(&mut self.rng), target) else {
                continue;
            };
            let mut client = self.cluster.nodes[source].client();
            // It is refused if a busy machine has just caused a failover.
            if own.len() > 1
                && moves::begin(&mut client, *block, &self.ids[target])
                    .error()
                    .is_none()
            {
                moves.push((source, target));
            }
        }
        self.count("moves begun", moves.len());
        moves
    }

    /// Kills or stops one node of a move, most often around its grant, and brings it back.
    fn strike(&mut self, moves: &[(usize, usize)]) {
        let Some(&(source, target)) = moves.choose(&mut self.rng) else {
            return;
        };
        let victim = if self.rng.random_bool(0.5) {
            source
        } else {
            target
        };
        let mut watcher = self.cluster.nodes[source].client();
        let has_passed = |state: &str| ["failover-granted", "success", "failed"].contains(&state);
        let deadline = Instant::now() + PATIENCE;
        let aims = self.rng.random_bool(0.8);
        while aims && Instant::now() < deadline {
            let jobs = moves::all(&mut watcher);
            let export = jobs.iter().find(|job| job["operation"] == "EXPORT");
            if export.is_none_or(|job| has_passed(&job["state"])) {
                break;
            }
            std::thread::sleep(Duration::from_micros(200));
        }
        let delay_us_max = *[100, 5_000, 30_000].choose(&mut self.rng).expect("some");
        std::thread::sleep(Duration::from_micros(
            self.rng.random_range(0..delay_us_max),
        ));
        // The other nodes take one or two node timeouts to notice, and the source one more to take slots back.
        let away_ms = *[0, 500, 1800, 4000].choose(&mut self.rng).expect("some");
        let is_killed = self.rng.random_bool(0.8);
        self.count(if is_killed { "kills" } else { "stops" }, 1);
        let node = &mut self.cluster.nodes[victim];
        if is_killed {
            node.kill9();
        } else {
            node.signal(Signal::STOP);
        }
        std::thread::sleep(Duration::from_millis(away_ms));
        if is_killed {
            node.start();
        } else {
            node.signal(Signal::CONT);
        }
    }

    /// Waits until all moves have ended, all nodes agree, and all replicas are linked. Returns the owner of each slot.
    fn wait_at_rest(&self) -> Vec<usize> {
        let nodes = &self.cluster.nodes;
        wait_until("the moves to end", PATIENCE, || {
            nodes.iter().all(moves::are_over)
        });
        self.cluster.wait_agreed();
        wait_until("the replicas", PATIENCE, || {
            let info = |node: &Server| node.client().call(&["INFO", "replication"]).text();
            (nodes.iter()).all(|node| !info(node).contains("master_link_status:down"))
        });
        let mut owners = vec![usize::MAX; 16384];
        for range in nodes[0].client().call(&["CLUSTER", "SLOTS"]).items() {
            let [first, last, owner, ..] = range.items() else {
                panic!("{range:?}");
            };
            let id = owner.items()[2].text();
            let owner = self.ids.iter().position(|known| *known == id);
            owners[first.int() as usize..=last.int() as usize].fill(owner.expect("a known node"));
        }
        owners
    }

    /// Runs a command on each key at its owner. Begins again after a redirection, as a busy machine may cause a failover.
    fn on_each(&self, command: &str, keys: &[String]) -> Vec<i64> {
        'again: for _ in 0..10 {
            let (owners, mut results) = (self.wait_at_rest(), vec![0; keys.len()]);
            for (number, node) in self.cluster.nodes.iter().enumerate() {
                let is_here =
                    |key: &usize| owners[usize::from(key_slot(keys[*key].as_bytes()))] == number;
                let here: Vec<usize> = (0..keys.len()).filter(is_here).collect();
                let line = |key: &usize| vec![command, keys[*key].as_str()];
                let mut lines: Vec<_> = here.iter().map(line).collect();
                let waits = self.has_replicas && command == "DEL" && !lines.is_empty();
                lines.extend(waits.then(|| vec!["WAIT", "1", "10000"]));
                let mut replies = node.client().pipeline(&lines);
                let is_confirmed = !waits || replies.pop() == Some(Reply::Int(1));
                if !is_confirmed || replies.iter().any(|reply| reply.error().is_some()) {
                    continue 'again;
                }
                for (key, reply) in here.iter().zip(replies) {
                    results[*key] = reply.int();
                }
            }
            return results;
        }
        panic!("the cluster does not serve {command}");
    }

    /// Checks that all keys exist that must, and that no node has any others. Then deletes most keys of this round.
    fn check(&mut self, round: u64, written: Vec<Written>) {
        let old_keys = self.kept.len();
        let mut doubtful = Vec::new();
        for mut one in written {
            self.count("writes that count", one.acknowledged.len());
            self.count("writes in doubt", one.doubtful.len());
            self.kept.append(&mut one.acknowledged);
            doubtful.append(&mut one.doubtful);
        }
        for (keys, exists) in [(&self.kept, 1), (&self.deleted, 0)] {
            let found = keys.iter().zip(self.on_each("EXISTS", keys));
            let wrong: Vec<_> = found.filter(|(_, found)| *found != exists).collect();
            let fault = ["have come back", "are lost"][exists as usize];
            let (count, some) = (wrong.len(), &wrong[..wrong.len().min(5)]);
            assert!(count == 0, "round {round}: {count} keys {fault}: {some:?}");
        }
        self.deleted = self
            .kept
            .split_off(self.kept.len().min(old_keys + KEPT_KEYS));
        self.deleted.append(&mut doubtful);
        self.on_each("DEL", &self.deleted);
        // INFO counts hidden keys too.
        let stored = |node: &Server| {
            let info = node.client().call(&["INFO", "keyspace"]).text();
            let keys = info.split(['=', ',']).nth(1);
            keys.map_or(0, |keys| keys.parse::<usize>().expect("a number"))
        };
        let wanted = self.kept.len() * (1 + usize::from(self.has_replicas));
        wait_until("no node to have left-over keys", PATIENCE, || {
            self.cluster.nodes.iter().map(stored).sum::<usize>() == wanted
        });
    }
}

/// The blocks of slots, first and last. None crosses the bounds that `redis-cli --cluster create` chooses.
fn blocks() -> Vec<(u16, u16)> {
    let blocks_of = |(first, last): (u16, u16)| {
        let firsts = (first..=last).step_by(BLOCK_SLOTS.into());
        firsts.map(move |first| (first, last.min(first + BLOCK_SLOTS - 1)))
    };
    let thirds = [(0, 5460), (5461, 10922), (10923, 16383)];
    thirds.into_iter().flat_map(blocks_of).collect()
}

fn seed() -> u64 {
    number_from_env("EAGLEDB_MOVE_SEED").unwrap_or(1)
}

/// Writes new keys until `stop` is set. Each write goes to a random node first, so a node that wrongly serves a slot gets some.
fn write(prefix: &str, ports: &[u16], confirms: bool, stop: &AtomicBool) -> Written {
    let (mut written, mut clients) = (Written::default(), HashMap::<u16, Client>::new());
    let mut rng = StdRng::seed_from_u64(seed() ^ u64::from(key_slot(prefix.as_bytes())));
    for number in (0..).take_while(|_| !stop.load(Relaxed)) {
        let key = format!("{prefix}:{number}");
        let mut port = *ports.choose(&mut rng).expect("there are nodes");
        for _ in 0..3 {
            match set(&mut clients, port, &key, confirms) {
                Ok(Ok(true)) => written.acknowledged.push(key),
                Ok(Err(error)) => {
                    let moved = error
                        .strip_prefix("MOVED ")
                        .and_then(|to| to.rsplit_once(':'));
                    if let Some((_, to)) = moved {
                        port = to.parse().expect("a port");
                        continue;
                    }
                }
                Ok(Ok(false)) => written.doubtful.push(key),
                Err(_) => {
                    clients.remove(&port);
                    written.doubtful.push(key);
                }
            }
            break;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    written
}

/// Whether the write counts, or the error reply.
fn set(
    clients: &mut HashMap<u16, Client>,
    port: u16,
    key: &str,
    confirms: bool,
) -> std::io::Result<Result<bool, String>> {
    let client = match clients.entry(port) {
        std::collections::hash_map::Entry::Occupied(entry) => entry.into_mut(),
        std::collections::hash_map::Entry::Vacant(entry) => {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            match Client::connect_within(address, PATIENCE) {
                Ok(client) => entry.insert(client),
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
    };
    if let Some(error) = client.try_call(&["SET", key, "1"])?.error() {
        return Ok(Err(error));
    }
    Ok(Ok(!confirms
        || client.try_call(&["WAIT", "1", "100"])?
            == Reply::Int(1)))
}
