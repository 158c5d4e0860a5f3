//! What the product and version of a server say about the data that it can hold.

use super::peer::Info;
use eagle_rdb::{Format, VERSION, VERSION_ACTIVE, VERSION_MAX, VERSION_TIMED, VERSION_VALKEY};
use std::fmt;

/// A server's product, and the first two numbers of its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    EagleDb,
    Valkey(u32, u32),
    /// KeyDB counts as the Redis whose version it reports.
    Redis(u32, u32),
}

impl Release {
    pub fn of(info: &Info) -> Release {
        let (product, version) = info.product();
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        let (major, minor) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        match product {
            "EagleDB" => Release::EagleDb,
            "Valkey" => Release::Valkey(major, minor),
            _ => Release::Redis(major, minor),
        }
    }

    /// The RDB format that this release reads; `None` if it reads all. Servers before Redis 7.0 get the format of 7.0,
    /// because no older one is written.
    pub fn format(self) -> Option<Format> {
        let version = match self {
            Release::EagleDb => return None,
            Release::Valkey(9.., _) => VERSION_VALKEY,
            Release::Valkey(..) => VERSION_ACTIVE,
            Release::Redis(major, minor) if (major, minor) >= (8, 8) => VERSION_MAX,
            Release::Redis(major, minor) if (major, minor) >= (7, 4) => VERSION_TIMED,
            Release::Redis(7, 2..) => VERSION_ACTIVE,
            Release::Redis(..) => VERSION,
        };
        Some(Format::limited(version))
    }

    /// Whether this release loads the snapshots and MIGRATE payloads of `writer`. EagleDB reads all, and writes for its reader.
    pub(crate) fn reads(self, writer: Release) -> bool {
        // The releases whose RDB version is newer than that of Redis 7.0, in order. The two products part after Redis 7.2.
        const REDIS_STEPS: [(u32, u32); 6] = [(7, 2), (7, 4), (8, 6), (8, 8), (8, 10), (8, 12)];
        let steps = |version| REDIS_STEPS.iter().filter(|step| **step <= version).count();
        match (self, writer) {
            (Release::EagleDb, _) | (_, Release::EagleDb) => true,
            (Release::Redis(a, b), Release::Redis(c, d)) => steps((a, b)) >= steps((c, d)),
            (Release::Redis(a, b), Release::Valkey(major, _)) => (a, b) >= (7, 2) && major < 9,
            (Release::Valkey(..), Release::Redis(c, d)) => (c, d) < (7, 4),
            (Release::Valkey(own, _), Release::Valkey(major, _)) => own >= major || major < 9,
        }
    }

    /// The value of `repl-oldest-redis` for a replica of this release; `None` if it reports its version in the
    /// handshake.
    pub fn oldest_redis(self) -> Option<&'static str> {
        match self {
            Release::EagleDb | Release::Valkey(8.., _) => None,
            Release::Redis(major, minor) if (major, minor) >= (8, 8) => Some("8.8"),
            Release::Redis(8.., _) => Some("8.0"),
            Release::Redis(..) | Release::Valkey(..) => Some("7.0"),
        }
    }

    /// The `dialect` in which EagleDB answers most like this release; `None` for EagleDB itself.
    pub fn dialect(self) -> Option<&'static str> {
        match self {
            Release::EagleDb => None,
            Release::Valkey(..) => Some("valkey-9.1"),
            // An application for Redis 8.2 to 8.6 may use commands that clients do not offer for 8.0.
            Release::Redis(major, minor) if (major, minor) > (8, 0) => Some("redis-8.8"),
            Release::Redis(8.., _) => Some("redis-8.0"),
            Release::Redis(..) => Some("redis-7.0"),
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Release::EagleDb => f.write_str("EagleDB"),
            Release::Valkey(major, minor) => write!(f, "Valkey {major}.{minor}"),
            Release::Redis(major, minor) => write!(f, "Redis {major}.{minor}"),
        }
    }
}

/// A version in MODULE LIST, with dots.
pub(crate) fn module_release(version: u32) -> String {
    format!(
        "{}.{}.{}",
        version / 10_000,
        version / 100 % 100,
        version % 100
    )
}
