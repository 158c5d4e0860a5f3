//! Commands, floor by floor. Each floor uses only those below it; `tests/tests/code/layering.rs` keeps it so.
//!
//! ```text
//!   source    who sends commands besides clients: a primary's stream, an append-only file
//!   gate      may it run now, and for this client?  run, queue or refuse
//!   route     in a cluster: here, at another node, at several, or nowhere
//!   family    the commands themselves: row and handler, a file for each family
//!   run       lock the slots, call the handler, commit; scripts and transactions call on
//!   service   what the node does by itself: evict, save, follow a primary, hand over
//!   notify    what others are told of a change: listeners, caches, waiting clients, statistics
//!   request   a command's row, its keys and arguments, and what its handler works with
//! ```
//!
//! The way of a `GET` from a client: [`gate::run`] looks up its row and asks the gates; `route::execute` finds that the key is
//! here; `run::execute` looks up the slot and pins what it reads; `run::invoke` calls the handler in `family/string/read.rs`,
//! which writes the value to the client's output.
//!
//! Four calls have to go up, since the nature of things is a circle: a script calls commands, a command may start what runs others.
//! The floor that asks owns the type of the answer, and only this file knows who gives it: see the constants below.

pub mod family;
mod gate;
mod notify;
mod request;
mod route;
mod run;
mod service;
mod source;

/// The rows of all commands, of which [`request::table`] is made.
const FAMILIES: &[&request::spec::Family] = family::FAMILIES;
/// Who knows where in the cluster a command runs.
static PLACEMENT: &dyn run::placement::Placement = &route::in_cluster::Nodes;
/// What the thread does that follows a primary.
const FOLLOW_PRIMARY: service::follow::FollowPrimary = source::primary::run;
/// Loads append-only files (DEBUG LOADAOF).
const REPLAY: service::append_log::Replay = source::replay::load;

pub use gate::{Counted, counted, follow_slot_stats, run};
pub use notify::deliver::{deliver_published, follow_slots, publish_event, publish_expired};
pub use request::args::{Args, parse_integer};
pub use request::context::{Context, Flow, Hold, Outcome};
pub use request::errors::{self, CommandError};
pub use request::keys::{KeyRef, KeyRefs, find as find_keys, find_routed, slots as key_slots};
pub use request::permission::{
    catalogue as acl_catalogue, check as check_permission, may_access_channel, may_read_any_key,
    note_denial, note_unknown_certificate, script_reason,
};
pub use request::table::{Entry, Lookup, Table, is_declared, rename, table};
pub use request::{forwarding, spec};
pub use route::forward::serve_relay;
pub use run::batch::Batch;
pub use run::bulk;
pub use run::invoke::run_queued;
pub use run::plan::named_at;
pub use run::section::{changes_keys, only_reads};
pub use service::moves;
pub use service::{
    append_log, ending, evict, failover, follow, headroom, health, libraries, pool_file,
    replication, saving,
};
pub use source::replay;

/// Clients that wait for keys.
pub mod blocking {
    pub use super::request::blocking::*;
    pub use super::run::serve::serve_posted;
}
