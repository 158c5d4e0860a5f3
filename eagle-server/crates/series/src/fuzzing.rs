//! Series in plain memory, for the fuzz target and the tests.

use crate::by_label::Query;
use crate::cursor::Cursor;
use crate::files::{self, Field, Input, Saving};
use crate::{DefaultRule, Error, Keys, Pieces, Policy, Result, Series, Settings, Words, commands};
use eagle_core::resp::{Protocol, Writer};
use std::collections::BTreeMap;

type Value = BTreeMap<u64, Vec<u8>>;

impl Pieces for &Value {
    fn at_or_after(&self, number: u64) -> Option<(u64, &[u8])> {
        self.range(number..)
            .next()
            .map(|(number, piece)| (*number, &piece[..]))
    }

    fn at_or_before(&self, number: u64) -> Option<(u64, &[u8])> {
        self.range(..=number)
            .next_back()
            .map(|(number, piece)| (*number, &piece[..]))
    }
}

fn write(value: &mut Value, pieces: &[(u64, Option<&[u8]>)]) {
    for (number, piece) in pieces {
        match piece {
            Some(piece) => value.insert(*number, piece.to_vec()),
            None => value.remove(number),
        };
    }
}

#[derive(Default)]
pub(crate) struct Memory(BTreeMap<Vec<u8>, Value>);

