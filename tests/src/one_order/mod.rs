//! Properties of a single-threaded server that clients can observe: all see commands happen one after another.
//!
//! Each scenario is a small race whose result is always correct on redis-server. It sends requests on several
//! connections and reads the replies later, so that a server with several threads works on all of them at once. It
//! counts the results that no order of the commands explains. A slow machine finds fewer faults, but never reports a
//! false one.

mod channels;
mod pipelines;
mod reads;
mod scripts;
mod site;
mod waiting;

pub use channels::{closed_subscribers, orders_heard};
pub use pipelines::{mixed_pipelines, requests_of_closed_clients};
pub use reads::{Look, halves_in_one_slot, halves_in_several_slots, halves_seen};
pub use scripts::{keys_back_from_expiry, uncommitted_keys};
pub use site::{Found, Site, everywhere, tries};
pub use waiting::{closed_waiters, pushes_seen, pushes_taken};

/// The words of a command.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}
