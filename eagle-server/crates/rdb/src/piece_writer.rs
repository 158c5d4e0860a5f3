//! Encoding a large value piece by piece.
//!
//! The pieces make the *body*. The *head*, between the key and the body, is written last, because the number of a
//! list's nodes and the length of a compressed string are known only at the end.

use eagle_core::store::{KeyInfo, Kind, StoreError, View};

use super::array::{self, ARRAY};
use super::list::{LIST_QUICKLIST_2, NodeLimits, NodeWriter};
use super::module_fields::FieldWriter;
use super::module_type::{ModuleType, Save};
use super::timed_hash::{self, AT_MS_MAX, HASH_TIMED, HASH_TIMED_VALKEY};
use super::value::{self, HASH, SET, STREAM_4, STRING, ZSET};
use super::{
    Compression, Format, Lack, VERSION_VALKEY, double, length, lzf, module, stream, string,
};
use crate::pieces::{Budget, Element, LOCKED, Position, StreamPosition, copy_string, string_piece};

/// Compression of a string is given up if it has saved nothing after this many bytes.
const TRIAL_BYTES: u64 = 1 << 20;

/// Longer strings are not compressed: Redis 7.0 decompresses with lengths of 32 bits.
const PACKED_BYTES_MAX: u64 = u32::MAX as u64;

/// The result of encoding a piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wrote {
    /// More pieces follow.
    Piece,
    Last,
    /// The caller must drop the whole body. The next piece starts the body again, uncompressed.
    InVain,
}

impl From<bool> for Wrote {
    fn from(is_last: bool) -> Wrote {
        if is_last { Wrote::Last } else { Wrote::Piece }
    }
}

/// A value that is being encoded.
pub struct PieceWriter {
    kind: u8,
    /// The head, if it is known from the beginning.
    head: Vec<u8>,
    body: Body,
    compression: Compression,
}

enum Body {
    String(StringBody),
    List(Position, NodeWriter),
    Stream(StreamPosition, stream::Form),
    /// Of a set, hash, sorted set or array.
    Elements {
        position: Position,
        first_expiry: u64,
    },
    Module(Save),
}

struct StringBody {
    len: u64,
    /// How many of these bytes are encoded.
    done: u64,
    /// The compressed length of the encoded bytes; `None` if the string is not compressed.
    packed: Option<u64>,
}

impl PieceWriter {
    /// Begins to encode `entry`, a key of `db` that is not packed. Also returns what `format` cannot represent of it.
    pub fn begin(
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        format: Format,
        compression: Compression,
    ) -> Result<(PieceWriter, Option<Lack>), StoreError> {
        let (key, mut head, mut lack) = (entry.key(), Vec::new(), None);
        if let Some(of) = ModuleType::of(entry)? {
            length::write(&mut head, of.module_id(view, db, key)?);
            let writer = PieceWriter {
                kind: module::VALUE,
                head,
                body: Body::Module((of.codec.save)()),
                compression,
            };
            return Ok((writer, of.lack_of(format)));
        }
        let elements = |first_expiry| Body::Elements {
            position: Position::descending(),
            first_expiry,
        };
        let (kind, body) = match entry.kind() {
            Kind::String => {
                let len = view.string_len(db, key)?.expect(LOCKED);
                let packs = compression == Compression::Lzf && len < PACKED_BYTES_MAX;
                let (done, packed) = (0, packs.then_some(0));
                (STRING, Body::String(StringBody { len, done, packed }))
            }
            Kind::List => {
                let nodes = NodeWriter::new(NodeLimits::of(view.settings()), compression);
                (LIST_QUICKLIST_2, Body::List(Position::default(), nodes))
            }
            Kind::Stream => {
                let stream = view.stream(db, key)?.expect(LOCKED);
                length::write(&mut head, stream.node_count());
                let (kind, form, left_out) = value::stream_form(&stream, format);
                lack = left_out;
                let position = StreamPosition::default().with_producers(kind == STREAM_4);
                (kind, Body::Stream(position, form))
            }
            Kind::Set => {
                length::write(&mut head, view.set(db, key)?.expect(LOCKED).len());
                (SET, elements(0))
            }
            Kind::Zset => {
                length::write(&mut head, view.zset(db, key)?.expect(LOCKED).len());
                (ZSET, elements(0))
            }
            Kind::Array => {
                array::write_head(&mut head, &view.array(db, key)?.expect(LOCKED));
                (ARRAY, elements(0))
            }
            Kind::Hash => {
                let hash = view.hash(db, key)?.expect(LOCKED);
                let first = hash.first_expiry().map(|at| at.min(AT_MS_MAX));
                let kind = match first {
                    None => HASH,
                    Some(_) if !format.keeps_field_expiry() => {
                        lack = Some(Lack::FieldExpiry);
                        HASH
                    }
                    Some(_) if format.version >= VERSION_VALKEY => HASH_TIMED_VALKEY,
                    Some(first) => {
                        head.extend_from_slice(&first.to_le_bytes());
                        HASH_TIMED
                    }
                };
                length::write(&mut head, hash.len());
                (kind, elements(first.unwrap_or(0)))
            }
        };
        let writer = PieceWriter {
            kind,
            head,
            body,
            compression,
        };
        Ok((writer, lack.or_else(|| format.lack_of(kind))))
    }

