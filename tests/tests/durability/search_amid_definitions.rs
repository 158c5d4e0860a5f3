//! Generated queries equal a plain scan of a model, while indexes are created, changed and dropped, and the server is killed.

use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Launch, Reply, Seeds, wait_until};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};

/// With fewer, each query would wait for the end of a build.
const KEYS: u32 = 3000;
const PREFIXES: [&str; 4] = ["k", "k1", "k2", "k21"];
/// The first letter of a field gives its type.
const FIELDS: [&str; 6] = ["n1", "t1", "w1", "n2", "t2", "w2"];

type Hash = BTreeMap<String, u32>;
type Filter = Box<dyn Fn(&Hash) -> bool>;

struct Index {
    prefix: &'static str,
    fields: Vec<String>,
    /// With SKIPINITIALSCAN: the keys that were written since.
    written: Option<BTreeSet<String>>,
}

struct Model {
    client: Client,
    rng: StdRng,
    hashes: BTreeMap<String, Hash>,
    indexes: BTreeMap<String, Index>,
    /// The fields that writes set. One that is added with SKIPINITIALSCAN is new, so no key has it yet.
    fields: Vec<String>,
    /// The keys that queries have found.
    found: usize,
}

fn declared(field: &str) -> String {
    match &field[..1] {
        "n" => format!("{field} NUMERIC"),
        "t" => format!("{field} TAG INDEXMISSING"),
        _ => format!("{field} TEXT"),
    }
}

fn filter(rng: &mut StdRng, fields: &[String], depth: u32) -> (String, Filter) {
    let (field, value) = (fields.choose(rng).unwrap().clone(), rng.random_range(0..8));
    let kind = rng.random_range(0..if depth == 0 { 3 } else { 6 });
    if kind < 3 {
        let (text, wanted) = match &field[..1] {
            "n" => (format!("@{field}:[{value} {value}]"), Some(value)),
            "t" if kind == 0 => (format!("ismissing(@{field})"), None),
            "t" => (format!("@{field}:{{v{value}}}"), Some(value)),
            _ => (format!("(@{field}:v{value})"), Some(value)),
        };
        return (
            text,
            Box::new(move |hash| hash.get(&field).copied() == wanted),
        );
    }
    let ((left, one), (right, other)) = (
        filter(rng, fields, depth - 1),
        filter(rng, fields, depth - 1),
    );
    match kind {
        3 => (
            format!("({left} {right})"),
            Box::new(move |hash| one(hash) && other(hash)),
        ),
        4 => (
            format!("({left} | {right})"),
            Box::new(move |hash| one(hash) || other(hash)),
        ),
        _ => (
            format!("({left} -{right})"),
            Box::new(move |hash| one(hash) && !other(hash)),
        ),
    }
}

impl Model {
    fn call(&mut self, line: &str) -> Reply {
        let reply = self.client.call(&Vec::from_iter(line.split(' ')));
        assert_eq!(reply.error(), None, "{line}");
        reply
    }

    fn write(&mut self, numbers: Vec<u32>) {
        let mut requests = Vec::new();
        for key in numbers.into_iter().map(|number| format!("k{number}")) {
            if self.rng.random_ratio(1, 10) {
                self.hashes.remove(&key);
                requests.push(vec!["DEL".to_owned(), key]);
                continue;
            }
            let mut request = vec!["HSET".to_owned(), key.clone()];
            for _ in 0..4 {
                let (field, value) = (
                    self.fields.choose(&mut self.rng).unwrap(),
                    self.rng.random_range(0..8),
                );
                let start = if field.starts_with('n') { "" } else { "v" };
                request.extend([field.clone(), format!("{start}{value}")]);
                self.hashes
                    .entry(key.clone())
                    .or_default()
                    .insert(field.clone(), value);
            }
            requests.push(request);
            for written in self
                .indexes
                .values_mut()
                .filter_map(|index| index.written.as_mut())
            {
                written.insert(key.clone());
            }
        }
        assert!(
            self.client
                .pipeline(&requests)
                .iter()
                .all(|reply| reply.error().is_none())
        );
    }

