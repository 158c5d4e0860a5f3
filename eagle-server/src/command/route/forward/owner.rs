//! Sending a command to the one node that has its keys.

use super::flows::alone_if;
use super::lane::{ForwardTarget, Lane, NO_ADDRESS, peer_of};
use super::wait::Waiting;
use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::Entry;
use crate::command::request::{fieldset, namespace};
use crate::command::route::dispatch::Dispatch;
use crate::command::run::routing::{WAIT, is_on};
use crate::node::{Node, Thread};
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, ForwardedRequest, NamedScript, encode};
use eagle_cluster::route::{Route, TRY_AGAIN};
use eagle_cluster::{Namespace, Topology};
use eagle_core::text::integer::parse_i64;
use std::convert::identity;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The delay before a command whose keys are half migrated is tried again.
const TRY_AGAIN_MILLIS: u64 = 10;
pub(super) const TRY_AGAIN_DELAY: Duration = Duration::from_millis(TRY_AGAIN_MILLIS);

/// The dialect for a request or transaction that may run a script. A script's calls are not known in advance, so the
/// other node runs it as the client's user, and applies its own ACL rules for that user.
pub(super) fn dialect_of_script(
    session: &Session,
    usual: Dialect,
    runs_script: bool,
) -> Result<Dialect, CommandError> {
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

impl Dispatch<'_, '_> {
    /// Whether the client waits for a slot whose keys are half moved, instead of being told TRYAGAIN.
    pub fn tries_again(&self, decision: Route) -> Option<Flow> {
        let (config, order) = (&self.batch.config, &self.session.order);
        if decision != Route::Refused(TRY_AGAIN) || !is_on(config, self.session) {
            order.stop_retrying();
            return None;
        }
        let time_max = Duration::from_millis(config.cluster.cluster_proxy_timeout);
        order
            .may_retry(time_max)
            .then_some(Flow::again_after(TRY_AGAIN_MILLIS))
    }

    /// Forwards a command whose only slot is settled at another node. It locks nothing: a wait for this node's lock of that slot would
    /// part the client's packet. `None` if the request needs the full routing decision.
    #[inline]
    pub fn pass_on(&mut self) -> Option<Result<Flow, CommandError>> {
        let (session, request) = (&*self.session, self.request);
        let (entry, argv) = (request.entry, request.argv);
        let slot = request.only_slot().or_else(|| {
            let first = request.keys().next()?.slot;
            request
                .routed()
                .all(|word| word.slot == first)
                .then_some(first)
        })?;
        let topology = self.batch.thread.topology(self.cluster());
        let owner = topology.owner(slot)?;
        let is_plain = topology.is_ok() && owner != topology.myself() && !topology.is_open(slot);
        if !is_plain
            || !session.origin.is_routed()
            || session.readonly && topology.is_my_primarys(slot)
        {
            return None;
        }
        let lane = Lane::new(&topology, peer_of(&topology, owner)?, self.dialect());
        // Nothing may wait while slots are locked.
        self.batch.end_section();
        session.order.stop_retrying();
        if session.order.must_wait(lane.routes, lane.dialect) {
            return Some(Ok(WAIT));
        }
        if request.only_key().is_none()
            || request.is(Traits::USES_FIELDSET)
            || !matches!(
                entry.command.forwarding(),
                Forwarding::Owner | Forwarding::Split { .. }
            )
        {
            return Some(self.forward(&topology, Route::Moved(slot, owner)));
        }
        let bytes = match session.namespace() {
            None => encode(argv),
            namespace => encode(&namespace::said(namespace, entry, argv)),
        };
        let is_read = entry.has(Flags::READONLY);
        Some(Ok(lane.send(self.batch, session, bytes, is_read, identity)))
    }

    /// Forwards a command that belongs elsewhere, as `decision` says; an error if it is not to be forwarded.
    pub fn forward(&mut self, topology: &Topology, decision: Route) -> Result<Flow, CommandError> {
        let (entry, argv) = (self.request.entry, self.request.argv);
        let forwarding = entry.command.forwarding();
        if forwarding == Forwarding::Redirect || matches!(decision, Route::Refused(_)) {
            return Err(self.redirection(topology, decision));
        }
        let target = ForwardTarget::of(topology, decision).ok_or(NO_ADDRESS)?;
        if forwarding == Forwarding::Transaction {
            return self.watch(target);
        }
        if let Some(waiting) = Waiting::of(self) {
            return Ok(waiting.begin(self.session, target));
        }
        let (batch, session, request) = (&*self.batch, &*self.session, self.request);
        // Like a script, a command on an index finds its keys where it runs.
        let finds_keys = entry.runs_script() || request.is(Traits::SEARCHES);
        let dialect = dialect_of_script(session, self.dialect(), finds_keys)?;
        if session.order.must_wait(topology.routes(), dialect) {
            return Ok(WAIT);
        }
        keep_script(batch.thread, request);
        let script = named_script(&batch.thread.node, request);
        let is_read = entry.has(Flags::READONLY);
        let shape = |sent: ForwardedRequest| match entry.runs_script() {
            true => sent.script(script).asking(target.asking),
            false => sent.asking(target.asking),
        };
        let lane = Lane::new(topology, target.peer(), dialect);
        let bytes = encode_for_owner(session, entry, argv)?;
        let flow = lane.send(batch, session, bytes, is_read, shape);
        Ok(alone_if(!is_read && request.routed().count() > 1, flow))
    }
}

/// Encodes a request as the node that has its keys must get it.
pub(super) fn encode_for_owner(
    session: &Session,
    entry: &Entry,
    argv: &[&[u8]],
) -> Result<Bytes, CommandError> {
    let words = namespace::said(session.namespace(), entry, argv);
    Ok(match entry.is(Traits::USES_FIELDSET) {
        true => encode(&fieldset::with_names(session, &words)?),
        false => encode(&words),
    })
}

/// Caches the script of an EVAL that runs elsewhere, so that EVALSHA finds it whichever node has its keys.
pub(super) fn keep_script(thread: &Thread, request: &Request<'_>) {
    // EVAL checks the number of keys before it caches the script.
    let is_valid = || {
        let counts = 0..=request.argv.len() as i64 - 3;
        parse_i64(request.argv[2]).is_some_and(|count| counts.contains(&count))
    };
    // A slow script may be using this thread's engine.
    if request.is(Traits::SCRIPT_BY_BODY) && is_valid() && !thread.stuck.load(Ordering::Acquire) {
        // The node that runs the script reports its errors.
        let _ = thread.engines.script(&thread.node.scripts, request.argv[1]);
    }
}

/// The script that a command names by its sha1, if this node knows it.
fn named_script(node: &Node, request: &Request<'_>) -> Option<NamedScript> {
    if !request.is(Traits::SCRIPT_BY_SHA) {
        return None;
    }
    let (sha, source) = node.scripts.sources.named(request.argv[1])?;
    Some(NamedScript {
        sha,
        load: encode(&[b"SCRIPT", b"LOAD", source.body()]),
    })
}
