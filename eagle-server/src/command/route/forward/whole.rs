//! Commands about all keys: DBSIZE, KEYS, RANDOMKEY, SCAN, FLUSHDB and FLUSHALL; and those that add up counts of all
//! nodes: `INFO keyspace` and PUBSUB.
//!
//! A client that is not cluster-aware sees one server. So all nodes that serve slots are asked, and their replies are
//! merged; if a node fails, the reply is its error, never a partial result. A cluster-aware client asks node by node,
//! and gets only this node's result: see [`sees_one_server`].
//!
//! SCAN goes through one shard after another, in the order of their names. All nodes know these soon after they have met, and
//! neither a failover nor slots that move change them, so a cursor is good at every node:
//!
//! ```text
//!   | shard: 23 bits | cursor at the node that serves it: 41 bits |        0 begins, and 0 is the end
//! ```

use super::exact::{self, Question};
use super::flows::alone;
use super::gather::{NONSENSE, counts, draw, join, keyspace, line, names, sum, unless_failed};
use super::lane::{Lane, NO_ADDRESS, peer_of};
use super::merge::merge_all;
use crate::command::family::series::by_label::merger;
use crate::command::request::Request;
use crate::command::request::budget;
use crate::command::request::confirmation::Confirmation;
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::{Gather, Merge};
use crate::command::request::namespace;
use crate::command::request::scan::parse_cursor;
use crate::command::request::spec::Flags;
use crate::command::request::table::{Lookup, table};
use crate::command::route::execute::run_or_send;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::routing::{WAIT, dialect, sees_one_server};
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::encode;
use eagle_cluster::{Cluster, NodeFlags, NodeIndex, Topology};
use eagle_core::resp::Writer;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;

/// Bits of the cursor at one node.
const AT_BITS: u32 = 41;

const NO_SIZE: CommandError =
    CommandError::new("ERR cluster-routing proxy: RANDOMKEY needs DBSIZE, which has been renamed");

/// Runs a command about all keys; `None` if for this client it is about this node's only.
pub(in crate::command) fn whole(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    gather: Gather,
) -> Option<Result<Flow, CommandError>> {
    let (entry, argv) = (request.entry, request.argv);
    let topology = Arc::clone(&cluster.topology());
    let is_asked = match gather {
        // In a namespace, INFO is forwarded like a command with a key. Other sections are about one node.
        Gather::Keyspace => {
            let names_it =
                matches!(argv, [_, section] if section.eq_ignore_ascii_case(b"keyspace"));
            names_it && session.namespace().is_none()
        }
        Gather::Names | Gather::Counts | Gather::Patterns | Gather::First => true,
        _ => session.namespace().is_none(),
    };
    if !is_asked || !sees_one_server(&batch.config, session, &topology) {
        return None;
    }
    let mut asker = Asker {
        batch,
        session,
        out,
        topology: &topology,
    };
    let asked = asker.gather(request, gather)?;
    Some(asked.map(|flow| match flow {
        Flow::Done => flow,
        _ if entry.has(Flags::WRITE) => alone(flow),
        _ => flow,
    }))
}

/// Runs a query for time series at all primaries. Every client gets the whole result, as no client could merge groups itself.
#[inline(never)]
pub(in crate::command) fn ask_all_shards(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    let (topology, protocol) = (Arc::clone(&cluster.topology()), out.protocol());
    let words = [&[&b"TS.SHARD"[..]], request.argv].concat();
    let asked = merger(
        session,
        request.entry,
        request.argv,
        protocol,
        topology.clone(),
        budget::limits(batch.thread, &batch.config),
    )
    .and_then(|merge| {
        let Lookup::Found(entry) = table().lookup(&words) else {
            return Err(CommandError::new(
                "ERR TSDB: a cluster needs TS.SHARD, which has been renamed",
            ));
        };
        let mut asker = Asker {
            batch,
            session,
            out,
            topology: &topology,
        };
        let part = Request::with_key(entry, &words, None);
        asker.ask(&topology.serving(), &[&part], Box::new(merge))
    });
    asked.unwrap_or_else(|error| {
        refuse(batch, session, out, Some(request.entry), &error);
        Flow::Done
    })
}

/// The nodes to which clients may be connected.
fn with_clients(topology: &Topology) -> Vec<NodeIndex> {
    let is_there =
        |flags: NodeFlags| !flags.contains(NodeFlags::FAIL) && !flags.contains(NodeFlags::NOADDR);
    let nodes = topology.nodes().filter(|(_, node)| is_there(node.flags));
    nodes.map(|(index, _)| index).collect()
}

type Pending = Pin<Box<dyn Future<Output = Bytes>>>;

/// Makes the client's reply from one reply for each request, node by node.
type Merger = Box<dyn FnOnce(&[Bytes]) -> Bytes>;

/// The client that asks, and the topology that names the nodes.
struct Asker<'s, 'b> {
    batch: &'s mut Batch<'b>,
    session: &'s mut Session,
    out: &'s mut Writer,
    topology: &'s Arc<Topology>,
}

