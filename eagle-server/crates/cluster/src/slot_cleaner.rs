//! Deletes the keys of slots that have moved to other nodes. This has its own thread, because the bus must not wait
//! for slot locks: a thread that holds slot locks may be waiting for the bus.

use super::keeper::Keeper;
use super::marks::Marks;
use super::{SlotSet, Topology};
use arc_swap::ArcSwapOption;
use eagle_base::process::affinity::Work;
use eagle_base::propagation::Stream;
use eagle_core::store::{Access, DATABASES_MAX, KeyInfo, Keyspace, StoreError, View};
use parking_lot::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// Passes slots to the thread.
pub struct SlotCleaner {
    leftovers: Arc<Leftovers>,
    orders: mpsc::Sender<()>,
    keyspace: Weak<Keyspace>,
}

/// Where the thread looks up the present owner of a slot.
pub type TopologySource = Arc<ArcSwapOption<super::Cluster>>;

impl SlotCleaner {
    /// Starts the thread. It ends when the cleaner is dropped.
    pub fn start(
        keyspace: Arc<Keyspace>,
        cluster: TopologySource,
    ) -> std::io::Result<(SlotCleaner, JoinHandle<()>)> {
        // Slots change their owner rarely, so the channel need not be bounded.
        let (orders, received) = mpsc::channel();
        let leftovers = Arc::<Leftovers>::default();
        let cleaner = SlotCleaner {
            leftovers: leftovers.clone(),
            orders,
            keyspace: Arc::downgrade(&keyspace),
        };
        let thread = std::thread::Builder::new()
            .name("slot-cleaner".into())
            .spawn(move || {
                Work::Background.pin();
                let (mut worker, mut cursor) = (keyspace.worker(), Cursor::default());
                while wait(&received, &leftovers) {
                    if let Some(keeper) = leftovers.keeper.get().filter(|it| !it.held().is_empty())
                    {
                        keeper.save();
                    }
                    while let Some(slot) = leftovers.first() {
                        let guard = keyspace.pin();
                        let locked = [slot];
                        let mut view = eagle_base::progress::run("slot-cleaner", || {
                            keyspace.view(&mut worker, &guard, Access::Slots(&locked), 0)
                        });
                        // The server is shutting down, so the owner of a slot can no longer be looked up.
                        let Some(cluster) = cluster.load_full() else {
                            return;
                        };
                        // A command that had the slot locked before may have deleted the keys already.
                        if !leftovers.due().contains(slot) {
                            continue;
                        }
                        let mut stream = Stream::new(keyspace.ring_is_on());
                        match cursor.step(slot, &cluster.topology(), &mut view, &mut stream) {
                            Ok(true) => drop(leftovers.slots.lock().remove(slot)),
                            Ok(false) => {}
                            // The pool is full. The slot stays marked for the next attempt, or until it returns to
                            // this node.
                            Err(_) => break,
                        }
                        if let Some(marks) = leftovers.marks.get().filter(|_| !stream.is_empty()) {
                            marks.before_write(&keyspace, Some(&cluster));
                        }
                        drop(stream.commit_apart(view));
                    }
                }
            })?;
        Ok((cleaner, thread))
    }

    pub(super) fn clean(&self, slots: &SlotSet) {
        self.leftovers.slots.lock().union_with(slots);
        // Sending fails only at shutdown, when the thread has ended.
        let _ = self.orders.send(());
    }

    /// Keeps clients from seeing the keys of these slots, and of no others.
    pub(super) fn hide(&self, slots: &SlotSet) {
        if let Some(keyspace) = self.keyspace.upgrade() {
            keyspace.hide_slots(slots.iter());
        }
    }

    pub(super) fn leftovers(&self) -> &Leftovers {
        &self.leftovers
    }
}

/// Waits for the next slots, or for a second if some are left over. Returns false when no more will come.
fn wait(orders: &mpsc::Receiver<()>, leftovers: &Leftovers) -> bool {
    /// How long to wait if the pool is full.
    const REST: Duration = Duration::from_secs(1);
    match leftovers.first().is_none() && leftovers.held().is_empty() {
        true => orders.recv().is_ok(),
        false => orders.recv_timeout(REST) != Err(RecvTimeoutError::Disconnected),
    }
}

