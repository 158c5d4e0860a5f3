//! Commands about all keys: DBSIZE, KEYS, RANDOMKEY, SCAN, FLUSHDB and FLUSHALL; and those that add up counts of all
//! nodes: `INFO keyspace` and PUBSUB.
//!
//! A client that is not cluster-aware sees one server. So all nodes that serve slots are asked, and their replies are
//! merged; if a node fails, the reply is its error, never a partial result. A cluster-aware client asks node by node,
//! and gets only this node's result: see [`sees_one_server`].

use super::exact::{self, Question};
use super::flows::{Pending, alone_if, in_turn};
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
use crate::command::route::dispatch::Dispatch;
use crate::command::route::execute::run_or_send;
use crate::command::run::routing::{WAIT, sees_one_server, wants_one_server};
use bytes::Bytes;
use eagle_cluster::proxy::encode;
use eagle_cluster::{NodeFlags, NodeIndex, Topology};
use eagle_core::resp::Writer;
use futures_util::FutureExt;
use std::convert::identity;
use std::future::{Future, ready};
use std::sync::Arc;

const NO_SIZE: CommandError =
    CommandError::new("ERR cluster-routing proxy: RANDOMKEY needs DBSIZE, which has been renamed");
const NO_SHARD: CommandError =
    CommandError::new("ERR TSDB: a cluster needs TS.SHARD, which has been renamed");

