//! The lease that keeps two programs from reshaping a cluster at the same time (CLUSTER LEASE).
//!
//! The lease is taken at every EagleDB node that answers, so two programs exclude each other if they both reach one such node. All
//! programs ask in the order of the nodes' IDs, so one of them wins. A node ends the lease when its connection closes, or when it is
//! not renewed.

use crate::access::Access;
use crate::address::Address;
use crate::client::Client;
use crate::layout::Layout;
use crate::outcome::{Failure, fail};
use crate::parallel::in_parallel;
use crate::peer::{field_of, strings_of, text_of};
use crate::waiting;
use eagle_cluster::NodeId;
use eagle_core::resp::Reply;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// How the holder begins if it is a node that rebalances.
pub(crate) const REBALANCER: &str = "automatic rebalancing";

/// How long a node keeps the lease of a program that hangs, or whose machine has died.
const DURATION_MS: &str = "30000";
/// The time between two renewals. A server with `timeout 1` closes a connection that is idle for longer.
const RENEWAL: Duration = Duration::from_millis(500);
/// How long to wait for the lease of another command, which may have just ended.
const COMMAND_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long to wait for a node that rebalances. It holds the lease only to start a move.
const REBALANCER_WAIT_MAX: Duration = Duration::from_secs(60);

/// The lease, until this is dropped.
pub(crate) struct Lease {
    claim: Arc<Claim>,
    /// Nothing is sent. The thread that renews the lease ends when this is dropped.
    _alive: Sender<()>,
}

struct Claim {
    access: Access,
    holder: String,
    grantors: Mutex<Vec<Grantor>>,
}

/// A node that grants the lease, or may once it answers.
struct Grantor {
    address: Address,
    client: Option<Client>,
}

/// The nodes that have not failed, in the order in which they are asked.
pub(crate) fn grantors(layout: &Layout) -> Vec<Address> {
    let members = layout.members.iter();
    let mut members: Vec<_> = members.filter(|member| !member.is_failing()).collect();
    members.sort_by_key(|member| member.line.id);
    let addresses = members.into_iter().map(|member| member.address.clone());
    addresses.collect()
}

/// Describes this process to other programs. `job` is what it does, such as `cluster add`.
pub(crate) fn holder(job: &str) -> String {
    let system = rustix::system::uname();
    let (host, process) = (system.nodename().to_string_lossy(), std::process::id());
    let since = chrono::Utc::now().format("%Y-%m-%dT%H:%M:%S%.3fZ");
    format!("{job} (process {process} on {host}, since {since})")
        .replace(|c: char| !(' '..='~').contains(&c), "?")
}

impl Lease {
    /// Takes the lease, after a short wait if another program has it.
    pub fn take(access: &Access, nodes: &[Address], holder: &str) -> Result<Lease, Failure> {
        let begun = Instant::now();
        loop {
            let other = match Lease::try_take(access, nodes, holder)? {
                Ok(lease) => return Ok(lease),
                Err(other) => other,
            };
            let wait_max = match other.starts_with(REBALANCER) {
                true => REBALANCER_WAIT_MAX,
                false => COMMAND_WAIT_MAX,
            };
            if begun.elapsed() > wait_max {
                return fail(format!(
                    "another program is working on this cluster: {other}. Wait for its end, or stop it"
                ));
            }
            (0..4).try_for_each(|_| waiting::pause())?;
        }
    }

    /// Takes the lease if it is free. The inner error is the other holder.
    pub fn try_take(
        access: &Access,
        nodes: &[Address],
        holder: &str,
    ) -> Result<Result<Lease, String>, Failure> {
        let claim = Arc::new(Claim {
            access: access.clone(),
            holder: holder.to_owned(),
            grantors: Mutex::default(),
        });
        for address in nodes {
            let (address, client) = (address.clone(), None);
            let mut grantor = Grantor { address, client };
            match grantor.ask(access, &claim.request()) {
                Some(other @ Reply::Bulk(_)) => return Ok(Err(text_of(&other))),
                Some(Reply::Error(refusal)) if refusal.starts_with(b"NOPERM") => {
                    return fail(format!(
                        "{} refuses CLUSTER LEASE; allow this user `+cluster|lease`",
                        grantor.address
                    ));
                }
                // Redis and Valkey have no lease.
                Some(Reply::Error(_)) => {}
                _ => claim.grantors.lock().push(grantor),
            }
        }
        let ((alive, ended), renewed) = (mpsc::channel(), claim.clone());
        let renew = move || {
            while ended.recv_timeout(RENEWAL) == Err(RecvTimeoutError::Timeout) {
                renewed.ask_all(&renewed.request());
            }
        };
        let thread = std::thread::Builder::new().name("lease".to_owned());
        (thread.spawn(renew)).map_err(|error| format!("can't start a thread: {error}"))?;
        Ok(Ok(Lease {
            claim,
            _alive: alive,
        }))
    }

