//! Requests to other nodes. Each takes a link of its own, since a query would hold up the requests behind it on a lane.

use crate::command::request::errors::{CommandError, one_line};
use crate::command::service::shards::Call;
use crate::node::{Node, Thread};
use eagle_cluster::proxy::{Dialect, Peer, Pool, encode};
use eagle_cluster::{NodeId, TopologyNode};
use eagle_core::resp::{Protocol, Reply, ReplyLimits};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

/// The first argument of each request between nodes. It changes with the encoding of any message.
const VERSION: &[u8] = b"2";

pub(in crate::command) const MALFORMED: CommandError =
    CommandError::new("ERR A search message between nodes is malformed");

const STRANGER: CommandError =
    CommandError::new("CLUSTERDOWN The sender is not a node of this cluster");

/// This node, as the sender of requests.
pub(in crate::command) struct Sender {
    pub pool: Rc<Pool>,
    pub node: Arc<Node>,
}

impl Sender {
    pub fn of(thread: &Thread) -> Sender {
        Sender {
            pool: thread.proxy.clone(),
            node: thread.node.clone(),
        }
    }

    fn id(&self) -> Option<NodeId> {
        let topology = self.node.cluster.as_ref()?.topology();
        Some(topology.node(topology.myself()).id)
    }
}

/// Fails unless `id` is a node of this cluster. Another cluster may still call this address, after CLUSTER RESET or because one
/// of its nodes had it.
pub(super) fn check_known(node: &Node, id: NodeId) -> Result<(), CommandError> {
    let topology = node.cluster.as_ref().ok_or(STRANGER)?.topology();
    let is_known = topology.nodes().any(|(_, node)| node.id == id);
    is_known.then_some(()).ok_or(STRANGER)
}

/// Why a node has not answered.
pub(in crate::command) enum Failure {
    /// The node does not know the command.
    Foreign,
    /// The node cannot be reached, or cannot answer now.
    Away(String),
    /// The request itself has failed.
    Refused(CommandError),
}

impl Failure {
    pub fn into_error(self, node: &TopologyNode) -> CommandError {
        let address = format!("{}:{}", node.ip.as_str(), node.port);
        match self {
            Failure::Foreign => CommandError::owned(format!(
                "ERR Search needs EagleDB on all primaries, but {address} is Redis, Valkey or an EagleDB without search"
            )),
            Failure::Away(why) => CommandError::owned(format!(
                "CLUSTERDOWN Search got no answer from {address}: {why}"
            )),
            Failure::Refused(error) => error,
        }
    }
}

pub(in crate::command) fn pack(message: &impl Serialize) -> Vec<u8> {
    bincode::serialize(message).expect("all sequences have known lengths")
}

pub(in crate::command) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CommandError> {
    bincode::deserialize(bytes).map_err(|_| MALFORMED)
}

/// The message in the arguments of a request that [`ask`] has sent. The sender must be a known node.
pub(in crate::command) fn message<T: DeserializeOwned>(
    node: &Node,
    args: &[&[u8]],
) -> Result<T, CommandError> {
    let [VERSION, bytes] = args else {
        return Err(CommandError::new(
            "ERR The nodes have different versions of the search protocol",
        ));
    };
    let (sender, message): (Vec<u8>, T) = unpack(bytes)?;
    check_known(node, NodeId::parse(&sender).ok_or(MALFORMED)?).map(|()| message)
}

/// Sends `command` with a message to a node, and returns the message in its reply.
pub(in crate::command) async fn ask<T: DeserializeOwned>(
    sender: &Sender,
    (node, db): (&TopologyNode, u8),
    command: &str,
    message: &impl Serialize,
    until: Instant,
) -> Result<T, Failure> {
    let (host, port) = (node.ip.as_str(), node.port);
    if host.is_empty() || port == 0 {
        return Err(Failure::Away("its address is not known yet".into()));
    }
    let dialect = Dialect {
        protocol: Protocol::Resp2,
        db,
        namespace: None,
    };
    let id = sender.id().ok_or(Failure::Refused(STRANGER))?;
    let message = pack(&(id.as_bytes().to_vec(), message));
    let request = encode(&[command.as_bytes(), VERSION, &message]);
    let call = Call::new(Peer { host, port }, dialect, until.into());
    let replies = call.run(&sender.pool, [request]).await;
    let [reply] = replies.map_err(|(_, why)| Failure::Away(why))?;
    match Reply::parse(&reply, &ReplyLimits::default()) {
        Ok(Some((Reply::Bulk(bytes), _))) => unpack(&bytes).map_err(Failure::Refused),
        Ok(Some((Reply::Error(text), _))) => Err(failure_of(&text)),
        _ => Err(Failure::Refused(MALFORMED)),
    }
}

fn failure_of(text: &[u8]) -> Failure {
    let error = CommandError::quoting(&[text]);
    match error.code() {
        _ if text.starts_with(b"ERR unknown command") => Failure::Foreign,
        b"LOADING" | b"BUSY" | b"CLUSTERDOWN" | b"MASTERDOWN" | b"READONLY" | b"NOPERM" => {
            Failure::Away(one_line(text))
        }
        _ => Failure::Refused(error),
    }
}
