//! The figures of INFO that take a look at each client.
//!
//! Many libraries send INFO on each new connection. So among many clients, one count serves all requests of a tenth of a second.

use super::{BlockedTable, ClientInfo, Registry};
use hashbrown::HashSet;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Up to this many clients are counted at each request, without those that have hung up unnoticed.
const FEW_CLIENTS: usize = 256;
const AGE_MAX: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Default)]
pub(crate) struct Census {
    pub clients: usize,
    pub replicas: usize,
    pub blocked: usize,
    pub encrypted: usize,
    pub subscribed: usize,
    pub watching: usize,
    pub input_bytes_max: usize,
    pub output_bytes_max: usize,
    pub memory_bytes: usize,
    /// The part of it that replicas hold.
    pub replica_bytes: usize,
    pub awaited_keys: usize,
    /// The awaited keys whose removal ends a wait.
    pub keys_awaited_until_loss: usize,
}

#[derive(Default)]
pub(crate) struct LastCensus(Mutex<Option<(Instant, Census)>>);

impl LastCensus {
    /// `own` is the client that asks.
    pub(crate) fn get(&self, registry: &Registry, blocked: &BlockedTable, own: u64) -> Census {
        let clients = registry.len();
        if clients <= FEW_CLIENTS {
            return count(&registry.present(own), blocked);
        }
        let mut last = self.0.lock();
        last.take_if(|(at, _)| at.elapsed() >= AGE_MAX);
        let (_, census) = *last.get_or_insert_with(|| {
            let census = count(&registry.all(), blocked);
            (Instant::now(), census)
        });
        Census { clients, ..census }
    }

    /// [`Census::memory_bytes`] and [`Census::replica_bytes`] alone, which need no system call.
    pub(crate) fn memory_bytes(
        &self,
        registry: &Registry,
        blocked: &BlockedTable,
        own: u64,
    ) -> (usize, usize) {
        if registry.len() <= FEW_CLIENTS {
            return (
                registry.sum(ClientInfo::memory_bytes),
                registry.sum(replica_bytes),
            );
        }
        let census = self.get(registry, blocked, own);
        (census.memory_bytes, census.replica_bytes)
    }
}

fn replica_bytes(client: &ClientInfo) -> usize {
    match client.is_replica.load(Relaxed) {
        true => client.memory_bytes(),
        false => 0,
    }
}

fn count(clients: &[Arc<ClientInfo>], blocked: &BlockedTable) -> Census {
    let mut census = Census::default();
    for client in clients {
        census.clients += 1;
        census.replicas += usize::from(client.is_replica.load(Relaxed));
        census.blocked += usize::from(client.blocked.load(Relaxed));
        census.encrypted += usize::from(client.is_tls);
        census.subscribed += usize::from(client.subscriptions.any());
        census.watching += usize::from(client.watching() > 0);
        let input = client.query_bytes.load(Relaxed) + client.query_room_bytes.load(Relaxed);
        census.input_bytes_max = census.input_bytes_max.max(input);
        census.output_bytes_max = census
            .output_bytes_max
            .max(client.output_bytes.load(Relaxed));
        census.memory_bytes += client.memory_bytes();
        census.replica_bytes += replica_bytes(client);
    }
    let waiters = blocked.all();
    let awaited: HashSet<(u8, &[u8])> = waiters
        .iter()
        .flat_map(|waiter| waiter.keys().iter().map(|key| (waiter.db, &**key)))
        .collect();
    census.awaited_keys = awaited.len();
    census.keys_awaited_until_loss = awaited
        .iter()
        .filter(|(db, key)| blocked.is_loss_awaited(*db, key))
        .count();
    census
}
