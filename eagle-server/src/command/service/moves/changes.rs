//! Reading the changes of the keyspace from the log ring, request by request.

use super::Failure;
use crate::command::request::args::parse_integer;
use crate::command::request::table::{Entry, Lookup, table};
use crate::propagation::parse_request;
use eagle_core::store::{Keyspace, RingReader};

/// Bytes to read from the ring at once.
const READ_BYTES: u64 = 256 << 10;

/// A request of the replication stream.
pub(super) struct Change<'r> {
    pub db: u8,
    pub entry: &'static Entry,
    pub argv: &'r [&'r [u8]],
    /// The request as it was written.
    pub bytes: &'r [u8],
}

/// The reader. Writers never wait for it: if it falls behind by the size of the ring, the attempt fails.
pub(super) struct Changes {
    reader: RingReader,
    /// The beginning of a request.
    unparsed: Vec<u8>,
    db: u8,
}

impl Changes {
    /// All changes from now on; `None` if there is no ring.
    pub fn open(keyspace: &Keyspace) -> Option<Changes> {
        Some(Changes {
            reader: keyspace.ring_reader(keyspace.forget_ring_state(), false)?,
            unparsed: Vec::new(),
            db: 0,
        })
    }

    /// Visits all changes that were committed before this call, and not visited yet.
    pub fn read(
        &mut self,
        keyspace: &Keyspace,
        mut visit: impl FnMut(&Change<'_>),
    ) -> Result<(), Failure> {
        let lapped = || {
            Failure::Passing(
                "Changes were lost from the log ring before they were read: see pool-log-size"
                    .into(),
            )
        };
        if !keyspace.ring_is_on() {
            return Err(lapped());
        }
        let head = keyspace.ring_head();
        while self.reader.position() < head {
            let (len, left) = (self.unparsed.len(), head - self.reader.position());
            self.unparsed.resize(len + left.min(READ_BYTES) as usize, 0);
            match self.reader.read(&mut self.unparsed[len..]) {
                Ok(count @ 1..) => self.unparsed.truncate(len + count),
                _ => return Err(lapped()),
            }
            let mut done = 0;
            while let Some((argv, len)) = parse_request(&self.unparsed[done..]) {
                let bytes = &self.unparsed[done..done + len];
                done += len;
                match table().lookup_written(&argv) {
                    Lookup::Found(entry) if entry.command.name == "select" => {
                        let db = argv.get(1).and_then(|word| parse_integer(word).ok());
                        self.db = db.unwrap_or(0) as u8;
                    }
                    Lookup::Found(entry) => visit(&Change {
                        db: self.db,
                        entry,
                        argv: &argv,
                        bytes,
                    }),
                    Lookup::Unknown | Lookup::UnknownSubcommand(_) => {
                        let name = argv.first().copied().unwrap_or_default().escape_ascii();
                        return Err(Failure::Lasting(format!(
                            "The log ring has the unknown command '{name}'"
                        )));
                    }
                }
            }
            self.unparsed.drain(..done);
        }
        // The head is between two requests.
        self.unparsed.is_empty().then_some(()).ok_or_else(lapped)
    }
}
