//! Simulates the data of each node, its files, and replication. The real code is in `command/service/replication` and
//! `command/source/primary`.
//!
//! Each simulated write points to the write before it. So the checks know which writes each copy really contains, even if the copy's
//! replication position is wrong.

use super::{NODE_TIMEOUT_MS, Run};
use crate::world::HostIndex;
use eagle_base::position::{Cause, Position};
use eagle_cluster::NodeId;
use eagle_cluster::lossless::{Admission, Confirmation, DataSource, Gate, Term, Ticket};
use eagle_cluster::state::ClusterState;
use eagle_cluster::state::{Effect, LogLevel, ReplicationView};
use rand::RngExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The kind of files that the nodes write. It decides which data survive a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Files {
    Always,
    EverySecond,
    Snapshots,
}

/// The length of each write in the replication stream. A slow link carries one byte in a millisecond.
const WRITE_BYTES: u64 = 10_000;

/// Why a replica makes no progress, although it answers on the bus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Blockage {
    /// It keeps its link and applies nothing, as during a long script or with a hung disk.
    Busy,
    /// The primary refuses its link.
    WrongPassword,
}

pub(super) struct Write {
    before: Option<usize>,
    is_acknowledged: bool,
    /// True if this write is allowed to be missing, because a failover that is not lossless has lost it.
    is_excused: bool,
}

#[derive(Clone, Default, PartialEq)]
struct Data {
    last_write: Option<usize>,
    position: Position,
}

#[derive(Default)]
pub(super) struct Store {
    data: Data,
    /// The data that have reached the disk, and so survive a power cut.
    on_disk: Data,
    /// The time at which the new files are complete after a full synchronisation. Until that time, the node still has its old files.
    new_files_ms: u64,
    /// The copies of its old data that the node has saved. Each copy is identified by its last write.
    kept: BTreeSet<Option<usize>>,
    /// True if the node has saved a copy of its data although it was never away when the shard resumed after a loss. With lossless
    /// failover, such a copy is justified only if an acknowledged write is lost.
    has_kept_without_doubt: bool,
    /// Whether the shard has resumed after a loss while this node was away. In that case, no node can tell which of this node's writes were
    /// acknowledged.
    was_left_out: bool,
    /// The number of the host's last observed run, and the time at which that run started. Each restart begins a new run.
    life: Option<(u32, u64)>,
    is_reloaded: bool,
    /// The node has deleted its data to leave the shard, and has no new copy yet.
    is_emptied: bool,
    is_primary: bool,
    /// The config epoch that the node had when it last ran.
    epoch: u64,
    pub is_paused: bool,
    /// Until this time, a large value is on its way to this replica.
    pub receives_until_ms: u64,
    pub blockage: Option<Blockage>,
    link: Option<Link>,
    linked_ms: Option<u64>,
    /// The writes whose replies are held back until the replicas have acknowledged them. Each entry has the write, its ticket, and the
    /// replication offset at its end.
    replies: Vec<(usize, Ticket, u64)>,
}

struct Link {
    number: u64,
    primary: HostIndex,
    primary_life: u32,
    term: Option<Term>,
    is_closed: Arc<AtomicBool>,
    /// During a full synchronisation: the time at which it ends.
    copy_due_ms: Option<u64>,
}

impl Run {
    pub(super) fn gate(&self, host: HostIndex) -> Arc<Gate> {
        self.world.guard_of(host).gate.clone()
    }

    pub(super) fn linked_to(&self, host: HostIndex) -> Option<HostIndex> {
        let link = self.stores[host].link.as_ref()?;
        link.copy_due_ms.is_none().then_some(link.primary)
    }

    fn history(&self, data: &Data) -> impl Iterator<Item = usize> {
        std::iter::successors(data.last_write, |write| self.writes[*write].before)
    }

    fn has_write(&self, host: HostIndex, write: usize) -> bool {
        self.history(&self.stores[host].data)
            .find(|other| *other <= write)
            == Some(write)
    }

    /// The oldest write whose reply `host` holds back.
    pub(super) fn oldest_held(&self, host: HostIndex) -> Option<usize> {
        self.stores[host].replies.first().map(|(write, ..)| *write)
    }

    pub(super) fn has_all_acknowledged(&self, host: HostIndex) -> bool {
        let is_acknowledged = |write: &usize| self.writes[*write].is_acknowledged;
        let own = self
            .history(&self.stores[host].data)
            .filter(is_acknowledged);
        own.count() == (0..self.writes.len()).filter(is_acknowledged).count()
    }