    /// Fails if another program has taken the lease, because this one was stopped or cut off for long. A single node may refuse for
    /// a moment after its restart, while another program tries in vain.
    pub fn confirm(&self) -> Result<(), Failure> {
        let replies = self.claim.ask_all(&self.claim.request());
        let is_refusal = |reply: &&Reply| matches!(reply, Reply::Bulk(_));
        let refusals: Vec<&Reply> = replies.iter().filter(is_refusal).collect();
        match refusals.len() * 2 > replies.len() {
            true => fail(format!(
                "another program has taken over meanwhile: {}",
                text_of(refusals[0])
            )),
            false => Ok(()),
        }
    }

    /// From now on, renews the lease of the node that was at `old` at its `new` address.
    pub fn follow(&self, old: &Address, new: &Address) {
        let mut grantors = self.claim.grantors.lock();
        if let Some(grantor) = grantors.iter_mut().find(|grantor| grantor.address == *old) {
            grantor.address = new.clone();
            grantor.client = None;
        }
    }

    /// Tells all nodes that these are being added or removed. No node rebalances until they have left, or are unreserved.
    pub fn reserve(&self, ids: &[NodeId]) {
        self.tell("RESERVE", ids);
    }

    /// Ends the reservations of these nodes, or all if there are no IDs.
    pub fn unreserve(&self, ids: &[NodeId]) {
        self.tell("UNRESERVE", ids);
    }

    /// The members of the cluster that any node has as reserved.
    pub fn reserved(&self) -> BTreeSet<NodeId> {
        let replies = self.claim.ask_all(&["CLUSTER", "LEASE", "STATUS"]);
        replies.iter().flat_map(reserved_in).collect()
    }

    fn tell(&self, action: &str, ids: &[NodeId]) {
        let ids: Vec<String> = ids.iter().map(NodeId::to_string).collect();
        let mut words = vec!["CLUSTER", "LEASE", action];
        words.extend(ids.iter().map(String::as_str));
        self.claim.ask_all(&words);
    }
}

/// The reserved nodes in a reply to CLUSTER LEASE STATUS.
pub(crate) fn reserved_in(status: &Reply) -> impl Iterator<Item = NodeId> {
    let ids = field_of(status, "reserved")
        .into_iter()
        .flat_map(strings_of);
    ids.filter_map(NodeId::parse)
}

impl Claim {
    fn request(&self) -> [&str; 5] {
        ["CLUSTER", "LEASE", "ACQUIRE", DURATION_MS, &self.holder]
    }

    /// The replies of the nodes that answer.
    fn ask_all(&self, words: &[&str]) -> Vec<Reply> {
        let mut grantors = self.grantors.lock();
        let ask = |grantor: &mut Grantor| grantor.ask(&self.access, words);
        let replies = in_parallel(grantors.iter_mut(), ask);
        // A node that hangs makes each round long, and the renewals must not keep other requests out.
        parking_lot::MutexGuard::unlock_fair(grantors);
        replies.into_iter().flatten().collect()
    }
}

impl Grantor {
    /// `None` if the node does not answer.
    fn ask(&mut self, access: &Access, words: &[&str]) -> Option<Reply> {
        let connect = || access.connect(&self.address.host, self.address.port).ok();
        let mut client = self.client.take().or_else(connect)?;
        let reply = client.request(words).ok()?;
        self.client = Some(client);
        Some(reply)
    }
}
