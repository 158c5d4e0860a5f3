//! Collecting the index definitions of a snapshot: EagleDB's own, and those of Redis and Valkey.

use crate::indexes::{INDEX_NOTE, read_note};
use eagle_rdb::cursor::Cursor;
use eagle_rdb::search_record::Part;
use eagle_rdb::{length, string};
use eagle_search::Error;
use eagle_search::foreign::{Item, ValkeyRecord, redis_dictionaries, redis_indexes};
use eagle_search::schema::Schema;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The most memory for the values of Redis's record, which has only definitions.
const RECORD_BYTES_MAX: usize = 256 << 20;

static SKIPS_UNREADABLE: AtomicBool = AtomicBool::new(false);

/// Sets whether this process leaves out the indexes of Redis if it cannot read them, instead of refusing the data.
pub fn skip_unreadable(skips: bool) {
    SKIPS_UNREADABLE.store(skips, Relaxed);
}

/// Passes on the error of a definition, or logs it if such indexes are to be left out.
fn unless_skipped(read: Result<Vec<Schema>, Error>) -> Result<Vec<Schema>, Error> {
    match read {
        Err(error) if SKIPS_UNREADABLE.load(Relaxed) => {
            tracing::warn!("Search indexes of Redis are left out: {error}. Create them with FT.CREATE");
            Ok(Vec::new())
        }
        Err(error) => Err(format!(
            "{error}. To take the keys without Redis's indexes, use `eagledb move --without-indexes`, or set \
             `search-skip-unreadable-indexes yes`"
        )
        .into()),
        read => read,
    }
}

/// The definitions in the notes that have been read so far.
#[derive(Default)]
pub struct IndexNotes {
    /// Each with its database.
    pub schemas: Vec<(u64, Schema)>,
    record: Option<Record>,
}

/// Makes the definitions of a record of Redis from its version and its values.
type Read = fn(u16, &[Item]) -> Result<Vec<Schema>, Error>;

enum Record {
    Redis {
        read: Read,
        version: u16,
        items: Vec<Item>,
        bytes: usize,
    },
    Valkey(ValkeyRecord),
}

impl IndexNotes {
    /// Returns whether the note is about indexes. An error has the kind [`io::ErrorKind::Unsupported`].
    pub fn take(&mut self, name: &[u8], value: &[u8]) -> io::Result<bool> {
        let taken = match Part::of_note(name, value) {
            Some(part) => self.take_part(part),
            None if name == INDEX_NOTE.as_bytes() => {
                read_note(value).map(|(db, schema)| self.schemas.push((db.into(), schema)))
            }
            None => return Ok(false),
        };
        taken.map(|()| true).map_err(|error| {
            let text = format!("A search index cannot be loaded: {error}. You can also drop it at the source (FT.DROPINDEX keeps the keys), and save again");
            io::Error::new(io::ErrorKind::Unsupported, text)
        })
    }

    fn take_part(&mut self, part: Part<'_>) -> Result<(), Error> {
        match (part, &mut self.record) {
            (Part::Redis { version } | Part::Dictionaries { version }, _) => {
                self.record = Some(Record::Redis {
                    read: match part {
                        Part::Redis { .. } => redis_indexes,
                        _ => redis_dictionaries,
                    },
                    version,
                    items: Vec::new(),
                    bytes: 0,
                })
            }
            (Part::Valkey, _) => self.record = Some(Record::Valkey(ValkeyRecord::default())),
            (Part::End, _) => self.end_record()?,
            (Part::String(string), Some(Record::Valkey(record))) => {
                self.schemas.extend(record.take(string)?)
            }
            (Part::String(string), _) => self.keep(Item::String(string.to_vec()), string.len())?,
            (Part::Number(number), _) => self.keep(Item::Number(number), 0)?,
            (Part::Double(number), _) => self.keep(Item::Double(number), 0)?,
        }
        Ok(())
    }

    /// Keeps a value of Redis's record. The only numbers in Valkey's are a release and the count of sections.
    fn keep(&mut self, item: Item, len: usize) -> Result<(), Error> {
        if let Some(Record::Redis { items, bytes, .. }) = &mut self.record {
            items.push(item);
            *bytes += size_of::<Item>() + len;
            if *bytes > RECORD_BYTES_MAX {
                return Err("the record of the search module is too large".into());
            }
        }
        Ok(())
    }

    fn end_record(&mut self) -> Result<(), Error> {
        match self.record.take() {
            Some(Record::Redis {
                read,
                version,
                items,
                ..
            }) => {
                let schemas = unless_skipped(read(version, &items))?;
                self.schemas
                    .extend(schemas.into_iter().map(|schema| (0, schema)));
                Ok(())
            }
            Some(Record::Valkey(record)) => record.finish(),
            None => Ok(()),
        }
    }
}

/// The definition in Redis's FT._RESTOREIFNX: the tagged values of one index, as its record has them. `None` if the index is left
/// out.
pub fn redis_definition(version: u16, bytes: &[u8]) -> Result<Option<Schema>, Error> {
    const DAMAGED: &str = "the definition is damaged";
    let (mut cursor, mut items) = (Cursor::new(bytes), vec![Item::Number(1)]);
    while !cursor.is_empty() {
        items.push(read_item(&mut cursor).ok_or(DAMAGED)?);
    }
    Ok(unless_skipped(redis_indexes(version, &items))?.pop())
}

/// [`eagle_rdb::module_fields`] lists the tags.
fn read_item(cursor: &mut Cursor<'_>) -> Option<Item> {
    Some(match length::read_plain(cursor).ok()? {
        1 | 2 => Item::Number(length::read_number(cursor).ok()?),
        3 => Item::Double(f32::from_le_bytes(cursor.array().ok()?).into()),
        4 => Item::Double(f64::from_le_bytes(cursor.array().ok()?)),
        5 => Item::String(string::read(cursor).ok()?.into_owned()),
        _ => return None,
    })
}
