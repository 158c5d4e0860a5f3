//! The connections of the [relay](super::relay), one to each node that it listens to, and the task that opens them.

use super::Dialect;
use super::connect::{connect, say_some};
use super::forwarded_request::encode;
use super::relay::{Address, Host, Relay, Subject};
use bytes::BytesMut;
use eagle_core::resp::{Protocol, Reply, ReplyLimits, ReplyScanner, ReplyStep};
use eagle_tls::Stream;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How often to check the channels, if there are any.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// After this silence, send the owner a PING.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How long to keep a connection without subscriptions.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);
const READ_BYTES: usize = 16 * 1024;

impl Relay {
    /// Runs the relay, forever. Call it once, inside a `LocalSet`.
    pub async fn serve(self: Arc<Relay>, host: Rc<dyn Host>) {
        let mut feeds: BTreeMap<Address, tokio::task::JoinHandle<()>> = BTreeMap::new();
        loop {
            let idle = self.channels.lock().is_empty() && host.events().is_none();
            if idle {
                self.changed.notified().await;
            } else {
                let _ = timeout(LOOK_EVERY, self.changed.notified()).await;
            }
            let lost = self.look_at_all(&*host);
            for name in lost {
                host.lost(&name);
            }
            feeds.retain(|_, feed| !feed.is_finished());
            for address in self.addresses() {
                feeds.entry(address.clone()).or_insert_with(|| {
                    let feed = Feed::new(self.clone(), host.clone(), address);
                    tokio::task::spawn_local(feed.run())
                });
            }
            self.assigned.notify_waiters();
        }
    }
}

/// The connection to one owner.
pub(super) struct Feed {
    relay: Arc<Relay>,
    host: Rc<dyn Host>,
    pub(super) address: Address,
    /// Channels for which the subscription was sent.
    asked: BTreeSet<Subject>,
    /// Requests without a reply: the channel, and whether the subscription is to begin or to end.
    pub(super) pending: VecDeque<(Subject, bool)>,
    pub(super) output: BytesMut,
}

impl Feed {
    pub(super) fn new(relay: Arc<Relay>, host: Rc<dyn Host>, address: Address) -> Feed {
        Feed {
            relay,
            host,
            address,
            asked: BTreeSet::new(),
            pending: VecDeque::new(),
            output: BytesMut::new(),
        }
    }

    async fn run(mut self) {
        let (host, port) = (self.address.0.clone(), self.address.1);
        let until = Instant::now() + self.host.time_max();
        let login = self.host.login();
        // Only RESP3 pushes invalidation messages on the tracking connection itself.
        let dialect = Dialect {
            protocol: Protocol::Resp3,
            ..Dialect::default()
        };
        let connecting = connect(&host, port, dialect, &login);
        let why = match timeout_at(until, connecting).await {
            Ok(Ok(connected)) => self.serve(connected.client.stream).await,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the node did not accept a connection in time".to_owned(),
        };
        for name in self.relay.of(&self.address) {
            let was_live = matches!(name, Subject::Changes(_)) && self.relay.is_settled(&name);
            self.relay.reopen(&name, &self.address, &why);
            if was_live {
                // Invalidations may have been missed, so any key may have changed.
                self.host.changed(None);
            }
        }
        // Wait a little before the next attempt, as the node may refuse connections.
        sleep(LOOK_EVERY / 2).await;
        self.relay.changed.notify_one();
    }

