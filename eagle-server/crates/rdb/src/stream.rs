//! Streams.
//!
//! ```text
//! nodes: count, (string with 16 bytes: ms, seq of the node, big-endian; string with a listpack)
//! entries . last ms, seq . since 2: first ms, seq; highest deleted ms, seq; entries ever added
//! groups: count, (name; last ms, seq; since 2: entries read, 2^64-1 if not known;
//!         pendings: count, (16 bytes id; u64 delivery; deliveries);
//!         consumers: count, (name; u64 seen; since 3: u64 active; pendings: count, 16 bytes id each))
//!
//! listpack: entries, deleted, names, name ..., 0, then for each entry:
//!           flags (1 deleted, 2 same names); ms, seq less the node's; unless the names are the same, their number;
//!           values, or names and values; number of elements of the entry
//! ```

use std::borrow::Cow;
use std::collections::HashMap;

use eagle_core::store::{
    ConsumerImage, GroupImage, NodeImage, PendingImage, StreamId, StreamImage, StreamNode,
    StreamRef,
};

use super::cursor::Cursor;
use super::element::Element;
use super::string::{self, Compression};
use super::value::{STREAM, STREAM_2, STREAM_3};
use super::{DecodeError, integer, length, listpack, producers};
use crate::pieces::StreamPart;

const DELETED: i64 = 1;
const SAME_NAMES: i64 = 2;

/// The consumer index of a pending entry that has no consumer yet.
const NOBODY: usize = usize::MAX;

/// Versions of the encoding, each with its own type byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// Redis 5.0.
    First,
    /// Redis 7.0: adds the first ID, the highest deleted ID and the number of entries ever added.
    Second,
    /// Redis 7.2: adds when each consumer was last active.
    Third,
}

/// Appends a part of a stream. The number of nodes comes before all parts.
pub(super) fn write_part(
    out: &mut Vec<u8>,
    stream: &StreamRef<'_>,
    part: StreamPart<'_, '_>,
    form: Form,
    compression: Compression,
) {
    match part {
        StreamPart::Node(node) => {
            string::write(out, &node.id().to_be_bytes(), Compression::Off);
            string::write(out, &packed(node), compression);
        }
        StreamPart::Ids => {
            length::write(out, stream.len());
            for id in [stream.last_id(), stream.first_id(), stream.max_deleted_id()] {
                write_id(out, id);
            }
            length::write(out, stream.entries_added());
            length::write(out, stream.group_count());
        }
        StreamPart::Group(group) => {
            string::write(out, group.name(), compression);
            write_id(out, group.last_id());
            length::write(out, group.entries_read().unwrap_or(u64::MAX));
            length::write(out, group.pending_len());
        }
        StreamPart::Pending(pending) => {
            out.extend_from_slice(&pending.id.to_be_bytes());
            out.extend_from_slice(&pending.delivered_ms.to_le_bytes());
            length::write(out, pending.deliveries);
        }
        StreamPart::Consumers(count) => length::write(out, count),
        StreamPart::Consumer(_, consumer) => {
            string::write(out, consumer.name(), compression);
            out.extend_from_slice(&consumer.seen_ms().to_le_bytes());
            if form >= Form::Third {
                // -1: never.
                let active_ms = consumer.active_ms().unwrap_or(u64::MAX);
                out.extend_from_slice(&active_ms.to_le_bytes());
            }
            length::write(out, consumer.pending_len());
        }
        StreamPart::Owned(_, pending) => out.extend_from_slice(&pending.id.to_be_bytes()),
        StreamPart::Producers(all, part) => producers::write_part(out, all, part, compression),
    }
}

fn write_id(out: &mut Vec<u8>, id: StreamId) {
    length::write(out, id.ms);
    length::write(out, id.seq);
}