impl Asker<'_, '_> {
    /// Asks the nodes that `gather` names, and merges their replies. `None` if the arguments are invalid.
    fn gather(
        &mut self,
        request: &Request<'_>,
        gather: Gather,
    ) -> Option<Result<Flow, CommandError>> {
        let protocol = self.out.protocol();
        let nodes = match gather {
            Gather::Names | Gather::Counts | Gather::Patterns => with_clients(self.topology),
            _ => self.topology.serving(),
        };
        let merge: Merger = match gather {
            Gather::Scan => return self.scan(request),
            Gather::Draw => {
                let Lookup::Found(size) = table().lookup(&[b"dbsize"]) else {
                    return Some(Err(NO_SIZE));
                };
                let size = Request::with_key(size, &[b"DBSIZE"], None);
                return Some(self.ask(&nodes, &[&size, request], Box::new(draw)));
            }
            Gather::Keys => return Some(self.ask_exactly(request, join)),
            Gather::Merged(Merge::Sum) => return Some(self.ask_exactly(request, sum)),
            Gather::Keyspace => Box::new(move |replies| keyspace(protocol, replies)),
            Gather::First => Box::new(|replies| replies[0].clone()),
            Gather::Names => Box::new(names),
            Gather::Counts => Box::new(move |replies| counts(protocol, replies)),
            Gather::Patterns => Box::new(sum),
            Gather::Merged(merge) => Box::new(merge_all(merge, Vec::new())),
        };
        Some(self.ask(&nodes, &[request], merge))
    }

    /// With an invalid cursor the command runs here, and its handler replies the error.
    fn scan(&mut self, request: &Request<'_>) -> Option<Result<Flow, CommandError>> {
        let cursor = parse_cursor(request.argv.get(1)?).ok()?;
        let Some(step) = Step::at(&self.topology.shards(), cursor) else {
            self.out.raw(b"*2\r\n$1\r\n0\r\n*0\r\n");
            return Some(Ok(Flow::Done));
        };
        let at = step.at.to_string();
        let mut words = request.argv.to_vec();
        words[1] = at.as_bytes();
        let part = Request::with_key(request.entry, &words, None);
        let merge: Merger = Box::new(move |replies| step.finish(&replies[0]));
        Some(self.ask(&[step.node], &[&part], merge))
    }

    /// Asks all nodes that serve slots, and merges replies that cover each slot exactly once. The client's later commands wait, as the
    /// request may be sent again.
    fn ask_exactly(
        &mut self,
        request: &Request<'_>,
        merge: fn(&[Bytes]) -> Bytes,
    ) -> Result<Flow, CommandError> {
        let question = Question {
            thread: self.batch.thread.clone(),
            dialect: dialect(self.session, self.out.protocol()),
            request: encode(request.argv),
            merge,
        };
        let topology = self.topology.clone();
        let finish = move |replies| question.settle(topology, replies);
        let nodes = self.topology.serving();
        self.send(&nodes, &[request], Some(exact::PROBE), finish)
            .map(alone)
    }

    /// Sends the requests to each of `nodes`, and merges the replies unless one is an error.
    fn ask(
        &mut self,
        nodes: &[NodeIndex],
        requests: &[&Request<'_>],
        merge: Merger,
    ) -> Result<Flow, CommandError> {
        let finish = move |replies: Vec<Bytes>| ready(unless_failed(&replies, merge));
        self.send(nodes, requests, None, finish)
    }

    /// Sends the requests to each of `nodes`, and gives all replies to `finish`. Other nodes get `probe` before and after them. This
    /// node goes first: if a request must wait here, nothing has been sent yet.
    fn send<F: Future<Output = Bytes> + 'static>(
        &mut self,
        nodes: &[NodeIndex],
        requests: &[&Request<'_>],
        probe: Option<Bytes>,
        finish: impl FnOnce(Vec<Bytes>) -> F + 'static,
    ) -> Result<Flow, CommandError> {
        let dialect = dialect(self.session, self.out.protocol());
        let routes = self.topology.routes();
        if self.session.order.must_wait(routes, dialect) {
            return Ok(WAIT);
        }
        let is_here = |node: &NodeIndex| *node == self.topology.myself();
        let mut lanes = Vec::new();
        for node in nodes.iter().filter(|node| !is_here(node)) {
            let lane = Lane {
                peer: peer_of(self.topology, *node).ok_or(NO_ADDRESS)?,
                asking: false,
                dialect,
                routes,
            };
            if !lane.has_room(self.batch, self.session) {
                return Ok(WAIT);
            }
            lanes.push(lane);
        }
        let (mut replies, mut are_ready): (Vec<Pending>, bool) = (Vec::new(), lanes.is_empty());
        for request in requests.iter().filter(|_| nodes.iter().any(is_here)) {
            let mut out = Writer::new(self.out.protocol());
            match run_or_send(self.batch, self.session, &mut out, request) {
                Flow::Done => replies.push(Box::pin(ready(out.take()))),
                Flow::Later(reply) => {
                    are_ready = false;
                    replies.push(Box::pin(async { Bytes::from(reply.await) }));
                }
                flow => return Ok(flow),
            }
        }
        if !are_ready && let Some(own) = replies.pop() {
            let confirmation = Confirmation::of(self.batch.thread, self.session);
            replies.push(Box::pin(async {
                let reply = own.await;
                confirmation.given().await;
                reply
            }));
        }
        let is_read = requests
            .iter()
            .all(|request| request.entry.has(Flags::READONLY));
        let namespace = self.session.namespace();
        let said = requests
            .iter()
            .map(|it| encode(&namespace::said(namespace, it.entry, it.argv)));
        let encoded: Vec<Bytes> = probe.clone().into_iter().chain(said).chain(probe).collect();
        self.session.order.split(true);
        for lane in &lanes {
            for bytes in &encoded {
                match lane.send(self.batch, self.session, bytes.clone(), is_read, |sent| {
                    sent
                }) {
                    Flow::Forwarded(reply) => replies.push(reply),
                    // The lanes had room just now. The requests already sent are safe to repeat.
                    flow => {
                        self.session.order.split(false);
                        return Ok(flow);
                    }
                }
            }
        }
        self.session.order.split(false);
        let merged = Box::pin(async move {
            let mut done = Vec::with_capacity(replies.len());
            for reply in replies {
                done.push(reply.await);
            }
            finish(done).await
        });
        if !are_ready {
            return Ok(Flow::Forwarded(merged));
        }
        self.out
            .raw(&super::split::ready(merged).unwrap_or(NONSENSE));
        Ok(Flow::Done)
    }
}

/// A step of SCAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Step {
    node: NodeIndex,
    /// The cursor at that node.
    at: u64,
    /// The shard bits of the cursor, for this shard and for the next one (0 after the last).
    this: u64,
    next: u64,
}

