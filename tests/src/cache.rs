//! A RESP3 client that keeps copies of strings until the server invalidates them, and that may subscribe too.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::{Client, Reply};

/// The options of CLIENT TRACKING for each mode.
pub const MODES: [&[&str]; 4] = [&[], &["BCAST"], &["OPTIN"], &["OPTOUT", "NOLOOP"]];

#[derive(Debug)]
pub struct Cache {
    client: Client,
    opts_in: bool,
    /// `None` for a key that does not exist.
    pub copies: BTreeMap<String, Option<String>>,
    /// How often all copies were dropped.
    pub flushes: usize,
    /// The channels whose subscriptions the server has confirmed, and not ended.
    pub channels: BTreeSet<String>,
    /// The channels on which a message has come.
    pub heard: BTreeSet<String>,
}

impl Cache {
    pub fn new(client: Client, mode: &[&str]) -> io::Result<Cache> {
        let mut cache = Cache {
            client,
            opts_in: mode.contains(&"OPTIN"),
            copies: BTreeMap::new(),
            flushes: 0,
            channels: BTreeSet::new(),
            heard: BTreeSet::new(),
        };
        for words in [
            vec!["HELLO", "3"],
            [&["CLIENT", "TRACKING", "ON"], mode].concat(),
        ] {
            if let Some(error) = cache.call(&words)?.error() {
                return Err(io::Error::other(error));
            }
        }
        Ok(cache)
    }

    /// Returns the reply, or the confirmation of a subscription, and acts on the messages before it.
    pub fn call(&mut self, words: &[&str]) -> io::Result<Reply> {
        self.client.send(words)?;
        loop {
            let message = match self.client.receive()? {
                Reply::Push(message) => message,
                reply => return Ok(reply),
            };
            match &*message[0].text() {
                "invalidate" if message[1].is_nil() => {
                    self.copies.clear();
                    self.flushes += 1;
                }
                "invalidate" => {
                    for key in message[1].items() {
                        self.copies.remove(&key.text());
                    }
                }
                "subscribe" | "ssubscribe" | "psubscribe" => {
                    self.channels.insert(message[1].text());
                    return Ok(Reply::Push(message));
                }
                "sunsubscribe" => _ = self.channels.remove(&message[1].text()),
                "message" | "smessage" | "pmessage" => {
                    _ = self.heard.insert(message[message.len() - 2].text())
                }
                _ => panic!("an unexpected message: {message:?}"),
            }
        }
    }

    /// Acts on the messages that have come.
    pub fn listen(&mut self) -> io::Result<()> {
        self.call(&["PING"]).map(drop)
    }

    /// Reads a key unless there is a copy. Returns the error if the server refuses.
    pub fn fetch(&mut self, key: &str) -> io::Result<Option<String>> {
        if self.copies.contains_key(key) {
            return Ok(None);
        }
        if self.opts_in
            && let Some(error) = self.call(&["CLIENT", "CACHING", "YES"])?.error()
        {
            return Ok(Some(error));
        }
        let reply = self.call(&["GET", key])?;
        if reply.error().is_none() {
            let copy = (!reply.is_nil()).then(|| reply.text());
            self.copies.insert(key.to_owned(), copy);
        }
        Ok(reply.error())
    }
}
