//! The shared values of a running node: their file, and their exchange with other nodes.
//!
//! A node sends its own changes to all nodes at once. Each node also sends a status with a digest of its catalogue, when that
//! changes and every few seconds. A node whose digest differs from a peer's asks one such peer a second for all entries. So a node
//! that has missed a change gets it from any node that has it.
//!
//! These frames are sent and accepted only on links whose peer has proved the bus secret.

use super::catalogue::{Catalogue, Key};
use super::wire;
use crate::state::Direction;
use crate::{Cluster, NodeId};
use bytes::Bytes;
use eagle_base::clock::unix_ms;
use eagle_base::log::user_data;
use eagle_base::whole_file::{Draft, sync_folder};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

/// The size up to which a catalogue may grow by changes at this node.
const CATALOGUE_BYTES_MAX: usize = 16 << 20;
/// Further frames are dropped while this many bytes wait. A later pull makes up for them.
const INBOX_BYTES_MAX: usize = 64 << 20;
const STATUS_PERIOD: Duration = Duration::from_secs(10);
/// How long the status of a peer counts.
const STATUS_AGE_MAX: Duration = Duration::from_secs(30);
/// The pause between two pulls, and between two attempts to write the file.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The most problems in a status, and the most characters of each.
const PROBLEMS_MAX: usize = 32;
const PROBLEM_CHARS_MAX: usize = 300;

/// A key with its new value, or with `None` to delete it.
pub type Change = (Key, Option<Bytes>);

/// The state, and the frames that wait for [`exchange`]. The bus never waits for the lock of the state.
#[derive(Default)]
pub(crate) struct Sharing {
    state: Mutex<State>,
    inbox: Mutex<(Vec<Bytes>, usize)>,
}

impl Sharing {
    pub fn receive(&self, frame: &Bytes) {
        let (frames, bytes) = &mut *self.inbox.lock();
        if *bytes < INBOX_BYTES_MAX {
            *bytes += frame.len();
            frames.push(frame.clone());
        }
    }
}

/// The last status of a node.
#[derive(Clone)]
pub struct Report {
    /// It has the same entries as this node.
    pub is_current: bool,
    pub problems: Vec<String>,
}

struct Peer {
    digest: u64,
    problems: Vec<String>,
    heard_at: Instant,
}

/// The shared values of this node.
#[derive(Default)]
pub struct State {
    path: PathBuf,
    catalogue: Catalogue,
    digest: u64,
    /// The users and settings that the server has put in force or has refused, with their versions.
    pub applied: BTreeMap<Key, super::Version>,
    /// Why values are not in force on this node.
    pub problems: BTreeMap<Key, String>,
    /// Why the file lacks entries of other nodes.
    store_error: Option<String>,
    /// Changes of this node that have yet to be sent.
    unsent: Catalogue,
    peers: BTreeMap<NodeId, Peer>,
    /// For each node: the link and the hash of the last status sent to it, and the time.
    told: BTreeMap<NodeId, (u64, u64, Instant)>,
    retried_at: Option<Instant>,
}

/// Locks the shared values. Slots must be locked before, not after.
pub fn lock(cluster: &Cluster) -> MutexGuard<'_, State> {
    cluster.links().sharing.state.lock()
}

