//! `eagledb move`: a new server follows an old one as its replica, and takes its place when the operator agrees.
//!
//! Nothing is remembered between two runs: each finds out from the servers how far the move is, and goes on from there.
//! The way back is a move in the other direction, which finds the old server following already.

mod by_scan;
mod changes;
mod checks;
mod cluster;
mod command;
mod follow;
mod handover;
mod modules;
mod sentinels;
mod single;
mod versions;
mod witness;

pub use command::Move;

use super::outcome::{Failure, fail};
use super::peer::Peer;

pub fn run(options: &Move) -> Result<(), Failure> {
    let to_access = options.to_access();
    let mut old = Peer::new(&options.from, &options.access);
    match (old.info()?.is_cluster(), &options.to[..]) {
        (true, _) if options.by_scan => fail(
            "--by-scan is for a single server. Export a snapshot of each primary, and use `restore`",
        ),
        (true, _) if to_access.is_some() => {
            fail("all nodes of a cluster need the same user and password")
        }
        (true, _) if options.replace || options.follow.is_some() => fail(
            "--replace and --follow are for single servers; new nodes of a cluster must be empty",
        ),
        (true, _) => cluster::run(options, old),
        (false, [to]) => {
            let new = Peer::new(to, to_access.as_ref().unwrap_or(&options.access));
            match options.by_scan {
                true => by_scan::run(options, old, new),
                false => single::run(options, old, new),
            }
        }
        (false, _) => fail(format!(
            "{} is a single server, so --to is one server; `backup` and `restore` copy its keys into a cluster",
            options.from
        )),
    }
}