    /// Returns the writes that the copy `of` has and the copy `within` lacks. Later writes have higher numbers.
    fn missing(&self, of: &Data, within: &Data) -> Vec<usize> {
        let mut others = self.history(within).peekable();
        let is_missing = |write: &usize| {
            while others.next_if(|other| other > write).is_some() {}
            others.peek() != Some(write)
        };
        self.history(of).take_while(is_missing).collect()
    }

    pub(super) fn shut_down(&mut self, host: HostIndex, down_ms: u64) {
        let store = &mut self.stores[host];
        if self.world.hosts[host].is_running() && self.world.now_ms >= store.new_files_ms {
            store.on_disk = store.data.clone();
        }
        self.world.crash(host, down_ms);
    }

    pub(super) fn cut_power(&mut self, host: HostIndex, down_ms: u64) {
        self.count("power cut");
        self.world.crash(host, down_ms);
        let store = &mut self.stores[host];
        (store.data, store.is_reloaded, store.new_files_ms) = (store.on_disk.clone(), true, 0);
        let guard = self.world.guard_mut(host);
        guard.pool += 1;
        guard.source = match self.files {
            Files::Snapshots => DataSource::Other,
            Files::Always | Files::EverySecond => DataSource::AppendOnlyFiles,
        };
        self.publish(host);
    }

    /// `CLUSTER REPLICATE NO ONE`.
    pub(super) fn leave_shard(&mut self, host: HostIndex) {
        self.count("emptied replica");
        (self.world).with(host, |state, now_ms| state.replicate_no_one(now_ms));
        let store = &mut self.stores[host];
        (store.data, store.on_disk, store.linked_ms) = Default::default();
        store.is_emptied = true;
        self.publish(host);
    }

    pub(super) fn hear_notices(&mut self) {
        for (host, notice) in self.world.notices.replace(Vec::new()).unwrap_or_default() {
            match notice {
                Effect::Log(level, text)
                    if level != LogLevel::Debug && host < self.stores.len() =>
                {
                    self.note(host, &text);
                    if text.contains("Going on with the data of this node") {
                        self.check_choice(host);
                    } else if text.contains("is asked to take over") {
                        self.count("better replica");
                    }
                }
                _ => {}
            }
        }
    }

    /// Checks law 3: a primary resumes with its own data only if no reachable node has a later acknowledged write. A node counts once it
    /// has been reachable for a few seconds, which is enough time to answer.
    fn check_choice(&mut self, host: HostIndex) {
        self.count("went on after a loss");
        let counts =
            |write: &usize| self.writes[*write].is_acknowledged && !self.writes[*write].is_excused;
        let latest = |host: HostIndex| self.history(&self.stores[host].data).find(counts);
        let is_there = |other: &HostIndex| {
            let since_ms = self.stores[*other]
                .life
                .map_or(u64::MAX, |(_, at_ms)| at_ms);
            let machine = &self.world.hosts[*other];
            self.stores[*other]
                .life
                .is_some_and(|(life, _)| life == machine.life)
                && since_ms.max(self.healed_ms) + 3 * NODE_TIMEOUT_MS < self.world.now_ms
        };
        let (there, away): (Vec<_>, Vec<_>) = (0..self.stores.len()).partition(is_there);
        let better = there
            .into_iter()
            .find(|other| latest(*other) > latest(host));
        for other in away {
            self.stores[other].was_left_out |= other != host;
        }
        if let Some(other) = better {
            self.fail(format!(
                "host {host} goes on, and host {other} has a better copy"
            ));
        }
    }

    /// Checks law 5: a node saves a copy of its data only if the copy has a write that the shard lacks.
    pub(super) fn check_kept_copies(&mut self) {
        let Some(primary) = (0..self.stores.len()).find(|host| self.is_serving(*host)) else {
            return;
        };
        let served = self.history(&self.stores[primary].data);
        let is_acknowledged = |write: &usize| self.writes[*write].is_acknowledged;
        let all = (0..self.writes.len()).filter(is_acknowledged).count();
        let has_kept = self.stores.iter().any(|store| store.has_kept_without_doubt);
        if served.filter(is_acknowledged).count() < all {
            self.count("run with lost writes");
            if self.is_lossless && !self.is_automatic && self.files == Files::Always {
                self.fail("an acknowledged write is lost, although each was fsynced".to_owned());
            }
        } else if has_kept && self.is_lossless {
            self.fail("a copy is kept, although no acknowledged write was lost".to_owned());
        }
    }

