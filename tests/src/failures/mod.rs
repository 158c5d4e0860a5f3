//! Tests whether a cluster keeps its promises while nodes and the network fail.
//!
//! Six nodes, three primaries with one replica each, run on a separate network (`network`, `site`). Clients push
//! elements to lists and read them, and observers ask each node for its role (`clients`, `observer`), while nodes are
//! killed, paused and cut off (`trouble`). At the end of a round the network works and all processes run. Then all
//! nodes must agree, replicas must equal their primaries, and `checker` decides whether a cluster may have given
//! these replies and lost these writes.

mod checker;
mod clients;
mod history;
mod lossless;
mod network;
mod observer;
mod round;
mod site;
mod tally;
mod trouble;

pub use checker::{Findings, check};
pub use history::{Cut, Element, History, Outcome, Push, Read, Role, Sight};
pub use lossless::check_lossless;
pub use network::{Conditions, Network};
pub use round::run;
pub use site::Site;
pub use tally::Tally;
pub use trouble::{Kind, Plan};
