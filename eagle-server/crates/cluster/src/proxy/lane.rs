//! A lane: one connection to another node, for requests of many clients. Requests are written in order, and replies
//! come back in the same order.
//!
//! A lane exists until its connection has been idle for a minute. If the connection breaks, the queue stays, and a
//! new connection is opened:
//!
//! - A request that the node cannot have run is sent again, once.
//! - A read is also sent again, unless the node may have run a later write of the same client: the read would see it.
//! - A write that was sent completely is never sent again. Its client is told that the outcome is unknown.
//!
//! EVALSHA: the script is loaded before its first use on each connection. If the node has forgotten it since, the
//! request is sent again, unless later requests of the same client have been sent already.
//!
//! If this node's login for other nodes changes, the lane stops using its connection, closes it once all replies have
//! arrived, and opens a new one.
//!
//! If a node does not reply in time, the connection is closed: replies come in order, so all later ones would be late
//! too.
//!
//! A write with an unknown outcome may still run. The [fence](super::fence) of the node's address then holds back the
//! queue of each lane to it.

use super::connect::{Connected, connect, say_some};
use super::fence::{Fence, LOOK_EVERY, UNCONFIRMED};
use super::forwarded_request::{Answered, Fate, ForwardedRequest};
use super::pool::{LaneKey, Peer, Pool};
use super::redirection::Redirection;
use crate::outbound::{ConnectError, Login};
use bytes::{Bytes, BytesMut};
use eagle_core::resp::{ReplyLimits, ReplyScanner, ReplyStep};
use eagle_tls::Stream;
use std::cell::{Cell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// How long an unused connection is kept.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// With this many unanswered requests on a lane, clients must wait.
const REQUESTS_MAX: usize = 64 * 1024;
/// The same for the size of these requests in bytes.
const REQUEST_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The most bytes to pass to the socket at once. The rest stays in the queue, where it can still be taken back.
const OUTPUT_BYTES_MAX: usize = 256 * 1024;
/// Buffer space to reserve for one read.
const READ_BYTES: usize = 16 * 1024;
/// Time before a failed attempt to connect is repeated.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);
/// Time before a request is repeated after TRYAGAIN.
const TRY_AGAIN_DELAY: Duration = Duration::from_millis(10);

/// How many loaded scripts a connection remembers. Loading one again does no harm.
const LOADED_MAX: usize = 1024;

pub(super) const NO_SCRIPT: &[u8] = b"-NOSCRIPT ";
pub(super) const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

/// The part of a lane that the pool sees.
pub(super) struct Lane {
    pub key: LaneKey,
    /// `host:port`.
    name: String,
    queue: RefCell<VecDeque<ForwardedRequest>>,
    filled: Notify,
    /// How many requests are in the queue or on the connection.
    requests: Cell<usize>,
    request_bytes: Cell<usize>,
}

impl Lane {
    pub fn new(key: LaneKey) -> Lane {
        Lane {
            name: format!("{}:{}", key.host, key.port),
            key,
            queue: RefCell::default(),
            filled: Notify::new(),
            requests: Cell::new(0),
            request_bytes: Cell::new(0),
        }
    }

    pub fn has_room(&self) -> bool {
        self.requests.get() < REQUESTS_MAX && self.request_bytes.get() < REQUEST_BYTES_MAX
    }

    pub fn push(&self, request: ForwardedRequest) {
        self.requests.set(self.requests.get() + 1);
        self.request_bytes
            .set(self.request_bytes.get() + request.bytes.len());
        self.queue.borrow_mut().push_back(request);
        self.filled.notify_one();
    }

    /// Removes the request from the lane's counters. Call it once, when the request leaves.
    fn release(&self, request: ForwardedRequest) -> ForwardedRequest {
        self.requests.set(self.requests.get() - 1);
        self.request_bytes
            .set(self.request_bytes.get() - request.bytes.len());
        request
    }

    fn fail(&self, request: ForwardedRequest, fate: Fate, why: &str) {
        self.release(request).fail(&self.name, fate, why);
    }

    fn fail_queue(&self, why: &str) {
        let queue = std::mem::take(&mut *self.queue.borrow_mut());
        for request in queue {
            self.fail(request, Fate::NotRun, why);
        }
    }

    /// Connects before the first request in the queue times out. If the first attempt fails early, there is a second
    /// one.
    async fn connect(&self, pool: &Pool) -> Result<(Connected, Login), String> {
        let Some(deadline) = self.queue.borrow().front().map(|first| first.deadline) else {
            return Err("nothing to send".to_owned());
        };
        let attempt = async || {
            let login = pool.login();
            let key = &self.key;
            let connected = connect(&key.host, key.port, key.dialect, &login).await?;
            match connected.name {
                // A busy node would reject the requests too, and without the reply to CLIENT INFO a fence could not
                // kill the connection if it broke later.
                Err(text) if text.starts_with("BUSY ") => Err(ConnectError::Refused(text)),
                _ => Ok((connected, login)),
            }
        };
        let attempts = async {
            match attempt().await {
                Ok(stream) => Ok(stream),
                Err(_) => {
                    sleep(RECONNECT_DELAY).await;
                    attempt().await.map_err(|error| error.to_string())
                }
            }
        };
        let outcome = timeout_at(deadline, attempts).await;
        outcome.unwrap_or_else(|_| Err("the node did not accept a connection in time".to_owned()))
    }
}

/// The lane's task.
pub(super) async fn run(lane: Rc<Lane>, pool: Rc<Pool>) {
    while !lane.queue.borrow().is_empty() {
        match lane.connect(&pool).await {
            Ok((connected, login)) => {
                let mut wire = Wire::new(&lane, &pool, login, connected.address);
                let mut stream = connected.client.stream;
                let why = wire.serve(&mut stream).await;
                if wire.leaves_writes() {
                    wire.fence.raise(&stream, connected.name.ok(), &pool);
                }
                wire.give_up(&why);
            }
            Err(why) => lane.fail_queue(&why),
        }
    }
    // No other task runs between the last check of the queue and this, so no request is lost.
    pool.remove(&lane.key);
}

/// A request that was passed to the connection.
struct Sent {
    request: ForwardedRequest,
    /// The offsets of the request's start and end in the connection's output stream.
    begins_at: u64,
    ends_at: u64,
    /// How many replies before its own must be skipped: to ASKING, and to SCRIPT LOAD.
    skipped: usize,
    answered: Answered,
}

/// One connection of a lane.
struct Wire<'a> {
    lane: &'a Lane,
    pool: &'a Rc<Pool>,
    fence: Arc<Fence>,
    /// Since when the fence has held back requests, and how many were in the queue at that time.
    held: Option<(Instant, usize)>,
    login: Login,
    /// This login is no longer valid, so the connection takes no further requests.
    is_outdated: bool,
    sent: VecDeque<Sent>,
    output: BytesMut,
    /// How many bytes were ever appended to `output`, and how many of them may have been sent.
    appended: u64,
    written: u64,
    input: BytesMut,
    scanner: ReplyScanner,
    /// Scripts that this connection has loaded.
    loaded: HashSet<[u8; 40]>,
}