    pub(super) fn serve(&mut self, host: HostIndex) {
        let Some(state) = self
            .running(host)
            .filter(|_| self.world.hosts[host].is_running())
        else {
            return;
        };
        self.stores[host].epoch = state.my_claim().1;
        if self.stores[host].is_emptied && self.owns_slot(host) {
            self.fail(format!("host {host} is the primary, and has no copy"));
        }
        let hosts = &self.world.hosts;
        let role = hosts[host].disk.split_once("myself,slave");
        let id = role.and_then(|(_, rest)| NodeId::parse(rest.split(' ').nth(1)?.as_bytes()));
        let primary = hosts.iter().position(|it| Some(it.id) == id);
        self.take_role(host, primary.is_none());
        self.write_files(host);
        self.keep_link(host, primary);
        if primary.is_none() && self.running(host).is_some() {
            self.send_replies(host);
            self.write(host);
        }
        self.publish(host);
    }

    /// Gives the host its role after a start or a promotion. A primary begins a new term of its replication stream.
    fn take_role(&mut self, host: HostIndex, is_primary: bool) {
        let (life, now_ms) = (self.world.hosts[host].life, self.world.now_ms);
        let by_rules = self.running(host).and_then(ClusterState::promotion_cause);
        let claims_files = self.world.guard_of(host).claims_files;
        let store = &mut self.stores[host];
        let has_started = store.life.is_none_or(|(seen, _)| seen != life);
        let has_new_pool =
            has_started && std::mem::take(&mut self.world.guard_mut(host).has_new_pool);
        if has_started {
            (store.life, store.link, store.is_paused) = (Some((life, now_ms)), None, false);
            store.linked_ms = (!store.is_reloaded && !store.is_primary).then_some(0);
            store.replies.clear();
        }
        let cause = match std::mem::replace(&mut store.is_primary, is_primary) {
            _ if !is_primary => return,
            _ if has_new_pool && claims_files => Cause::Lossless,
            _ if has_new_pool => Cause::Loss,
            true if has_started => Cause::Restart,
            true => return,
            false if store.is_reloaded => by_rules.unwrap_or(Cause::Loss),
            false => by_rules.unwrap_or(Cause::Failover),
        };
        let position = &mut store.data.position;
        let id = position.next_term(cause, now_ms, self.world.rng.random());
        position.add(&id, position.end());
        let text = format!(
            "begins a term for the cause {cause:?} at {}",
            position.end()
        );
        self.note(host, &text);
        if cause == Cause::Failover && !self.is_lossless {
            for other in 0..self.stores.len() {
                for write in self.missing(&self.stores[other].data, &self.stores[host].data) {
                    self.writes[write].is_excused = true;
                }
            }
        }
    }

    fn write_files(&mut self, host: HostIndex) {
        let chance = match self.files {
            Files::Always => 1.0,
            Files::EverySecond => 0.03,
            Files::Snapshots => 0.004,
        };
        let store = &mut self.stores[host];
        let has_files = self.world.now_ms >= store.new_files_ms;
        if has_files && self.world.rng.random_bool(chance) {
            store.on_disk.clone_from(&store.data);
        }
        let is_fsynced = has_files && self.files == Files::Always;
        self.gate(host).set_fsynced(is_fsynced && self.is_lossless);
    }

    /// Simulates a write at `host`. The expiry of keys also writes, even while the host serves no client, but not while the nodes compare
    /// their copies. During some seconds, the simulation writes nothing.
    fn write(&mut self, host: HostIndex) {
        let (gate, store) = (self.gate(host), &self.stores[host]);
        let waits_for_files = self.files == Files::Always && self.world.now_ms < store.new_files_ms;
        if store.is_paused || waits_for_files || (self.world.elapsed_ms() / 2500).is_multiple_of(3)
        {
            return;
        }
        let serves = self.running(host).is_some_and(|state| state.is_ok()) && self.owns_slot(host);
        let is_admitted = serves && gate.admit(|| Some(0)) == Admission::Run;
        let is_uncovered = self.has_uncovered_client
            && serves
            && !is_admitted
            && gate.admit_uncovered() == Admission::Run;
        let is_expiry = store.data.last_write.is_some()
            && self
                .running(host)
                .is_some_and(|state| !state.may_lack_writes())
            && self.world.rng.random_bool(0.02);
        let is_ping = !is_expiry && self.world.rng.random_bool(0.3);
        if !is_admitted && !is_expiry && !is_uncovered {
            return;
        }
        let store = &mut self.stores[host];
        let (position, write) = (&mut store.data.position, self.writes.len());
        position.terms.last_mut().expect("a primary has a term").1 += WRITE_BYTES;
        if is_ping {
            return;
        }
        position.written = position.end();
        self.writes.push(Write {
            before: store.data.last_write.replace(write),
            is_acknowledged: false,
            is_excused: false,
        });
        if !is_expiry && !is_uncovered {
            store.replies.push((write, gate.ticket(), position.end()));
        }
    }

