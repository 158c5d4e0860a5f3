//! DBSIZE and KEYS count each slot exactly once, also while slots change their owner.
//!
//! Each other node gets CLUSTER MYSLOTS before and after the request. The replies count if every node had the slots that this node's
//! topology gives it. A node that refuses the probe, as Redis does, is believed to have them.

use super::gather::unless_failed;
use super::lane::peer_of;
use crate::command::service::shards::{Call, Rounds, patience, slots_text};
use crate::node::Thread;
use bytes::Bytes;
use eagle_cluster::proxy::Dialect;
use eagle_cluster::{NodeIndex, Topology};
use futures_util::future::join_all;
use std::rc::Rc;
use std::sync::Arc;
use tokio::time::Instant;

pub(super) const PROBE: Bytes = Bytes::from_static(b"*2\r\n$7\r\nCLUSTER\r\n$7\r\nMYSLOTS\r\n");

const UNSETTLED: Bytes =
    Bytes::from_static(b"-TRYAGAIN The nodes did not agree in time on the owners of all slots\r\n");

/// A client's request for all shards.
pub(super) struct Question {
    pub thread: Rc<Thread>,
    pub dialect: Dialect,
    pub request: Bytes,
    pub merge: fn(&[Bytes]) -> Bytes,
}

impl Question {
    /// The client's reply. `first` has the replies of the first round: this node's if it serves slots, then three of each other node.
    pub async fn settle(self, topology: Arc<Topology>, first: Vec<Bytes>) -> Bytes {
        let mut replies = self.check_first(&topology, &first);
        let mut rounds = Rounds::new(&self.thread);
        while replies.is_none() && rounds.next().await {
            replies = self.ask_again().await;
        }
        replies.map_or(UNSETTLED, |replies| unless_failed(&replies, self.merge))
    }

    fn check_first(&self, topology: &Topology, replies: &[Bytes]) -> Option<Vec<Bytes>> {
        let own_slots = |topology: &Topology| slots_text(topology, topology.myself());
        if own_slots(&*self.topology()?) != own_slots(topology) {
            return None;
        }
        let mut others = topology.serving();
        others.retain(|node| *node != topology.myself());
        let (own, theirs) = replies.as_rchunks::<3>();
        let theirs = others.into_iter().zip(theirs);
        let theirs = theirs.map(|(node, replies)| checked(topology, node, replies));
        own.iter().cloned().map(Some).chain(theirs).collect()
    }

    /// Asks the present owners. This node is asked like the others, since the client's own connection is waiting.
    async fn ask_again(&self) -> Option<Vec<Bytes>> {
        let topology = &*self.topology()?;
        let until = Instant::now() + patience(&self.thread);
        let ask = |node| async move {
            let call = Call::new(peer_of(topology, node)?, self.dialect, until);
            let replies = call.run(&self.thread.proxy, [PROBE, self.request.clone(), PROBE]);
            checked(topology, node, &replies.await.ok()?)
        };
        let replies = join_all(topology.serving().into_iter().map(ask)).await;
        replies.into_iter().collect()
    }

    fn topology(&self) -> Option<Arc<Topology>> {
        Some(Arc::clone(&self.thread.node.cluster.as_ref()?.topology()))
    }
}

/// The reply between two probes, unless one of them shows other slots than `topology` gives the node.
fn checked(topology: &Topology, node: NodeIndex, replies: &[Bytes; 3]) -> Option<Bytes> {
    let [before, reply, after] = replies;
    let slots = slots_text(topology, node);
    let due = format!("${}\r\n{slots}\r\n", slots.len());
    let agrees = |probe: &Bytes| *probe == due || probe.starts_with(b"-");
    (agrees(before) && agrees(after)).then(|| reply.clone())
}