impl<'a> Wire<'a> {
    fn new(lane: &'a Lane, pool: &'a Rc<Pool>, login: Login, address: SocketAddr) -> Wire<'a> {
        Wire {
            lane,
            pool,
            fence: pool.fences().at(address),
            held: None,
            login,
            is_outdated: false,
            sent: VecDeque::new(),
            output: BytesMut::new(),
            appended: 0,
            written: 0,
            input: BytesMut::new(),
            scanner: ReplyScanner::new(),
            loaded: HashSet::new(),
        }
    }

    /// Sends and receives until the connection ends. Returns why it did.
    async fn serve(&mut self, stream: &mut Stream) -> String {
        let (is_tls, mut must_flush) = (stream.is_tls(), false);
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut alarm = pin!(sleep_until(Instant::now() + IDLE_TIME_MAX));
        let mut used_at = Instant::now();
        loop {
            self.take_from_queue();
            if self.is_outdated && self.sent.is_empty() {
                return "the login has changed".to_owned();
            }
            if !self.sent.is_empty() {
                used_at = Instant::now();
            }
            let until = self.until(used_at);
            if until < alarm.deadline() {
                alarm.as_mut().reset(until);
            }
            self.input.reserve(READ_BYTES);
            tokio::select! {
                biased;
                count = reader.read_buf(&mut self.input) => match count {
                    Ok(0) => return "the node closed the connection".to_owned(),
                    Ok(_) => if let Err(error) = self.take_answers() {
                        return error.to_string();
                    },
                    Err(error) => return error.to_string(),
                },
                count = say_some(&mut writer, &mut self.output), if must_flush || !self.output.is_empty() => match count {
                    Ok(count) => {
                        self.written += count as u64;
                        must_flush = is_tls && count > 0;
                    }
                    Err(error) => {
                        // TLS does not tell how much it has sent before an error.
                        if is_tls {
                            self.written = self.appended;
                        }
                        return error.to_string();
                    }
                },
                () = self.lane.filled.notified(), if self.output.len() < OUTPUT_BYTES_MAX => {}
                () = &mut alarm => {
                    let until = self.until(used_at);
                    if until <= Instant::now() {
                        return "no answer in time".to_owned();
                    }
                    alarm.as_mut().reset(until);
                }
            }
        }
    }

    /// When to wake up if nothing else happens.
    fn until(&self, used_at: Instant) -> Instant {
        let until = match self.sent.front() {
            Some(first) => first.request.deadline,
            None => used_at + IDLE_TIME_MAX,
        };
        match self.held {
            Some(_) => until.min(Instant::now() + LOOK_EVERY),
            None => until,
        }
    }

    fn take_from_queue(&mut self) {
        let now = Instant::now();
        let mut queue = self.lane.queue.borrow_mut();
        self.is_outdated |= !queue.is_empty() && self.pool.login() != self.login;
        if self.fence.is_up() {
            drop(queue);
            return self.hold_back(now);
        }
        self.held = None;
        while !self.is_outdated && self.output.len() < OUTPUT_BYTES_MAX {
            let Some(request) = queue.pop_front() else {
                return;
            };
            if request.deadline <= now {
                let why = "the node did not take it in time";
                self.lane.fail(request, Fate::NotRun, why);
                continue;
            }
            let begins_at = self.appended;
            let before = self.output.len();
            let mut skipped = 0;
            if self.loaded.len() >= LOADED_MAX {
                self.loaded.clear();
            }
            if let Some(script) = &request.script
                && self.loaded.insert(script.sha)
            {
                self.output.extend_from_slice(&script.load);
                skipped += 1;
            }
            if request.asking {
                self.output.extend_from_slice(ASKING);
                skipped += 1;
            }
            self.output.extend_from_slice(&request.bytes);
            self.appended += (self.output.len() - before) as u64;
            self.sent.push_back(Sent {
                begins_at,
                ends_at: self.appended,
                skipped,
                answered: Answered::default(),
                request,
            });
        }
    }

    /// While the fence is up: keeps the requests queued, but fails those that have timed out or that a busy node would
    /// reject.
    fn hold_back(&mut self, now: Instant) {
        let mut queue = self.lane.queue.borrow_mut();
        if queue.is_empty() {
            self.held = None;
            return;
        }
        let (since, count) = *self.held.get_or_insert((now, queue.len()));
        if let Some(busy) = self.fence.refusal(since) {
            self.held = None;
            for request in queue.drain(..count) {
                self.lane.fail(request, Fate::NotRun, &busy);
            }
        }
        while let Some(request) = queue.pop_front_if(|first| first.deadline <= now) {
            self.held = None;
            self.lane.fail(request, Fate::NotRun, UNCONFIRMED);
        }
        // Keep `held` set as long as requests are waiting in the queue. The connection retries sending them only while `held` is set.
        if !queue.is_empty() {
            self.held.get_or_insert((now, queue.len()));
        }
    }

    fn take_answers(&mut self) -> io::Result<()> {
        let limits = ReplyLimits::default();
        while !self.input.is_empty() {
            let len = match self.scanner.next(&self.input, &limits) {
                Ok(ReplyStep::Whole { len }) => len,
                Ok(ReplyStep::Incomplete { need_hint }) => {
                    self.input.reserve(need_hint);
                    return Ok(());
                }
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            };
            let answer = self.input.split_to(len).freeze();
            let Some(first) = self.sent.front_mut() else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the node sent an unexpected reply",
                ));
            };
            if first.skipped > 0 {
                first.skipped -= 1;
                continue;
            }
            let due = first.request.answers;
            if let Some(reply) = first.answered.take(due, answer)
                && let Some(first) = self.sent.pop_front()
            {
                self.deliver(first.request, reply);
            }
        }
        Ok(())
    }

    /// Passes the reply to the client. If the reply is a redirection, follows it instead.
    fn deliver(&mut self, request: ForwardedRequest, answer: Bytes) {
        let mut request = self.lane.release(request);
        if request.runs_script && !super::refuses_script(&answer) {
            return request.answer(answer);
        }
        if let Some(script) = &request.script
            && answer.starts_with(NO_SCRIPT)
        {
            // The node has forgotten its scripts (SCRIPT FLUSH).
            self.loaded.remove(&script.sha);
            if request.ticket.is_latest()
                && let Some(left) = request.redirections_left.checked_sub(1)
            {
                request.redirections_left = left;
                request.ticket.disturb();
                let key = &self.lane.key;
                let peer = Peer {
                    host: &key.host,
                    port: key.port,
                };
                return self.pool.submit(peer, request);
            }
        }
        let (host, port, asking) = match Redirection::parse(&answer) {
            None => return request.answer(answer),
            Some(Redirection::TryAgain) => {
                let may_wait =
                    request.ticket.is_latest() || request.is_read && request.ticket.may_read_on();
                if may_wait
                    && request.ticket.awaits_moves()
                    && Instant::now() + TRY_AGAIN_DELAY < request.deadline
                {
                    request.ticket.disturb();
                    request.note_wait();
                    self.submit_later(request);
                } else {
                    request.answer(answer);
                }
                return;
            }
            Some(Redirection::Moved { host, port }) => (host, port, false),
            Some(Redirection::Ask { host, port }) => (host, port, true),
        };
        let Some(left) = request.redirections_left.checked_sub(1) else {
            let text = String::from_utf8_lossy(&answer[1..]).trim_end().to_owned();
            let why = format!("redirected too often, at last by {text}");
            return request.fail(&self.lane.name, Fate::NotRun, &why);
        };
        request.redirections_left = left;
        request.asking = asking;
        request.ticket.disturb();
        let host = if host.is_empty() {
            &self.lane.key.host
        } else {
            &host
        };
        self.pool.submit(Peer { host, port }, request);
    }

    fn submit_later(&self, request: ForwardedRequest) {
        let (pool, key) = (self.pool.clone(), self.lane.key.clone());
        tokio::task::spawn_local(async move {
            sleep(TRY_AGAIN_DELAY).await;
            let peer = Peer {
                host: &key.host,
                port: key.port,
            };
            pool.submit(peer, request);
        });
    }

    /// Whether the node may still run a write that it has not answered.
    fn leaves_writes(&self) -> bool {
        let is_sent = |sent: &Sent| sent.ends_at <= self.written;
        let mut unanswered = self.sent.iter();
        unanswered.any(|sent| is_sent(sent) && !sent.request.is_read)
    }

    /// Handles the requests left on a broken connection: each fails with an error, or returns to the front of the
    /// queue.
    fn give_up(&mut self, why: &str) {
        let now = Instant::now();
        let mut again = VecDeque::new();
        // Clients with a later write that the node may have run.
        let mut ahead = HashSet::new();
        for sent in self.sent.drain(..).rev() {
            let mut request = sent.request;
            let is_untouched = sent.begins_at >= self.written;
            let fate = if sent.ends_at > self.written {
                Fate::NotRun
            } else {
                Fate::Unknown
            };
            let in_time = request.deadline > now;
            let client = request.ticket.client();
            let may_repeat = is_untouched || request.is_read && !ahead.contains(&client);
            if may_repeat && request.may_resend && in_time {
                request.may_resend = false;
                again.push_front(request);
            } else {
                if fate == Fate::Unknown && !request.is_read {
                    ahead.insert(client);
                }
                self.lane.fail(request, fate, why);
            }
        }
        let mut queue = self.lane.queue.borrow_mut();
        again.append(&mut queue);
        *queue = again;
    }
}
