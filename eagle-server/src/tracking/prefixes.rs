//! Broadcast mode: which clients want to hear of which key prefixes.

use crate::session::ClientInfo;
use parking_lot::{RwLock, RwLockReadGuard};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

/// Clients by id.
type Listeners = BTreeMap<u64, Arc<ClientInfo>>;

/// A prefix in use. It exists from its first client until its last one leaves. If a client asks for the same text
/// later, a new `Prefix` is made, so changes recorded for the old one do not reach that client.
pub struct Prefix {
    text: Box<[u8]>,
    /// Never used twice.
    id: u64,
    listeners: RwLock<Listeners>,
}

impl Prefix {
    /// The clients that use it now.
    pub fn listeners(&self) -> RwLockReadGuard<'_, Listeners> {
        self.listeners.read()
    }

    fn order(&self) -> (&[u8], u64) {
        (&self.text, self.id)
    }
}

/// By text: the order in which clients are told.
impl Ord for Prefix {
    fn cmp(&self, other: &Prefix) -> Ordering {
        self.order().cmp(&other.order())
    }
}

impl PartialOrd for Prefix {
    fn partial_cmp(&self, other: &Prefix) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Prefix {
    fn eq(&self, other: &Prefix) -> bool {
        self.id == other.id
    }
}

impl Eq for Prefix {}

/// All prefixes in use at one time, sorted by text.
pub type PrefixList = Arc<[Arc<Prefix>]>;

/// The `prefixes` that `key` begins with, longest first. Every write calls this, so a binary search skips most of the
/// prefixes that do not match.
pub fn covering<'p>(
    prefixes: &'p [Arc<Prefix>],
    key: &[u8],
) -> impl Iterator<Item = &'p Arc<Prefix>> {
    // All matches left are before `end`, and are prefixes of the first `len` bytes of the key.
    let (mut end, mut len) = (prefixes.len(), key.len());
    std::iter::from_fn(move || {
        loop {
            let rest = &key[..len];
            end = prefixes[..end].partition_point(|prefix| *prefix.text <= *rest);
            end = end.checked_sub(1)?;
            let prefix = &prefixes[end];
            let shared = prefix.text.iter().zip(rest).take_while(|(a, b)| a == b);
            len = shared.count();
            if len == prefix.text.len() {
                return Some(prefix);
            }
        }
    })
}

#[derive(Default)]
pub(super) struct Prefixes {
    /// Replaced as a whole, so that a reader can keep an old version.
    list: RwLock<PrefixList>,
    len: AtomicUsize,
    next_id: AtomicU64,
}

impl Prefixes {
    /// Number of prefixes in use.
    pub fn len(&self) -> usize {
        self.len.load(SeqCst)
    }

    /// All prefixes in use now.
    pub fn now(&self) -> PrefixList {
        self.list.read().clone()
    }

    /// Adds a client to some distinct prefixes; returns those it had not joined yet.
    pub fn add<'t>(&self, texts: &[&'t [u8]], client: &Arc<ClientInfo>) -> Vec<&'t [u8]> {
        let mut list = self.list.write();
        let (mut joined, mut new) = (Vec::new(), Vec::new());
        for text in texts {
            match find(&list, text) {
                Ok(at) => {
                    let mut listeners = list[at].listeners.write();
                    if listeners.insert(client.id, client.clone()).is_some() {
                        continue;
                    }
                }
                Err(_) => new.push(Arc::new(Prefix {
                    text: (*text).into(),
                    id: self.next_id.fetch_add(1, SeqCst),
                    listeners: RwLock::new(BTreeMap::from([(client.id, client.clone())])),
                })),
            }
            joined.push(*text);
        }
        if !new.is_empty() {
            new.extend(list.iter().cloned());
            new.sort_unstable();
            self.len.store(new.len(), SeqCst);
            *list = new.into();
        }
        joined
    }

    /// Removes a client from some prefixes.
    pub fn remove(&self, texts: &[Box<[u8]>], id: u64) {
        let mut list = self.list.write();
        let mut is_any_left = false;
        for text in texts {
            if let Ok(at) = find(&list, text) {
                let mut listeners = list[at].listeners.write();
                listeners.remove(&id);
                is_any_left |= listeners.is_empty();
            }
        }
        if is_any_left {
            let kept = |prefix: &&Arc<Prefix>| !prefix.listeners.read().is_empty();
            let shorter: PrefixList = list.iter().filter(kept).cloned().collect();
            self.len.store(shorter.len(), SeqCst);
            *list = shorter;
        }
    }
}

/// The index of a prefix, or where to insert it.
fn find(list: &[Arc<Prefix>], text: &[u8]) -> Result<usize, usize> {
    list.binary_search_by(|prefix| (*prefix.text).cmp(text))
}