    /// Appends the next piece of the body.
    pub fn piece(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        budget: &mut Budget,
    ) -> Result<Wrote, StoreError> {
        let (kind, compression) = (self.kind, self.compression);
        let is_last = match &mut self.body {
            Body::String(string) => return string.piece(out, view, db, entry.key()),
            Body::List(position, nodes) => {
                let is_last = position.visit(view, db, entry, budget, |element| {
                    if let Element::Plain(element) = element {
                        nodes.push(out, element);
                    }
                })?;
                if is_last {
                    nodes.end_node(out);
                }
                is_last
            }
            Body::Stream(position, form) => {
                let stream = view.stream(db, entry.key())?.expect(LOCKED);
                position.visit(&stream, budget, |part| {
                    stream::write_part(out, &stream, part, *form, compression);
                })
            }
            Body::Elements {
                position,
                first_expiry,
            } => position.visit(view, db, entry, budget, |element| {
                write_element(out, kind, element, *first_expiry, compression);
            })?,
            Body::Module(save) => {
                let mut fields = FieldWriter::new(out, compression);
                let is_last = save(&mut fields, view, db, entry.key(), budget)?;
                if is_last {
                    fields.end();
                }
                is_last
            }
        };
        Ok(is_last.into())
    }

    /// The type byte.
    pub fn kind(&self) -> u8 {
        self.kind
    }

    /// Appends the head. Call it after the last piece is encoded.
    pub fn write_head(&self, out: &mut Vec<u8>) {
        match &self.body {
            Body::String(body) => match body.packed {
                Some(packed) => string::write_packed_head(out, packed, body.len),
                None => length::write(out, body.len),
            },
            Body::List(_, writer) => length::write(out, writer.nodes),
            Body::Stream(..) | Body::Elements { .. } | Body::Module(_) => {
                out.extend_from_slice(&self.head)
            }
        }
    }
}

/// Appends an element of a value with the type byte `kind`.
#[inline]
fn write_element(
    out: &mut Vec<u8>,
    kind: u8,
    element: Element<'_>,
    first_expiry: u64,
    compression: Compression,
) {
    match element {
        Element::Plain(member) => string::write(out, member, compression),
        Element::Scored(member, score) => {
            string::write(out, member, compression);
            double::write_binary(out, score);
        }
        Element::Indexed(index, value) => array::write_element(out, index, value, compression),
        Element::Field(field) => match kind {
            HASH_TIMED => timed_hash::write_field(out, field, first_expiry, compression),
            HASH_TIMED_VALKEY => timed_hash::write_valkey_field(out, field, compression),
            _ => {
                string::write(out, field.name, compression);
                string::write(out, field.value, compression);
            }
        },
    }
}

impl StringBody {
    fn piece(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        key: &[u8],
    ) -> Result<Wrote, StoreError> {
        let range = string_piece(self.done, self.len);
        self.done = range.end;
        let is_last = self.done == self.len;
        let Some(packed) = &mut self.packed else {
            copy_string(out, view, db, key, range)?;
            return Ok(is_last.into());
        };
        let (start, mut plain) = (out.len(), Vec::new());
        copy_string(&mut plain, view, db, key, range)?;
        lzf::compress_piece(out, &plain);
        *packed += (out.len() - start) as u64;
        if *packed >= self.done && (is_last || self.done >= TRIAL_BYTES) {
            (self.done, self.packed) = (0, None);
            return Ok(Wrote::InVain);
        }
        Ok(is_last.into())
    }
}
