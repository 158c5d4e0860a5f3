//! The events of hashes with the names of their fields, on the four kinds of `__subkey` channels.
//!
//! A list of fields reads `length:name,length:name`. These events go only to clients of the node that has the key.

use super::{PublishGuard, Receipt};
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
    /// Gives `send` each channel and message, for clients that call the key `key`.
    fn messages(&self, key: &[u8], mut send: impl FnMut(Vec<u8>, &[u8])) {
        let counted = |bytes: &[u8]| [format!("{}:", bytes.len()).as_bytes(), bytes].concat();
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

impl PublishGuard<'_> {
    /// Publishes an event of fields. A client in a namespace gets it only for a key of that namespace, without the prefix.
    pub(crate) fn publish_field_event(&self, event: &FieldEvent, to: Receipt<'_>) {
        for (prefix, key) in [(&b""[..], &*event.key)]
            .into_iter()
            .chain(parted(&event.key))
        {
            let hears = |client: &ClientInfo| {
                let namespace = client.subscriptions.event_scope().namespace;
                namespace.map_or(&b""[..], |own| own.prefix()) == prefix
            };
            event.messages(key, |channel, payload| {
                self.publish_among(&[prefix, &channel].concat(), payload, hears, to);
            });
        }
    }
}
