//! Encoding the keys of a dataset for a file: as an RDB snapshot, or as requests that create them.

use super::aof::requests;
use super::rdb::keyspace::write_value_for;
use super::rdb::writer::{RdbWriter, Use};
use super::rdb::{Compression, Format, Lack, LeftOut, function};
use eagle_core::store::{KeyInfo, View};
use std::io::{self, Write};

/// The format of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spelling {
    /// An RDB snapshot.
    Snapshot,
    /// An RDB snapshot that is the base of append-only files.
    Base,
    /// Requests, as in the append-only files, after a time stamp line if there is one (Unix seconds).
    Requests { stamp_s: Option<u64> },
}

/// A file being written.
pub(super) enum Encoder<W> {
    Snapshot {
        writer: RdbWriter<W>,
        format: Format,
        left_out: LeftOut,
        compression: Compression,
        /// Buffer for a value, reused.
        value: Vec<u8>,
    },
    Requests {
        out: W,
        db: Option<u8>,
        /// Buffer for requests, reused.
        bytes: Vec<u8>,
    },
}

/// Buffer capacity kept between two values.
const VALUE_ROOM_BYTES: usize = 1 << 20;

impl<W: Write> Encoder<W> {
    pub fn begin(
        out: W,
        spelling: Spelling,
        format: Format,
        compression: Compression,
        is_checked: bool,
    ) -> io::Result<Encoder<W>> {
        Ok(match spelling {
            Spelling::Snapshot | Spelling::Base => Encoder::Snapshot {
                writer: RdbWriter::begin_for(out, format, compression, is_checked)?,
                format,
                left_out: LeftOut::default(),
                compression,
                value: Vec::new(),
            },
            Spelling::Requests { stamp_s } => Encoder::Requests {
                out,
                db: None,
                bytes: stamp_s.map_or_else(Vec::new, requests::stamp),
            },
        })
    }

    /// Adds the function libraries of a catalogue.
    pub fn functions(&mut self, catalogue: &[u8]) -> io::Result<()> {
        match self {
            Encoder::Snapshot { writer, .. } => writer.functions(catalogue),
            Encoder::Requests { out, bytes, .. } => {
                for code in function::each(catalogue, 0) {
                    requests::load_library(bytes, &code.map_err(io::Error::other)?);
                }
                put(out, bytes)
            }
        }
    }

    /// Adds a key of `db`, whose slot is locked.
    pub fn key(
        &mut self,
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        last_use: Use,
    ) -> io::Result<()> {
        match self {
            Encoder::Snapshot {
                writer,
                format,
                left_out,
                compression,
                value,
            } => {
                value.clear();
                let lack = write_value_for(value, view, db, entry, *format, *compression);
                let lack = lack.map_err(io::Error::other)?;
                if let Some(lack) = lack {
                    left_out.note(lack, *format);
                }
                let written = match lack {
                    Some(Lack::Type(_)) => Ok(()),
                    _ => writer.key(db, entry.key(), entry.ttl_at(), last_use, value),
                };
                if value.capacity() > VALUE_ROOM_BYTES {
                    *value = Vec::new();
                }
                written
            }
            Encoder::Requests { out, db: at, bytes } => {
                if at.replace(db) != Some(db) {
                    requests::select(bytes, db);
                }
                requests::write_key(bytes, view, db, entry).map_err(io::Error::other)?;
                put(out, bytes)
            }
        }
    }

    /// What was left out so far, because the reader has no form for it.
    pub fn take_left_out(&mut self) -> LeftOut {
        match self {
            Encoder::Snapshot { left_out, .. } => std::mem::take(left_out),
            Encoder::Requests { .. } => LeftOut::default(),
        }
    }

    /// The output.
    pub fn out(&mut self) -> &mut W {
        match self {
            Encoder::Snapshot { writer, .. } => writer.out(),
            Encoder::Requests { out, .. } => out,
        }
    }

    /// Ends the file. It is not on disk yet.
    pub fn finish(self) -> io::Result<W> {
        match self {
            Encoder::Snapshot { writer, .. } => writer.finish(),
            Encoder::Requests { out, .. } => Ok(out),
        }
    }
}

fn put(out: &mut impl Write, bytes: &mut Vec<u8>) -> io::Result<()> {
    let written = out.write_all(bytes);
    bytes.clear();
    if bytes.capacity() > VALUE_ROOM_BYTES {
        *bytes = Vec::new();
    }
    written
}
