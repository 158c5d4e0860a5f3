//! Sockets: accepting connections, spreading them over the workers, moving bytes.

mod admitted;
mod arrival;
mod balance;
mod connection;
mod encrypted;
mod feeding;
mod follow_up;
mod group;
mod handshake;
mod heartbeat;
mod idle;
mod listener;
mod listening;
mod parked;
mod parking;
mod process;
mod reactor;
mod replies;
mod requests;
mod seat;
mod sending;
mod sizes;
mod stream;
mod task;
mod team;
mod turns;
mod watchdog;
mod worker;

pub use listener::{Listener, bind_all, bind_configured, bind_unix};
pub use listening::Listening;
pub use worker::{Incoming, Pool};
