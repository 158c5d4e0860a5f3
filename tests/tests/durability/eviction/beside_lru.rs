//! Compares the misses of a real server with `preset cache` with those of an exact LRU cache. The workloads are the same as in the
//! simulation of the eviction policy.

use eagledb_tests::cache_loads::{Access, Action, Load, Lru};
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::figure;

const CACHE_BYTES: u64 = 2 << 20;

/// The approximate memory that a key needs in addition to its value.
const KEY_BYTES: u64 = 64;

struct Application {
    client: Client,
    /// The text from which all values are cut. Compression makes it about a sixth smaller.
    text: String,
}

impl Application {
    fn write(&self, access: &Access) -> Vec<String> {
        let (key, len) = (access.key.to_string(), (access.bytes - KEY_BYTES) as usize);
        let value = &self.text[access.key as usize * 7919 % (self.text.len() - len)..][..len];
        if !access.is_collection {
            return vec!["SET".into(), key, value.into()];
        }
        let elements = (0..len / 200).map(|number| value[200 * number..][..200].to_owned());
        ["RPUSH".into(), key].into_iter().chain(elements).collect()
    }

    /// Lets keys of database 0 expire, and waits until the server has removed them.
    fn expire(&mut self, keys: &[Access]) {
        let expire =
            |access: &Access| vec!["PEXPIRE".to_owned(), access.key.to_string(), "1".to_owned()];
        must(&mut self.client, "SELECT 0").assert_ok();
        self.client
            .run_all(&Vec::from_iter(keys.iter().map(expire)));
        wait_until("the keys to expire", LONG, || {
            self.client.info("db0").contains("expires=0")
        });
    }

    /// Reads the keys of `batch`, and writes the missing ones that are fetched. Returns the accesses that missed. The keys must all be
    /// different, and in the same database.
    fn misses(&mut self, batch: &[Access]) -> Vec<Access> {
        let mut reads = vec![vec!["SELECT".to_owned(), batch[0].db.to_string()]];
        reads.extend(batch.iter().map(|access| {
            let read = if access.is_collection {
                "LLEN"
            } else {
                "STRLEN"
            };
            vec![read.to_owned(), access.key.to_string()]
        }));
        let lengths = self.client.pipeline(&reads);
        let missed = batch.iter().zip(&lengths[1..]);
        let missed = Vec::from_iter(missed.filter(|(_, len)| len.int() == 0).map(|it| *it.0));
        let fetched = missed
            .iter()
            .filter(|access| access.action == Action::Fetch);
        let writes = Vec::from_iter(fetched.map(|access| self.write(access)));
        for reply in self.client.pipeline(&writes) {
            assert_eq!(reply.error(), None);
        }
        missed
    }
}

/// Returns the accesses at the start of `accesses` that can be sent as one pipeline. The batch is short enough that pipelining hardly
/// changes which accesses miss.
fn first_batch(accesses: &[Access]) -> &[Access] {
    let mut bytes = 0;
    let ends = |place: &usize| {
        let access = &accesses[*place];
        bytes += accesses[place - 1].bytes;
        bytes >= CACHE_BYTES / 200
            || access.db != accesses[0].db
            || access.action == Action::Expire
            || accesses[..*place].iter().any(|it| it.key == access.key)
    };
    &accesses[..(1..accesses.len()).find(ends).unwrap_or(accesses.len())]
}

fn holds_the_law(load: Load) {
    let mut launch = Launch::eagledb().option("preset", "cache");
    // Compressed, these data fit, so that nothing would be evicted.
    if matches!(load, Load::SessionsAmidExpiry) {
        launch = launch.option("compression", "no");
    }
    let server = launch.start();
    let mut client = server.client();
    for db in 0..3 {
        must_run(&mut client, &format!("SELECT {db}"));
        must_run(&mut client, "SET first 1");
    }
    let limit = figure(&mut client, "memory", "used_memory") + CACHE_BYTES;
    must_run(&mut client, &format!("CONFIG SET maxmemory {limit}"));
    let mut random = StdRng::seed_from_u64(1);
    let text = String::from_iter((0..1 << 20).map(|_| random.random_range('0'..'p')));
    let mut application = Application { client, text };
    let (accesses, mut lru) = (load.accesses(CACHE_BYTES, 1), Lru::new(CACHE_BYTES));
    let (mut rest, mut misses) = (&accesses[..], 0);
    while !rest.is_empty() {
        let expiring = rest
            .iter()
            .take_while(|access| access.action == Action::Expire)
            .count();
        if expiring > 0 {
            application.expire(&rest[..expiring]);
            rest = &rest[expiring..];
            continue;
        }
        let batch = first_batch(rest);
        for access in application.misses(batch) {
            assert!(!access.is_fresh, "{access:?} is lost");
            misses += usize::from(access.counts);
        }
        rest = &rest[batch.len()..];
    }
    let of_lru = accesses.iter().filter(|it| lru.misses(it) && it.counts);
    let of_lru = of_lru.count();
    println!("{load:?}: {misses} misses, and {of_lru} under LRU");
    assert!(figure(&mut application.client, "stats", "evicted_keys") > 0);
    assert!(misses <= of_lru + of_lru / 10);
}

#[test]
fn popular_keys() {
    holds_the_law(Load::Popular);
}

#[test]
fn scans() {
    holds_the_law(Load::Scans);
}

#[test]
fn sessions_amid_litter() {
    holds_the_law(Load::Sessions);
}

#[test]
fn sessions_amid_popular_keys() {
    holds_the_law(Load::SessionsAmidPopular);
}

#[test]
fn collections_in_steady_use() {
    holds_the_law(Load::Collections);
}

#[test]
fn pages_after_small_values() {
    holds_the_law(Load::Pages);
}

#[test]
fn small_values_after_large_ones() {
    holds_the_law(Load::SmallAfterLarge);
}

#[test]
fn a_shifting_working_set() {
    holds_the_law(Load::Shifts);
}

#[test]
fn sessions_amid_pages_that_expire() {
    holds_the_law(Load::SessionsAmidExpiry);
}

#[test]
fn results_that_are_read_once() {
    holds_the_law(Load::ReadOnce);
}