/// The listpack of a node.
fn packed(node: &StreamNode<'_>) -> Vec<u8> {
    let mut out = listpack::ListpackWriter::default();
    let (live, deleted) = node.counts();
    let names: Vec<&[u8]> = node.names().collect();
    push(&mut out, live.into());
    push(&mut out, deleted.into());
    push(&mut out, names.len() as i64);
    names.iter().for_each(|name| out.push(name));
    push(&mut out, 0);
    let first = node.id();
    for entry in node.entries() {
        let fields = entry.fields.len() as i64;
        let mut flags = if entry.deleted { DELETED } else { 0 };
        flags |= if entry.same_names { SAME_NAMES } else { 0 };
        push(&mut out, flags);
        push(&mut out, entry.id.ms.wrapping_sub(first.ms) as i64);
        push(&mut out, entry.id.seq.wrapping_sub(first.seq) as i64);
        let mut elements = 3 + fields;
        if !entry.same_names {
            push(&mut out, fields);
            elements += 1 + fields;
        }
        let mut push_text = |text: &[u8]| match entry.deleted {
            true => out.push(&eagle_core::store::blanked(text)),
            false => out.push(text),
        };
        for (name, value) in entry.fields {
            if !entry.same_names {
                push_text(name);
            }
            push_text(value);
        }
        push(&mut out, elements);
    }
    out.finish()
}

fn push(out: &mut listpack::ListpackWriter, value: i64) {
    out.push(itoa::Buffer::new().format(value).as_bytes());
}

pub(super) const UNORDERED: DecodeError = DecodeError::Corrupt("stream entries out of order");

impl Form {
    /// The version that a type byte means, if it is that of a stream.
    pub fn of(kind: u8) -> Option<Form> {
        match kind {
            STREAM => Some(Form::First),
            STREAM_2 => Some(Form::Second),
            STREAM_3 => Some(Form::Third),
            _ => None,
        }
    }
}

/// Which entries of a node are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Entries {
    All,
    Live,
}

/// Reads a stream. If only deleted entries are out of order, it is read without them.
pub fn read(cursor: &mut Cursor<'_>, form: Form) -> Result<StreamImage, DecodeError> {
    let start = cursor.clone();
    let (image, told) = read_told(cursor, form)?;
    if told == image.len() {
        return Ok(image);
    }
    *cursor = start;
    Err(DecodeError::Corrupt(
        "stream of another length than it says",
    ))
}

/// Like `read`, for a stream in a file, whose stated length may be wrong: the first Redis versions with streams
/// miscounted when trimming, and later versions keep that length.
pub fn read_counting(cursor: &mut Cursor<'_>, form: Form) -> Result<StreamImage, DecodeError> {
    read_told(cursor, form).map(|(image, _)| image)
}

/// Reads a stream, and also returns the length that it states.
fn read_told(cursor: &mut Cursor<'_>, form: Form) -> Result<(StreamImage, u64), DecodeError> {
    let start = cursor.clone();
    match read_entries(cursor, form, Entries::All) {
        Err(UNORDERED) => {
            *cursor = start;
            read_entries(cursor, form, Entries::Live)
        }
        read => read,
    }
}

fn read_entries(
    cursor: &mut Cursor<'_>,
    form: Form,
    wanted: Entries,
) -> Result<(StreamImage, u64), DecodeError> {
    /// The shortest node: its ID with a length, and a string.
    const NODE_BYTES_MIN: usize = 17 + 1;
    /// The shortest group: a name and five numbers.
    const GROUP_BYTES_MIN: usize = 6;
    let mut image = StreamImage::default();
    let mut seen = SeenNodes::default();
    for _ in 0..length::read_count(cursor, NODE_BYTES_MIN)? {
        image
            .nodes
            .extend(read_next_node(cursor, wanted, &mut seen)?);
    }
    let told = read_ids(cursor, form, &seen, &mut image)?;
    let mut names = HashMap::new();
    for _ in 0..length::read_count(cursor, GROUP_BYTES_MIN)? {
        let group = read_group(cursor, form, &image, seen.len)?;
        if names.insert(group.name.clone(), ()).is_some() {
            return Err(DecodeError::Corrupt("stream with a group twice"));
        }
        image.groups.push(group);
    }
    Ok((image, told))
}

/// What is known from the nodes that have been read.
#[derive(Default)]
pub(super) struct SeenNodes {
    /// The last entry, and the first one that is not deleted.
    last: Option<StreamId>,
    first: Option<StreamId>,
    /// The number of entries that are not deleted.
    pub(super) len: u64,
}

