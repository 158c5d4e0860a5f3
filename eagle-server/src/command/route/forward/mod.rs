//! `cluster-routing proxy`: what becomes of a command whose keys other nodes serve.
//!
//! [`Forwarding`] says what is done with each command; it stands in the command's row. How requests get to other nodes, and
//! why a client still sees its commands in order, stands at the head of [`crate::cluster::proxy`].
//!
//! ```text
//!   call --decision--> forward --Owner, Script--> lane, pipelined       [this file]
//!                        |-------Split----------> part by part          [split]
//!                        |-------Wait, Errand---> a link of its own     [wait]
//!                        |-------WATCH, EXEC----> link, or lane         [transaction]
//!                        |-------Listen---------> the node's relay      [listen]
//!                        |-------Confirm--------> the nodes it wrote to [confirm]
//!                        |-------Whole----------> all nodes             [whole]
//!                        |-------Kill-----------> the node with a script [kill]
//! ```
//!
//! Who may do what is decided here, before anything is sent: the other node knows only that this node asks. What that node
//! alone could decide, the calls of a script, is refused for users who may not do everything.

mod await_sync;
mod confirm;
mod gather;
mod kill;
mod listen;
mod split;
mod track;
mod transaction;
mod wait;
mod whole;

pub(in crate::command) use confirm::confirm;
pub(in crate::command) use kill::kill;
pub use listen::serve_relay;
pub(in crate::command) use listen::{listen, subscribe_to_events};
pub(in crate::command) use split::{run_in_motion, split};
pub(in crate::command) use track::track;
pub(in crate::command) use transaction::{ExecOutcome, exec, queue};
pub(in crate::command) use wait::follow;
pub(in crate::command) use whole::whole;

use crate::cluster::proxy::{Dialect, ForwardedRequest, NamedScript, Peer, encode, is_outage};
use crate::cluster::route::{Route, TRY_AGAIN};
use crate::cluster::{Cluster, Namespace, NodeIndex, Topology};
use crate::command::request::blocking::Blocked;
use crate::command::request::context::{Flow, Hold};
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::keys;
use crate::command::request::namespace;
use crate::command::request::spec::Flags;
use crate::command::request::table::Entry;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{WAIT, dialect, is_on};
use crate::node::Node;
use crate::session::{ClientInfo, Session};
use bytes::Bytes;
use eagle_core::resp::Protocol;
use eagle_core::store::key_slot;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Before a command whose keys are half moved is tried again.
const TRY_AGAIN_MILLIS: u64 = 10;
const TRY_AGAIN_DELAY: Duration = Duration::from_millis(TRY_AGAIN_MILLIS);

const SHUTTING_DOWN: &[u8] = b"-CLUSTERDOWN the node is shutting down\r\n";

/// Whether a command is answered by this node although another one has its keys: to give up channels, and to be told
/// that WATCH cannot be part of a transaction.
pub(in crate::command) fn answers_here(session: &Session, entry: &Entry) -> bool {
    entry.command.forwarding() == Forwarding::Unlisten
        || session.in_multi() && entry.command.name == "watch"
}

/// Where a command that does not run here goes.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ForwardTarget {
    host: String,
    port: u16,
    /// The slot is on its way there.
    asking: bool,
}

impl ForwardTarget {
    /// Where a decision leads; nothing if it leads nowhere, or to a node whose address is not known. Nodes know each
    /// other by IP address whatever clients are told.
    fn of(topology: &Topology, decision: Route) -> Option<ForwardTarget> {
        let (Route::Moved(_, index) | Route::Ask(_, index)) = decision else {
            return None;
        };
        let peer = peer_of(topology, index)?;
        Some(ForwardTarget {
            host: peer.host.to_owned(),
            port: peer.port,
            asking: matches!(decision, Route::Ask(..)),
        })
    }

    fn peer(&self) -> Peer<'_> {
        Peer {
            host: &self.host,
            port: self.port,
        }
    }

    fn name(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The request as it is to be sent there, and how many answers come before its own.
    fn prefixed(&self, request: &[u8]) -> (Bytes, usize) {
        let asking = if self.asking {
            encode(&[b"ASKING"])
        } else {
            Bytes::new()
        };
        ([&asking, request].concat().into(), usize::from(self.asking))
    }
}

/// The address of a node, if it is known.
fn peer_of(topology: &Topology, index: NodeIndex) -> Option<Peer<'_>> {
    let node = topology.node(index);
    let (host, port) = (node.ip.as_str(), node.port);
    (!host.is_empty() && port != 0).then_some(Peer { host, port })
}

const NO_ADDRESS: CommandError = CommandError::new(
    "CLUSTERDOWN forwarding failed: the address of the slot's owner is not known yet",
);

