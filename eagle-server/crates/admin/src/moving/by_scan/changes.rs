//! The keys that change at a server that cannot be replicated, by client tracking or by keyspace events.

use crate::client::Client;
use crate::outcome::{Failure, fail, warn};
use crate::peer::{Info, Peer, items_of, part, strings_of};
use eagle_core::resp::Reply;
use std::collections::BTreeSet;
use std::io;

/// Commands that change many keys without naming them.
const SWEEPING: [&str; 3] = ["flushall", "flushdb", "swapdb"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// It names every key that is written, but not the key's database.
    Tracking,
    /// They name the keys of the classes that `notify-keyspace-events` has.
    Events,
}

/// Collects the names of changed keys. It never reconnects, as changes would be missed.
pub struct Changes<'a> {
    pub source: Source,
    peer: Peer<'a>,
    /// The keys that were reported and not taken yet.
    keys: BTreeSet<Vec<u8>>,
    is_flushed: bool,
    sweeps: [u64; SWEEPING.len()],
}

impl<'a> Changes<'a> {
    /// Begins to collect the changes at `old`.
    pub fn begin(old: &mut Peer<'a>) -> Result<Changes<'a>, Failure> {
        let sweeps = sweeps(old)?;
        let mut peer = old.another();
        let source = match peer.with(track)? {
            None => Source::Tracking,
            Some(refusal) => {
                peer.close();
                check_events(old, &refusal)?;
                if let Some(refusal) = peer.with(subscribe)? {
                    return fail(format!(
                        "{} refuses CLIENT TRACKING, and PSUBSCRIBE too: {refusal}",
                        old.address
                    ));
                }
                Source::Events
            }
        };
        Ok(Changes {
            source,
            peer,
            keys: BTreeSet::new(),
            is_flushed: false,
            sweeps,
        })
    }

    /// Reads the reports of all writes that were acknowledged before this call. Returns how many keys wait.
    pub fn collect(&mut self) -> Result<usize, Failure> {
        let (keys, is_flushed) = (&mut self.keys, &mut self.is_flushed);
        // `Peer::send` would replace an idle connection.
        let collected = self.peer.with(|client| {
            client.send_words(&["PING"])?;
            while note(client.receive()?, keys, is_flushed)? {}
            Ok(())
        });
        match collected {
            Err(failure) if !failure.is_interrupted() => {
                Err(failure
                    .and("That connection reports the changes, so some may have been missed."))
            }
            Ok(()) if self.is_flushed => self.swept("FLUSHALL or FLUSHDB"),
            other => other.map(|()| self.keys.len()),
        }
    }

    pub fn take(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.keys).into_iter().collect()
    }

    /// Fails if `old` has changed in a way that no report tells.
    pub fn check_complete(&mut self, old: &mut Peer<'_>) -> Result<(), Failure> {
        let now = sweeps(old)?;
        let before = std::mem::replace(&mut self.sweeps, now);
        // A command's call count has changed if the command was called, or if CONFIG RESETSTAT has set it to 0. Ignore the second case. If
        // the reset hides a call, the comparison of the two sides still finds the effect of that call.
        match (0..SWEEPING.len()).find(|at| ![0, before[*at]].contains(&self.sweeps[*at])) {
            Some(at) => self.swept(&SWEEPING[at].to_uppercase()),
            None => Ok(()),
        }
    }

    fn swept<T>(&self, command: &str) -> Result<T, Failure> {
        fail(format!(
            "a client has sent {command} to {}, which cannot be followed",
            self.peer.address
        ))
    }
}

/// How often each of [`SWEEPING`] has run, as far as the server tells.
fn sweeps(old: &mut Peer<'_>) -> Result<[u64; SWEEPING.len()], Failure> {
    let counts: Info = old.section("commandstats")?;
    let calls = |name| part(counts.text(&format!("cmdstat_{name}")), "calls");
    Ok(SWEEPING.map(|name| calls(name).parse().unwrap_or(0)))
}

/// Returns the server's refusal, if any.
fn refusal(client: &mut Client, words: &[&str]) -> io::Result<Option<String>> {
    Ok(match client.request(words)? {
        Reply::Error(text) => Some(text.escape_ascii().to_string()),
        _ => None,
    })
}

fn track(client: &mut Client) -> io::Result<Option<String>> {
    match refusal(client, &["HELLO", "3"])? {
        None => refusal(client, &["CLIENT", "TRACKING", "ON", "BCAST"]),
        refused => Ok(refused),
    }
}

fn subscribe(client: &mut Client) -> io::Result<Option<String>> {
    refusal(client, &["PSUBSCRIBE", "__key*@*__:*"])
}

/// Fails if the server is known to leave out events.
fn check_events(old: &mut Peer<'_>, tracking_refusal: &str) -> Result<(), Failure> {
    let address = old.address.clone();
    let start = format!(
        "{address} refuses CLIENT TRACKING ({tracking_refusal}), so keyspace events must report the changes"
    );
    match old.setting("notify-keyspace-events")? {
        Some(classes)
            if classes.contains(&b'A') && classes.iter().any(|class| b"KE".contains(class)) => {}
        Some(_) => return fail(format!("{start}. Set notify-keyspace-events to EA there")),
        None => warn(&format!(
            "{start}. Set notify-keyspace-events to EA there: this command cannot check that. Without it, the move fails \
             if a client writes."
        )),
    }
    Ok(())
}

/// Adds the keys of a report. Returns false for the reply to PING.
fn note(reply: Reply, keys: &mut BTreeSet<Vec<u8>>, is_flushed: &mut bool) -> io::Result<bool> {
    match &reply {
        Reply::Error(text) => return Err(io::Error::other(text.escape_ascii().to_string())),
        Reply::Push(items) => match &items[..] {
            [Reply::Bulk(kind), Reply::Null] if kind == b"invalidate" => *is_flushed = true,
            [Reply::Bulk(kind), named] if kind == b"invalidate" => {
                keys.extend(strings_of(named).map(<[u8]>::to_vec));
            }
            _ => {}
        },
        _ => match items_of(&reply) {
            [_, _, Reply::Bulk(channel), Reply::Bulk(message)] => {
                keys.extend(key_of_event(channel, message).map(<[u8]>::to_vec));
            }
            _ => return Ok(false),
        },
    }
    Ok(true)
}

/// `None` for an event that is no change.
fn key_of_event<'e>(channel: &'e [u8], message: &'e [u8]) -> Option<&'e [u8]> {
    let rest = &channel[memchr::memmem::find(channel, b"__:")? + 3..];
    let (event, key) = match channel.starts_with(b"__keyevent") {
        true => (rest, message),
        false => (message, rest),
    };
    (event != b"keymiss").then_some(key)
}
