//! Generated queries at any node equal a plain scan of a model, while clients write, definitions change, slots move and nodes fail.

use super::move_pair::{PATIENCE, run};
use super::search::{patient, spread};
use eagledb_tests::routed::key_slot;
use eagledb_tests::{
    Client, Cluster, Launch, Reply, RoutedClient, Seeds, Server, moves, wait_for, wait_until,
};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const WORDS: [&str; 5] = ["ant", "bee", "cat", "dog", "elk"];
const KEYS: usize = 240;
/// The first keys are never deleted. A second writer changes a field of theirs that no query uses.
const LASTING: usize = 60;

/// The keys share 24 slots, so a slot that moves key by key is often on two nodes.
fn key(number: usize) -> String {
    format!("doc:{{{}}}{number}", number % 24)
}

struct Document {
    /// No two documents have the same.
    number: usize,
    tag: &'static str,
    text: [&'static str; 2],
}

type Filter = Box<dyn Fn(&Document) -> bool>;

fn word(rng: &mut SmallRng) -> &'static str {
    WORDS[rng.random_range(0..WORDS.len())]
}

fn filter(rng: &mut SmallRng, depth: u32) -> (String, Filter) {
    let (word, least) = (word(rng), rng.random_range(0..100 * KEYS));
    match rng.random_range(0..if depth == 0 { 3 } else { 6 }) {
        0 => (
            format!("@tag:{{{word}}}"),
            Box::new(move |it| it.tag == word),
        ),
        1 => (word.into(), Box::new(move |it| it.text.contains(&word))),
        2 => (
            format!("@n:[{least} +inf]"),
            Box::new(move |it| it.number >= least),
        ),
        kind => {
            let ((left, one), (right, other)) = (filter(rng, depth - 1), filter(rng, depth - 1));
            match kind {
                3 => (
                    format!("({left} {right})"),
                    Box::new(move |it| one(it) && other(it)),
                ),
                4 => (
                    format!("({left} | {right})"),
                    Box::new(move |it| one(it) || other(it)),
                ),
                _ => (format!("(-{left})"), Box::new(move |it| !one(it))),
            }
        }
    }
}

/// A client that goes on at another node when its connection breaks.
struct User<'p> {
    ports: &'p [u16],
    writer: RoutedClient,
    rng: SmallRng,
    model: BTreeMap<String, Document>,
}

