//! The test harness: real server processes and clusters, a client that keeps every byte of a reply for comparison,
//! and writers that remember what was acknowledged.
//!
//! The server under test is the `eagledb` binary ([`binary::eagledb`]). If `EAGLEDB_BIN` names `redis-server`
//! instead, a test shows that it expects nothing that Redis does not do.
#![forbid(unsafe_code)]
#![deny(unused_must_use)]

pub mod admin;
pub mod archives;
pub mod binary;
pub mod buckets;
pub mod cache;
pub mod cache_loads;
#[cfg(feature = "openssl")]
pub mod chains;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod code;
pub mod contents;
pub mod crash;
pub mod damage;
pub mod differential;
pub mod disk;
pub mod examples;
pub mod extremes;
pub mod failures;
pub mod filling;
pub mod folder;
pub mod growing;
pub mod histories;
pub mod inputs;
pub mod json;
pub mod ledger;
pub mod libraries;
pub mod line;
pub mod linearizable;
pub mod memory;
pub mod monitoring;
pub mod moves;
pub mod one_order;
pub mod pages;
pub mod peers;
pub mod port;
pub mod preset;
pub mod prose;
mod reference;
pub mod released;
pub mod replicas;
pub mod reply;
pub mod resources;
pub mod routed;
pub mod seeds;
pub mod server;
pub mod sketches;
pub mod skip;
pub mod socket_state;
pub mod steps;
pub mod timeout;
pub mod tls;
pub mod tool;
pub mod vector_sets;
pub mod wait;
pub mod writer;

pub use client::Client;
pub use cluster::{Cluster, KEYS_OF_ALL};
pub use folder::FolderCopy;
pub use line::Line;
pub use peers::Peer;
pub use reference::Reference;
pub use reply::Reply;
pub use routed::RoutedClient;
pub use seeds::Seeds;
pub use server::{Kind, Launch, Server};
pub use skip::skip;
pub use timeout::{check_deadline, timed_out};
pub use tls::Certificates;
pub use wait::{wait_for, wait_served, wait_stopped, wait_until};
pub use writer::{Shape, Writer};

/// A number from an environment variable, such as a test's duration or seed.
///
/// # Panics
///
/// If it is not a number.
pub fn number_from_env(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")),
    )
}

/// Whether `EAGLEDB_ALL=1` asks for all combinations, where a test by default takes those that show something new.
pub fn wants_all() -> bool {
    number_from_env("EAGLEDB_ALL").is_some_and(|value| value != 0)
}

/// Chooses the size of a generated test. Returns `short` by default, and `full` if `EAGLEDB_ALL=1` is set, as it is in `tests/nightly.sh`.
pub fn short_or_full<T>(short: T, full: T) -> T {
    if wants_all() { full } else { short }
}