/// Reads a node. `None` if it has no wanted entry. If the input is incomplete, `seen` is unchanged.
pub(super) fn read_next_node(
    cursor: &mut Cursor<'_>,
    wanted: Entries,
    seen: &mut SeenNodes,
) -> Result<Option<NodeImage>, DecodeError> {
    let id = <[u8; 16]>::try_from(&*string::read(cursor)?)
        .map_err(|_| DecodeError::Corrupt("stream node with an id of another size"))?;
    let blob = string::read(cursor)?;
    let (id, before) = (StreamId::from_be_bytes(id), seen.last);
    let node = read_node(id, &blob, wanted, &mut seen.last, &mut seen.first)?;
    seen.len += node.live();
    Ok((seen.last != before).then_some(node))
}

/// Reads the IDs and counters that follow the nodes into `image`. Returns the length that the stream states.
pub(super) fn read_ids(
    cursor: &mut Cursor<'_>,
    form: Form,
    seen: &SeenNodes,
    image: &mut StreamImage,
) -> Result<u64, DecodeError> {
    let told = length::read_number(cursor)?;
    image.last_id = read_id(cursor)?;
    if seen.last.is_some_and(|last| last > image.last_id) {
        return Err(UNORDERED);
    }
    if form >= Form::Second {
        image.first_id = read_id(cursor)?;
        image.max_deleted_id = read_id(cursor)?;
        image.entries_added = length::read_number(cursor)?;
    } else {
        image.first_id = seen.first.unwrap_or_default();
        image.entries_added = told.max(seen.len);
    }
    Ok(told)
}

fn read_id(cursor: &mut Cursor<'_>) -> Result<StreamId, DecodeError> {
    Ok(StreamId::new(
        length::read_number(cursor)?,
        length::read_number(cursor)?,
    ))
}

/// Decodes a node. `after` is the last entry read so far, `first` the first one that is not deleted.
fn read_node(
    id: StreamId,
    blob: &[u8],
    wanted: Entries,
    after: &mut Option<StreamId>,
    first: &mut Option<StreamId>,
) -> Result<NodeImage, DecodeError> {
    let mut elements = Elements(listpack::elements(blob)?.uncounted());
    let (live, deleted) = (elements.int()?, elements.int()?);
    let names = elements.strings()?;
    if elements.int()? != 0 {
        return Err(DecodeError::Corrupt(
            "stream node without the end of its names",
        ));
    }
    let mut node = NodeImage::new(id, names.iter().map(AsRef::as_ref));
    let (mut live_found, mut deleted_found) = (0, 0);
    while let Some(flags) = elements.next_int()? {
        let (ms, seq) = (elements.int()? as u64, elements.int()? as u64);
        let entry = StreamId::new(id.ms.wrapping_add(ms), id.seq.wrapping_add(seq));
        let is_deleted = flags & DELETED != 0;
        let is_wanted = !is_deleted || wanted == Entries::All;
        if is_wanted && (entry < id || after.is_some_and(|after| entry <= after)) {
            return Err(UNORDERED);
        }
        let same_names = flags & SAME_NAMES != 0;
        let mut fields: Vec<Cow<'_, [u8]>> = Vec::new();
        let mut expected = 3;
        if same_names {
            for name in &names {
                fields.push(Cow::Borrowed(name));
                fields.push(elements.text()?);
                expected += 1;
            }
        } else {
            let count = elements.int()?;
            expected += 1;
            for _ in 0..count {
                fields.push(elements.text()?);
                fields.push(elements.text()?);
                expected += 2;
            }
        }
        if elements.int()? != expected {
            return Err(DecodeError::Corrupt(
                "stream entry of another length than it says",
            ));
        }
        *if is_deleted {
            &mut deleted_found
        } else {
            &mut live_found
        } += 1;
        if !is_wanted {
            continue;
        }
        let slices: Vec<&[u8]> = fields.iter().map(AsRef::as_ref).collect();
        node.push(entry, &slices, same_names, is_deleted);
        *after = Some(entry);
        if !is_deleted && first.is_none() {
            *first = Some(entry);
        }
    }
    if (live, deleted) != (live_found, deleted_found) {
        return Err(DecodeError::Corrupt(
            "stream node with other entries than it says",
        ));
    }
    if live_found + deleted_found == 0 {
        return Err(DecodeError::Corrupt("stream node without entries"));
    }
    Ok(node)
}

/// The elements of a node's listpack.
struct Elements<'a>(listpack::Elements<'a>);

