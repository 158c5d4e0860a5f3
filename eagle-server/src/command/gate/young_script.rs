//! Commands that ask about the running script: SCRIPT KILL, FUNCTION KILL and FUNCTION STATS.
//!
//! Redis reads no request while a script runs, until the script ends or passes `busy-reply-threshold`. So it never
//! says that no script runs while one does. Here another thread may read the request earlier; then the request waits.

use crate::command::request::context::Flow;
use crate::command::request::spec::Categories;
use crate::command::request::table::Entry;
use crate::node::Node;
use crate::session::Session;
use std::time::Instant;

/// The request is checked again soon.
const WAIT: Flow = Flow::again_after(2);

/// For a command that is allowed while the node is busy: waits for the scripts that were running when it came, until
/// they have ended or one is slow.
#[cold]
pub(super) fn wait(node: &Node, session: &Session, entry: &Entry) -> Option<Flow> {
    let came = session.asks_of_script_since.take();
    // In a transaction it is only queued.
    if !entry.command.family.has(Categories::SCRIPTING) || session.in_multi() {
        return None;
    }
    let came = came.unwrap_or_else(Instant::now);
    let running = &node.scripts.running;
    if running.is_busy() || !running.runs_since(came) {
        return None;
    }
    session.asks_of_script_since.set(Some(came));
    Some(WAIT)
}
