//! The work beside the lists: job queues with blocked workers, writes that are split over shards, and keys that fill the memory.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::Duration;

use super::clients::{Answer, Visitor};
use super::history::Node;
use super::settings::Setting;
use super::shapes::request;
use super::site::Addresses;
use crate::{KEYS_OF_ALL, Reply};

const PAUSE: Duration = Duration::from_millis(40);
/// A worker blocks for a second, and waits this long for the reply.
pub const WORKER_LIMIT: Duration = Duration::from_secs(3);
/// These keys need more than `maxmemory` and `pool-memory` allow.
const BALLAST_KEYS: usize = 180;
const BALLAST_BYTES: usize = 400_000;
/// With [`Setting::LargeValues`], one in so many of them is written whole, with this size.
const LARGE_ONE_IN: usize = 20;
const LARGE_BYTES: usize = 3 << 20;

/// An event that the check needs. A job's name is unique in its round.
#[derive(Clone, Debug)]
pub enum Errand {
    Queued {
        shard: usize,
        job: String,
    },
    /// A worker has got the job, or it was still in its queue at the end.
    Taken {
        job: String,
    },
    /// A worker has had no reply, so a job may have been lost on its way.
    Unanswered {
        shard: usize,
    },
    /// An MSET of this key, and of one in another shard, was acknowledged.
    Marked {
        shard: usize,
        key: String,
    },
    /// Such a key does not exist at the end.
    Unmarked {
        key: String,
    },
}

fn queue(round: usize, shard: usize) -> String {
    format!("{{{}}}:{round}:jobs", KEYS_OF_ALL[shard])
}

impl Visitor<'_> {
    /// Queues jobs in each shard in turn.
    pub fn produce(mut self) -> Vec<Errand> {
        let mut nodes: Vec<Node> = self.task.shards.iter().map(|shard| shard[0]).collect();
        self.repeat(|visitor, number| {
            let shard = number % nodes.len();
            let job = number.to_string();
            let push = request(&format!("RPUSH {} {job}", queue(visitor.task.round, shard)));
            let answer = visitor.route(&mut nodes[shard], &[push]);
            matches!(answer, Answer::Told(Reply::Int(_))).then_some(Errand::Queued { shard, job })
        })
    }

    /// Takes the jobs of a shard. It asks the primary of the next shard first, which may forward the request.
    pub fn work(mut self, shard: usize) -> Vec<Errand> {
        let mut node = self.task.shards[(shard + 1) % KEYS_OF_ALL.len()][0];
        let pop = [request(&format!(
            "BLPOP {} 1",
            queue(self.task.round, shard)
        ))];
        self.repeat(|visitor, _| match visitor.route(&mut node, &pop) {
            Answer::Told(Reply::Array(items)) => Some(Errand::Taken {
                job: items[1].text(),
            }),
            Answer::Unknown => Some(Errand::Unanswered { shard }),
            Answer::Told(_) | Answer::Unsent => None,
        })
    }

    /// Sets new keys in two shards at once, at the first primary of one of them.
    pub fn mark(mut self, own: usize) -> Vec<Errand> {
        self.repeat(|visitor, number| {
            let task = visitor.task;
            let shards = [own, (own + 1 + number % 2) % KEYS_OF_ALL.len()];
            let key = |shard: usize| {
                format!(
                    "{{{}}}:{}:mark:{own}:{number}",
                    KEYS_OF_ALL[shard], task.round
                )
            };
            let set = request(&format!("MSET {} 1 {} 1", key(shards[0]), key(shards[1])));
            let answer = visitor.ask(task.shards[own][0], &[set]);
            let marks = shards.map(|shard| Errand::Marked {
                shard,
                key: key(shard),
            });
            matches!(answer, Answer::Told(Reply::Simple(_)))
                .then_some(marks)
                .into_iter()
                .flatten()
        })
    }

    /// Writes large values that may be evicted.
    pub fn fill(mut self) -> Vec<Errand> {
        let mut node = 0;
        self.repeat(|visitor, number| {
            let settings = visitor.task.settings;
            let mut key = format!("ballast:{}", number % BALLAST_KEYS);
            if settings.has(Setting::OneTag) {
                key = format!("{{{}}}:{key}", KEYS_OF_ALL[number % KEYS_OF_ALL.len()]);
            }
            let grow =
                match settings.has(Setting::LargeValues) && number.is_multiple_of(LARGE_ONE_IN) {
                    true => format!("SET {key} {}", "x".repeat(LARGE_BYTES)),
                    false => format!("SETRANGE {key} {BALLAST_BYTES} x"),
                };
            let expire = format!("EXPIRE {key} 100000");
            visitor.route(&mut node, &["MULTI", &grow, &expire, "EXEC"].map(request));
            None
        })
    }

    pub(super) fn repeat<E: IntoIterator<Item = Errand>>(
        &mut self,
        mut step: impl FnMut(&mut Self, usize) -> E,
    ) -> Vec<Errand> {
        let task = self.task;
        let mut errands = Vec::new();
        for number in (0..).take_while(|_| !task.is_over()) {
            errands.extend(step(self, number));
            sleep(PAUSE);
        }
        errands
    }
}

