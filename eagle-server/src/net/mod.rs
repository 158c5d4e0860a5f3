//! Sockets: accepting connections, spreading them over the workers, moving bytes.

mod arrival;
mod connection;
mod encrypted;
mod feeding;
mod handshake;
mod listener;
mod listening;
mod parked;
mod parking;
mod process;
mod reactor;
mod replies;
mod requests;
mod sizes;
mod stream;
mod turns;
mod worker;

pub use listener::{Listener, bind_all, bind_configured, bind_unix};
pub use listening::Listening;
pub use worker::{Incoming, Pool};
