//! Access control (ACL): users, their permissions, and the log of denials.
//!
//! ```text
//!   Acl ── users ──> Identity (a name; connections hold it) ──> User (rules, replaced as a whole)
//!                                                                 ├ passwords, on, nopass
//!                                                                 ├ root Selector
//!                                                                 ├ more Selectors
//!                                                                 └ the Selectors of its roles
//! ```
//!
//! A request is allowed if one selector of the user allows its databases, its command, its keys and its channels. A change
//! of a user builds new rules and replaces the old ones at once. All connections of the user follow them from their next
//! command on, and never see half of a change.
//!
//! This layer knows commands only as rows of a [`Catalogue`]. The caller says which arguments of a request are keys
//! and channels.

#![forbid(unsafe_code)]

mod catalogue;
mod databases;
mod describe;
mod file;
mod identity;
mod log;
mod login;
mod password;
mod roles;
mod rule_error;
mod selector;
mod user;
mod users;

#[cfg(test)]
mod tests;

pub use catalogue::{Catalogue, CommandRow, with_forbidding, with_variants};
pub use databases::Databases;
pub use file::Declaration;
pub use identity::Identity;
pub use log::{DenialContext, Log, LogEntry, Numbered, Reason};
pub use login::Login;
pub use password::PasswordHash;
pub use roles::{MissingRole, missing_roles, reload, roles_of};
pub use rule_error::{RuleError, syntax_error_cause};
pub use selector::{AccessRequest, ChannelUse, DatabaseUse, Denial, KeyUse, Selector};
pub use user::{Fit, User, allows_key, key_patterns, may_read_key};
pub use users::Acl;
