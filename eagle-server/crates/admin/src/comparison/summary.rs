//! Reads keys from one server, and reduces each to a summary: its type, its expiry time and the digests of its value. Also describes how
//! two summaries differ.

use super::content::{Content, Part};
use super::digest::Digest;
use super::terms::{EXPIRY_MARGIN_MS, Method, Terms};
use crate::outcome::{Failure, fail};
use crate::peer::{Peer, Request, number_of, request, text_of};
use crate::waiting;
use eagle_base::clock::unix_ms;
use eagle_core::resp::Reply;
use std::time::Duration;

/// One pipeline reads one page from each of at most this many values.
const PAGES_MAX: usize = 256;
/// A value that cannot be read in pages counts as this many values towards `PAGES_MAX`.
const UNPAGED_COST: usize = 32;
/// A value counts as large if reading it takes more than this many round trips. The comparison reads a large value as rarely as possible.
const SMALL_ROUNDS_MAX: usize = 8;
/// How long a server may say that it serves no reads at present.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The result of reading one key from one server.
#[derive(Default)]
pub(super) struct Summary {
    /// The error with which the server has answered a request for this key.
    pub error: Option<String>,
    /// The reply to TYPE; `None` if there was none.
    kind: Option<String>,
    expiry: Option<Expiry>,
    content: Content,
    rounds: usize,
}

#[derive(Clone, Copy)]
struct Expiry {
    /// The expiry time by the server's clock, if the server reports it.
    at_ms: Option<u64>,
    /// The earliest possible expiry time of the key, by this machine's clock.
    earliest_ms: u64,
    /// The latest possible expiry time of the key, by this machine's clock.
    latest_ms: u64,
    is_soon: bool,
}

impl Expiry {
    fn matches(&self, new: &Expiry, terms: &Terms) -> bool {
        match (self.at_ms, new.at_ms) {
            (Some(one), Some(other)) if one == other => true,
            (Some(_), Some(_)) if terms.method == Method::Replication => false,
            _ => {
                let is_earlier = new.latest_ms.saturating_add(EXPIRY_MARGIN_MS) < self.earliest_ms;
                let is_later = self.latest_ms.saturating_add(EXPIRY_MARGIN_MS) < new.earliest_ms;
                !is_earlier && (!is_later || terms.may_expire_later)
            }
        }
    }
}

impl Summary {
    /// How the key at the new server differs from this one at the old server.
    pub fn difference(&self, new: &Summary, terms: &Terms) -> Option<&'static str> {
        let differs = |of: fn(&Content) -> &Digest| {
            !of(&self.content).matches(of(&new.content), terms.is_exact)
        };
        let expiries = self.expiry.zip(new.expiry);
        Some(match (self.kind.as_deref()?, new.kind.as_deref()?) {
            _ if self.is_ending() && new.is_ending() => return None,
            (_, "none") => "is missing",
            ("none", _) => "is only at the replica",
            (before, after) if before != after => "has another type",
            _ if !self.is_read() || !new.is_read() => return None,
            _ if self.expiry.is_some() != new.expiry.is_some() => "expires at only one server",
            _ if expiries.is_some_and(|(old, new)| !old.matches(&new, terms)) => {
                "expires at another time"
            }
            _ if differs(|it| &it.value) => "has another value",
            _ if differs(|it| &it.field_expiry) => "has fields that expire at other times",
            _ if differs(|it| &it.groups) => "has other consumer groups, or another last ID",
            _ => return None,
        })
    }

    /// Returns true if the key no longer exists or is about to expire. Also returns true for a hash whose fields are all about to expire.
    fn is_ending(&self) -> bool {
        match self.kind.as_deref() {
            Some("none") => true,
            Some("hash") if self.is_read() && self.content.value == Digest::default() => true,
            _ => self.expiry.is_some_and(|expiry| expiry.is_soon),
        }
    }

    pub fn is_read(&self) -> bool {
        self.error.is_none()
    }

    /// Returns true if a request has failed although its command is known and allowed. Perhaps the key changed while it was being read.
    pub fn has_failed(&self) -> bool {
        (self.error.as_ref()).is_some_and(|it| !it.starts_with("NOPERM") && !is_unknown_command(it))
    }

    pub fn is_partial(&self) -> bool {
        self.content.is_partial
    }

    pub fn is_large(&self) -> bool {
        self.rounds > SMALL_ROUNDS_MAX
    }

    fn note_error(&mut self, error: &str) {
        self.error = Some(error.to_owned());
        self.content.parts.clear();
    }

    fn take(&mut self, part: Part, replies: Result<Vec<Reply>, String>, terms: &Terms) {
        self.rounds += 1;
        match replies {
            Ok(replies) => self.content.take(part, &replies, terms),
            Err(error) => {
                if !(is_unknown_command(&error) && self.content.do_without(part)) {
                    self.note_error(&error);
                }
            }
        }
    }
}

fn is_unknown_command(error: &str) -> bool {
    error.starts_with("ERR unknown command")
}

