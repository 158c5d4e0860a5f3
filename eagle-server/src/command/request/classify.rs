//! The effect of a command in a replication stream, for the administrative commands that read archives.

use super::keys;
use super::spec::{Categories, Flags, Traits};
use super::table::{Lookup, table};
use eagle_admin::Effect;

/// Adds the positions of the command's keys to `positions`.
pub(crate) fn classify(argv: &[&[u8]], positions: &mut Vec<usize>) -> Effect {
    let entry = match table().lookup_written(argv) {
        Lookup::Found(entry) if entry.command.accepts(argv.len()) => entry,
        _ => return Effect::Unknown,
    };
    if !entry.has(Flags::WRITE) || entry.has(Flags::ADMIN) {
        return Effect::None;
    }
    positions.extend(keys::find(entry, argv).iter().map(|key| key.position));
    if !positions.is_empty() {
        Effect::Keys
    } else if entry.is(Traits::SEARCHES) {
        Effect::Indexes
    } else if entry.command.family.has(Categories::SCRIPTING) {
        Effect::Functions
    } else {
        Effect::Flush
    }
}
