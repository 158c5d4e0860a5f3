//! Filters and sketches in RDB files, DUMP payloads, digests and append-only files. Each is written in pieces.

use super::entries::codec_of;
use super::run::{Stored, store};
use crate::command::request::types::digest::Digest;
use crate::command::request::types::pieces::STEP_BYTES;
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_rdb::module_fields::{FieldWriter, LoadFault, Loader, LongString, compressed_part};
use eagle_rdb::module_type::Budget;
use eagle_rdb::{Compression, DecodeError, VERSION, crc64};
use eagle_sketch::{Bytes, Chunks, Edit, Field, Input, Kind, count_min};
use sha1::{Digest as _, Sha1};
use std::sync::LazyLock;

const STEP: u64 = STEP_BYTES as u64;

struct Loading<'l, 's> {
    loader: &'l mut Loader<'s>,
    kind: Kind,
    version: u16,
    table: LongString,
}

impl Input for Loading<'_, '_> {
    type Fault = LoadFault;

    fn version(&self) -> u16 {
        self.version
    }

    fn number(&mut self) -> Result<u64, LoadFault> {
        self.loader.number()
    }

    fn double(&mut self) -> Result<f64, LoadFault> {
        self.loader.double()
    }

    fn string(&mut self) -> Result<Vec<u8>, LoadFault> {
        self.loader.string()
    }

    fn begin_table(&mut self) -> Result<u64, LoadFault> {
        self.table = self.loader.begin_string()?;
        Ok(self.table.len)
    }

    fn table_piece(&mut self) -> Result<Vec<u8>, LoadFault> {
        self.loader.string_piece(&mut self.table)
    }

    fn store(&mut self, edit: &Edit<'_>) -> Result<(), LoadFault> {
        let kind = self.kind;
        self.loader
            .store(&|view, db, key| store(view, db, key, kind, edit))
    }

    fn corrupt(&self) -> LoadFault {
        DecodeError::Corrupt("filter or sketch whose sizes are invalid or beyond the limits").into()
    }
}

pub(super) fn load(loader: &mut Loader<'_>, kind: Kind, version: u16) -> Result<(), LoadFault> {
    kind.load(&mut Loading {
        loader,
        kind,
        version,
        table: LongString::default(),
    })
}

/// The version in which a value is written.
pub(super) fn version_of(value: &Stored<'_>) -> u16 {
    match value.kind() {
        Kind::CountMin => count_min::files::version_of(value),
        kind => codec_of(kind).version,
    }
}

/// The progress of writing the fields of a value.
#[derive(Default)]
pub(super) struct Saving {
    /// Empty before the first piece.
    fields: Vec<Field>,
    next: usize,
    /// The bytes of the next field's string that this pass has read.
    done: u64,
    pass: Pass,
}

/// A pass over a long string. A compressed string begins with its length, so one pass measures it, and the next one writes it.
#[derive(Clone, Copy, Default)]
enum Pass {
    #[default]
    None,
    /// With the compressed bytes so far.
    Measuring(u64),
    Compressed,
    Plain,
}

fn compressed(part: &[u8]) -> Vec<u8> {
    static ZEROS: [u8; STEP_BYTES] = [0; STEP_BYTES];
    static OF_ZEROS: LazyLock<Vec<u8>> = LazyLock::new(|| compressed_part(&ZEROS));
    if part == ZEROS {
        OF_ZEROS.clone()
    } else {
        compressed_part(part)
    }
}

/// The length of a field's string; zero for a number.
fn string_len(field: &Field) -> u64 {
    match field {
        Field::Text(text) => text.len() as u64,
        Field::Table(header, table) => header.len() as u64 + table.end - table.start,
        Field::Cells(len) => *len,
        Field::Number(_) | Field::Double(_) => 0,
    }
}

/// The next part of a field's string, of which `done` bytes are written.
fn string_part(field: &Field, value: &dyn Bytes, done: u64) -> Vec<u8> {
    match field {
        Field::Text(text) => text[done as usize..text.len().min((done + STEP) as usize)].to_vec(),
        Field::Table(header, table) => {
            let at = table.start + done.saturating_sub(header.len() as u64);
            let header = if done == 0 { &header[..] } else { &[] };
            [header, &value.read(at..table.end.min(at + STEP))].concat()
        }
        Field::Cells(len) => count_min::files::cells(value, done..(done + STEP).min(*len)),
        Field::Number(_) | Field::Double(_) => Vec::new(),
    }
}

impl Saving {
    /// Writes one piece. Returns whether it was the last one.
    pub(super) fn write(
        &mut self,
        out: &mut FieldWriter<'_>,
        value: &Stored<'_>,
        budget: &mut Budget,
    ) -> bool {
        if self.fields.is_empty() {
            self.fields = value.kind().fields(value);
        }
        while let Some(field) = self.fields.get(self.next).filter(|_| !budget.is_spent()) {
            let (len, part) = (string_len(field), string_part(field, value, self.done));
            budget.spend(part.len());
            match field {
                Field::Number(number) => out.number(*number),
                Field::Double(number) => out.double(*number),
                _ if len <= STEP => out.string(&part),
                _ => {
                    self.next += usize::from(self.write_part(out, &part, len));
                    continue;
                }
            }
            self.next += 1;
        }
        self.next == self.fields.len()
    }

