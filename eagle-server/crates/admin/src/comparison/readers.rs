//! One side of a comparison: a server, or the primaries of a cluster. Each key is read at the owner of its slot.

use super::summary::{Reader, Summary};
use super::terms::Terms;
use crate::outcome::{Failure, fail};
use crate::peer::{Info, Peer, items_of, number_of, request, strings_of, text_of};
use crate::waiting;
use eagle_cluster::SlotSet;
use eagle_core::store::key_slot;

pub(super) const BATCH_KEYS: usize = 250;

/// One server, together with the slots whose keys are read from that server.
pub struct Owner<'r, 'a> {
    pub peer: &'r mut Peer<'a>,
    pub slots: SlotSet,
}

impl<'r, 'a> Owner<'r, 'a> {
    /// Describes a side of the comparison that consists of a single server, which owns all slots.
    pub(super) fn only(peer: &'r mut Peer<'a>) -> Vec<Owner<'r, 'a>> {
        let slots = SlotSet::full();
        vec![Owner { peer, slots }]
    }
}

pub(super) struct Readers<'r, 'a> {
    pub all: Vec<Reader<'r, 'a>>,
    /// For each reader in `all`, the slots that its server owns.
    slots: Vec<SlotSet>,
}

impl<'r, 'a> Readers<'r, 'a> {
    /// Creates a reader for each owner. Together, the owners must cover all slots.
    pub fn new(owners: Vec<Owner<'r, 'a>>) -> Result<Readers<'r, 'a>, Failure> {
        let (mut all, mut slots) = (Vec::new(), Vec::new());
        for owner in owners {
            all.push(Reader::new(owner.peer)?);
            slots.push(owner.slots);
        }
        Ok(Readers { all, slots })
    }

    pub fn peers(&mut self) -> Vec<&mut Peer<'a>> {
        (self.all.iter_mut().map(|reader| &mut *reader.peer)).collect()
    }

    pub fn keyspaces(&mut self) -> Result<Vec<Info>, Failure> {
        (self.all.iter_mut())
            .map(|reader| reader.peer.section("keyspace"))
            .collect()
    }

    pub fn select(&mut self, db: u64) {
        self.all.iter_mut().for_each(|reader| reader.db = db);
    }

    /// Returns the index of the reader whose server owns the slot of `key`.
    pub fn owner(&self, key: &[u8]) -> usize {
        let slot = key_slot(key);
        let owner = self.slots.iter().position(|slots| slots.contains(slot));
        owner.expect("the owners have all slots")
    }

    /// Like [`scan`], on the reader with the index `at`. It skips keys in slots that the server does not own, since no client can read them
    /// there.
    pub fn scan(
        &mut self,
        at: usize,
        cursor: &mut Option<String>,
    ) -> Result<Option<Vec<Vec<u8>>>, Failure> {
        let mut keys = scan(&mut self.all[at], cursor)?;
        if let Some(keys) = &mut keys {
            keys.retain(|key| self.slots[at].contains(key_slot(key)));
        }
        Ok(keys)
    }

    pub fn summaries(&mut self, keys: &[Vec<u8>], terms: &Terms) -> Result<Vec<Summary>, Failure> {
        self.ask_owners(keys, |reader, keys| reader.summaries(keys, terms))
    }

    /// Returns the keys in `keys` that do not exist on this side.
    pub fn missing(&mut self, keys: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, Failure> {
        let counts = self.ask_owners(&keys, |reader, keys| {
            reader.ask(keys.iter().map(|key| request(&[&b"EXISTS"[..], key])))
        })?;
        let pairs = keys.into_iter().zip(counts);
        let missing = pairs.filter(|(_, count)| count.as_ref().ok().and_then(number_of) == Some(0));
        Ok(missing.map(|(key, _)| key).collect())
    }

    /// Calls `ask` once for each reader, with the keys that the reader owns. `ask` returns one answer for each key. The result has the
    /// answers in the order of `keys`.
    fn ask_owners<T>(
        &mut self,
        keys: &[Vec<u8>],
        ask: impl Fn(&mut Reader<'r, 'a>, &[Vec<u8>]) -> Result<Vec<T>, Failure>,
    ) -> Result<Vec<T>, Failure> {
        let owners: Vec<usize> = keys.iter().map(|key| self.owner(key)).collect();
        let mut shares = vec![Vec::new(); self.all.len()];
        for (key, owner) in keys.iter().zip(&owners) {
            shares[*owner].push(key.clone());
        }
        let mut answers = Vec::new();
        for (reader, share) in self.all.iter_mut().zip(shares) {
            let own = match share.is_empty() {
                true => Vec::new(),
                false => ask(reader, &share)?,
            };
            answers.push(own.into_iter());
        }
        let next = |owner: usize| answers[owner].next().expect("an answer to each key");
        Ok(owners.into_iter().map(next).collect())
    }
}

/// Runs one SCAN from `cursor`, advances the cursor, and returns the keys. Returns `None` if the scan was already complete.
pub fn scan(
    reader: &mut Reader<'_, '_>,
    cursor: &mut Option<String>,
) -> Result<Option<Vec<Vec<u8>>>, Failure> {
    waiting::go_on()?;
    let Some(from) = cursor.take() else {
        return Ok(None);
    };
    let replies = reader.peer.call_all(
        reader.db,
        [request(&["SCAN", &from, "COUNT", &BATCH_KEYS.to_string()])],
    )?;
    let [next, keys] = items_of(&replies[0]) else {
        return fail(format!(
            "{} gives a wrong reply to SCAN",
            reader.peer.address
        ));
    };
    *cursor = Some(text_of(next)).filter(|next| next != "0");
    Ok(Some(strings_of(keys).map(<[u8]>::to_vec).collect()))
}
