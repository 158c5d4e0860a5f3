//! `eagledb move`: a new server follows an old one as its replica, and takes its place when the operator agrees.
//!
//! Nothing is remembered between two runs: each finds out from the servers how far the move is, and goes on from there.
//! The way back is a move in the other direction, which finds the old server following already.

mod by_scan;
mod checks;
mod clients;
mod cluster;
mod collation;
mod command;
mod follow;
mod handover;
mod mixing;
mod modules;
mod replicas;
mod roles;
mod sentinels;
mod service;
mod single;
mod users;
mod versions;

pub use command::Move;

use super::outcome::{Failure, fail};
use super::peer::Peer;
use service::Service;
use single::Ends;

pub fn run(options: &Move) -> Result<(), Failure> {
    let to_access = options.to_access();
    let mut old = Peer::new(&options.from, &options.access);
    let new = |to| Peer::new(to, to_access.as_ref().unwrap_or(&options.access));
    let is_cluster = old.info()?.is_cluster();
    if options.without_indexes && !options.by_scan {
        do_without_indexes(options, &mut old, options.to.iter().map(new))?;
    }
    if let [to] = &options.to[..]
        && !options.by_scan
    {
        let mut new = new(to);
        let has_service = match is_cluster {
            true => Service::is_at(&mut old)? && !new.info()?.is_cluster(),
            false => Service::is_at(&mut new)?,
        };
        if has_service && to_access.is_some() {
            return fail(
                "the nodes of the service log in to each other as to the other server, so both sides need the same user, password and TLS options; or use --by-scan",
            );
        } else if has_service && is_cluster {
            let (service, old) = Service::of(old)?;
            return single::run(options, old, new, Ends::OutOf(service));
        } else if has_service {
            let (service, new) = Service::of(new)?;
            return single::run(options, old, new, Ends::Into(service));
        }
    }
    match (is_cluster, &options.to[..]) {
        (_, [to]) if options.by_scan => by_scan::run(options, old, new(to)),
        _ if options.by_scan => {
            fail("with --by-scan, --to is one server, or any one node of the new cluster")
        }
        (true, _) if to_access.is_some() => fail(
            "all nodes of a cluster need the same user, password and TLS options; --by-scan moves to another cluster",
        ),
        (true, _) if options.replace || options.follow.is_some() => fail(
            "--replace and --follow are for single servers; new nodes of a cluster must be empty",
        ),
        (true, _) => cluster::run(options, old),
        (false, [to]) => single::run(options, old, new(to), Ends::Servers),
        (false, _) => fail(format!(
            "{} is a single server, so --to is one server; --by-scan moves its keys into a cluster",
            options.from
        )),
    }
}

/// Names the old server's indexes, and lets this command and the new servers read data whose indexes they cannot read.
fn do_without_indexes<'a>(
    options: &Move,
    old: &mut Peer<'_>,
    new: impl Iterator<Item = Peer<'a>>,
) -> Result<(), Failure> {
    let (mut findings, info) = (checks::Findings::default(), old.info()?);
    findings.check_indexes(old, &info, "if one of them cannot be read")?;
    findings.tell()?;
    eagle_persist::index_notes::skip_unreadable(true);
    let mut changed = new.filter(|_| !options.check);
    changed.try_for_each(|mut new| new.set("search-skip-unreadable-indexes", b"yes"))
}
