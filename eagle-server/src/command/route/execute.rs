//! Running a command that has passed the gates: here or, in a cluster, where its keys are.

use super::in_cluster;
use crate::command::notify::lock_wait;
use crate::command::request::context::Flow;
use crate::command::request::table::Entry;
use crate::command::run::batch::Batch;
use crate::command::run::execute::execute_as;
use crate::command::run::plan::plan_known;
use crate::session::Session;
use eagle_core::resp::Writer;

/// Runs one command that has passed the gates, here or at another node, and serves the clients blocked on what it
/// changed.
#[inline]
pub(in crate::command) fn execute(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Flow {
    let thread = batch.thread;
    let flow = match &thread.node.cluster {
        None => {
            let (plan, known) = plan_known(batch, entry, session, argv);
            execute_as(batch, session, out, entry, argv, &plan, &known)
        }
        Some(cluster) => in_cluster::execute_in(cluster, batch, session, out, entry, argv),
    };
    lock_wait::account(thread, session, &flow);
    if !batch.ready.is_empty() {
        // No client was known to wait when the request got its locks.
        thread.node.blocked.post(batch.ready.drain(..));
    }
    // Not `unwrap_or`, which would create a flow each time only to drop it.
    match flow {
        Some(flow) => flow,
        None => Flow::Done,
    }
}