impl State {
    /// Reads the file at `path`, if it exists.
    pub fn open(&mut self, path: PathBuf) -> Result<(), String> {
        let shown = path.display();
        self.catalogue = match std::fs::read(&path) {
            Ok(bytes) => wire::read_file(&bytes).ok_or_else(|| {
                format!("{shown} is damaged. Remove it, and this node gets the shared values from the other nodes")
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Catalogue::default(),
            Err(error) => return Err(format!("Can't read {shown}: {error}")),
        };
        (self.path, self.digest) = (path, xxh3_64(&wire::entries(&self.catalogue)));
        Ok(())
    }

    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Changes whenever the catalogue does.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Makes changes at this node, `origin`, and stores them durably. After an error, nothing has changed.
    pub fn record(&mut self, origin: NodeId, changes: Vec<Change>) -> Result<(), String> {
        if changes.is_empty() {
            return Ok(());
        }
        let (mut next, mut unsent) = (self.catalogue.clone(), self.unsent.clone());
        let only_deletes = changes.iter().all(|(_, value)| value.is_none());
        for (key, value) in changes {
            let entry = next.change(key.clone(), value, origin, unix_ms());
            unsent.merge(&key, &entry);
        }
        let entries = wire::entries(&next);
        if entries.len() > CATALOGUE_BYTES_MAX && !only_deletes {
            return Err(format!(
                "The shared values would exceed {} MiB",
                CATALOGUE_BYTES_MAX >> 20
            ));
        }
        self.store(&entries)?;
        (self.catalogue, self.unsent, self.digest) = (next, unsent, xxh3_64(&entries));
        Ok(())
    }

    /// Forgets all entries, for a node that leaves its cluster.
    pub fn clear(&mut self) {
        if self.catalogue.iter().next().is_some() {
            *self = State {
                path: std::mem::take(&mut self.path),
                ..State::default()
            };
            self.store_merged();
        }
    }

    fn store(&mut self, entries: &[u8]) -> Result<(), String> {
        let write = || {
            let mut draft =
                Draft::create(self.path.with_added_extension("tmp"), &self.path, 0o600)?;
            draft.write_all(&wire::file(entries))?;
            draft.replace()?;
            sync_folder(&self.path)
        };
        write().map_err(|error| format!("Can't write {}: {error}", self.path.display()))?;
        self.store_error = None;
        Ok(())
    }

    /// Stores a catalogue that stays in force even if that fails.
    fn store_merged(&mut self) {
        let entries = wire::entries(&self.catalogue);
        self.digest = xxh3_64(&entries);
        if let Err(error) = self.store(&entries) {
            if self.store_error.is_none() {
                tracing::warn!("{error}");
            }
            self.store_error = Some(error);
        }
    }

    /// The status of this node.
    pub fn own_report(&self) -> Report {
        let of_values = self.problems.iter().map(|((kind, name), why)| {
            format!("{} {}: {why}", kind.word(), String::from_utf8_lossy(name))
        });
        let line = |text: String| {
            text.replace('\n', " ")
                .chars()
                .take(PROBLEM_CHARS_MAX)
                .collect::<String>()
        };
        let all = self.store_error.iter().cloned().chain(of_values);
        Report {
            is_current: true,
            problems: all.take(PROBLEMS_MAX).map(line).collect(),
        }
    }

    /// The status of another node; `None` if it has sent none lately.
    pub fn report_of(&self, id: &NodeId) -> Option<Report> {
        self.peers.get(id).map(|peer| Report {
            is_current: peer.digest == self.digest,
            problems: peer.problems.clone(),
        })
    }

    /// Whether this node reaches other nodes, and all of them have reported the same entries as it has.
    pub fn is_current(&self) -> bool {
        let agrees = |id| {
            self.peers
                .get(id)
                .is_some_and(|peer| peer.digest == self.digest)
        };
        !self.told.is_empty() && self.told.keys().all(agrees)
    }

    /// Returns whether any entry was new.
    fn merge(&mut self, theirs: &Catalogue) -> bool {
        let mut has_changed = false;
        for (key, entry) in theirs.iter() {
            if self.catalogue.merge(key, entry) {
                has_changed = true;
                let (kind, name) = (key.0.word(), user_data(key.1.escape_ascii()));
                let verb = if entry.value.is_some() {
                    "set"
                } else {
                    "removed"
                };
                tracing::info!(
                    "Node {} has {verb} the shared {kind} '{name}'",
                    entry.version.origin
                );
            }
        }
        has_changed
    }

    fn note_status(&mut self, sender: NodeId, body: &[u8]) {
        let Some((digest, text)) = body.split_first_chunk() else {
            return;
        };
        let text = String::from_utf8_lossy(text);
        let peer = Peer {
            digest: u64::from_be_bytes(*digest),
            problems: text.lines().take(PROBLEMS_MAX).map(str::to_owned).collect(),
            heard_at: Instant::now(),
        };
        if self.peers.insert(sender, peer).is_none() {
            // It may have dropped this node's status while it did not share.
            self.told.remove(&sender);
        }
    }

    /// The peer to ask for its entries, if it is time for that. Also repeats a write that has failed.
    fn retry(&mut self) -> Option<NodeId> {
        let is_due = self.store_error.is_some()
            || self.peers.values().any(|peer| peer.digest != self.digest);
        if !is_due || self.retried_at.is_some_and(|at| at.elapsed() < RETRY_PAUSE) {
            return None;
        }
        self.retried_at = Some(Instant::now());
        if self.store_error.is_some() {
            self.store_merged();
        }
        let others = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.digest != self.digest);
        others
            .map(|(id, _)| *id)
            .min_by_key(|_| rand::random::<u32>())
    }
}

/// Handles the frames that have arrived, and sends those that are due. A node that does not share only drops the frames.
pub fn exchange(cluster: &Cluster, shares: bool) {
    let links = cluster.links();
    let (frames, _) = std::mem::take(&mut *links.sharing.inbox.lock());
    if !shares {
        return;
    }
    let (myself, reports) = cluster.look(|state| (state.my_id(), state.link_reports()));
    let outbound = reports
        .iter()
        .filter(|report| report.direction == Direction::Outbound);
    let routes: BTreeMap<_, _> = outbound.map(|report| (report.node, report.link)).collect();
    let send = |to: &NodeId, frame: &Bytes| {
        let link = routes
            .get(to)
            .filter(|link| links.admission.is_proved(**link));
        link.map(|link| links.send(*link, frame.clone())).is_some()
    };
    let state = &mut *lock(cluster);
    let (mut has_changed, mut pulling) = (false, Vec::new());
    let messages = frames.iter().filter_map(|frame| wire::read_frame(frame));
    // A node that was removed from the cluster may still know the secret.
    for (sender, message, body) in messages.filter(|(sender, ..)| routes.contains_key(sender)) {
        match message {
            wire::STATUS => state.note_status(sender, body),
            wire::PULL if !pulling.contains(&sender) => pulling.push(sender),
            wire::ENTRIES => {
                has_changed |= wire::read_entries(body).is_some_and(|theirs| state.merge(&theirs))
            }
            _ => {}
        }
    }
    if has_changed {
        state.store_merged();
    }
    if !pulling.is_empty() {
        let frame = wire::frame(myself, wire::ENTRIES, &wire::entries(&state.catalogue));
        for id in &pulling {
            send(id, &frame);
        }
    }
    let unsent = wire::entries(&std::mem::take(&mut state.unsent));
    if !unsent.is_empty() {
        let frame = wire::frame(myself, wire::ENTRIES, &unsent);
        for id in routes.keys() {
            send(id, &frame);
        }
    }
    state
        .peers
        .retain(|_, peer| peer.heard_at.elapsed() < STATUS_AGE_MAX);
    if let Some(id) = state.retry() {
        send(&id, &wire::frame(myself, wire::PULL, &[]));
    }
    let problems = state.own_report().problems.join("\n");
    let status = [&state.digest.to_be_bytes()[..], problems.as_bytes()].concat();
    let (hash, frame) = (xxh3_64(&status), wire::frame(myself, wire::STATUS, &status));
    state
        .told
        .retain(|_, (.., at)| at.elapsed() < STATUS_PERIOD);
    for (id, link) in &routes {
        let is_told = state
            .told
            .get(id)
            .is_some_and(|told| (told.0, told.1) == (link.number(), hash));
        if !is_told && send(id, &frame) {
            state
                .told
                .insert(*id, (link.number(), hash, Instant::now()));
        }
    }
}
