//! What two servers must agree on. That depends on their products and versions, and on how the copy was made.

use crate::outcome::Failure;
use crate::peer::Peer;
use crate::release::Release;
use eagle_base::clock::unix_ms;

/// A key or field that expires within this time may already be gone on the server whose clock is ahead.
pub(super) const EXPIRY_MARGIN_MS: u64 = 5000;

/// How the second server has got its data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Replication,
    /// By DUMP and RESTORE. Changes of consumer groups were not followed.
    Scan,
    /// By DUMP and RESTORE, and streams were copied again after the last write.
    FinishedScan,
}

#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub method: Method,
    /// Both servers are EagleDB, which runs each write in the same way everywhere.
    pub is_exact: bool,
    /// Both have PEXPIRETIME.
    pub has_expiry_times: bool,
    /// The first server replicates relative times to live, so keys expire later on its replica, by the replication lag.
    pub may_expire_later: bool,
    pub has_field_expiry: bool,
    /// Fields that expire by this time, on the first server's clock, are not compared.
    pub horizon_ms: u64,
    /// How far that server's clock is ahead of this machine's. In a cluster, the fastest clock counts.
    clock_ahead_ms: i64,
}

impl Terms {
    /// Each side has at least one server.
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

    /// Call it before keys are read at both servers.
    pub fn renew_horizon(&mut self) {
        self.horizon_ms = unix_ms().saturating_add_signed(self.clock_ahead_ms) + EXPIRY_MARGIN_MS;
    }

    /// Whether the copy has the same stored bytes as its source. It may not if another product has executed the writes again.
    pub fn has_same_bytes(&self) -> bool {
        self.is_exact || self.method != Method::Replication
    }
}