/// Adds the jobs that are left, and the keys that are missing.
pub fn add_outcomes(
    errands: &mut Vec<Errand>,
    addresses: &Addresses,
    round: usize,
    shards: &[Vec<Node>],
) {
    for (number, nodes) in shards.iter().enumerate() {
        let ask = |words: &[String]| addresses.read(nodes[0], words);
        let left = ask(&request(&format!("LRANGE {} 0 -1", queue(round, number))));
        errands.extend(
            left.items()
                .iter()
                .map(|job| Errand::Taken { job: job.text() }),
        );
        let keys = errands.iter().filter_map(|errand| match errand {
            Errand::Marked { shard, key } if *shard == number => Some(key.clone()),
            _ => None,
        });
        let keys: Vec<String> = keys.collect();
        if !keys.is_empty() {
            let values = ask(&[request("MGET"), keys.clone()].concat());
            let missing = keys
                .into_iter()
                .zip(values.items())
                .filter(|(_, value)| value.is_nil());
            errands.extend(missing.map(|(key, _)| Errand::Unmarked { key }));
        }
    }
}

/// The faults, in a round in which no write may be lost.
pub fn check_errands(errands: &[Errand]) -> Vec<String> {
    let mut faults = Vec::new();
    let mut taken = BTreeSet::new();
    let mut queued = BTreeMap::new();
    let mut unanswered = [0; KEYS_OF_ALL.len()];
    for errand in errands {
        match errand {
            Errand::Queued { shard, job } => _ = queued.insert(job, *shard),
            Errand::Taken { job } if !taken.insert(job) => {
                faults.push(format!("job {job} was delivered twice"))
            }
            Errand::Unanswered { shard } => unanswered[*shard] += 1,
            Errand::Unmarked { key } => {
                faults.push(format!("{key} of an acknowledged MSET is lost"))
            }
            Errand::Taken { .. } | Errand::Marked { .. } => {}
        }
    }
    for (shard, excused) in unanswered.into_iter().enumerate() {
        let lost = queued
            .iter()
            .filter(|(job, of)| **of == shard && !taken.contains(*job));
        let lost: Vec<_> = lost.map(|(job, _)| job).collect();
        if lost.len() > excused {
            faults.push(format!(
                "the jobs {lost:?} of shard {shard} have vanished, and only {excused} replies to workers are missing"
            ));
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_taken_once_or_lost_with_a_reply() {
        let queued = || Errand::Queued {
            shard: 0,
            job: "1".to_owned(),
        };
        let taken = || Errand::Taken {
            job: "1".to_owned(),
        };
        let faults = |errands: &[Errand]| check_errands(errands).len();
        assert_eq!(faults(&[queued(), taken()]), 0);
        assert_eq!(faults(&[queued(), taken(), taken()]), 1);
        assert_eq!(faults(&[queued(), Errand::Unanswered { shard: 0 }]), 0);
        assert_eq!(faults(&[queued(), Errand::Unanswered { shard: 1 }]), 1);
    }
}
