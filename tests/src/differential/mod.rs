//! Sends generated commands to two servers, whose replies must be the same.
//!
//! ```text
//!   docs      the reference server's command table, with the syntax of each command
//!   reference the server to compare with: Redis 7.0, Redis 8.0 or Valkey 9.1
//!   families  limits a run to some families of commands
//!   policy    commands that need special treatment, and why
//!   grammar   hand-written rules, where the documented syntax is not enough
//!   later     rules for what came after Redis 7.0
//!   depth     rules for large values, many elements, keys that expire soon
//!   pools     the values of arguments
//!   cluster   sequences for cluster nodes that redirect or forward
//!   lua       scripts that work inside Lua
//!   script    commands inside scripts and functions
//!   generate  generates steps from all of these
//!   closing   the final questions of a sequence, and the commands that a run has missed
//!   writes    writes only, for one server whose copies are compared
//!   spoil     commands that are almost valid
//!   payloads  values dumped by the reference server
//!   run       runs steps on two servers, over several connections
//!   pass      one pass over a sequence, which a known difference may end
//!   side      the connections to one of the servers
//!   crossing  restores each server's dumps on the other one
//!   compare   compares replies
//!   told      compares messages and invalidations
//!   lag       the figures of consumer groups that Redis 7.0 gets wrong
//!   known     the known differences, each with both replies and an example
//!   rule      how a known difference is described and recognised
//!   unsound   recognises payloads of inconsistent streams
//!   coverage  counts commands and their literal words
//!   tally     counts what a run has compared, excused, left out and dropped
//! ```

mod closing;
mod cluster;
mod compare;
mod conditions;
mod coverage;
mod crossing;
mod depth;
pub mod docs;
mod families;
mod generate;
mod grammar;
mod known;
mod lag;
mod later;
mod lua;
mod pass;
pub mod payloads;
mod policy;
mod pools;
mod reference;
mod rule;
mod run;
mod script;
mod side;
mod spoil;
mod tally;
mod told;
mod unsound;
mod writes;

pub use cluster::{COMING, Kinds, LEAVING, OWNED_ELSEWHERE, forwarded, in_namespace, redirected};
pub use compare::{Compare, same};
pub use coverage::Coverage;
pub use depth::{DEEP, EXPIRING, FINDING};
pub use families::Families;
pub use generate::Generator;
pub use grammar::{BLOCKING, GRAMMAR, LISTENING, Rule};
pub use lua::{LuaScript, Scripts};
pub use policy::{POLICIES, Policy};
pub use reference::Reference;
pub use run::{AUDITOR, BLOCKER, Heard, Mismatch, Outcome, Pair, Party, SUBSCRIBER, Step};
pub use side::default_settings;
pub use tally::Tally;
pub use unsound::is_unsound;
pub use writes::Writes;