    fn send_replies(&mut self, host: HostIndex) {
        let (gate, now_ms) = (self.gate(host), self.world.lease_clock(host));
        // A primary may have been replaced without knowing it yet. Unless failover is lossless, the writes that it still acknowledges count
        // as lost by that failover.
        let is_later = |other: &Store| other.is_primary && other.epoch > self.stores[host].epoch;
        let is_replaced = !self.is_lossless && self.stores.iter().any(is_later);
        for reply @ (write, ticket, end) in std::mem::take(&mut self.stores[host].replies) {
            match gate.confirm(ticket, end, || now_ms) {
                Confirmation::Given => {
                    (
                        self.writes[write].is_acknowledged,
                        self.writes[write].is_excused,
                    ) = (true, is_replaced);
                    self.count("acknowledged write");
                    if self.needs_two_copies
                        && (0..self.stores.len())
                            .filter(|it| self.has_write(*it, write))
                            .count()
                            < 2
                    {
                        self.fail(format!("host {host} acknowledges a write that only it has"));
                    }
                }
                Confirmation::Pending => self.stores[host].replies.push(reply),
                Confirmation::Void => {}
            }
        }
    }

    fn keep_link(&mut self, host: HostIndex, primary: Option<HostIndex>) {
        let is_there = |primary: &HostIndex| {
            let store = &self.stores[*primary];
            store.is_primary
                && store
                    .life
                    .is_some_and(|(life, _)| life == self.world.hosts[*primary].life)
                && self.world.hosts[*primary].is_running()
                && self.world.hear_each_other(host, *primary)
                && self.stores[host].blockage != Some(Blockage::WrongPassword)
        };
        let primary = primary.filter(is_there);
        let Some(mut link) = self.stores[host].link.take() else {
            let is_due = self.world.rng.random_bool(0.2);
            self.stores[host].link = primary
                .filter(|_| is_due)
                .and_then(|it| self.connect(host, it));
            return;
        };
        let (gate, from) = (self.gate(link.primary), link.primary);
        if primary != Some(from)
            || self.world.hosts[from].life != link.primary_life
            || link.is_closed.load(Relaxed)
            || self.running(host).is_some_and(ClusterState::needs_new_link)
        {
            self.gate(host).set_linked(None);
            return gate.unlink(link.number);
        }
        let now_ms = self.world.now_ms;
        let has_arrived = (link.copy_due_ms.take_if(|due_ms| now_ms >= *due_ms)).is_some();
        if link.copy_due_ms.is_some() {
            self.stores[host].link = Some(link);
            return;
        }
        if has_arrived && self.synchronise(host, from).is_none() {
            return gate.unlink(link.number);
        }
        // With `appendfsync always`, a replica acknowledges only the writes that are in its files.
        gate.acknowledge(link.number, self.stores[host].data.position.end());
        self.gate(host).set_linked(link.term);
        if self.world.rng.random_bool(0.7)
            && now_ms >= self.stores[host].receives_until_ms
            && self.stores[host].blockage.is_none()
        {
            self.stores[host].data = self.stores[from].data.clone();
        }
        let store = &self.stores[host];
        if let Some(left_ms @ 1..) = store.receives_until_ms.checked_sub(now_ms) {
            let value_end = store.data.position.end() + WRITE_BYTES;
            self.gate(host).note_received(value_end - left_ms);
        }
        (self.stores[host].link, self.stores[host].linked_ms) =
            (Some(link), Some(self.world.now_ms));
    }

