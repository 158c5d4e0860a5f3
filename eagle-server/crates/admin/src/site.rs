//! The nodes of a server with its replicas, or of a cluster.

use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, slots_named};
use crate::outcome::{Failure, fail};
use crate::parallel::in_parallel;
use crate::peer::{Info, Peer, part};
use eagle_cluster::SlotSet;
use parking_lot::{Mutex, MutexGuard};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

#[derive(Clone)]
pub struct Site {
    pub shards: Vec<Shard>,
    /// The nodes without slots, other than replicas.
    others: Vec<Address>,
}

#[derive(Clone)]
pub struct Shard {
    pub primary: Address,
    pub replicas: Vec<Address>,
    pub slots: SlotSet,
}

impl Site {
    /// Asks these nodes in turn, until one knows a primary for each slot.
    pub fn find(known: &[Address], access: &Access) -> Result<Site, Failure> {
        let mut first_failure = None;
        for address in known {
            match Site::of(&mut Peer::node(address, access)) {
                Ok(site) => return Ok(site),
                Err(failure) => _ = first_failure.get_or_insert(failure),
            }
        }
        Err(first_failure.unwrap_or_else(|| "no node is known".to_owned().into()))
    }

    fn of(peer: &mut Peer<'_>) -> Result<Site, Failure> {
        if peer.section("cluster")?.is_cluster() {
            return Site::of_cluster(&Layout::of(peer)?);
        }
        let mut info = peer.section("replication")?;
        let mut primary = peer.address.clone();
        if !info.is_primary() {
            primary = info.primary();
            info = Peer::node(&primary, peer.access).section("replication")?;
        }
        Ok(Site {
            shards: vec![Shard {
                primary,
                replicas: replicas_in(&info).collect(),
                slots: SlotSet::full(),
            }],
            others: Vec::new(),
        })
    }

    fn of_cluster(layout: &Layout) -> Result<Site, Failure> {
        let unowned = layout.unowned_slots();
        if !unowned.is_empty() {
            return fail(format!("{} have no owner", slots_named(&unowned)));
        }
        let shards = layout.primaries().map(|primary| Shard {
            primary: primary.address.clone(),
            replicas: (layout.replicas_of(primary.line.id))
                .map(|replica| replica.address.clone())
                .collect(),
            slots: primary.line.slots.clone(),
        });
        let mut site = Site {
            shards: shards.collect(),
            others: Vec::new(),
        };
        let known = site.nodes();
        let addresses = layout.members.iter().map(|member| member.address.clone());
        site.others = addresses.filter(|it| !known.contains(it)).collect();
        Ok(site)
    }

    pub fn primaries(&self) -> impl Iterator<Item = &Address> {
        self.shards.iter().map(|shard| &shard.primary)
    }

    /// All nodes, the primaries last.
    pub fn nodes(&self) -> Vec<Address> {
        let replicas = self.shards.iter().flat_map(|shard| &shard.replicas);
        let all = self.others.iter().chain(replicas).chain(self.primaries());
        all.cloned().collect()
    }

    /// The nodes that answer, and are not in `standby-mode`.
    pub fn without_standby_mode(&self, access: &Access) -> Vec<Address> {
        let lacks_it = |address: Address| {
            let info = Peer::node(&address, access).section("archive").ok()?;
            (info.number("standby_mode") == 0).then_some(address)
        };
        let lacking = in_parallel(self.nodes(), lacks_it).into_iter();
        lacking.flatten().collect()
    }
}

/// The addresses that the replicas of a server have announced, from its INFO.
pub(crate) fn replicas_in(info: &Info) -> impl Iterator<Item = Address> {
    info.numbered("slave").filter_map(|(_, line)| {
        let port = part(line, "port").parse().ok().filter(|port| *port != 0)?;
        Some(Address::new(part(line, "ip"), port))
    })
}

/// The figures that the nodes show.
#[derive(Clone, Default)]
pub struct Report {
    pub nodes: Vec<Address>,
    pub applied_ms: u64,
    pub delay_ms: u64,
    /// The archive's next segment is due within so long.
    pub next_ms: u64,
    pub is_reloading: bool,
    pub is_stopped: bool,
}

#[derive(Default)]
pub struct Reporter {
    report: Mutex<Report>,
    /// Held while a report is sent, so that an older one cannot overtake it.
    sending: Mutex<()>,
}

impl Reporter {
    pub fn lock(&self) -> MutexGuard<'_, Report> {
        self.report.lock()
    }

    /// Tells all nodes that answer. Until there is something to tell, the nodes know better.
    pub fn send(&self, access: &Access) {
        let _sending = self.sending.lock();
        let report = self.lock().clone();
        if report.applied_ms == 0 && !report.is_reloading && !report.is_stopped {
            return;
        }
        let figures = [
            ("applied", report.applied_ms),
            ("delay", report.delay_ms),
            ("next", report.next_ms),
            ("reloading", report.is_reloading.into()),
            ("stopped", report.is_stopped.into()),
        ];
        in_parallel(&report.nodes, |address| {
            let _ = crate::archive::report(&mut Peer::node(address, access), &figures);
        });
    }

    /// Runs `work`, and meanwhile keeps sending the report.
    pub fn during<T>(&self, access: &Access, work: impl FnOnce() -> T) -> T {
        const PERIOD: Duration = Duration::from_millis(500);
        std::thread::scope(|scope| {
            let (_working, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                    self.send(access);
                }
            });
            work()
        })
    }
}