/// The error for a command that cannot be forwarded: when, and what to do.
fn not_forwarded(entry: &Entry, when: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR cluster-routing proxy: '{}' is not forwarded {when}",
        entry.full_name
    ))
}

/// How a request that runs a script is to be answered, or a transaction with one. The other node cannot see what the script
/// will call, so it runs it for the client's user, whom it holds to the user's rules there.
fn dialect_of_script(
    session: &Session,
    protocol: Protocol,
    runs_script: bool,
) -> Result<Dialect, CommandError> {
    let usual = dialect(session, protocol);
    if !runs_script || usual.namespace.is_some() || session.user.is_unrestricted() {
        return Ok(usual);
    }
    let user = Namespace::outside(session.user.name()).ok_or(TOO_MANY_USERS)?;
    Ok(Dialect {
        namespace: Some(user),
        ..usual
    })
}

const TOO_MANY_USERS: CommandError =
    CommandError::new("ERR cluster-routing proxy: scripts of too many users have been forwarded");

/// Whether the client waits for a slot whose keys are half moved, instead of being told TRYAGAIN.
pub(in crate::command) fn tries_again(
    batch: &Batch<'_>,
    session: &Session,
    decision: Route,
) -> Option<Flow> {
    let order = &session.order;
    if decision != Route::Refused(TRY_AGAIN) || !is_on(&batch.config, session) {
        order.stop_retrying();
        return None;
    }
    let time_max = Duration::from_millis(batch.config.cluster.cluster_proxy_timeout);
    let hold = Hold {
        wait_ms: TRY_AGAIN_MILLIS,
        ends_with_client: false,
    };
    order.may_retry(time_max).then_some(Flow::Paused(hold))
}

/// Forwards a command with one key, as nearly all are, straight to the node that has its slot; `None` if anything about it takes a
/// closer look.
#[inline]
pub(in crate::command) fn pass_on(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &Session,
    protocol: Protocol,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Option<Flow> {
    let key = argv.get(entry.only_key?)?;
    if session.readonly || session.asking || session.is_primary {
        return None;
    }
    let topology = batch.thread.topology(cluster);
    let slot = key_slot(key);
    let owner = topology.owner(slot)?;
    let is_plain = topology.is_ok() && owner != topology.myself() && !topology.is_open(slot);
    if !is_plain || entry.command.forwarding() != Forwarding::Owner {
        return None;
    }
    let lane = Lane {
        peer: peer_of(&topology, owner)?,
        asking: false,
        dialect: dialect(session, protocol),
        version: topology.version(),
    };
    // Nothing may wait while slots are locked.
    batch.end_section();
    session.order.stop_retrying();
    if session.order.must_wait(lane.version, lane.dialect) {
        return Some(WAIT);
    }
    let bytes = match session.namespace() {
        None => encode(argv),
        namespace => encode(&namespace::said(namespace, entry, argv)),
    };
    let is_read = entry.has(Flags::READONLY);
    Some(lane.send(batch, session, bytes, is_read, |request| request))
}

/// Forwards a command that belongs elsewhere, as `to` says; an error if it is not to be forwarded.
pub(in crate::command) fn forward(
    batch: &Batch<'_>,
    session: &mut Session,
    protocol: Protocol,
    entry: &'static Entry,
    argv: &[&[u8]],
    (topology, decision): (&Topology, Route),
) -> Result<Flow, CommandError> {
    if let Route::Refused(error) = decision {
        return Err(CommandError::new(error));
    }
    let forwarding = entry.command.forwarding();
    if forwarding == Forwarding::Redirect {
        return Err(crate::command::run::redirect::refusal(
            batch.thread,
            &session.info,
            topology,
            decision,
        ));
    }
    let target = ForwardTarget::of(topology, decision).ok_or(NO_ADDRESS)?;
    match forwarding {
        Forwarding::Transaction => {
            return transaction::watch(batch, session, protocol, (entry, argv), target);
        }
        Forwarding::Wait(timeout) => {
            if let Some(at) = wait::timeout_at_word(timeout, argv) {
                let waiting = wait::Waiting::new(batch, session, protocol, entry, argv, at);
                return Ok(wait::begin(batch, session, waiting, target));
            }
        }
        Forwarding::Errand => {
            let waiting = wait::Waiting::errand(batch, session, protocol, entry, argv);
            return Ok(wait::begin(batch, session, waiting, target));
        }
        _ => {}
    }
    let runs_script = entry.command.runs_script();
    let dialect = dialect_of_script(session, protocol, runs_script)?;
    if session.order.must_wait(topology.version(), dialect) {
        return Ok(WAIT);
    }
    let script = named_script(&batch.thread.node, entry, argv);
    let is_read = entry.has(Flags::READONLY);
    let shape = |request: ForwardedRequest| request.script(script);
    let lane = Lane {
        peer: target.peer(),
        asking: target.asking,
        dialect,
        version: topology.version(),
    };
    let bytes = encode(&namespace::said(session.namespace(), entry, argv));
    let flow = lane.send(batch, session, bytes, is_read, shape);
    Ok(match !is_read && keys::find_routed(entry, argv).len() > 1 {
        true => alone(flow),
        false => flow,
    })
}

/// Has the client's later commands wait for the reply of this one, which writes several keys. Those may be half moved, so
/// that it has to be sent again, and must not change then what a later one has written.
pub(in crate::command) fn alone(flow: Flow) -> Flow {
    match flow {
        Flow::Forwarded(reply) => Flow::Later(Box::pin(async { reply.await.to_vec() })),
        other => other,
    }
}

/// The pooled connection a request takes.
struct Lane<'p> {
    peer: Peer<'p>,
    /// The slot is on its way there.
    asking: bool,
    dialect: Dialect,
    /// Of the topology that leads there.
    version: u64,
}

