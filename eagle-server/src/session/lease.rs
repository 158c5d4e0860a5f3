//! The lease on changes of the cluster (CLUSTER LEASE), which one client of this node holds at a time.
//!
//! A program that reshapes the cluster takes the lease at every node. The lease is kept in memory only. It ends with its client's
//! connection, so a killed program does not keep it, and after a time limit, so a program that hangs does not either.

use eagle_cluster::NodeId;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// The most reserved nodes. Beyond that, the oldest reservations are dropped.
const RESERVED_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Lease {
    grant: Mutex<Option<Grant>>,
    /// The nodes that an unfinished command adds or removes, oldest first. They outlast the lease.
    reserved: Mutex<Vec<NodeId>>,
}

struct Grant {
    /// The holder's own description of itself, by which it is recognised on a new connection.
    holder: String,
    client: u64,
    until: Instant,
}

impl Grant {
    fn is_valid(&self, is_connected: impl Fn(u64) -> bool) -> bool {
        Instant::now() < self.until && is_connected(self.client)
    }
}

impl Lease {
    /// Grants or renews the lease. The error names the present holder.
    pub fn acquire(
        &self,
        holder: &str,
        client: u64,
        duration: Duration,
        is_connected: impl Fn(u64) -> bool,
    ) -> Result<(), String> {
        let mut grant = self.grant.lock();
        if let Some(other) = &*grant
            && other.holder != holder
            && other.is_valid(is_connected)
        {
            return Err(other.holder.clone());
        }
        *grant = Some(Grant {
            holder: holder.to_owned(),
            client,
            until: Instant::now() + duration,
        });
        Ok(())
    }

    pub fn holder(&self, is_connected: impl Fn(u64) -> bool) -> Option<String> {
        let grant = self.grant.lock();
        let valid = grant.as_ref().filter(|grant| grant.is_valid(is_connected));
        valid.map(|grant| grant.holder.clone())
    }

    pub fn reserve(&self, ids: &[NodeId]) {
        let mut reserved = self.reserved.lock();
        for id in &ids[ids.len().saturating_sub(RESERVED_MAX)..] {
            if !reserved.contains(id) {
                reserved.push(*id);
            }
        }
        let surplus = reserved.len().saturating_sub(RESERVED_MAX);
        reserved.drain(..surplus);
    }

    pub fn unreserve(&self, is_meant: impl Fn(&NodeId) -> bool) {
        self.reserved.lock().retain(|id| !is_meant(id));
    }

    pub fn reserved(&self) -> Vec<NodeId> {
        self.reserved.lock().clone()
    }
}
