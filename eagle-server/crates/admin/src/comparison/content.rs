//! Computes the digests of a value by reading all of it with ordinary commands, page by page.
//!
//! This has three advantages: the comparison needs no DEBUG command, no request keeps a server busy for long, and memory use does not grow
//! with the value. Only JSON documents, filters, sketches and the types of other modules cannot be read in pages. Each of those is read
//! with one request.

use super::digest::{Digest, add_json, bits_of, hash};
use super::terms::{Method, Terms};
use crate::peer::{Request, field_of, items_of, number_of, request, strings_of, text_of};
use eagle_core::bits::hyperloglog::HyperLogLog;
use eagle_core::resp::Reply;
use eagle_rdb::Value;
use eagle_rdb::{Versions, dump};

/// One request reads at most `PAGE_ELEMENTS` elements of a collection, or `PAGE_BYTES` bytes of a string. `PAGE_BYTES` is large enough to
/// read any HyperLogLog in one request.
const PAGE_ELEMENTS: usize = 256;
const PAGE_BYTES: usize = 64 << 10;
/// The name of the consumer to which EagleDB assigns the pending entries that XNACK has released. In Redis, such entries have no consumer.
const RELEASED: &[u8] = b"__eagledb_released__";

/// A part of a value that the comparison reads in one round trip, usually one page of elements. The fields of a variant say where that page
/// begins.
pub(super) enum Part {
    Bytes(usize),
    Elements(usize),
    Members(String),
    Scores(usize),
    Fields(String),
    /// This part has the expiry times of some hash fields. Each item is a field's name, and the hash of that field's name and value.
    FieldExpiries(Vec<(Vec<u8>, u128)>),
    Entries(String),
    Stream,
    Groups,
    Consumers(Vec<u8>),
    Pending(Vec<u8>, String),
    Cells(u64),
    Samples(u64),
    Series,
    VectorNames(Vec<u8>),
    /// This part has all element names of a vector set at once. It is used for Redis before 8.4, which has no VRANGE.
    AllVectorNames,
    Vectors(Vec<Vec<u8>>),
    Json,
    /// This part is the reply to the command with this name, called with the key as its argument.
    Answer(&'static str),
    /// This part has all fields of the value's DUMP payload.
    Payload,
    /// This part has only the string fields of the value's DUMP payload. They are the tables of a filter or a sketch.
    Tables,
}

/// The digests of one key's value on one server, and the progress of reading that value.
#[derive(Default)]
pub(super) struct Content {
    pub value: Digest,
    pub field_expiry: Digest,
    /// The digest of a stream's consumer groups and last ID.
    pub groups: Digest,
    /// True if a part of the value was left out of the digests, because Redis, Valkey and EagleDB may store that part differently.
    pub is_partial: bool,
    /// The parts that are still to be read.
    pub parts: Vec<Part>,
}

impl Part {
    /// Whether one reply contains the whole value.
    pub fn is_unpaged(&self) -> bool {
        matches!(
            self,
            Part::Json | Part::Payload | Part::Tables | Part::AllVectorNames
        )
    }