impl Dispatch<'_, '_> {
    /// Runs a command about all keys; `None` if for this client it is about this node's only.
    pub fn whole(&mut self, gather: Gather) -> Option<Result<Flow, CommandError>> {
        let (config, session, argv) = (&self.batch.config, &*self.session, self.request.argv);
        let topology = Arc::clone(&self.cluster().topology());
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
            Gather::Names | Gather::Counts | Gather::Patterns => wants_one_server(config, session),
            _ => sees_one_server(config, session, &topology),
        };
        if !is_asked || !has_others {
            return None;
        }
        let writes = self.request.entry.has(Flags::WRITE);
        let asked = self.gather(&topology, gather)?;
        Some(asked.map(|flow| alone_if(writes, flow)))
    }

    /// Runs a query for time series at all primaries. Every client gets the whole result, as no client could merge groups itself.
    #[inline(never)]
    pub fn ask_all_shards(&mut self) -> Flow {
        let (entry, argv) = (self.request.entry, self.request.argv);
        let (topology, protocol) = (Arc::clone(&self.cluster().topology()), self.out.protocol());
        let words = [&[&b"TS.SHARD"[..]], argv].concat();
        let limits = budget::limits(self.batch.thread, &self.batch.config);
        let merge = merger(
            self.session,
            entry,
            argv,
            protocol,
            topology.clone(),
            limits,
        );
        let asked = merge.and_then(|merge| {
            let Lookup::Found(entry) = table().lookup(&words) else {
                return Err(NO_SHARD);
            };
            let part = Request::with_key(entry, &words, None);
            self.ask(&topology, &topology.serving(), &[&part], Box::new(merge))
        });
        asked.unwrap_or_else(|error| self.refuse(&error))
    }

    /// Asks the nodes that `gather` names, and merges their replies. `None` if the arguments are invalid.
    fn gather(
        &mut self,
        topology: &Arc<Topology>,
        gather: Gather,
    ) -> Option<Result<Flow, CommandError>> {
        let (request, protocol) = (self.request, self.out.protocol());
        let nodes = match gather {
            Gather::Names | Gather::Counts | Gather::Patterns => with_clients(topology),
            // Replication does not carry scripts, and this node loads them wherever it sends EVALSHA.
            Gather::First if !request.has(Flags::WRITE) || topology.my_primary().is_none() => {
                let mut nodes = topology.serving();
                nodes.push(topology.myself());
                nodes
            }
            _ => topology.serving(),
        };
        let merge: Merger = match gather {
            Gather::Scan => return self.scan(topology),
            Gather::Draw => {
                let Lookup::Found(size) = table().lookup(&[b"dbsize"]) else {
                    return Some(Err(NO_SIZE));
                };
                let size = Request::with_key(size, &[b"DBSIZE"], None);
                return Some(self.ask(topology, &nodes, &[&size, request], Box::new(draw)));
            }
            Gather::Keys => return Some(self.ask_exactly(topology, join)),
            Gather::Merged(Merge::Sum) => return Some(self.ask_exactly(topology, sum)),
            Gather::Keyspace => Box::new(move |replies| keyspace(protocol, replies)),
            Gather::First => Box::new(|replies| replies[0].clone()),
            Gather::Names => Box::new(names),
            Gather::Counts => Box::new(move |replies| counts(protocol, replies)),
            Gather::Patterns => Box::new(sum),
            Gather::Merged(merge) => Box::new(merge_all(merge, Vec::new())),
        };
        Some(self.ask(topology, &nodes, &[request], merge))
    }

    /// With an invalid cursor the command runs here, and its handler replies the error.
    fn scan(&mut self, topology: &Topology) -> Option<Result<Flow, CommandError>> {
        let request = self.request;
        let cursor = parse_cursor(request.argv.get(1)?).ok()?;
        let Some(step) = Step::at(&topology.shards(), cursor) else {
            self.out.raw(b"*2\r\n$1\r\n0\r\n*0\r\n");
            return Some(Ok(Flow::Done));
        };
        let at = step.at.to_string();
        let mut words = request.argv.to_vec();
        words[1] = at.as_bytes();
        let part = Request::with_key(request.entry, &words, None);
        let merge: Merger = Box::new(move |replies| step.finish(&replies[0]));
        Some(self.ask(topology, &[step.node], &[&part], merge))
    }

    /// Asks all nodes that serve slots, and merges replies that cover each slot exactly once. The client's later commands wait, as the
    /// request may be sent again.
    fn ask_exactly(
        &mut self,
        topology: &Arc<Topology>,
        merge: fn(&[Bytes]) -> Bytes,
    ) -> Result<Flow, CommandError> {
        let question = Question {
            thread: self.batch.thread.clone(),
            dialect: self.dialect(),
            request: encode(self.request.argv),
            merge,
        };
        let (asked, nodes) = (topology.clone(), topology.serving());
        let finish = move |replies| question.settle(asked, replies);
        let sent = self.send(
            topology,
            &nodes,
            &[self.request],
            Some(exact::PROBE),
            finish,
        );
        sent.map(|flow| alone_if(true, flow))
    }

    /// Sends the requests to each of `nodes`, and merges the replies unless one is an error.
    fn ask(
        &mut self,
        topology: &Topology,
        nodes: &[NodeIndex],
        requests: &[&Request<'_>],
        merge: Merger,
    ) -> Result<Flow, CommandError> {
        let finish = move |replies: Vec<Bytes>| ready(unless_failed(&replies, merge));
        self.send(topology, nodes, requests, None, finish)
    }

    /// Sends the requests to each of `nodes`, and gives all replies to `finish`. Other nodes get `probe` before and after them. This
    /// node goes first: if a request must wait here, nothing has been sent yet.
    fn send<F: Future<Output = Bytes> + 'static>(
        &mut self,
        topology: &Topology,
        nodes: &[NodeIndex],
        requests: &[&Request<'_>],
        probe: Option<Bytes>,
        finish: impl FnOnce(Vec<Bytes>) -> F + 'static,
    ) -> Result<Flow, CommandError> {
        let dialect = self.dialect();
        if self.session.order.must_wait(topology.routes(), dialect) {
            return Ok(WAIT);
        }
        let is_here = |node: &NodeIndex| *node == topology.myself();
        let mut lanes = Vec::new();
        for node in nodes.iter().filter(|node| !is_here(node)) {
            let peer = peer_of(topology, *node).ok_or(NO_ADDRESS)?;
            let lane = Lane::new(topology, peer, dialect);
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
                match lane.send(self.batch, self.session, bytes.clone(), is_read, identity) {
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
        let merged = Box::pin(async move { finish(in_turn(replies).await).await });
        if !are_ready {
            return Ok(Flow::Forwarded(merged));
        }
        self.out.raw(&merged.now_or_never().unwrap_or(NONSENSE));
        Ok(Flow::Done)
    }
}

/// The nodes to which clients may be connected.
fn with_clients(topology: &Topology) -> Vec<NodeIndex> {
    let is_there =
        |flags: NodeFlags| !flags.contains(NodeFlags::FAIL) && !flags.contains(NodeFlags::NOADDR);
    let nodes = topology.nodes().filter(|(_, node)| is_there(node.flags));
    nodes.map(|(index, _)| index).collect()
}

/// Makes the client's reply from one reply for each request, node by node.
type Merger = Box<dyn FnOnce(&[Bytes]) -> Bytes>;