    fn scan(&self, name: &str, matches: impl Fn(&Hash) -> bool) -> BTreeSet<String> {
        let index = &self.indexes[name];
        let is_hit = |(key, hash): &(&String, &Hash)| {
            key.starts_with(index.prefix)
                && index
                    .written
                    .as_ref()
                    .is_none_or(|written| written.contains(*key))
                && matches(hash)
        };
        self.hashes
            .iter()
            .filter(is_hit)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn create(&mut self, name: String) {
        let (prefix, skips) = (
            *PREFIXES.choose(&mut self.rng).unwrap(),
            self.rng.random_ratio(1, 3),
        );
        let field = FIELDS.choose(&mut self.rng).unwrap().to_string();
        let option = if skips { " SKIPINITIALSCAN" } else { "" };
        self.call(&format!(
            "FT.CREATE {name} PREFIX 1 {prefix}{option} SCHEMA {}",
            declared(&field)
        ))
        .assert_no_error();
        let (fields, written) = (vec![field], skips.then(BTreeSet::new));
        self.indexes.insert(
            name,
            Index {
                prefix,
                fields,
                written,
            },
        );
    }

    fn alter(&mut self, name: &str) {
        let index = self.indexes.get_mut(name).unwrap();
        let lacking = FIELDS
            .iter()
            .filter(|field| index.fields.iter().all(|own| own != *field));
        let Some(field) = lacking
            .choose(&mut self.rng)
            .filter(|_| self.rng.random_ratio(3, 4))
        else {
            let field = format!("n{}", self.fields.len());
            index.fields.push(field.clone());
            self.call(&format!(
                "FT.ALTER {name} SKIPINITIALSCAN SCHEMA ADD {}",
                declared(&field)
            ))
            .assert_no_error();
            return self.fields.push(field);
        };
        index.fields.push(field.to_string());
        let grows = index.written.take().is_some();
        self.call(&format!("FT.ALTER {name} SCHEMA ADD {}", declared(field)))
            .assert_no_error();
        // The keys that were left out appear one by one.
        wait_until("the end of the scan", LONG, || {
            !grows || self.client.info("search_number_of_active_indexes_indexing") == "0"
        });
    }

    fn change_definition(&mut self) {
        let name = format!("i{}", self.rng.random_range(0..3));
        if !self.indexes.contains_key(&name) {
            return self.create(name);
        }
        match self.rng.random_range(0..8) {
            0 => {
                self.call(&format!("FT.DROPINDEX {name}")).assert_no_error();
                self.indexes.remove(&name);
            }
            1 if self.indexes[&name].prefix == "k21" || self.indexes[&name].written.is_some() => {
                self.call(&format!("FT.DROPINDEX {name} DD"))
                    .assert_no_error();
                for key in self.scan(&name, |_| true) {
                    self.hashes.remove(&key);
                }
                self.indexes.remove(&name);
                assert_eq!(self.call("DBSIZE").int(), self.hashes.len() as i64);
            }
            2 => drop(self.call(&format!("FT.ALIASUPDATE alias {name}"))),
            3 => drop(self.call(&format!("FT.SYNUPDATE {name} group SKIPINITIALSCAN a b"))),
            _ => self.alter(&name),
        }
    }

    fn compare(&mut self) {
        let Some((name, index)) = self.indexes.iter().choose(&mut self.rng) else {
            return;
        };
        // The earlier fields need not wait for a build.
        let fields = &index.fields[..self.rng.random_range(1..=index.fields.len())];
        let (query, matches) = filter(&mut self.rng, fields, 2);
        let options = "NOCONTENT LIMIT 0 10000 DIALECT 2 TIMEOUT 60000".split(' ');
        let reply = self.client.call(&Vec::from_iter(
            ["FT.SEARCH", name, &query].into_iter().chain(options),
        ));
        assert_eq!(reply.error(), None, "{query}");
        let actual: BTreeSet<_> = reply.items()[1..].iter().map(Reply::text).collect();
        let expected = self.scan(name, matches);
        let wrong = Vec::from_iter(actual.symmetric_difference(&expected));
        assert!(wrong.is_empty(), "{name} {query}: {wrong:?}");
        assert_eq!(reply.items()[0].int(), expected.len() as i64);
        self.found += expected.len();
    }
}

#[test]
fn queries_equal_a_plain_scan_while_definitions_change() {
    for seed in Seeds::new("EAGLEDB_INDEX_SECONDS", "EAGLEDB_INDEX_SEED", 1, 2) {
        let mut server = Launch::eagledb().on_all_threads().start();
        let mut model = Model {
            client: server.client(),
            rng: StdRng::seed_from_u64(seed),
            hashes: BTreeMap::new(),
            indexes: BTreeMap::new(),
            fields: FIELDS.map(str::to_owned).into(),
            found: 0,
        };
        model.write((0..KEYS).collect());
        for round in 1..=60 {
            model.change_definition();
            for step in 0..3 {
                let numbers = (0..10).map(|_| model.rng.random_range(0..KEYS)).collect();
                model.write(numbers);
                if round % 12 == 0 && step == 0 {
                    server.kill9();
                    server.start();
                    model.client = server.client();
                }
                model.compare();
            }
        }
        assert!(model.found > 1000, "seed {seed}");
        assert!(!server.log().contains("built again"), "seed {seed}");
    }
}