    pub fn requests(&self, key: &[u8], terms: &Terms) -> Vec<Request> {
        // In these command templates, `#` stands for the key, `@` for `name`, and `%` for the page size.
        let named = |line: &str, name: &[u8]| -> Request {
            let word = |word| match word {
                "#" => key.to_vec(),
                "@" => name.to_vec(),
                "%" => PAGE_ELEMENTS.to_string().into_bytes(),
                _ => word.as_bytes().to_vec(),
            };
            line.split(' ').map(word).collect()
        };
        let line = |line: &str| named(line, b"");
        let page = |from: &usize, len: usize| format!("{from} {}", from + len - 1);
        vec![match self {
            Part::Bytes(from) => line(&format!("GETRANGE # {}", page(from, PAGE_BYTES))),
            Part::Elements(from) => line(&format!("LRANGE # {}", page(from, PAGE_ELEMENTS))),
            Part::Members(cursor) => named("SSCAN # @ COUNT %", cursor.as_bytes()),
            Part::Scores(from) => line(&format!(
                "ZRANGE # {} WITHSCORES",
                page(from, PAGE_ELEMENTS)
            )),
            Part::Fields(cursor) => named("HSCAN # @ COUNT %", cursor.as_bytes()),
            Part::FieldExpiries(fields) => {
                let mut words = line(&format!("HPEXPIRETIME # FIELDS {}", fields.len()));
                words.extend(fields.iter().map(|(name, _)| name.clone()));
                words
            }
            Part::Entries(from) => named("XRANGE # @ + COUNT %", from.as_bytes()),
            Part::Stream => line("XINFO STREAM #"),
            Part::Groups => line("XINFO GROUPS #"),
            Part::Consumers(group) => named("XINFO CONSUMERS # @", group),
            Part::Pending(group, from) => named(&format!("XPENDING # @ {from} + %"), group),
            Part::Cells(from) => line(&format!("ARSCAN # {from} {} LIMIT %", u64::MAX - 1)),
            Part::Samples(from) => line(&format!("TS.RANGE # {from} + COUNT %")),
            Part::Series => line("TS.INFO #"),
            Part::VectorNames(from) => named("VRANGE # @ + %", from),
            Part::AllVectorNames => line(&format!("VRANDMEMBER # {}", i32::MAX)),
            Part::Vectors(names) => {
                let lines = ["VGETATTR # @", "VEMB # @ RAW"];
                let lines = &lines[..1 + usize::from(terms.has_same_bytes())];
                let of = |name| lines.iter().map(move |line| (line, name));
                let all = names.iter().flat_map(of);
                return all.map(|(line, name)| named(line, name)).collect();
            }
            Part::Json => line("JSON.GET #"),
            Part::Answer(command) => request(&[command.as_bytes(), key]),
            Part::Payload | Part::Tables => line("DUMP #"),
        }]
    }
}

impl Content {
    /// Creates empty digests for a value, and lists the first parts to read. `kind` is the server's reply to TYPE for the key.
    pub fn of(kind: &str, terms: &Terms) -> Content {
        let start = || "0".to_owned();
        let mut is_partial = false;
        let mut only = |part| {
            is_partial = true;
            vec![part]
        };
        let parts = match kind {
            "none" => Vec::new(),
            "string" => vec![Part::Bytes(0)],
            "list" => vec![Part::Elements(0)],
            "set" => vec![Part::Members(start())],
            "zset" => vec![Part::Scores(0)],
            "hash" => vec![Part::Fields(start())],
            "stream" if terms.method == Method::Scan => vec![Part::Entries(start())],
            "stream" => vec![Part::Entries(start()), Part::Stream, Part::Groups],
            "array" => vec![Part::Cells(0), Part::Answer("ARNEXT")],
            "ReJSON-RL" => vec![Part::Json],
            "TSDB-TYPE" => vec![Part::Samples(0), Part::Series],
            "vectorset" if terms.has_same_bytes() => vec![Part::VectorNames(b"-".to_vec())],
            "vectorset" => only(Part::VectorNames(b"-".to_vec())),
            _ if terms.is_exact => vec![Part::Payload],
            "MBbloom--" | "bloomfltr" => vec![Part::Tables, Part::Answer("BF.CARD")],
            "CMSk-TYPE" => vec![Part::Tables, Part::Answer("CMS.INFO")],
            // The contents of the following module types cannot be compared, because the same commands can produce different bytes. For
            // example, a cuckoo filter places items at random, and a t-digest changes when it is read.
            "MBbloomCF" | "TDIS-TYPE" => only(Part::Answer("EXISTS")),
            "TopK-TYPE" => only(Part::Answer("TOPK.INFO")),
            "trietype0" => only(Part::Answer("FT.SUGLEN")),
            _ => vec![Part::Payload],
        };
        Content {
            parts,
            is_partial,
            ..Content::default()
        }
    }

