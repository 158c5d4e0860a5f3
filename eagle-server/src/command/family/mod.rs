//! The commands, one file or folder per family: the table row, the handler and the tests of a command are in the same
//! file.

use crate::command::request::spec::Family;

mod acl;
mod array;
pub(super) mod bitmap;
pub mod client;
mod cluster;
mod command;
mod commandlog;
mod config;
mod connection;
mod debug;
mod dump;
mod encoding;
mod expire;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod info;
mod keyspace;
mod latency;
mod list;
mod long_value;
mod memory;
mod migrate;
mod module;
mod monitor;
mod multi;
mod persistence;
mod pubsub;
mod replication;
pub mod scripting;
mod server;
mod set;
mod slowlog;
mod sort;
mod stream;
mod string;
mod tracking;
mod trim_slots;
mod wait;
mod within;
mod zset;

pub use memory::key_bytes;

/// All command families of this server. A command that is not in the list of a family does not exist.
pub const FAMILIES: &[&Family] = &[
    &generic::FAMILY,
    &keyspace::FAMILY,
    &expire::FAMILY,
    &string::FAMILY,
    &bitmap::FAMILY,
    &hyperloglog::FAMILY,
    &hash::FAMILY,
    &stream::FAMILY,
    &array::FAMILY,
    &list::FAMILY,
    &set::FAMILY,
    &sort::FAMILY,
    &zset::FAMILY,
    &geo::FAMILY,
    &dump::FAMILY,
    &migrate::FAMILY,
    &connection::FAMILY,
    &client::FAMILY,
    &acl::FAMILY,
    &config::FAMILY,
    &command::FAMILY,
    &cluster::FAMILY,
    &multi::FAMILY,
    &pubsub::FAMILY,
    &replication::FAMILY,
    &monitor::FAMILY,
    &info::FAMILY,
    &latency::FAMILY,
    &slowlog::FAMILY,
    &commandlog::FAMILY,
    &memory::FAMILY,
    &module::FAMILY,
    &wait::FAMILY,
    &debug::FAMILY,
    &scripting::FAMILY,
    &persistence::FAMILY,
    &server::FAMILY,
    &trim_slots::FAMILY,
];