impl Keys for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<impl Pieces>> {
        Ok(self.0.get(key))
    }

    fn write(&mut self, key: &[u8], pieces: &[(u64, Option<&[u8]>)]) -> Result<()> {
        write(self.0.entry(key.to_vec()).or_default(), pieces);
        Ok(())
    }

    fn patch(&mut self, key: &[u8], number: u64, parts: &[(usize, &[u8])]) -> Result<()> {
        let piece = self
            .0
            .get_mut(key)
            .and_then(|value| value.get_mut(&number))
            .expect("the piece exists");
        parts
            .iter()
            .for_each(|(at, bytes)| piece[*at..][..bytes.len()].copy_from_slice(bytes));
        Ok(())
    }

    fn patch_end<Part: AsRef<[u8]>>(
        &mut self,
        key: &[u8],
        decide: impl FnOnce(&[u8], (u64, &[u8])) -> Option<[(usize, Part); 2]>,
    ) -> Result<()> {
        if let Some(value) = self.0.get(key)
            && let Some((&number, last)) = value.last_key_value()
            && let Some(parts) = decide(&value[&crate::HEAD], (number, last))
        {
            self.patch(
                key,
                number,
                &parts.each_ref().map(|(at, part)| (*at, part.as_ref())),
            )?;
        }
        Ok(())
    }

    fn may_be_elsewhere(&self, _: &[u8]) -> bool {
        false
    }

    fn reach(&mut self, _: &[u8], _: &[u8]) -> Result<bool> {
        Ok(true)
    }

    fn memory_usage(&self, key: &[u8]) -> u64 {
        self.0[key].values().map(|piece| piece.len() as u64).sum()
    }

    fn shown<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        key
    }

    fn notify(&mut self, _: &'static str, _: &[u8]) {}

    fn is_replicated(&self) -> bool {
        false
    }

    fn replicate(&mut self, _: Words<'_>) {}

    fn note_derived(&mut self, _: Words<'_>) {}

    fn forget_derived<'k>(&mut self, _: impl Iterator<Item = &'k [u8]>) {}

    fn is_following(&self) -> bool {
        false
    }

    fn now(&self) -> u64 {
        1000
    }

    fn defaults(&self) -> Settings {
        Settings {
            chunk_size: 48,
            policy: Some(Policy::Last),
            ..Settings::default()
        }
    }

    fn default_rules(&self) -> Vec<DefaultRule> {
        Vec::new()
    }
}

pub(crate) struct Loading(pub std::vec::IntoIter<Field>, pub Value);

impl Input for Loading {
    type Fault = Error;

    fn number(&mut self) -> Result<u64> {
        match self.0.next() {
            Some(Field::Number(number)) => Ok(number),
            _ => Err(Self::corrupt()),
        }
    }

    fn double(&mut self) -> Result<f64> {
        match self.0.next() {
            Some(Field::Double(number)) => Ok(number),
            _ => Err(Self::corrupt()),
        }
    }

    fn text(&mut self) -> Result<Vec<u8>> {
        match self.0.next() {
            Some(Field::Text(text)) => Ok(text),
            _ => Err(Self::corrupt()),
        }
    }

    fn store(&mut self, pieces: &[(u64, Option<&[u8]>)]) -> Result<()> {
        write(&mut self.1, pieces);
        Ok(())
    }

    fn corrupt() -> Error {
        Error::Text("corrupt")
    }
}

/// Saves a series, and loads it after `change` has seen its fields.
fn reloaded(value: &Value, change: impl FnOnce(&mut [Field])) -> Result<Value> {
    let (series, mut saving) = (Series::new(&value), Saving::default());
    let mut fields: Vec<_> = std::iter::from_fn(|| saving.step(&series, b"key"))
        .flatten()
        .collect();
    change(&mut fields);
    let mut loading = Loading(fields.into_iter(), Value::new());
    files::load(&mut loading, files::version_of(&series.head)).map(|()| loading.1)
}

fn digest(value: &Value) -> Vec<u8> {
    let mut all = Vec::new();
    Series::new(&value).digest(|bytes| all.extend_from_slice(bytes));
    all
}

impl Memory {
    /// Runs a command whose name is in lower case, without `ts.`.
    pub(crate) fn run(&mut self, line: &[u8]) -> Result<Writer> {
        let (words, mut out): (Vec<_>, _) = (
            line.split(|byte| *byte == b' ').collect(),
            Writer::new(Protocol::Resp2),
        );
        out.set_bytes_max(1 << 16);
        let command: fn(&mut Memory, Words<'_>, &mut Writer) -> Result<()> = match words[0] {
            b"create" => commands::create,
            b"alter" => commands::alter,
            b"add" => commands::add,
            b"madd" => commands::add_many,
            b"incrby" => commands::increment,
            b"del" => commands::delete,
            b"createrule" => commands::create_rule,
            b"deleterule" => commands::delete_rule,
            b"get" => commands::get,
            b"info" => commands::info,
            b"range" => commands::range,
            b"revrange" => commands::reverse_range,
            b"nrange" => commands::joined_range,
            b"nrevrange" => commands::reverse_joined_range,
            b"read" => |keys, words, out| keys.read(words, out),
            b"damage" => |keys, words, _| keys.damage(words).ok_or(Error::Arity),
            name => {
                return self
                    .query(
                        &format!("ts.{}", name.escape_ascii()),
                        &words[1..],
                        &mut out,
                    )
                    .map(|()| out);
            }
        };
        command(self, &words[1..], &mut out).map(|()| out)
    }

    fn read(&self, words: Words<'_>, out: &mut Writer) -> Result<()> {
        let (key, words) = words.split_first().ok_or(Error::Arity)?;
        let value = self.0.get(*key);
        let series = value.as_ref().map(Series::new);
        let cursor = Cursor::parse(words, series.as_ref())?;
        cursor.reply(out, series.as_ref());
        _ = series.map(|series| cursor.count(&series));
        Ok(())
    }

    fn query(&mut self, name: &str, words: Words<'_>, out: &mut Writer) -> Result<()> {
        let (query, mut message) = (Query::parse(name, words)?, Vec::new());
        for key in self.0.keys().cloned().collect::<Vec<_>>() {
            query
                .read(self, &key)?
                .iter()
                .for_each(|found| found.put(&mut message));
        }
        let mut rest = &message[..];
        query.reply(out, std::iter::from_fn(|| query.take(&mut rest)).collect());
        assert!(rest.is_empty());
        Ok(())
    }

    /// `damage key index number` changes one field of a series, and keeps the result if that loads.
    fn damage(&mut self, words: Words<'_>) -> Option<()> {
        let number = |at| crate::options::integer(words, at).map(|number| number as u64);
        let (index, number, value) = (number(1)? as usize, number(2)?, self.0.get_mut(words[0])?);
        let change = |fields: &mut [Field]| match &mut fields[index % fields.len()] {
            Field::Number(old) => *old = number,
            Field::Double(old) => *old = f64::from_bits(number),
            Field::Text(old) => old
                .iter_mut()
                .zip(number.to_le_bytes())
                .for_each(|(old, new)| *old ^= new),
        };
        reloaded(value, change).ok().map(|damaged| *value = damaged)
    }

    /// Replaces each series by one that was saved and loaded, which must be equal.
    pub(crate) fn reload(&mut self) {
        for value in self.0.values_mut() {
            let loaded = reloaded(value, |_| {}).expect("a saved series loads");
            assert_eq!(digest(&loaded), digest(value));
            *value = loaded;
        }
    }
}

/// Runs a command for each line. Nothing may panic, and all series must then be saved and loaded unchanged.
pub fn requests(input: &[u8]) {
    let mut keys = Memory::default();
    for line in input.split(|byte| *byte == b'\n').take(200) {
        drop(keys.run(line));
    }
    keys.reload();
}