    /// Subscribes and receives until the connection ends. Returns why it did.
    async fn serve(&mut self, stream: Stream) -> String {
        let (is_tls, mut must_flush) = (stream.is_tls(), false);
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut input = BytesMut::new();
        let mut scanner = ReplyScanner::new();
        let (mut heard_at, mut used_at, mut pinged) = (Instant::now(), Instant::now(), false);
        let relay = self.relay.clone();
        loop {
            let assigned = relay.assigned.notified();
            self.follow();
            if !self.asked.is_empty() || !self.pending.is_empty() {
                used_at = Instant::now();
            } else if used_at.elapsed() > IDLE_TIME_MAX {
                return "not used any more".to_owned();
            }
            if heard_at.elapsed() > SILENCE_MAX && !std::mem::replace(&mut pinged, true) {
                self.output.extend_from_slice(&encode(&[b"PING"]));
            } else if heard_at.elapsed() > SILENCE_MAX + self.host.time_max() {
                return "no answer in time".to_owned();
            }
            input.reserve(READ_BYTES);
            tokio::select! {
                count = reader.read_buf(&mut input) => match count {
                    Ok(0) => return "the node closed the connection".to_owned(),
                    Ok(_) => {
                        (heard_at, pinged) = (Instant::now(), false);
                        if let Err(why) = self.take(&mut input, &mut scanner) {
                            return why;
                        }
                    }
                    Err(error) => return error.to_string(),
                },
                count = say_some(&mut writer, &mut self.output), if must_flush || !self.output.is_empty() => match count {
                    Ok(count) => must_flush = is_tls && count > 0,
                    Err(error) => return error.to_string(),
                },
                () = assigned => {}
                () = sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Subscribes to channels newly assigned to this owner, and unsubscribes from those no longer assigned.
    pub(super) fn follow(&mut self) {
        // Since the last check, a channel may have been dropped or moved to another owner, and then assigned to this
        // owner again. The channel is then unconfirmed although its subscription was answered. Subscribe again, as the
        // owner may have ended the subscription meanwhile.
        let mut unanswered = self.relay.unconfirmed(&self.address);
        for (name, _) in &self.pending {
            unanswered.remove(name);
        }
        for name in &unanswered {
            self.asked.remove(name);
        }
        let wanted = self.relay.of(&self.address);
        for name in wanted.difference(&self.asked) {
            self.output.extend_from_slice(&name.request(true));
            self.pending.push_back((name.clone(), true));
        }
        for name in self.asked.difference(&wanted) {
            self.output.extend_from_slice(&name.request(false));
            self.pending.push_back((name.clone(), false));
        }
        self.asked = wanted;
    }

    fn take(&mut self, input: &mut BytesMut, scanner: &mut ReplyScanner) -> Result<(), String> {
        let limits = ReplyLimits::default();
        loop {
            match scanner
                .next(input, &limits)
                .map_err(|error| error.to_string())?
            {
                ReplyStep::Incomplete { need_hint } => {
                    input.reserve(need_hint);
                    return Ok(());
                }
                ReplyStep::Whole { len } => {
                    let bytes = input.split_to(len);
                    let reply = Reply::parse(&bytes, &limits).map_err(|error| error.to_string())?;
                    if let Some((reply, _)) = reply {
                        self.hear(reply)?;
                    }
                }
            }
        }
    }

    pub(super) fn hear(&mut self, reply: Reply) -> Result<(), String> {
        const NONSENSE: &str = "the node sent an unexpected reply";
        let words = match reply {
            Reply::Error(text) => {
                let text = String::from_utf8_lossy(&text).into_owned();
                let (name, begins) = self.pending.pop_front().ok_or_else(|| text.clone())?;
                if begins {
                    self.asked.remove(&name);
                    self.relay.reopen(&name, &self.address, &text);
                }
                return Ok(());
            }
            Reply::Simple(text) if text == b"PONG" => return Ok(()),
            Reply::Simple(_) => {
                return match self.pending.pop_front() {
                    Some((subject @ Subject::Changes(_), begins)) => {
                        // Not if a later request ends the subscription again.
                        if begins && !self.pending.iter().any(|(later, _)| *later == subject) {
                            // In this order, the clients that wait for the feed are spared the flush.
                            self.host.changed(None);
                            self.relay.confirm(&subject, &self.address);
                        }
                        Ok(())
                    }
                    _ => Err(NONSENSE.to_owned()),
                };
            }
            Reply::Array(words) | Reply::Push(words) => words,
            _ => return Err(NONSENSE.to_owned()),
        };
        let word = |index: usize| match words.get(index) {
            Some(Reply::Bulk(word)) => Some(&word[..]),
            _ => None,
        };
        if word(0) == Some(b"invalidate") {
            let keys = match words.get(1) {
                Some(Reply::Array(keys)) => keys.iter().filter_map(|key| match key {
                    Reply::Bulk(key) => Some(&key[..]),
                    _ => None,
                }),
                _ => {
                    self.host.changed(None);
                    return Ok(());
                }
            };
            self.host.changed(Some(&keys.collect::<Vec<_>>()));
            return Ok(());
        }
        match (word(0), word(1)) {
            (Some(b"smessage"), Some(channel)) => {
                if self.asked.contains(&Subject::Shard(channel.into())) {
                    self.host.deliver(channel, word(2).unwrap_or_default());
                }
            }
            (Some(b"pmessage"), Some(pattern)) => {
                let is_asked = |subject: &Subject| matches!(subject, Subject::Events(_, own) if own.as_bytes() == pattern);
                if let (true, Some(channel)) = (self.asked.iter().any(is_asked), word(2)) {
                    self.host
                        .deliver_event(channel, word(3).unwrap_or_default());
                }
            }
            (Some(b"ssubscribe" | b"psubscribe"), Some(name)) => {
                let front = self.pending.pop_front();
                let Some((subject, true)) = front.filter(|(subject, _)| subject.name() == name)
                else {
                    return Err(NONSENSE.to_owned());
                };
                self.relay.confirm(&subject, &self.address);
            }
            (Some(b"sunsubscribe" | b"punsubscribe"), Some(name)) => {
                let front = self.pending.front();
                let shard = Subject::Shard(name.into());
                if front.is_some_and(|(subject, begins)| !begins && subject.name() == name) {
                    self.pending.pop_front();
                } else if self.asked.remove(&shard) {
                    // The slot has moved away.
                    self.relay
                        .reopen(&shard, &self.address, "the owner has given the slot away");
                }
            }
            (Some(b"pong"), _) => {}
            _ => return Err(NONSENSE.to_owned()),
        }
        Ok(())
    }
}
