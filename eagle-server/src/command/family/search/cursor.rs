//! FT.CURSOR, at any node.

use super::later::{OK, for_node, later};
use super::{names, query};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::service::search::{peers, threads};
use crate::node::Node;
use crate::node::cursors::{self, Owner};
use eagle_cluster::TopologyNode;
use eagle_core::resp::Protocol;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// A use of a cursor, and the message of FT._CURSOR.
#[derive(Clone, Serialize, Deserialize)]
struct Use {
    id: u64,
    owner: Owner,
    deletes: bool,
    count: Option<usize>,
    resp3: bool,
}

impl Use {
    /// The client's reply; `None` if the cursor is not here.
    fn run(&self, node: &Node) -> Option<Vec<u8>> {
        let cursors = node.search.cursors();
        if self.deletes {
            return cursors.delete(self.id, &self.owner).then(|| OK.to_vec());
        }
        cursors.read(self.id, &self.owner, self.count, self.resp3)
    }

    fn missing(&self) -> CommandError {
        match self.deletes {
            true => CommandError::new("Cursor does not exist"),
            false => CommandError::owned(format!("Cursor not found, id: {}", self.id)),
        }
    }
}

pub(super) fn owner(cx: &Context<'_>) -> Owner {
    Owner {
        user: cx.session.user.name().to_vec(),
        db: cx.db(),
        namespace: names::prefix(cx).to_vec(),
    }
}

/// FT.CURSOR READ index id \[COUNT count\], and FT.CURSOR DEL index id
pub(super) fn cursor(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let deletes = args.accept("DEL");
    if !deletes && !args.accept("READ") {
        return Err(CommandError::new(
            "Unknown subcommand: FT.CURSOR has READ and DEL",
        ));
    }
    names::find(cx, args.word()?).ok_or(names::NOT_FOUND)?;
    let id = args
        .integer()
        .map_err(|_| CommandError::new("Bad cursor ID"))? as u64;
    let mut count = None;
    if !deletes && args.accept("COUNT") {
        let number = args
            .integer()
            .ok()
            .and_then(|count| usize::try_from(count).ok());
        count = Some(number.ok_or(CommandError::new("Bad value for COUNT"))?)
            .filter(|count| *count > 0);
    }
    if !args.is_empty() {
        return Err(errors::SYNTAX);
    }
    let wanted = Use {
        id,
        owner: owner(cx),
        deletes,
        count,
        resp3: cx.out.protocol() == Protocol::Resp3,
    };
    let others = other_holders(cx, id);
    if !cx.may_block && others.is_empty() {
        cx.out
            .raw(&wanted.run(cx.node).ok_or_else(|| wanted.missing())?);
        return Ok(Flow::Done);
    }
    let until = Instant::now() + Duration::from_millis(cx.config.cluster.cluster_proxy_timeout);
    later(cx, args.argv(), async move |thread| {
        let here = wanted.clone();
        let mut reply = threads::run(&thread.node, move |node| Ok(here.run(node))).await?;
        let mut others = others.iter();
        while reply.is_none()
            && let Some(node) = others.next()
        {
            let sender = peers::Sender::of(&thread);
            let answer = peers::ask(
                &sender,
                (node, wanted.owner.db),
                "FT._CURSOR",
                &wanted,
                until,
            )
            .await;
            reply = answer.map_err(|failure| failure.into_error(node))?;
        }
        reply.ok_or_else(|| wanted.missing())
    })
}

/// The other nodes that may have the cursor.
fn other_holders(cx: &Context<'_>, id: u64) -> Vec<TopologyNode> {
    let Some(cluster) = &cx.node.cluster else {
        return Vec::new();
    };
    let topology = cluster.topology();
    let nodes = topology
        .nodes()
        .filter(|(index, node)| *index != topology.myself() && cursors::may_be_at(id, &node.id));
    nodes.map(|(_, node)| node.clone()).collect()
}

/// FT._CURSOR: another node uses a cursor of this one.
pub(super) fn for_other_node(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    query::require_node(cx, args.argv())?;
    let wanted: Use = peers::message(cx.node, args.rest())?;
    if wanted.owner.db != cx.db() {
        return Err(peers::MALFORMED);
    }
    later(cx, &args.argv()[..1], async move |thread| {
        threads::run(&thread.node, move |node| Ok(for_node(&wanted.run(node)))).await
    })
}