impl<'a> Elements<'a> {
    fn element(&mut self) -> Result<Element<'a>, DecodeError> {
        self.0
            .next()
            .unwrap_or(Err(DecodeError::Corrupt("stream node ends too early")))
    }

    fn text(&mut self) -> Result<Cow<'a, [u8]>, DecodeError> {
        self.element().map(Element::text)
    }

    fn int(&mut self) -> Result<i64, DecodeError> {
        int_of(self.element()?)
    }

    /// The next integer, or `None` at the end.
    fn next_int(&mut self) -> Result<Option<i64>, DecodeError> {
        self.0.next().transpose()?.map(int_of).transpose()
    }

    /// Reads a count and that many strings.
    fn strings(&mut self) -> Result<Vec<Cow<'a, [u8]>>, DecodeError> {
        let count = self.int()?;
        if count < 0 {
            return Err(DecodeError::Corrupt("stream node with a negative count"));
        }
        // Grows as strings are read, as the count may be wrong.
        let mut all = Vec::new();
        for _ in 0..count {
            all.push(self.text()?);
        }
        Ok(all)
    }
}

fn int_of(element: Element<'_>) -> Result<i64, DecodeError> {
    match element {
        Element::Int(value) => Ok(value),
        Element::Bytes(text) => {
            integer::canonical(text).ok_or(DecodeError::Corrupt("stream node without a number"))
        }
    }
}

fn read_group(
    cursor: &mut Cursor<'_>,
    form: Form,
    stream: &StreamImage,
    len: u64,
) -> Result<GroupImage, DecodeError> {
    const PENDING_BYTES_MIN: usize = 16 + 8 + 1;
    const CONSUMER_BYTES_MIN: usize = 1 + 8 + 1;
    let mut group = read_group_head(cursor, form, stream, len)?;
    let mut index = HashMap::new();
    for at in 0..length::read_count(cursor, PENDING_BYTES_MIN)? {
        let pending = read_pending(cursor)?;
        if group
            .pendings
            .last()
            .is_some_and(|last| last.id >= pending.id)
        {
            return Err(DecodeError::Corrupt("pendings of a group out of order"));
        }
        index.insert(pending.id, at);
        group.pendings.push(pending);
    }
    let mut names = HashMap::new();
    for number in 0..length::read_count(cursor, CONSUMER_BYTES_MIN)? {
        let consumer = read_consumer(cursor, form)?;
        for _ in 0..length::read_count(cursor, 16)? {
            let id = StreamId::from_be_bytes(cursor.array()?);
            let Some(&at) = index.get(&id) else {
                return Err(DecodeError::Corrupt("pending that its group does not have"));
            };
            let owner = &mut group.pendings[at].consumer;
            if *owner != NOBODY {
                return Err(DecodeError::Corrupt("pending of two consumers"));
            }
            *owner = number;
        }
        if names.insert(consumer.name.clone(), ()).is_some() {
            return Err(DecodeError::Corrupt("Duplicate stream consumer detected"));
        }
        group.consumers.push(consumer);
    }
    if group
        .pendings
        .iter()
        .any(|pending| pending.consumer == NOBODY)
    {
        return Err(DecodeError::Corrupt("pending of no consumer"));
    }
    Ok(group)
}

/// Reads a group up to its pending entries. `len` is the length of the stream.
pub(super) fn read_group_head(
    cursor: &mut Cursor<'_>,
    form: Form,
    stream: &StreamImage,
    len: u64,
) -> Result<GroupImage, DecodeError> {
    let name = string::read(cursor)?.into_owned();
    let last_id = read_id(cursor)?;
    let entries_read = match form {
        Form::First => entries_up_to(stream, len, last_id),
        _ => Some(length::read_number(cursor)?).filter(|&read| read != u64::MAX),
    };
    Ok(GroupImage {
        name,
        last_id,
        entries_read,
        ..GroupImage::default()
    })
}

/// Reads a pending entry of a group. Its consumer comes later.
pub(super) fn read_pending(cursor: &mut Cursor<'_>) -> Result<PendingImage, DecodeError> {
    Ok(PendingImage {
        id: StreamId::from_be_bytes(cursor.array()?),
        delivered_ms: u64::from_le_bytes(cursor.array()?),
        deliveries: length::read_number(cursor)?,
        consumer: NOBODY,
    })
}

