//! Commands about all keys: DBSIZE, KEYS, RANDOMKEY, SCAN, FLUSHDB and FLUSHALL; and those that add up counts of all
//! nodes: `INFO keyspace` and PUBSUB.
//!
//! A client that is not cluster-aware sees one server. So all nodes that serve slots are asked, and their replies are
//! merged; if a node fails, the reply is its error, never a partial result. A cluster-aware client asks node by node,
//! and gets only this node's result: see [`sees_one_server`].

use super::exact::{self, Question};
use super::flows::alone;
use super::gather::{NONSENSE, counts, draw, join, keyspace, names, sum, unless_failed};
use super::lane::{Lane, NO_ADDRESS, peer_of};
use super::merge::merge_all;
use super::scan::Step;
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
use crate::command::run::routing::{WAIT, dialect, sees_one_server, wants_one_server};
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::encode;
use eagle_cluster::{Cluster, NodeFlags, NodeIndex, Topology};
use eagle_core::resp::Writer;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;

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
    let has_others = match gather {
        // Nodes without slots have subscribers too.
        Gather::Names | Gather::Counts | Gather::Patterns => {
            wants_one_server(&batch.config, session)
        }
        _ => sees_one_server(&batch.config, session, &topology),
    };
    if !is_asked || !has_others {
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
            // Replication does not carry scripts, and this node loads them wherever it sends EVALSHA.
            Gather::First if !request.has(Flags::WRITE) || self.topology.my_primary().is_none() => {
                let mut nodes = self.topology.serving();
                nodes.push(self.topology.myself());
                nodes
            }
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