impl User<'_> {
    fn new(ports: &[u16], seed: u64) -> User<'_> {
        User {
            ports,
            writer: RoutedClient::new(ports[0]),
            rng: SmallRng::seed_from_u64(seed),
            model: BTreeMap::new(),
        }
    }

    fn port(&mut self) -> u16 {
        *self.ports.choose(&mut self.rng).unwrap()
    }

    fn call<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Reply {
        wait_for("a node to take the request", PATIENCE, || {
            let reply = self
                .writer
                .call(request)
                .ok()
                .filter(|reply| reply.error().is_none());
            if reply.is_none() {
                self.writer = RoutedClient::new(self.port());
            }
            reply
        })
    }

    fn write(&mut self, at: usize) {
        let (rng, key) = (&mut self.rng, key(at));
        if at >= LASTING && rng.random_ratio(1, 5) {
            self.call(&["DEL", &key]).assert_no_error();
            self.model.remove(&key);
            return;
        }
        let (number, tag, text) = (
            rng.random_range(0..100) * KEYS + at,
            word(rng),
            [word(rng), word(rng)],
        );
        let line = format!("HSET {key} n {number} tag {tag} text {} v", text.join(","));
        let vector = (number as f32).to_le_bytes();
        self.call(
            &line
                .split(' ')
                .map(str::as_bytes)
                .chain([&vector[..]])
                .collect::<Vec<_>>(),
        )
        .assert_no_error();
        self.model.insert(key, Document { number, tag, text });
    }

    /// Compares one query with the model. `None` if the node is down, or says that the cluster is.
    fn compare(&mut self) -> Option<()> {
        let (mut query, matches) = filter(&mut self.rng, 2);
        let (port, kind) = (self.port(), self.rng.random_range(0..5));
        let mut hits: Vec<_> = self.model.iter().filter(|(_, it)| matches(it)).collect();
        hits.sort_by_key(|(_, it)| it.number);
        let keys = |count| hits.iter().take(count).map(|(key, _)| key.to_string());
        let (command, options, total, mut due): (_, _, _, Vec<String>) = match kind {
            0 => (
                "FT.SEARCH",
                "NOCONTENT LIMIT 0 1000",
                Some(hits.len()),
                keys(KEYS).collect(),
            ),
            1 => {
                let rows = hits
                    .iter()
                    .take(40)
                    .flat_map(|(key, it)| [key, "tag", it.tag].map(str::to_owned));
                (
                    "FT.SEARCH",
                    "SORTBY n LIMIT 0 40 RETURN 1 tag",
                    Some(hits.len()),
                    rows.collect(),
                )
            }
            2 => {
                query = format!("({query})=>[KNN 7 @v $v AS far]");
                (
                    "FT.SEARCH",
                    "NOCONTENT SORTBY far PARAMS 2 v \0\0\0\0",
                    Some(hits.len().min(7)),
                    keys(7).collect(),
                )
            }
            3 => {
                let rows = hits
                    .iter()
                    .flat_map(|(_, it)| ["n".into(), it.number.to_string()]);
                (
                    "FT.AGGREGATE",
                    "LOAD 1 @n SORTBY 1 @n MAX 1000",
                    None,
                    rows.collect(),
                )
            }
            _ => {
                let mut sums: BTreeMap<&str, usize> = BTreeMap::new();
                hits.iter()
                    .for_each(|(_, it)| *sums.entry(it.tag).or_default() += it.number);
                let rows = sums.iter().flat_map(|(tag, sum)| {
                    ["tag", tag, "sum", &sum.to_string()].map(str::to_owned)
                });
                (
                    "FT.AGGREGATE",
                    "GROUPBY 1 @tag REDUCE SUM 1 @n AS sum SORTBY 1 @tag",
                    None,
                    rows.collect(),
                )
            }
        };
        let mut request = vec![command, "docs", &query];
        request.extend(options.split(' ').chain(["DIALECT", "2"]));
        let reply = Client::connect(port).ok()?.try_call(&request).ok()?;
        if let Some(error) = reply.error() {
            assert!(
                ["CLUSTERDOWN", "TRYAGAIN", "LOADING"]
                    .iter()
                    .any(|code| error.starts_with(code)),
                "{request:?}: {error}"
            );
            return None;
        }
        let (count, rows) = reply.items().split_first().unwrap();
        let texts = |row: &Reply| match row.bytes() {
            Some(_) => vec![row.text()],
            None => row.items().iter().map(Reply::text).collect(),
        };
        let mut found: Vec<String> = rows.iter().flat_map(texts).collect();
        if kind == 0 {
            found.sort();
            due.sort();
        }
        assert_eq!(
            (total.map(|_| count.int() as usize), found),
            (total, due),
            "{request:?} at {port}"
        );
        Some(())
    }
}

fn is_primary(node: &Server) -> bool {
    node.client().info("role") == "master"
}

fn wait_settled(cluster: &Cluster) {
    cluster.wait_agreed();
    wait_until("the replica to follow", PATIENCE, || {
        let follows = |node: &Server| {
            run(&mut node.client(), "INFO replication")
                .text()
                .contains("master_link_status:up")
        };
        cluster.nodes.iter().any(follows)
    });
}

/// Moves a slot as `redis-cli` does. `pause` is called while the slot is on both nodes.
fn move_by_key(cluster: &Cluster, slot: u16, (from, to): (usize, usize), pause: &dyn Fn()) {
    let at = |node: usize, line: String| run(&mut cluster.nodes[node].client(), &line);
    at(
        to,
        format!("CLUSTER SETSLOT {slot} IMPORTING {}", cluster.id(from)),
    )
    .assert_ok();
    at(
        from,
        format!("CLUSTER SETSLOT {slot} MIGRATING {}", cluster.id(to)),
    )
    .assert_ok();
    while let [key] = at(from, format!("CLUSTER GETKEYSINSLOT {slot} 1")).items() {
        let moved = at(
            from,
            format!(
                "MIGRATE 127.0.0.1 {} {} 0 60000",
                cluster.nodes[to].port(),
                key.text()
            ),
        );
        assert_eq!(moved.error(), None);
        pause();
    }
    for node in [to, from] {
        at(
            node,
            format!("CLUSTER SETSLOT {slot} NODE {}", cluster.id(to)),
        )
        .assert_ok();
    }
}

