//! Reading the changes of the keyspace from the log ring, request by request.

use super::{Cause, Failure};
use crate::command::request::args::parse_integer;
use crate::command::request::table::{Lookup, table};
use crate::command::request::types::pieces::Change;
use eagle_base::propagation::parse_request;
use eagle_core::store::{Keyspace, RingReader};

/// Bytes to read from the ring at once, unless a longer request is being read.
const READ_BYTES: u64 = 256 << 10;

/// The most bytes of changes that are kept in memory because the ring has overwritten them before they were read.
const UNREAD_BYTES_MAX: u64 = 1 << 30;

impl Change<'_> {
    /// Whether Valkey runs this request with the same result. All that came after Redis 7.0 counts as unknown there,
    /// unless it is listed here.
    pub fn suits_valkey(&self) -> bool {
        let is = |word: &[u8], other: &str| word.eq_ignore_ascii_case(other.as_bytes());
        let command = self.entry.command;
        match command.name {
            "hpexpireat" | "hpersist" | "hsetex" | "hgetdel" => true,
            // Valkey does not read payloads of all versions.
            "restore" | "restore-asking" => false,
            "bitop" => ["and", "or", "xor", "not"]
                .iter()
                .any(|operation| is(self.argv[1], operation)),
            "zunionstore" | "zinterstore" => {
                let counts = |pair: &[&[u8]]| is(pair[0], "aggregate") && is(pair[1], "count");
                !self.argv.windows(2).any(counts)
            }
            _ => {
                let mut numbers = command.docs.since.split('.').map(str::parse::<u32>);
                matches!(
                    (numbers.next(), numbers.next()),
                    (Some(Ok(..7)), _) | (Some(Ok(7)), Some(Ok(0)))
                )
            }
        }
    }
}

/// The reader. Writers never wait for it. If it falls behind by more than [`UNREAD_BYTES_MAX`], the attempt fails.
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
            reader: keyspace.ring_rescued_reader(UNREAD_BYTES_MAX)?,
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
                Cause::Other,
                "Changes were lost from the log ring before they were read".into(),
            )
        };
        if !keyspace.ring_is_on() {
            return Err(lapped());
        }
        let head = keyspace.ring_head();
        while self.reader.position() < head {
            let (len, left) = (self.unparsed.len(), head - self.reader.position());
            // A long request is parsed again after each read, so the reads grow with it.
            let wanted = left.min(READ_BYTES.max(len as u64));
            self.unparsed.resize(len + wanted as usize, 0);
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
        self.unparsed.shrink_to(2 * READ_BYTES as usize);
        // The head is between two requests.
        self.unparsed.is_empty().then_some(()).ok_or_else(lapped)
    }
}