/// Whether the error is about the server's present state, and not about the request. For example, a node that has just joined a cluster
/// answers CLUSTERDOWN until it knows the owners of all slots.
fn is_outage(error: &str) -> bool {
    let code = error.split(' ').next();
    matches!(code, Some("CLUSTERDOWN" | "LOADING" | "MASTERDOWN"))
}

/// Reads some keys of one database at one server.
pub struct Reader<'r, 'a> {
    pub peer: &'r mut Peer<'a>,
    pub db: u64,
    /// The requests that prepare a connection. Each pipeline has them, as it may use a new connection.
    preamble: Vec<Request>,
    /// True if the keys are in a slot that the node is importing. Each request must then be preceded by ASKING.
    pub(super) is_importing: bool,
}

impl<'r, 'a> Reader<'r, 'a> {
    pub fn new(peer: &'r mut Peer<'a>) -> Result<Reader<'r, 'a>, Failure> {
        let mut preamble = Vec::new();
        if peer.info()?.is_cluster() {
            // After a CLUSTER command, a proxying node scans only its own keys.
            peer.cluster_info()?;
            preamble.push(request(&["READONLY"]));
        }
        let no_touch = request(&["CLIENT", "NO-TOUCH", "ON"]);
        if peer.try_call(&no_touch)?.is_ok() {
            preamble.push(no_touch);
        }
        Ok(Reader {
            peer,
            db: 0,
            preamble,
            is_importing: false,
        })
    }

    /// Runs a pipeline of reads, and repeats it until the server serves. The inner errors are refusals.
    pub fn ask(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Result<Vec<Result<Reply, String>>, Failure> {
        let asking = self.is_importing.then(|| request(&["ASKING"]));
        let requests =
            (requests.into_iter()).flat_map(|one| asking.clone().into_iter().chain([one]));
        let all: Vec<Request> = self.preamble.iter().cloned().chain(requests).collect();
        let what = format!("{} to serve reads", self.peer.address);
        let replies = waiting::wait_for(&what, OUTAGE_MAX, || {
            let replies = self.peer.try_call_all(self.db, &all);
            let mut errors = replies.iter().flatten().filter_map(|it| it.as_ref().err());
            match errors.find(|error| is_outage(error)).cloned() {
                Some(error) => fail(error),
                // A lost connection is not waited for.
                None => Ok(replies),
            }
        })??;
        let extra = usize::from(self.is_importing);
        Ok(replies
            .into_iter()
            .skip(self.preamble.len() + extra)
            .step_by(1 + extra)
            .collect())
    }

    pub(super) fn summaries(
        &mut self,
        keys: &[Vec<u8>],
        terms: &Terms,
    ) -> Result<Vec<Summary>, Failure> {
        let mut all = self.begin(keys, terms)?;
        loop {
            waiting::go_on()?;
            let (mut requests, mut asked, mut cost) = (Vec::new(), Vec::new(), 0);
            for (key, summary) in keys.iter().zip(&mut all) {
                if cost < PAGES_MAX
                    && let Some(part) = summary.content.parts.pop()
                {
                    let own = part.requests(key, terms);
                    cost += if part.is_unpaged() {
                        UNPAGED_COST
                    } else {
                        own.len()
                    };
                    asked.push((summary, part, own.len()));
                    requests.extend(own);
                }
            }
            if asked.is_empty() {
                return Ok(all);
            }
            let mut replies = self.ask(requests)?.into_iter();
            for (summary, part, count) in asked {
                let own: Vec<_> = replies.by_ref().take(count).collect();
                summary.take(part, own.into_iter().collect(), terms);
            }
        }
    }

    /// Reads the type and the expiry of each key.
    fn begin(&mut self, keys: &[Vec<u8>], terms: &Terms) -> Result<Vec<Summary>, Failure> {
        let commands = ["TYPE", "PTTL", "PEXPIRETIME"];
        let commands = &commands[..2 + usize::from(terms.has_expiry_times)];
        let mut requests = Vec::new();
        for key in keys {
            requests.extend(commands.iter().map(|it| request(&[it.as_bytes(), key])));
        }
        let sent_ms = unix_ms();
        let replies = self.ask(requests)?;
        let received_ms = unix_ms();
        let summary = |replies: &[Result<Reply, String>]| {
            let mut summary = Summary::default();
            match (&replies[0], &replies[1]) {
                (Ok(kind), Ok(left)) => {
                    let kind = text_of(kind);
                    summary.content = Content::of(&kind, terms);
                    summary.kind = Some(kind);
                    summary.expiry = number_of(left).map(|left_ms| Expiry {
                        at_ms: replies.get(2).and_then(|at| number_of(at.as_ref().ok()?)),
                        earliest_ms: sent_ms.saturating_add(left_ms),
                        latest_ms: received_ms.saturating_add(left_ms),
                        is_soon: left_ms < EXPIRY_MARGIN_MS,
                    });
                }
                (Err(error), _) | (_, Err(error)) => summary.note_error(error),
            }
            summary
        };
        Ok(replies.chunks(commands.len()).map(summary).collect())
    }
}