    /// Takes the next part of a long string of `len` bytes. Returns whether the string is written now.
    fn write_part(&mut self, out: &mut FieldWriter<'_>, part: &[u8], len: u64) -> bool {
        /// A table is evenly filled, so this much shows whether it can be compressed.
        const TRIAL_BYTES: u64 = 1 << 20;
        match &mut self.pass {
            Pass::None if out.compresses() => {
                self.pass = Pass::Measuring(compressed(part).len() as u64)
            }
            Pass::None => {
                out.begin_string(len);
                out.continue_string(part);
                self.pass = Pass::Plain;
            }
            Pass::Measuring(packed) => *packed += compressed(part).len() as u64,
            Pass::Compressed => out.continue_string(&compressed(part)),
            Pass::Plain => out.continue_string(part),
        }
        self.done += part.len() as u64;
        let is_last = self.done == len || part.is_empty();
        self.pass = match self.pass {
            // To save less than an eighth is not worth two passes.
            Pass::Measuring(packed)
                if packed > self.done / 8 * 7 && (is_last || self.done >= TRIAL_BYTES) =>
            {
                out.begin_string(len);
                Pass::Plain
            }
            _ if !is_last => return false,
            Pass::Measuring(packed) => {
                out.begin_compressed_string(packed, len);
                Pass::Compressed
            }
            _ => Pass::None,
        };
        self.done = 0;
        matches!(self.pass, Pass::None)
    }

    /// Like [`Saving::write`], into a new buffer and without compression.
    fn piece(&mut self, value: &Stored<'_>, budget: &mut Budget) -> (Vec<u8>, bool) {
        let mut piece = Vec::new();
        let is_last = self.write(
            &mut FieldWriter::new(&mut piece, Compression::Off),
            value,
            budget,
        );
        (piece, is_last)
    }
}

/// The digest is that of the fields, which do not depend on the history of the stored form.
pub(super) fn digest(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    key: &[u8],
) -> Result<(), StoreError> {
    let (value, mut saving, mut hash) =
        (Stored::at(view, db, key)?, Saving::default(), Sha1::new());
    loop {
        let (piece, is_last) = saving.piece(&value, &mut Budget::piece(false));
        hash.update(piece);
        if is_last {
            digest.mix_hash(hash);
            return Ok(());
        }
    }
}

/// The progress of writing a value as the requests that Redis's module writes: LOADCHUNK for filters, and otherwise RESTORE.
#[derive(Default)]
pub(super) enum Rewriting {
    #[default]
    Start,
    /// The tables that are left, in reverse order, and the position of their first byte.
    Chunks(Vec<std::ops::Range<u64>>, u64),
    /// A payload begins with its length, so the fields are counted first.
    Counting(Saving, usize),
    Payload(Saving, crc64::Running),
}

impl Rewriting {
    /// Writes one piece. Returns whether it was the last one.
    pub(super) fn write(
        &mut self,
        out: &mut Vec<u8>,
        value: &Stored<'_>,
        key: &[u8],
        budget: &mut Budget,
    ) -> bool {
        /// The end mark, the version and the checksum.
        const TAIL_BYTES: usize = 11;
        let name: &[u8] = if value.kind() == Kind::Cuckoo {
            b"CF.LOADCHUNK"
        } else {
            b"BF.LOADCHUNK"
        };
        while !budget.is_spent() {
            match self {
                Rewriting::Start => match value.kind().chunks(value) {
                    Some(Chunks { header, tables }) => {
                        request(out, &[name, key, b"1", &header]);
                        *self = Rewriting::Chunks(tables.into_iter().rev().collect(), 1);
                    }
                    None => *self = Rewriting::Counting(Saving::default(), 0),
                },
                Rewriting::Chunks(tables, position) => {
                    let Some(table) = tables.pop() else {
                        return true;
                    };
                    let end = table.end.min(table.start + STEP);
                    tables.extend((end < table.end).then_some(end..table.end));
                    let data = value.read(table.start..end);
                    *position += end - table.start;
                    if data.iter().any(|byte| *byte != 0) {
                        request(out, &[name, key, position.to_string().as_bytes(), &data]);
                    }
                    budget.spend_block(data.len());
                }
                Rewriting::Counting(saving, counted) => {
                    let (piece, is_last) = saving.piece(value, budget);
                    *counted += piece.len();
                    if is_last {
                        let (head, mut checksum) = (
                            codec_of(value.kind()).value_head_in(version_of(value)),
                            crc64::Running::default(),
                        );
                        out.extend_from_slice(
                            format!("*4\r\n$7\r\nRESTORE\r\n${}\r\n", key.len()).as_bytes(),
                        );
                        out.extend_from_slice(key);
                        out.extend_from_slice(
                            format!("\r\n$1\r\n0\r\n${}\r\n", head.len() + *counted + TAIL_BYTES)
                                .as_bytes(),
                        );
                        out.extend_from_slice(&head);
                        checksum.add(&head);
                        *self = Rewriting::Payload(Saving::default(), checksum);
                    }
                }
                Rewriting::Payload(saving, checksum) => {
                    let (mut piece, is_last) = saving.piece(value, budget);
                    if is_last {
                        piece.push(0);
                        piece.extend(VERSION.to_le_bytes());
                    }
                    checksum.add(&piece);
                    out.extend_from_slice(&piece);
                    if is_last {
                        out.extend(std::mem::take(checksum).end().to_le_bytes());
                        out.extend_from_slice(b"\r\n");
                        return true;
                    }
                }
            }
        }
        false
    }
}
