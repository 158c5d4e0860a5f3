//! Asking all shards, so that each slot is answered for exactly once.
//!
//! The asking node divides the slots by its own topology. Each shard tells for which slots its answer holds. If slots have moved
//! meanwhile, the node asks again, in [`Rounds`]. A request that must not wait behind others, or hold them up, is a [`Call`].

use crate::node::Thread;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, Fate, Peer, Pool};
use eagle_cluster::{NodeIndex, SlotSet, Topology};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest pause between two rounds.
pub(in crate::command) const PAUSE_MAX: Duration = Duration::from_millis(64);

/// The pauses between the rounds of a question. They grow, and end after `cluster-proxy-timeout`.
pub(in crate::command) struct Rounds {
    patience: Duration,
    gives_up_at: Option<Instant>,
    pause: Duration,
}

impl Rounds {
    pub fn new(thread: &Thread) -> Rounds {
        Rounds {
            patience: patience(thread),
            gives_up_at: None,
            pause: Duration::ZERO,
        }
    }

    /// Waits for the next round. Returns false if the time is over, which counts from the first call.
    pub async fn next(&mut self) -> bool {
        let now = Instant::now();
        if now > *self.gives_up_at.get_or_insert(now + self.patience) {
            return false;
        }
        if !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        self.pause = (2 * self.pause).clamp(Duration::from_millis(1), PAUSE_MAX);
        true
    }
}

/// `cluster-proxy-timeout`.
pub(in crate::command) fn patience(thread: &Thread) -> Duration {
    Duration::from_millis(thread.with_config(|config| config.cluster.cluster_proxy_timeout))
}

/// The slots of a node, as CLUSTER MYSLOTS replies them.
pub(in crate::command) fn slots_text(topology: &Topology, node: NodeIndex) -> String {
    let slots = topology.slots_of(node, &SlotSet::full());
    let ranges = slots
        .ranges()
        .map(|(first, last)| format!("{first}-{last}"));
    ranges.collect::<Vec<_>>().join(" ")
}

/// Requests to one node, on a connection of their own.
pub(in crate::command) struct Call<'a> {
    pub peer: Peer<'a>,
    pub dialect: Dialect,
    /// The call fails if so many such connections are in use.
    pub in_use_max: usize,
    pub connects_by: Instant,
    pub ends_by: Instant,
    /// The requests would do harm if they ran after the call has failed. So later ones to that node wait until they cannot.
    pub is_fenced: bool,
}

impl<'a> Call<'a> {
    /// A call with one time limit, that may safely run late.
    pub fn new(peer: Peer<'a>, dialect: Dialect, until: Instant) -> Call<'a> {
        Call {
            peer,
            dialect,
            in_use_max: usize::MAX,
            connects_by: until,
            ends_by: until,
            is_fenced: false,
        }
    }

    /// Returns the reply to each request. If there are none, it returns whether the node may have run the requests, and the reason.
    pub async fn run<const N: usize>(
        self,
        pool: &Rc<Pool>,
        requests: [Bytes; N],
    ) -> Result<[Bytes; N], (Fate, String)> {
        let link = pool.take_link(self.peer, self.dialect, self.in_use_max, self.connects_by);
        let mut link = link
            .await
            .map_err(|error| (Fate::NotRun, error.to_string()))?;
        let mut replies = [const { Bytes::new() }; N];
        let exchange = async {
            for request in &requests {
                link.send(request).await?;
            }
            for reply in &mut replies {
                *reply = link.receive().await?;
            }
            std::io::Result::Ok(())
        };
        let outcome = timeout_at(self.ends_by, exchange).await;
        let why = match outcome {
            Ok(Ok(())) => {
                pool.give_back(link);
                return Ok(replies);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer in time".to_owned(),
        };
        if self.is_fenced {
            pool.abandon(link);
        }
        Err((Fate::Unknown, why))
    }
}
