//! Commands on a value in the heap, for the fuzz target and the property tests.

use eagle_core::resp::{Protocol, Writer};
use eagle_core::text::double::DoubleForm;
use eagle_protocol::Family;

use crate::{
    Bytes, Call, Command, Defaults, Edit, Field, Found, Input, Kind, Server, bloom, count_min,
    cuckoo, t_digest, top_k,
};

/// Values in the heap have no chunks, so their zeros take room.
const HEAP_BYTES_MAX: u64 = 1 << 20;

/// Each command, with the least number of its arguments after the key.
pub(crate) const COMMANDS: &[(&str, usize, Command)] = &[
    ("BF.RESERVE", 2, bloom::commands::reserve),
    ("BF.INSERT", 0, bloom::commands::insert),
    ("BF.MADD", 1, bloom::commands::madd),
    ("BF.MEXISTS", 1, bloom::commands::mexists),
    ("BF.INFO", 0, bloom::commands::info),
    ("BF.DEBUG", 0, bloom::commands::debug),
    ("BF.SCANDUMP", 1, bloom::commands::scandump),
    ("BF.LOADCHUNK", 2, bloom::commands::loadchunk),
    ("BF.LOAD", 1, bloom::commands::load),
    ("CF.RESERVE", 1, cuckoo::commands::reserve),
    ("CF.INSERT", 2, cuckoo::commands::insert),
    ("CF.ADD", 1, cuckoo::commands::add),
    ("CF.MEXISTS", 1, cuckoo::commands::mexists),
    ("CF.COUNT", 1, cuckoo::commands::count),
    ("CF.DEL", 1, cuckoo::commands::del),
    ("CF.COMPACT", 0, cuckoo::commands::compact),
    ("CF.INFO", 0, cuckoo::commands::info),
    ("CF.SCANDUMP", 1, cuckoo::commands::scandump),
    ("CF.LOADCHUNK", 2, cuckoo::commands::loadchunk),
    ("CMS.INITBYDIM", 2, count_min::commands::initbydim),
    ("CMS.INITBYPROB", 2, count_min::commands::initbyprob),
    ("CMS.INCRBY", 2, count_min::commands::incrby),
    ("CMS.QUERY", 1, count_min::commands::query),
    ("CMS.MERGE", 2, count_min::commands::merge),
    ("TOPK.RESERVE", 1, top_k::commands::reserve),
    ("TOPK.ADD", 1, top_k::commands::add),
    ("TOPK.INCRBY", 2, top_k::commands::incrby),
    ("TOPK.COUNT", 1, top_k::commands::count),
    ("TOPK.LIST", 0, top_k::commands::list),
    ("TDIGEST.CREATE", 0, t_digest::commands::create),
    ("TDIGEST.ADD", 1, t_digest::commands::add),
    ("TDIGEST.MERGE", 2, t_digest::commands::merge),
    ("TDIGEST.QUANTILE", 1, t_digest::commands::quantile),
    ("TDIGEST.CDF", 1, t_digest::commands::cdf),
    ("TDIGEST.REVRANK", 1, t_digest::commands::revrank),
    ("TDIGEST.BYREVRANK", 1, t_digest::commands::byrevrank),
    ("TDIGEST.TRIMMED_MEAN", 2, t_digest::commands::trimmed_mean),
];

/// A key. It is its own source in a merge.
#[derive(Clone, Default)]
pub(crate) struct Key {
    pub(crate) value: Option<(Kind, Vec<u8>)>,
    pub(crate) family: Family,
}

impl Server for Key {
    fn family(&self) -> Family {
        self.family
    }

    fn is_following(&self) -> bool {
        false
    }

    fn doubles(&self) -> DoubleForm {
        DoubleForm::Short
    }

    fn value_bytes_max(&self) -> u64 {
        HEAP_BYTES_MAX
    }

    fn defaults(&self) -> Defaults {
        Defaults::STANDARD
    }

    fn seed(&self) -> [u8; 32] {
        std::array::from_fn(|at| at as u8)
    }
}

impl Key {
    /// Runs a command, and returns its reply.
    pub(crate) fn call(
        &mut self,
        command: Command,
        args: &[&[u8]],
    ) -> Result<Vec<u8>, crate::Error> {
        let mut out = Writer::new(Protocol::Resp2);
        let found = self
            .value
            .as_ref()
            .map_or(Found::Missing, |(kind, value)| Found::Sketch(*kind, value));
        let change = command(&mut Call {
            args,
            found,
            sources: &[found],
            out: &mut out,
            server: self,
        })?;
        if let Some(change) = change.filter(|change| change.edit.len <= HEAP_BYTES_MAX) {
            change
                .edit
                .apply(&mut self.value.get_or_insert((change.kind, Vec::new())).1);
        }
        Ok(out.as_bytes().to_vec())
    }