/// Slots whose keys must be deleted. The lock is held only briefly.
#[derive(Default)]
pub struct Leftovers {
    slots: Mutex<SlotSet>,
    /// An archive must learn that a slot has left before it sees the deletions.
    marks: OnceLock<Arc<Marks>>,
    pub(crate) keeper: OnceLock<Box<dyn Keeper>>,
}

impl Leftovers {
    pub(crate) fn use_marks(&self, marks: Arc<Marks>) {
        let _ = self.marks.set(marks);
    }

    fn held(&self) -> SlotSet {
        self.keeper.get().map(|it| it.held()).unwrap_or_default()
    }

    /// Returns the slots whose keys may be deleted now. These are the slots that are marked for deletion, except those whose keys must be
    /// saved to a file first. A slot gets that protection before it is marked, so it cannot be deleted in between.
    fn due(&self) -> SlotSet {
        let mut slots = self.slots.lock().clone();
        slots.subtract(&self.held());
        slots
    }

    fn first(&self) -> Option<u16> {
        self.due().iter().next()
    }

    /// Whether any of `slots` is marked for deletion.
    pub fn has_any(&self, slots: &SlotSet) -> bool {
        self.slots.lock().intersects(slots)
    }

    /// Deletes the keys of all slots that are marked for deletion, except for keys that must be saved first. `view` must have locked all
    /// slots.
    ///
    /// Call this before slots are assigned to this node, so that stale keys in those slots do not reappear. The slots stay marked, because
    /// the deletion may still be rolled back.
    pub fn empty_all(
        &self,
        topology: &Topology,
        view: &mut View<'_>,
        stream: &mut Stream,
    ) -> Result<(), StoreError> {
        self.due()
            .iter()
            .try_for_each(|slot| empty(slot, topology, view, stream))
    }

    /// Removes the deletion marks of the slots that `empty_all` has emptied. Call this after that deletion was committed.
    pub fn forget_all(&self) {
        let held = self.held();
        self.slots.lock().intersect_with(&held);
    }
}

/// The progress of deleting one slot. Each key's deletion is replicated, so a large slot is deleted in steps: a single
/// record for all keys might be longer than the log ring.
#[derive(Default)]
struct Cursor {
    slot: u16,
    db: u8,
    position: u64,
}

impl Cursor {
    /// Keys to delete in one step.
    const STEP_KEYS: usize = 512;

    /// Deletes some keys of a slot, which `view` has locked. Returns whether they were the last.
    fn step(
        &mut self,
        slot: u16,
        topology: &Topology,
        view: &mut View<'_>,
        stream: &mut Stream,
    ) -> Result<bool, StoreError> {
        // A replica deletes nothing by itself: its data and its replication stream come from its primary.
        if topology.my_primary().is_some() || may_be_current(topology, slot) {
            return Ok(true);
        }
        if slot != self.slot {
            *self = Cursor {
                slot,
                ..Cursor::default()
            };
        }
        while stream.is_wanted() && usize::from(self.db) < DATABASES_MAX {
            let (db, mut keys) = (self.db, Vec::new());
            let mut take = |entry: &KeyInfo<'_>, _| keys.push(Box::<[u8]>::from(entry.key()));
            let next = match view.len(db) {
                0 => None,
                _ => view.scan_slot(db, slot, self.position, Self::STEP_KEYS, &mut take),
            };
            let Some(position) = next else {
                // The final step deletes the remaining keys of this database.
                (self.db, self.position) = (db + 1, 0);
                continue;
            };
            view.use_reserve(true);
            for key in &keys {
                view.remove(db, key)?;
                stream.push_removal(db, key, false);
            }
            self.position = position;
            return Ok(false);
        }
        *self = Cursor::default();
        empty(slot, topology, view, stream).map(|()| true)
    }
}