/// Reads a consumer up to its pending entries.
pub(super) fn read_consumer(
    cursor: &mut Cursor<'_>,
    form: Form,
) -> Result<ConsumerImage, DecodeError> {
    let name = string::read(cursor)?.into_owned();
    let seen_ms = u64::from_le_bytes(cursor.array()?);
    let active_ms = match form >= Form::Third {
        // -1: never.
        true => u64::try_from(i64::from_le_bytes(cursor.array()?)).ok(),
        false => Some(seen_ms),
    };
    Ok(ConsumerImage {
        name,
        seen_ms,
        active_ms,
    })
}

/// Derives a group's `entries-read` for the first form, which does not store it: the number of entries added up to `id`
/// in a stream of `len` entries. `None` if it cannot be derived.
fn entries_up_to(stream: &StreamImage, len: u64, id: StreamId) -> Option<u64> {
    let added = stream.entries_added;
    match () {
        () if added == 0 => Some(0),
        () if id == stream.last_id || len == 0 && id < stream.last_id => Some(added),
        () if id > stream.last_id => None,
        () if id < stream.first_id => Some(added - len),
        () if id == stream.first_id => Some(added - len + 1),
        () => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node_blob(first_flags: i64, expected: i64) -> Vec<u8> {
        let mut out = listpack::ListpackWriter::default();
        for value in [1, 0, 1] {
            push(&mut out, value);
        }
        out.push(b"name");
        for value in [0, first_flags, 0, 0] {
            push(&mut out, value);
        }
        out.push(b"value");
        push(&mut out, expected);
        out.finish()
    }

    fn stream_bytes(blob: &[u8], entries: u64) -> Vec<u8> {
        let mut out = Vec::new();
        length::write(&mut out, 1);
        string::write(
            &mut out,
            &StreamId::new(5, 1).to_be_bytes(),
            Compression::Off,
        );
        string::write(&mut out, blob, Compression::Off);
        length::write(&mut out, entries);
        write_id(&mut out, StreamId::new(5, 1));
        out
    }

    #[test]
    fn a_stream_of_the_first_form_is_completed() {
        let mut bytes = stream_bytes(&node_blob(SAME_NAMES, 4), 1);
        // One group with one consumer, to which the entry was delivered.
        length::write(&mut bytes, 1);
        string::write(&mut bytes, b"group", Compression::Off);
        write_id(&mut bytes, StreamId::new(5, 1));
        length::write(&mut bytes, 1);
        bytes.extend_from_slice(&StreamId::new(5, 1).to_be_bytes());
        bytes.extend_from_slice(&77u64.to_le_bytes());
        length::write(&mut bytes, 3);
        length::write(&mut bytes, 1);
        string::write(&mut bytes, b"consumer", Compression::Off);
        bytes.extend_from_slice(&88u64.to_le_bytes());
        length::write(&mut bytes, 1);
        bytes.extend_from_slice(&StreamId::new(5, 1).to_be_bytes());
        let image = read(&mut Cursor::new(&bytes), Form::First).unwrap();
        assert_eq!((image.len(), image.entries_added), (1, 1));
        assert_eq!(image.first_id, StreamId::new(5, 1));
        let group = &image.groups[0];
        assert_eq!(group.entries_read, Some(1));
        assert_eq!(group.pendings[0].deliveries, 3);
        assert_eq!(group.consumers[0].seen_ms, 88);
        for cut in 0..bytes.len() {
            assert!(read(&mut Cursor::new(&bytes[..cut]), Form::First).is_err());
        }
    }

    #[test]
    fn a_node_is_read_whatever_count_its_head_announces() {
        let mut blob = node_blob(SAME_NAMES, 4);
        blob[4] ^= 1;
        assert!(
            listpack::elements(&blob)
                .unwrap()
                .any(|element| element.is_err())
        );
        let mut bytes = stream_bytes(&blob, 1);
        length::write(&mut bytes, 0);
        let image = read(&mut Cursor::new(&bytes), Form::First).unwrap();
        assert_eq!(image.len(), 1);
    }

    #[test]
    fn entries_that_contradict_themselves_are_refused() {
        for (blob, entries) in [
            (node_blob(SAME_NAMES, 5), 1),
            (node_blob(SAME_NAMES | DELETED, 4), 0),
            (node_blob(0, 4), 1),
            (node_blob(SAME_NAMES, 4), 2),
        ] {
            let mut bytes = stream_bytes(&blob, entries);
            length::write(&mut bytes, 0);
            assert!(read(&mut Cursor::new(&bytes), Form::First).is_err());
        }
    }
}
