//! Decides which properties of a key must be equal when two servers are compared. The answer depends on the products and versions of the
//! servers, and on how the data was copied.

use crate::outcome::Failure;
use crate::peer::Peer;
use crate::release::Release;
use eagle_base::clock::unix_ms;

/// A key or field that expires within this time may already be gone on the server whose clock is ahead.
pub(super) const EXPIRY_MARGIN_MS: u64 = 5000;

/// The way in which the data was copied from the first server to the second.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Replication,
    /// The keys were copied by DUMP and RESTORE. Later changes of consumer groups were not copied.
    Scan,
    /// The keys were copied by DUMP and RESTORE, and all streams were copied again after the last write.
    FinishedScan,
}

#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub method: Method,
    /// True if both servers are EagleDB. A replicated write then has exactly the same result on both.
    pub is_exact: bool,
    /// True if both servers support the command PEXPIRETIME.
    pub has_expiry_times: bool,
    /// True if the first server replicates relative times to live. A key then expires later on the replica, and the difference is the
    /// replication lag.
    pub may_expire_later: bool,
    pub has_field_expiry: bool,
    /// Hash fields that expire before this time are not compared. The time refers to the first server's clock.
    pub horizon_ms: u64,
    /// The milliseconds by which the first server's clock is ahead of this machine's clock. For a cluster, the largest value of all nodes.
    clock_ahead_ms: i64,
}

impl Terms {
    /// Asks the servers for their versions and clocks, and decides what can be compared. `old` and `new` must each have at least one
    /// server.
    pub fn of<'p, 'a>(
        old: &mut [&'p mut Peer<'a>],
        new: &mut [&'p mut Peer<'a>],
        method: Method,
    ) -> Result<Terms, Failure> {
        let (mut releases, mut clock_ahead_ms) = (Vec::new(), i64::MIN);
        for peer in old.iter_mut().chain(new) {
            releases.push(Release::of(&peer.info()?));
        }
        for peer in old {
            clock_ahead_ms = clock_ahead_ms.max(peer.clock_ahead_ms()?);
        }
        let is_since = |release: &Release, redis: (u32, u32), valkey: u32| match *release {
            Release::EagleDb => true,
            Release::Redis(major, minor) => (major, minor) >= redis,
            Release::Valkey(major, _) => major >= valkey,
        };
        Ok(Terms {
            method,
            is_exact: releases.iter().all(|it| *it == Release::EagleDb),
            has_expiry_times: releases.iter().all(|it| is_since(it, (7, 0), 0)),
            may_expire_later: method == Method::Replication && !is_since(&releases[0], (7, 0), 0),
            has_field_expiry: releases.iter().all(|it| is_since(it, (7, 4), 9)),
            horizon_ms: 0,
            clock_ahead_ms,
        })
    }

    /// Updates `horizon_ms`, the time before which expiring hash fields are not compared. Call this before keys are read from the two
    /// servers.
    pub fn renew_horizon(&mut self) {
        self.horizon_ms = unix_ms().saturating_add_signed(self.clock_ahead_ms) + EXPIRY_MARGIN_MS;
    }

    /// Returns true if a copied value must have the same stored bytes as its source. The bytes may differ if the writes were replicated and
    /// one of the servers is not EagleDB.
    pub fn has_same_bytes(&self) -> bool {
        self.is_exact || self.method != Method::Replication
    }
}