    fn connect(&mut self, host: HostIndex, primary: HostIndex) -> Option<Link> {
        let (known, id) = (self.running(host)?.known_term(), self.world.hosts[host].id);
        let term = match self.gate(primary).is_on() {
            true => Some(
                self.world
                    .with(primary, |state, _| state.admit_replica(known))??,
            ),
            false => None,
        };
        (!self.running(primary)?.withholds_data()).then_some(())?;
        self.world
            .with(host, |state, _| state.accept_stream(term))?
            .then_some(())?;
        let (is_closed, number) = (Arc::new(AtomicBool::new(false)), self.world.rng.random());
        let flag = is_closed.clone();
        let close = Box::new(move || flag.store(true, Relaxed));
        term.is_none_or(|term| self.gate(primary).link(number, id, term, close))
            .then_some(())?;
        let is_delayed = self.copy_ms > 0 && self.needs_copy(host, primary);
        match is_delayed {
            true => self.count("delayed copy"),
            false => self.synchronise(host, primary)?,
        }
        Some(Link {
            number,
            primary,
            primary_life: self.world.hosts[primary].life,
            term,
            is_closed,
            copy_due_ms: is_delayed.then_some(self.world.now_ms + self.copy_ms),
        })
    }

    /// Whether `host` needs a full synchronisation, because the stream of `primary` does not continue its data.
    fn needs_copy(&self, host: HostIndex, primary: HostIndex) -> bool {
        let store = &self.stores[host];
        let missing = self.missing(&store.data, &self.stores[primary].data);
        store.is_reloaded || store.is_emptied || !missing.is_empty()
    }

    /// Synchronises `host` with `primary`, and checks laws 4 and 5: before a node gives up an acknowledged write it saves a copy, and it
    /// saves no needless copy.
    fn synchronise(&mut self, host: HostIndex, primary: HostIndex) -> Option<()> {
        let (own, theirs) = (
            self.stores[host].data.clone(),
            self.stores[primary].data.clone(),
        );
        let position = self
            .running(host)?
            .lost_at()
            .unwrap_or(own.position.clone());
        let missing = self.missing(&own, &theirs);
        let is_owed =
            |write: &usize| self.writes[*write].is_acknowledged && !self.writes[*write].is_excused;
        if own.last_write.is_some() && theirs.position.may_replace(&position) != Some(true) {
            self.count("kept copy");
            if missing.is_empty() {
                self.fail(format!(
                    "host {host} keeps a copy, and has no write to keep"
                ));
            }
            self.note(host, &format!("keeps {position} from {}", theirs.position));
            // The server names a saved copy after its last write, so it saves the same data only once. The simulation does the same by
            // keeping the copies in a set.
            let store = &mut self.stores[host];
            let is_new = store.kept.insert(own.last_write);
            store.has_kept_without_doubt |= is_new && !store.was_left_out;
        } else if missing.iter().any(is_owed) {
            self.fail(format!(
                "host {host} gives up {position} for {}",
                theirs.position
            ));
        }
        if self.needs_copy(host, primary) {
            self.gate(host).set_fsynced(false);
            self.world
                .with(host, |state, _| state.note_full_sync(false));
            self.running(host)?;
            self.stores[host].new_files_ms =
                self.world.now_ms + self.world.rng.random_range(1..1500);
            self.stores[host].data = theirs.clone();
            self.publish(host);
            self.world.with(host, |state, _| state.note_replaced());
        }
        let store = &mut self.stores[host];
        (store.was_left_out, store.is_emptied) = (false, false);
        (store.data, store.is_reloaded, store.linked_ms) = (theirs, false, Some(self.world.now_ms));
        self.stores[primary].is_reloaded = false;
        self.publish(host);
        self.running(host).map(drop)
    }

    /// Tells the host's cluster state machine which data the host has.
    fn publish(&mut self, host: HostIndex) {
        let store = &self.stores[host];
        // A replica that has loaded its files reports no replication offset until its link to the primary is up.
        let has_copy = store.is_primary || store.linked_ms.is_some();
        let view = ReplicationView {
            offset: if has_copy {
                store.data.position.end()
            } else {
                0
            },
            data_age_ms: (store.linked_ms.filter(|_| !store.is_primary))
                .map(|at_ms| self.world.now_ms - at_ms),
            is_still: store.is_paused,
        };
        let is_linked = self.linked_to(host).is_some();
        let guard = self.world.guard_mut(host);
        guard.copy.position = match store.data.last_write {
            Some(_) => store.data.position.clone(),
            None => Position::default(),
        };
        (guard.copy.keys, guard.copy.is_intact) = (store.data.last_write.is_some().into(), true);
        guard.is_linked = Some(is_linked);
        let host = &mut self.world.hosts[host];
        host.replication = view;
        host.state
            .iter_mut()
            .for_each(|state| state.set_replication(view));
    }
}
