//! Tests whether there is one order of all commands that explains every reply (linearizability).
//!
//! Many clients send commands at once (`plan` chooses them from a seed, `record` sends them), and record when each
//! was sent and answered. Then `search` looks for an order in which a simple sequential `model` gives the same
//! replies. A command may take effect at any moment between its start and its end. The algorithm is that of Wing and
//! Gong, with Lowe's memory of the states already tried. Keys that no command connects are checked separately. That
//! is exact: a history has an order if the history of each of its objects has one.
//!
//! The model also knows these rules:
//!
//! - Transactions, scripts, and requests for one slot in one packet run without interruption.
//! - A blocked client is served as part of the command that adds its element. The client that has waited longest
//!   comes first. Keys may expire before each client is served, as in Redis.
//! - A client gets nothing after the server has closed its connection.
//! - A key expires once, for all clients, at a moment allowed by its TTL and the clock. A request that is sent after that
//!   moment never finds the key. Unlike in Redis, a request that was sent earlier may still find the key after later requests have run,
//!   provided that their results do not depend on the key.
//! - All subscribers receive messages in the order in which they were published.
//!
//! If there is no order, `shrink` removes everything that does not matter.

mod history;
mod model;
mod plan;
mod record;
mod search;
mod shrink;
mod value;
mod waiting;

pub use history::{Action, History, Op, Outcome};
pub use model::Model;
pub use plan::Plan;
pub use record::record;
pub use search::{Verdict, explain, furthest};
pub use shrink::smallest;