/// Deletes the keys of a slot, unless it has returned to this node. `view` has locked the slot, so no command is
/// using it.
fn empty(
    slot: u16,
    topology: &Topology,
    view: &mut View<'_>,
    stream: &mut Stream,
) -> Result<(), StoreError> {
    if may_be_current(topology, slot) {
        return Ok(());
    }
    for db in 0..DATABASES_MAX as u8 {
        if stream.is_wanted() {
            view.slot_keys(db, slot, usize::MAX, &mut |entry| {
                stream.push_removal(db, entry.key(), false);
            });
        }
        view.flush_slot(db, slot)?;
    }
    Ok(())
}

/// Whether keys of the slot may be valid: the slot belongs to this node's shard, or is being imported. During an import
/// this node has the only copy of the keys that have arrived.
fn may_be_current(topology: &Topology, slot: u16) -> bool {
    topology.is_my_shards(slot) || topology.importing_from(slot).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_file::ClusterFile;
    use crate::state::{ClusterState, Config};
    use eagle_core::store::{PoolOptions, StringForm, Ttl, key_slot};

    /// A node that owns slots 0 to 6 and is importing 7.
    fn topology() -> Topology {
        let (me, other) = ("a".repeat(40), "b".repeat(40));
        let text = format!(
            "{me} 127.0.0.1:1@2 myself,master - 0 0 1 connected 0-6 [7-<-{other}]\n\
             {other} 127.0.0.1:3@4 master - 0 0 2 connected 7-16383\n\
             vars currentEpoch 2 lastVoteEpoch 0\n"
        );
        let file = ClusterFile::parse(&text).expect("a file of Redis's form");
        ClusterState::new(Config::default(), file.as_ref(), [0; 32], 1).topology()
    }

    /// If CLUSTER ADDSLOTS has deleted a slot's keys and is then refused, the deletion is undone. The slot must still
    /// be marked then.
    #[test]
    fn a_slot_whose_emptying_is_undone_is_still_a_leftover() {
        let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).unwrap();
        let (guard, mut worker) = (keyspace.pin(), keyspace.worker());
        let mut view = keyspace.view(&mut worker, &guard, Access::All, 0);
        view.set_string(0, b"key", b"value", StringForm::Auto, Ttl::Clear)
            .unwrap();
        view.commit();
        let leftovers = Leftovers::default();
        let slots: SlotSet = [key_slot(b"key")].into_iter().collect();
        leftovers.slots.lock().union_with(&slots);
        let mut view = keyspace.view(&mut worker, &guard, Access::All, 0);
        leftovers
            .empty_all(&topology(), &mut view, &mut Stream::new(false))
            .unwrap();
        assert!(view.peek(0, b"key").is_none());
        drop(view);
        assert_eq!(keyspace.len(0), 1);
        assert_eq!(leftovers.first(), Some(key_slot(b"key")));
    }

    /// If a slot returns before the cleaner gets to it, its keys must stay: no other node has them.
    #[test]
    fn keys_of_a_slot_on_its_way_here_are_no_leftovers() {
        let topology = topology();
        let kept: Vec<u16> = (0..10)
            .filter(|slot| may_be_current(&topology, *slot))
            .collect();
        assert_eq!(kept, (0..8).collect::<Vec<u16>>());
    }

    /// Once the server is shutting down, the slot's owner is unknown and may be this node again, so nothing may be
    /// deleted.
    #[test]
    fn nothing_is_deleted_once_it_is_not_known_whose_it_is() {
        let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).unwrap();
        let keyspace = Arc::new(keyspace);
        let guard = keyspace.pin();
        let mut worker = keyspace.worker();
        let mut view = keyspace.view(&mut worker, &guard, Access::All, 0);
        view.set_string(0, b"key", b"value", StringForm::Auto, Ttl::Clear)
            .unwrap();
        view.commit();
        let (cleaner, thread) =
            SlotCleaner::start(keyspace.clone(), TopologySource::default()).unwrap();
        cleaner.clean(&[key_slot(b"key")].into_iter().collect());
        drop(cleaner);
        thread.join().unwrap();
        assert_eq!(keyspace.len(0), 1);
    }
}