    /// The fields of the value, with each table as a text.
    pub(crate) fn fields(&self) -> Vec<Field> {
        let Some((kind, value)) = &self.value else {
            return Vec::new();
        };
        let whole = |field| match field {
            Field::Table(header, table) => Field::Text([header, value.read(table)].concat()),
            Field::Cells(len) => Field::Text(count_min::files::cells(value, 0..len)),
            field => field,
        };
        kind.fields(value).into_iter().map(whole).collect()
    }

    /// Whether fields are accepted, and the bytes that were stored for them.
    pub(crate) fn try_load(kind: Kind, fields: Vec<Field>) -> (bool, Vec<u8>) {
        let mut loading = Loading {
            version: u16::from(kind == Kind::CountMin && fields.len() > 4),
            fields: fields.into_iter(),
            value: Vec::new(),
            table: Vec::new(),
        };
        (kind.load(&mut loading).is_ok(), loading.value)
    }

    /// The key that fields make, unless they are refused.
    pub(crate) fn load(kind: Kind, fields: Vec<Field>) -> Option<Key> {
        let (is_accepted, value) = Key::try_load(kind, fields);
        is_accepted.then_some(Key {
            value: Some((kind, value)),
            family: Family::Redis,
        })
    }

    /// Asserts that the value is saved and loaded unchanged.
    pub(crate) fn assert_reloads(&self) {
        if let Some((kind, _)) = self.value {
            let loaded = Key::load(kind, self.fields()).expect("a saved value loads");
            assert_eq!(loaded.fields(), self.fields());
        }
    }
}

struct Loading {
    version: u16,
    fields: std::vec::IntoIter<Field>,
    value: Vec<u8>,
    table: Vec<u8>,
}

impl Input for Loading {
    type Fault = ();

    fn version(&self) -> u16 {
        self.version
    }

    fn number(&mut self) -> Result<u64, ()> {
        match self.fields.next() {
            Some(Field::Number(number)) => Ok(number),
            _ => Err(()),
        }
    }

    fn double(&mut self) -> Result<f64, ()> {
        match self.fields.next() {
            Some(Field::Double(number)) => Ok(number),
            _ => Err(()),
        }
    }

    fn string(&mut self) -> Result<Vec<u8>, ()> {
        match self.fields.next() {
            Some(Field::Text(text)) => Ok(text),
            _ => Err(()),
        }
    }

    fn begin_table(&mut self) -> Result<u64, ()> {
        self.table = self.string()?;
        Ok(self.table.len() as u64)
    }

    fn table_piece(&mut self) -> Result<Vec<u8>, ()> {
        Ok(std::mem::take(&mut self.table))
    }

    fn store(&mut self, edit: &Edit<'_>) -> Result<(), ()> {
        edit.apply(&mut self.value);
        Ok(())
    }

    fn corrupt(&self) {}
}

/// Changes one field of the key's payload. The key gets the damaged value if that loads.
pub(crate) fn damage(key: &mut Key, place: usize, bits: u64) {
    let (Some((kind, _)), mut fields) = (&key.value, key.fields()) else {
        return;
    };
    let count = fields.len();
    match &mut fields[place % count] {
        Field::Number(number) | Field::Cells(number) => *number ^= bits,
        Field::Double(number) => *number = f64::from_bits(number.to_bits() ^ bits),
        Field::Text(text) | Field::Table(text, _) => match text.get_mut(place / count) {
            Some(byte) => *byte ^= bits as u8,
            None => text.truncate(bits as usize),
        },
    }
    if let Some(loaded) = Key::load(*kind, fields) {
        key.value = loaded.value;
    }
}

/// Runs requests on one key. Each is a line of words. A line that names no command damages the payload.
pub fn requests(input: &[u8]) {
    let mut key = Key {
        value: None,
        family: match input.first() {
            Some(b'V') => Family::Valkey,
            _ => Family::Redis,
        },
    };
    for line in input.split(|byte| *byte == b'\n').take(32) {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        match COMMANDS
            .iter()
            .find(|(name, least, _)| name.as_bytes() == words[0] && words.len() > *least)
        {
            Some((_, _, command)) => _ = key.call(*command, &words[1..]),
            None => {
                let mut rest = line;
                let [place, bits] = [2, 8].map(|len| crate::fields::take(&mut rest, len));
                damage(&mut key, place as usize, bits);
            }
        }
    }
    key.assert_reloads();
}