impl Lane<'_> {
    /// The number of the client's connection among those to the node.
    fn number(batch: &Batch<'_>, session: &Session) -> u32 {
        let count = batch.config.cluster.cluster_proxy_connections.max(1);
        (session.info.id % u64::from(count)) as u32
    }

    /// Whether it takes another request now.
    fn has_room(&self, batch: &Batch<'_>, session: &Session) -> bool {
        let number = Lane::number(batch, session);
        let proxy = &batch.thread.proxy;
        proxy.has_room(self.peer, self.dialect, number)
    }

    /// Sends a request, or lets the client wait for room.
    fn send(
        &self,
        batch: &Batch<'_>,
        session: &Session,
        bytes: Bytes,
        is_read: bool,
        shape: impl FnOnce(ForwardedRequest) -> ForwardedRequest,
    ) -> Flow {
        let thread = batch.thread;
        let config = &batch.config.cluster;
        if !self.has_room(batch, session) {
            return WAIT;
        }
        let (number, peer) = (Lane::number(batch, session), self.peer);
        thread.stats.forwards.add(1);
        session.order.begin_command(is_read);
        if !is_read {
            session.order.note_write_at(peer);
        }
        let (request, reply) = ForwardedRequest::new(
            bytes,
            is_read,
            Instant::now() + Duration::from_millis(config.cluster_proxy_timeout),
            self.dialect,
            number,
            session.order.ticket(self.version, self.dialect),
        );
        let request = shape(request).asking(self.asking);
        thread.proxy.submit(peer, request);
        Flow::Forwarded(Box::pin(async {
            // Lanes answer everything; only a thread that ends drops requests.
            reply
                .await
                .unwrap_or_else(|_| Bytes::from_static(SHUTTING_DOWN))
        }))
    }
}

/// The script that a command names by its sha1, if this node knows it.
fn named_script(node: &Node, entry: &Entry, argv: &[&[u8]]) -> Option<NamedScript> {
    if !matches!(entry.command.name, "evalsha" | "evalsha_ro") {
        return None;
    }
    let (sha, source) = node.scripts.sources.named(argv.get(1)?)?;
    Some(NamedScript {
        sha,
        load: encode(&[b"SCRIPT", b"LOAD", source.body()]),
    })
}

fn by_ref(words: &[Bytes]) -> Vec<&[u8]> {
    words.iter().map(|word| &word[..]).collect()
}

/// The flow of a command of a client that knows one Redis. If the node that has its keys is lost its connection ends, as with a
/// server that is restarted: libraries know what to do then, and know no errors of clusters.
pub(in crate::command) fn hung_up_if_lost(
    node: &Arc<Node>,
    client: &Arc<ClientInfo>,
    flow: Flow,
) -> Flow {
    let (node, client) = (node.clone(), client.clone());
    let hang_up = move |reply: &[u8]| {
        let is_lost = is_outage(reply);
        if is_lost {
            node.clients.end(&client);
        }
        is_lost
    };
    match flow {
        Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async move {
            let reply = reply.await;
            match hang_up(&reply) {
                true => Bytes::new(),
                false => reply,
            }
        })),
        Flow::Later(reply) => Flow::Later(Box::pin(async move {
            let reply = reply.await;
            match hang_up(&reply) {
                true => Vec::new(),
                false => reply,
            }
        })),
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(Blocked::elsewhere(async move {
            let mut answer = blocked.answer().await;
            if hang_up(&answer.reply) {
                answer.reply.clear();
            }
            answer
        }))),
        other => other,
    }
}

/// The flow of a command whose reply the client does not want.
pub(in crate::command) fn silenced(flow: Flow) -> Flow {
    match flow {
        Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async {
            reply.await;
            Bytes::new()
        })),
        Flow::Later(reply) => Flow::Later(Box::pin(async {
            reply.await;
            Vec::new()
        })),
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(blocked.silenced())),
        other => other,
    }
}
