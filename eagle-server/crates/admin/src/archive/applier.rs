//! Sends commands to a server in `standby-mode`, in batches of ARCHIVE APPLY.
//!
//! The server keeps a *position* in a key. A batch names the position that it expects and the one that it leaves, and the server runs
//! it only at that position. So no batch runs twice or out of order, whatever happens to connections, servers and senders.

use crate::access::Access;
use crate::address::Address;
use crate::client::Client;
use crate::outcome::Failure;
use crate::peer;
use crate::waiting;
use eagle_base::propagation::request;
use eagle_cluster::SlotSet;
use eagle_cluster::slot_tag::slot_tag;
use eagle_core::resp::Reply;
use std::collections::VecDeque;
use std::io;

/// A batch locks all slots of its server, so it is short.
const BATCH_BYTES: usize = 128 << 10;
const IN_FLIGHT_MAX: usize = 4;

/// The names of the keys that hold positions begin with this.
pub const POSITION_PREFIX: &str = "eagledb-standby:";

/// The key with the position of a shard that begins with this slot.
pub fn position_key(slot: u16) -> String {
    format!("{POSITION_PREFIX}{{{}}}", slot_tag(slot))
}

/// Why a batch has not run.
pub enum Refusal {
    /// One of its commands has failed, so the server's data are not those of the source.
    Diverged(String),
    Other(Failure),
}

impl<E: Into<Failure>> From<E> for Refusal {
    fn from(error: E) -> Refusal {
        Refusal::Other(error.into())
    }
}

impl Refusal {
    pub fn into_failure(self) -> Failure {
        match self {
            Refusal::Diverged(text) => text.into(),
            Refusal::Other(failure) => failure,
        }
    }
}

pub struct Applier {
    pub address: Address,
    client: Client,
    pub key: String,
    /// The position after the last batch that was sent.
    position: Vec<u8>,
    /// The positions that the batches in flight leave.
    in_flight: VecDeque<Vec<u8>>,
    batch: Vec<u8>,
    /// The database that the batch has selected.
    db: u8,
}

impl Applier {
    /// The key of a primary that has these slots.
    pub fn key_for(slots: &SlotSet) -> String {
        position_key(slots.iter().next().unwrap_or(0))
    }

    /// Connects, and reads the position.
    pub fn connect(address: &Address, access: &Access, key: String) -> Result<Applier, Failure> {
        let connected = access.connect(&address.host, address.port);
        let mut client = connected.map_err(|error| at(address, &error))?;
        client.set_timeout(peer::TIMEOUT);
        let mut applier = Applier {
            address: address.clone(),
            client,
            key,
            position: Vec::new(),
            in_flight: VecDeque::new(),
            batch: Vec::new(),
            db: 0,
        };
        // No position is "?", so this changes nothing.
        let question = ["ARCHIVE", "APPLY", &applier.key, "?", "?", ""];
        let asked = applier.client.send_words(&question);
        asked.map_err(|error| at(address, &error))?;
        applier.position = applier.receive().map_err(Refusal::into_failure)?;
        Ok(applier)
    }

    pub fn position(&self) -> &[u8] {
        &self.position
    }

    /// Adds an encoded request to the batch.
    pub fn push(&mut self, db: u8, encoded: &[u8]) {
        self.select(db);
        self.batch.extend_from_slice(encoded);
    }

    pub fn push_words(&mut self, db: u8, words: &[&[u8]]) {
        self.select(db);
        request(&mut self.batch, words);
    }

    fn select(&mut self, db: u8) {
        if std::mem::replace(&mut self.db, db) != db {
            request(&mut self.batch, &[b"SELECT", db.to_string().as_bytes()]);
        }
    }

    pub fn is_full(&self) -> bool {
        self.batch.len() >= BATCH_BYTES
    }

    /// Whether the batch should be sent before so many more bytes. Alone, a long request fits the limits that it has fitted at its source.
    pub fn lacks_room_for(&self, bytes: usize) -> bool {
        !self.batch.is_empty() && self.batch.len() + bytes > BATCH_BYTES
    }

    /// Sends the batch, which leaves this position.
    pub fn send(&mut self, position: Vec<u8>) -> Result<(), Refusal> {
        self.await_all_but(IN_FLIGHT_MAX - 1)?;
        let (key, expected) = (self.key.as_bytes(), &self.position);
        let words = [
            b"ARCHIVE",
            &b"APPLY"[..],
            key,
            expected,
            &position,
            &self.batch,
        ];
        let sent = self.client.send_words(&words);
        sent.map_err(|error| at(&self.address, &error))?;
        self.batch.clear();
        self.batch.shrink_to(2 * BATCH_BYTES);
        self.db = 0;
        self.in_flight.push_back(position.clone());
        self.position = position;
        Ok(())
    }

    /// Waits until all batches have run.
    pub fn drain(&mut self) -> Result<(), Refusal> {
        self.await_all_but(0)
    }

    /// Runs the batch alone, and waits for it. If it fails as `Diverged`, this applier can go on.
    pub fn run(&mut self, position: Vec<u8>) -> Result<(), Refusal> {
        self.drain().map_err(Refusal::into_failure)?;
        let before = self.position.clone();
        self.send(position)?;
        self.drain().inspect_err(|_| self.position = before)
    }

    fn await_all_but(&mut self, count: usize) -> Result<(), Refusal> {
        while self.in_flight.len() > count {
            if self.in_flight.pop_front() != Some(self.receive()?) {
                let address = &self.address;
                return Err(
                    format!("another process has changed the position at {address}").into(),
                );
            }
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<Vec<u8>, Refusal> {
        let address = &self.address;
        match self.client.receive().map_err(|error| at(address, &error))? {
            Reply::Bulk(position) => Ok(position),
            Reply::Error(text) => {
                let text = String::from_utf8_lossy(&text);
                Err(match text.strip_prefix("DIVERGED ") {
                    Some(why) => Refusal::Diverged(format!("at {address}, {why}")),
                    None => format!("{address} refuses ARCHIVE APPLY: {text}").into(),
                })
            }
            _ => Err(format!("{address} answers ARCHIVE APPLY wrongly").into()),
        }
    }
}

fn at(address: &Address, error: &io::Error) -> Failure {
    let interrupted = waiting::go_on().err();
    interrupted.unwrap_or_else(|| Failure::of_connection(address, error))
}