    /// Chooses another way to read `part`, after the server has said that it does not know the command for it. Returns false if there is no
    /// other way.
    pub fn do_without(&mut self, part: Part) -> bool {
        match part {
            Part::VectorNames(_) => self.parts.push(Part::AllVectorNames),
            Part::FieldExpiries(fields) => {
                (fields.iter()).for_each(|(_, pair)| self.value.add_hash(*pair));
            }
            _ => return false,
        }
        true
    }

    /// Adds the replies for `part` to the digests, and queues the parts that must be read next.
    pub fn take(&mut self, part: Part, replies: &[Reply], terms: &Terms) {
        let reply = &replies[0];
        let items = items_of(reply);
        let is_full = |count: usize| count >= PAGE_ELEMENTS;
        let next = match part {
            Part::Bytes(from) => self.take_bytes(from, bytes_of(reply)),
            Part::Elements(from) => {
                for (index, element) in (from..).zip(strings_of(reply)) {
                    self.value.add(&[&index.to_le_bytes(), element]);
                }
                is_full(items.len()).then_some(Part::Elements(from + items.len()))
            }
            Part::Members(_) => {
                let (cursor, members) = scanned(reply);
                (members.iter()).for_each(|member| self.value.add(&[bytes_of(member)]));
                cursor.map(Part::Members)
            }
            Part::Scores(from) => {
                for [member, score] in items.as_chunks().0 {
                    let bits = bits_of(float_of(score)).to_le_bytes();
                    self.value.add(&[bytes_of(member), &bits]);
                }
                is_full(items.len() / 2).then_some(Part::Scores(from + items.len() / 2))
            }
            Part::Fields(_) => self.take_fields(reply, terms),
            Part::FieldExpiries(fields) => {
                for ((name, pair), at) in fields.iter().zip(items) {
                    match number_of(at) {
                        Some(at_ms) if at_ms <= terms.horizon_ms => continue,
                        Some(at_ms) => self.field_expiry.add(&[name, &at_ms.to_le_bytes()]),
                        // The reply -2 means that the field no longer exists: it has expired since its value was read.
                        None if *at == Reply::Integer(-2) => continue,
                        None => {}
                    }
                    self.value.add_hash(*pair);
                }
                None
            }
            Part::Entries(_) => {
                (items.iter()).for_each(|entry| self.value.add_hash(hash_of(entry)));
                id_after(items).map(Part::Entries)
            }
            Part::Stream => {
                let exact = ["entries-added", "max-deleted-entry-id"];
                let fields = hash_of_fields(reply, &["last-generated-id"], &exact, terms);
                self.groups.add_hash(fields);
                None
            }
            Part::Groups => self.take_groups(items, terms),
            Part::Consumers(group) => {
                let names = items.iter().filter_map(|it| field_of(it, "name"));
                for name in names.map(bytes_of).filter(|name| *name != RELEASED) {
                    self.groups.add(&[&group, name]);
                }
                None
            }
            Part::Pending(group, _) => self.take_pending(group, items, terms),
            Part::Cells(_) => {
                (items.iter()).for_each(|cell| self.value.add_hash(hash_of(cell)));
                position_after(items).map(Part::Cells)
            }
            Part::Samples(_) => {
                for sample in items {
                    if let [time, number] = items_of(sample) {
                        let time = hash_of(time).to_le_bytes();
                        self.value.add_float(&[&time], float_of(number));
                    }
                }
                position_after(items).map(Part::Samples)
            }
            Part::Series => {
                let exact = ["duplicatePolicy", "sourceKey", "rules"];
                let fields = hash_of_fields(reply, &["retentionTime", "labels"], &exact, terms);
                self.value.add_hash(fields);
                None
            }
            Part::VectorNames(_) | Part::AllVectorNames => {
                let names: Vec<Vec<u8>> = strings_of(reply).map(<[u8]>::to_vec).collect();
                let pages = names.chunks(PAGE_ELEMENTS);
                if let (Part::VectorNames(_), Some(last)) = (part, names.last())
                    && is_full(names.len())
                {
                    (self.parts).push(Part::VectorNames([b"(", &last[..]].concat()));
                }
                (self.parts).extend(pages.map(|page| Part::Vectors(page.to_vec())));
                None
            }
            Part::Vectors(names) => {
                let each = replies.chunks(replies.len() / names.len());
                names.iter().zip(each).for_each(|it| self.take_vector(it));
                None
            }
            Part::Json => {
                add_json(&mut self.value, bytes_of(reply));
                None
            }
            Part::Answer("TOPK.INFO") => {
                // Leave out the last field of TOPK.INFO. It is a number that Redis and EagleDB may print differently.
                (items.iter().take(6)).for_each(|item| self.value.add_hash(hash_of(item)));
                None
            }
            Part::Answer(_) => {
                self.value.add_hash(hash_of(reply));
                None
            }
            Part::Payload | Part::Tables => {
                self.take_payload(bytes_of(reply), matches!(part, Part::Payload));
                None
            }
        };
        // Queue the next page of the value. If this page has queued a read of the expiry times of its fields, that read must come first.
        // Otherwise such reads would pile up.
        if let Some(next) = next {
            let has_added = matches!(self.parts.last(), Some(Part::FieldExpiries(_)));
            (self.parts).insert(self.parts.len() - usize::from(has_added), next);
        }
    }

