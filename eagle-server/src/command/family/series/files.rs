//! Time series in RDB files, DUMP payloads and append-only files.

use crate::command::request::types::pieces::GONE;
use eagle_rdb::module_fields::{FieldWriter, LoadFault, Loader};
use eagle_rdb::module_type::{Codec, Module, OlderVersions, Rewrite, Save};
use eagle_rdb::{Compression, DecodeError, VERSION, crc64};
use eagle_series::Series;
use eagle_series::files::{self, Field, Input, Saving};

pub(super) const CODEC: Codec = Codec {
    name: "TSDB-TYPE",
    module: Module {
        in_redis: ("timeseries", 80800),
        in_valkey: ("timeseries", 80800),
    },
    module_copies: true,
    version: files::VERSION,
    older: Some(OlderVersions {
        of_value: |view, db, key| {
            Ok(files::version_of(
                &Series::new(&view.series(db, key)?.ok_or(GONE)?).head,
            ))
        },
        first_reader: files::first_reader,
    }),
    reads: files::VERSION_MIN..=files::VERSION,
    save,
    load: |loader, version| files::load(&mut Loading(loader), version),
    rewrite,
};

struct Loading<'l, 's>(&'l mut Loader<'s>);

impl Input for Loading<'_, '_> {
    type Fault = LoadFault;

    fn number(&mut self) -> Result<u64, LoadFault> {
        self.0.number()
    }

    fn double(&mut self) -> Result<f64, LoadFault> {
        self.0.double()
    }

    fn text(&mut self) -> Result<Vec<u8>, LoadFault> {
        self.0.string()
    }

    fn key_name(&mut self) -> Result<Vec<u8>, LoadFault> {
        self.0.key_name()
    }

    fn store(&mut self, pieces: &[(u64, Option<&[u8]>)]) -> Result<(), LoadFault> {
        self.0
            .store(&|view, db, key| view.write_series(db, key, pieces))
    }

    fn corrupt() -> LoadFault {
        DecodeError::Corrupt("time series that is invalid or beyond the limits").into()
    }
}

fn save() -> Save {
    let mut saving = Saving::default();
    Box::new(move |out, view, db, key, budget| {
        let pieces = view.series(db, key)?.ok_or(GONE)?;
        let series = Series::new(&pieces);
        while !budget.is_spent() {
            let Some(fields) = saving.step(&series, key) else {
                return Ok(true);
            };
            budget.spend_block(8 * fields.len());
            for field in fields {
                match field {
                    Field::Number(number) => out.number(number),
                    Field::Double(number) => out.double(number),
                    Field::Text(text) => {
                        budget.spend(text.len());
                        out.string(&text);
                    }
                }
            }
        }
        Ok(false)
    })
}

/// Writes RESTORE, as Redis does: no other command carries the open buckets. The length of the payload comes first, so a series of
/// several pieces is saved twice.
pub(super) fn rewrite() -> Rewrite {
    const CHECKSUM_BYTES: usize = 8;
    let mut saving = None;
    let (mut counted, mut checksum) = (Some(0), crc64::Running::default());
    Box::new(move |out, view, db, key, budget| {
        let mut piece = Vec::new();
        if saving.is_none() {
            piece = CODEC.value_head_in(CODEC.version_of(view, db, key)?);
        }
        let is_last = saving.get_or_insert_with(save)(
            &mut FieldWriter::new(&mut piece, Compression::Off),
            view,
            db,
            key,
            budget,
        )?;
        if is_last {
            piece.push(0);
            piece.extend(VERSION.to_le_bytes());
        }
        if let Some(before) = counted.take() {
            if !is_last {
                counted = Some(before + piece.len());
                return Ok(false);
            }
            out.extend(format!("*4\r\n$7\r\nRESTORE\r\n${}\r\n", key.len()).bytes());
            out.extend_from_slice(key);
            out.extend(
                format!(
                    "\r\n$1\r\n0\r\n${}\r\n",
                    before + piece.len() + CHECKSUM_BYTES
                )
                .bytes(),
            );
            if before > 0 {
                saving = None;
                return Ok(false);
            }
        }
        checksum.add(&piece);
        out.append(&mut piece);
        if is_last {
            out.extend(std::mem::take(&mut checksum).end().to_le_bytes());
            out.extend_from_slice(b"\r\n");
        }
        Ok(is_last)
    })
}