impl Step {
    /// Decodes a cursor. If its shard has no slots any more, the step starts the next shard; `None` if there is none.
    fn at(shards: &[(u64, NodeIndex)], cursor: u64) -> Option<Step> {
        let wanted = cursor >> AT_BITS;
        let place = shards.partition_point(|(number, _)| *number < wanted);
        let &(number, node) = shards.get(place)?;
        let at = match number == wanted {
            true => cursor & ((1 << AT_BITS) - 1),
            false => 0,
        };
        let next = shards.get(place + 1);
        Some(Step {
            node,
            at,
            this: number << AT_BITS,
            next: next.map_or(0, |(number, _)| number << AT_BITS),
        })
    }

    /// Rewrites the node's reply with a cursor that is valid at every node.
    fn finish(self, reply: &Bytes) -> Bytes {
        let split = || {
            let (_, cursor) = line(reply.strip_prefix(b"*2\r\n$")?)?;
            let end = memchr::memchr(b'\r', cursor)?;
            Some((parse_cursor(&cursor[..end]).ok()?, cursor.get(end + 2..)?))
        };
        let Some((cursor, keys)) = split() else {
            return NONSENSE;
        };
        if cursor >> AT_BITS != 0 {
            return Bytes::from_static(
                b"-ERR cluster-routing proxy: the cursor of a node is too long\r\n",
            );
        }
        let cursor = match cursor {
            0 => self.next,
            cursor => self.this | cursor,
        };
        let cursor = cursor.to_string();
        let head = format!("*2\r\n${}\r\n{cursor}\r\n", cursor.len());
        [head.as_bytes(), keys].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_cluster::TopologyBuilder;

    #[test]
    fn a_cursor_says_which_shard_and_where() {
        let [first, second] = [0, 1].map(TopologyBuilder::index);
        let shards = [(5, first), (9, second)];
        let at = |cursor| Step::at(&shards, cursor).map(|step| (step.node, step.at));
        assert_eq!(at(0), Some((first, 0)));
        assert_eq!(at(5 << AT_BITS | 17), Some((first, 17)));
        assert_eq!(
            at(7 << AT_BITS | 17),
            Some((second, 0)),
            "the shard has gone"
        );
        assert_eq!(at(10 << AT_BITS), None);
        let step = Step::at(&shards, 5 << AT_BITS | 17).expect("it is there");
        let finish = |cursor: u64| {
            let cursor = cursor.to_string();
            let reply = format!("*2\r\n${}\r\n{cursor}\r\n*1\r\n$1\r\nk\r\n", cursor.len());
            String::from_utf8(step.finish(&reply.into()).to_vec()).unwrap()
        };
        let due = |cursor: u64| {
            let cursor = cursor.to_string();
            format!("*2\r\n${}\r\n{cursor}\r\n*1\r\n$1\r\nk\r\n", cursor.len())
        };
        assert_eq!(finish(17), due(5 << AT_BITS | 17));
        assert_eq!(finish(0), due(9 << AT_BITS));
        assert!(finish(1 << AT_BITS).starts_with("-ERR"));
    }
}