    fn take_bytes(&mut self, from: usize, bytes: &[u8]) -> Option<Part> {
        let is_last = bytes.len() < PAGE_BYTES;
        // Hash a HyperLogLog by its registers. Two equal HyperLogLogs may differ in their bytes, because of the encoding and the cached
        // count.
        let log = HyperLogLog::new(bytes).filter(|_| from == 0 && is_last);
        match log.and_then(|log| log.registers().ok()) {
            Some(registers) => self.value.add(&[b"registers", &registers[..]]),
            None => self.value.add(&[&from.to_le_bytes(), bytes]),
        }
        (!is_last).then_some(Part::Bytes(from + bytes.len()))
    }

    fn take_fields(&mut self, reply: &Reply, terms: &Terms) -> Option<Part> {
        let (cursor, words) = scanned(reply);
        let pairs = words.as_chunks().0.iter().map(|[name, value]| {
            let name = bytes_of(name);
            (name, hash(&[name, bytes_of(value)]))
        });
        if terms.has_field_expiry && words.len() >= 2 {
            let fields = pairs.map(|(name, pair)| (name.to_vec(), pair));
            self.parts.push(Part::FieldExpiries(fields.collect()));
        } else {
            pairs.for_each(|(_, pair)| self.value.add_hash(pair));
        }
        cursor.map(Part::Fields)
    }

    fn take_groups(&mut self, groups: &[Reply], terms: &Terms) -> Option<Part> {
        for group in groups {
            let common = ["name", "last-delivered-id"];
            (self.groups).add_hash(hash_of_fields(group, &common, &["entries-read"], terms));
            let name = field_of(group, "name").map_or(&[][..], bytes_of);
            (self.parts).push(Part::Pending(name.to_vec(), "-".to_owned()));
            // Compare the consumers of a group only if both servers should store exactly the same bytes. Redis does not always replicate a
            // consumer that has no pending entries.
            if terms.has_same_bytes() {
                self.parts.push(Part::Consumers(name.to_vec()));
            }
        }
        None
    }

    fn take_pending(&mut self, group: Vec<u8>, entries: &[Reply], terms: &Terms) -> Option<Part> {
        for entry in entries {
            if let [id, consumer, _idle, deliveries] = items_of(entry) {
                let consumer = Some(bytes_of(consumer)).filter(|name| *name != RELEASED);
                // Do not compare delivery counts between a primary and its replica. When a consumer reads its pending entries again, the
                // counts rise only on the primary.
                let count = number_of(deliveries).filter(|_| terms.method != Method::Replication);
                self.groups.add(&[
                    &group,
                    bytes_of(id),
                    consumer.unwrap_or_default(),
                    &count.unwrap_or(0).to_le_bytes(),
                ]);
            }
        }
        id_after(entries).map(|id| Part::Pending(group, id))
    }