/// Nodes 0 and 3 are one shard.
fn disturb(cluster: &mut Cluster, seed: u64, pause: &dyn Fn()) {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let (primary, replica) = if is_primary(&cluster.nodes[0]) {
        (0, 3)
    } else {
        (3, 0)
    };
    let key = key(rng.random_range(0..KEYS));
    let mut primaries = [primary, 1, 2];
    primaries.rotate_left(rng.random_range(0..3));
    primaries.sort_by_cached_key(|node| {
        cluster.nodes[*node]
            .client()
            .call(&["EXISTS", &key])
            .error()
            .is_some()
    });
    let ([from, to, _], slot) = (primaries, key_slot(key.as_bytes()));
    match seed % 10 {
        0 | 4 | 7 => move_by_key(cluster, slot, (from, to), pause),
        1 | 5 | 8 => {
            moves::begin(
                &mut cluster.nodes[from].client(),
                (slot, slot),
                &cluster.id(to),
            )
            .assert_ok();
            wait_until("the move to end", PATIENCE, || {
                cluster.nodes.iter().all(moves::are_over)
            });
        }
        2 | 6 => {
            let node = &mut cluster.nodes[rng.random_range(1..3)];
            node.kill9();
            node.start();
        }
        kind => {
            let kills = kind == 9;
            if kills {
                cluster.nodes[primary].kill9();
            }
            let mut asked = (0..).map(|count| count % 100 == 0);
            wait_until("the failover", PATIENCE, || {
                if !kills && asked.next() == Some(true) {
                    let _ = run(&mut cluster.nodes[replica].client(), "CLUSTER FAILOVER");
                }
                is_primary(&cluster.nodes[replica])
            });
            if kills {
                cluster.nodes[primary].start();
            }
        }
    }
    wait_settled(cluster);
}

/// Stops the other threads when one ends, also by a panic.
struct Ending<'f>(&'f AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn queries_equal_a_plain_scan() {
    let mut seeds = Seeds::new(
        "EAGLEDB_CLUSTER_SEARCH_SECONDS",
        "EAGLEDB_CLUSTER_SEARCH_SEED",
        0,
        4,
    );
    let mut cluster = Cluster::create(vec![Launch::eagledb(); 3]);
    cluster.add_replica(Launch::eagledb(), 0);
    cluster = if seeds.is_long() {
        cluster.detecting_failures()
    } else {
        patient(cluster)
    };
    let schema = "n NUMERIC tag TAG text TEXT spin NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    spread(
        &cluster.nodes,
        &mut cluster.nodes[1].client(),
        &format!("FT.CREATE docs PREFIX 1 doc: SCHEMA {schema}"),
    );
    let ports: Vec<u16> = cluster.nodes.iter().map(Server::port).collect();
    let mut user = User::new(&ports, seeds.first());
    (0..KEYS).for_each(|at| user.write(at));
    let (is_over, compared, mut refused) = (AtomicBool::new(false), AtomicU64::new(0), 0);
    // The short run leaves the processors to other tests.
    let rest = Duration::from_micros(if seeds.is_long() { 200 } else { 10_000 });
    std::thread::scope(|threads| {
        threads.spawn(|| {
            let _ending = Ending(&is_over);
            while !is_over.load(Relaxed) {
                let at = user.rng.random_range(0..KEYS);
                user.write(at);
                match user.compare() {
                    Some(()) => _ = compared.fetch_add(1, Relaxed),
                    None => refused += 1,
                }
                std::thread::sleep(rest);
            }
        });
        threads.spawn(|| {
            let mut spinner = User::new(&ports, 0);
            for at in (0..LASTING).cycle().take_while(|_| !is_over.load(Relaxed)) {
                spinner
                    .call(&["HINCRBY", &key(at), "spin", "1"])
                    .assert_no_error();
                std::thread::sleep(rest);
            }
        });
        let _ending = Ending(&is_over);
        let await_queries = |count| {
            let goal = compared.load(Relaxed) + count;
            wait_until("queries to be answered", PATIENCE, || {
                is_over.load(Relaxed) || compared.load(Relaxed) >= goal
            });
        };
        for seed in seeds.by_ref().take_while(|_| !is_over.load(Relaxed)) {
            println!("seed {seed}");
            let mut definer = User::new(&ports, seed);
            for line in [
                format!("FT._ALTERIFNX docs SCHEMA ADD tag AS tag{} TAG", seed % 100),
                format!("FT._DROPINDEXIFX other{}", seed % 2),
                format!("FT._CREATEIFNX other{} SCHEMA n NUMERIC", seed % 2),
            ] {
                definer
                    .call(&Vec::from_iter(line.split(' ')))
                    .assert_no_error();
            }
            disturb(&mut cluster, seed, &|| await_queries(2));
            await_queries(20);
        }
    });
    for key in (0..KEYS).map(key) {
        let stored = user.call(&["HGET", &key, "n"]);
        assert_eq!(
            (!stored.is_nil()).then(|| stored.text()),
            user.model.get(&key).map(|it| it.number.to_string())
        );
    }
    println!(
        "{compared:?} queries were compared and {refused} not answered, amid {} events",
        seeds.taken()
    );
}
