//! The events of hashes with the names of their fields, on the four kinds of `__subkey` channels.
//!
//! A list of fields reads `length:name,length:name`. These events reach the same clients as [those of keys](super::events).

use super::{EventSource, PublishGuard, Receipt};
use crate::session::ClientInfo;
use eagle_base::config::special::EventClasses;
use eagle_cluster::parted;

/// What has happened to some fields of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldEvent {
    pub db: u8,
    pub name: &'static str,
    pub key: Box<[u8]>,
    pub fields: Vec<Box<[u8]>>,
    /// The kinds of channels that were configured when it happened.
    pub wanted: EventClasses,
}

impl FieldEvent {
    /// Gives `send` each channel and message.
    fn messages(&self, mut send: impl FnMut(Vec<u8>, &[u8])) {
        let key = &*self.key;
        let channel = |kind: &str, rest: &[&[u8]]| {
            [
                format!("__{kind}@{}__:", self.db).as_bytes(),
                &rest.concat(),
            ]
            .concat()
        };
        let list = Vec::from_iter(self.fields.iter().map(|field| counted(field))).join(&b',');
        let name = self.name.as_bytes();
        if self.wanted.has(EventClasses::SUBKEYSPACE) {
            send(
                channel("subkeyspace", &[key]),
                &[name, b"|", &list].concat(),
            );
        }
        if self.wanted.has(EventClasses::SUBKEYEVENT) {
            send(
                channel("subkeyevent", &[name]),
                &[&counted(key)[..], b"|", &list].concat(),
            );
        }
        // A newline separates the key from the field, so a key with one would be ambiguous.
        if self.wanted.has(EventClasses::SUBKEYSPACE_ITEM) && !key.contains(&b'\n') {
            for field in &self.fields {
                send(channel("subkeyspaceitem", &[key, b"\n", field]), name);
            }
        }
        if self.wanted.has(EventClasses::SUBKEYSPACE_EVENT) {
            send(channel("subkeyspaceevent", &[name, b"|", key]), &list);
        }
    }
}

fn counted(bytes: &[u8]) -> Vec<u8> {
    [format!("{}:", bytes.len()).as_bytes(), bytes].concat()
}

/// Splits `bytes` behind the first `mark`.
fn split_behind(bytes: &[u8], mark: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == mark)?;
    Some(bytes.split_at(at + 1))
}

/// If the key of an event is in a namespace, returns that namespace's prefix, and the channel and the message without it in the key.
fn in_namespace<'m>(channel: &'m [u8], payload: &'m [u8]) -> Option<(&'m [u8], Vec<u8>, Vec<u8>)> {
    let (head, rest) = split_behind(channel, b':')?;
    let (before_key, from_key) = match split_behind(head, b'@')?.0 {
        b"__subkeyspace@" | b"__subkeyspaceitem@" => (&b""[..], rest),
        b"__subkeyspaceevent@" => split_behind(rest, b'|')?,
        b"__subkeyevent@" => {
            let (len, rest) = split_behind(payload, b':')?;
            let len = str::from_utf8(len.strip_suffix(b":")?).ok()?.parse().ok()?;
            let (key, fields) = rest.split_at_checked(len)?;
            let (prefix, key) = parted(key)?;
            return Some((prefix, channel.to_vec(), [&counted(key), fields].concat()));
        }
        _ => return None,
    };
    let (prefix, from_key) = parted(from_key)?;
    Some((
        prefix,
        [head, before_key, from_key].concat(),
        payload.to_vec(),
    ))
}

impl PublishGuard<'_> {
    /// Publishes an event of fields, on each of its channels.
    pub(crate) fn publish_field_event(
        &self,
        event: &FieldEvent,
        source: EventSource,
        to: Receipt<'_>,
    ) {
        event
            .messages(|channel, payload| self.publish_field_message(&channel, payload, source, to));
    }

    /// Publishes one message of an event of fields. A client in a namespace gets it only for a key of that namespace, without the prefix.
    pub(crate) fn publish_field_message(
        &self,
        channel: &[u8],
        payload: &[u8],
        source: EventSource,
        to: Receipt<'_>,
    ) {
        let hears = |client: &ClientInfo, prefix: &[u8]| source.reaches(client, prefix);
        self.publish_among(channel, payload, |client| hears(client, b""), to);
        if let Some((prefix, channel, payload)) = in_namespace(channel, payload) {
            let kept = [prefix, &channel].concat();
            self.publish_among(&kept, &payload, |client| hears(client, prefix), to);
        }
    }
}