    /// Adds one element of a vector set to the digest. The first reply has the element's attributes. The second reply, if there is one, has
    /// its quantization, its bytes and its scales.
    fn take_vector(&mut self, (name, replies): (&Vec<u8>, &[Reply])) {
        self.value.add(&[name, bytes_of(&replies[0])]);
        if let Some([form, bytes, scales @ ..]) = replies.get(1).map(items_of) {
            self.value.add(&[name, bytes_of(form), bytes_of(bytes)]);
            for (index, scale) in scales.iter().enumerate() {
                (self.value).add_float(&[name, &index.to_le_bytes()], float_of(scale));
            }
        }
    }

    /// Adds a DUMP payload to the digest. For the value of a module, it hashes the decoded fields rather than the raw bytes, because one
    /// server may compress the fields while the other does not.
    fn take_payload(&mut self, payload: &[u8], has_numbers: bool) {
        let Ok(Value::Module(value)) = dump::read_unchecked(payload) else {
            let value = dump::open_of(Versions::Any, payload).unwrap_or(payload);
            return self.value.add(&[value]);
        };
        let mut index = 0u64;
        value.visit_fields(|bytes, is_string| {
            if is_string || has_numbers {
                index += 1;
                self.value.add(&[&index.to_le_bytes(), bytes]);
            }
        });
    }
}

fn bytes_of(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => bytes,
        _ => &[],
    }
}

fn float_of(reply: &Reply) -> f64 {
    text_of(reply).parse().unwrap_or(f64::NAN)
}

/// The hash of a reply, including all its nested elements.
fn hash_of(reply: &Reply) -> u128 {
    match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => hash(&[bytes]),
        Reply::Integer(number) => hash(&[number.to_string().as_bytes()]),
        _ => items_of(reply).iter().map(hash_of).fold(0, chain),
    }
}

fn chain(before: u128, next: u128) -> u128 {
    hash(&[&before.to_le_bytes(), &next.to_le_bytes()])
}

/// Hashes some named fields of a reply. The fields in `common` are always included. The fields in `exact` are included only if both servers
/// are EagleDB.
fn hash_of_fields(reply: &Reply, common: &[&str], exact: &[&str], terms: &Terms) -> u128 {
    let names = common.iter().chain(exact.iter().filter(|_| terms.is_exact));
    let hashes = names.map(|name| field_of(reply, name).map_or(0, hash_of));
    hashes.fold(0, chain)
}

/// Splits a reply of HSCAN or SSCAN into its cursor (`None` if the scan is complete) and its elements.
fn scanned(reply: &Reply) -> (Option<String>, &[Reply]) {
    match items_of(reply) {
        [cursor, words] => (
            Some(text_of(cursor)).filter(|cursor| cursor != "0"),
            items_of(words),
        ),
        _ => (None, &[]),
    }
}

/// Returns the first element of the last item in `page`, such as the ID of the last stream entry. Returns `None` if the page is not full,
/// which means that no page follows.
fn last_of(page: &[Reply]) -> Option<&Reply> {
    items_of(page.last().filter(|_| page.len() >= PAGE_ELEMENTS)?).first()
}

/// Returns the stream ID at which the next page begins: the last ID of this page plus one. The ID is computed here because Redis before 6.2
/// has no exclusive ranges.
fn id_after(page: &[Reply]) -> Option<String> {
    let id = text_of(last_of(page)?);
    let (ms, sequence) = id.split_once('-')?;
    let (ms, sequence): (u64, u64) = (ms.parse().ok()?, sequence.parse().ok()?);
    Some(match sequence.checked_add(1) {
        Some(next) => format!("{ms}-{next}"),
        None => format!("{}-0", ms.checked_add(1)?),
    })
}

/// The index or timestamp at which the next page begins.
fn position_after(page: &[Reply]) -> Option<u64> {
    let (last, end) = match last_of(page)? {
        Reply::Integer(number) => (*number as u64, i64::MAX as u64),
        other => (text_of(other).parse().ok()?, u64::MAX - 1),
    };
    (last != end && last < u64::MAX - 1).then(|| last + 1)
}
