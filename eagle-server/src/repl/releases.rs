//! The version and the modules that each Redis or Valkey replica has reported.
//!
//! A replica does not tell them in its handshake. So its primary connects to it, and sends HELLO. The answer is remembered for
//! the times when the replica cannot be asked. A replica is never taken for less than the directives declare.

use super::source::limit_of;
use crate::session::ReplicaOffer;
use eagle_base::config::topic::OldestRedis;
use eagle_cluster::outbound::{Client, Login, error_text};
use eagle_core::resp::{Reply, ReplyLimits};
use eagle_rdb::Format;
use eagle_rdb::module_type::{Modules, Recipient};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// How many replicas are remembered.
const REPLICAS_MAX: usize = 256;

/// The replica's handshake waits this long at most.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// What a replica has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Release {
    /// `None` for Valkey, which tells its version in the handshake.
    redis: Option<OldestRedis>,
    modules: Modules,
}

impl Release {
    /// Asks the replica that listens at `address`. Fails with the cause.
    pub async fn ask(address: SocketAddr, login: &Login) -> Result<Release, String> {
        let hello = async {
            let client = Client::connect(&address.ip().to_string(), address.port(), login).await;
            let mut client = client.map_err(|error| error.to_string())?;
            let reply = client.call(&[b"HELLO", b"2"]).await;
            reply.map_err(|error| error.to_string())
        };
        let reply = tokio::time::timeout(ANSWER_WAIT_MAX, hello).await;
        let reply = reply.map_err(|_| "it has not answered in time")??;
        if let Some(refusal) = error_text(&reply) {
            return Err(refusal);
        }
        let parsed = Reply::parse(&reply, &ReplyLimits::default()).ok().flatten();
        // Behind address translation, another server may have this address.
        let release = parsed.and_then(|(reply, _)| Release::of_replica(&reply));
        release.ok_or_else(|| "no replica answers at that address".to_owned())
    }

    fn of_replica(hello: &Reply) -> Option<Release> {
        let mut numbers = text(hello, "version")?.split('.').map(str::parse::<u32>);
        let redis = match (numbers.next()?.ok()?, numbers.next()?.ok()?) {
            version if version >= (8, 8) => OldestRedis::Redis88,
            (8.., _) => OldestRedis::Redis80,
            _ => OldestRedis::Redis70,
        };
        let Reply::Array(modules) = field(hello, "modules")? else {
            return None;
        };
        let names: Vec<&str> = modules.iter().filter_map(|one| text(one, "name")).collect();
        let redis = (text(hello, "server")? == "redis").then_some(redis);
        (text(hello, "role")? == "replica").then(|| Release {
            redis,
            modules: Modules::named(&names.join(" ")),
        })
    }

    fn recipient(self, offer: &ReplicaOffer, declared: OldestRedis) -> Option<Recipient> {
        let later = std::cmp::max_by_key(self.redis.unwrap_or(declared), declared, |redis| {
            *redis as u8
        });
        Some(Recipient {
            format: Format::limited(limit_of(offer, later)?),
            modules: self.modules.with(Modules::declared()),
        })
    }
}

/// Of a replica that has reported nothing.
impl Default for Release {
    fn default() -> Release {
        Release {
            redis: Some(OldestRedis::Redis70),
            modules: Modules::default(),
        }
    }
}

/// The value of `name` in a flat array of names and values.
pub(super) fn field<'r>(reply: &'r Reply, name: &str) -> Option<&'r Reply> {
    let Reply::Array(items) = reply else {
        return None;
    };
    items.chunks(2).find_map(|pair| match pair {
        [Reply::Bulk(key), value] if key == name.as_bytes() => Some(value),
        _ => None,
    })
}

fn text<'r>(reply: &'r Reply, name: &str) -> Option<&'r str> {
    match field(reply, name)? {
        Reply::Bulk(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// The last report of each replica by its name, the oldest first.
#[derive(Default)]
pub(crate) struct Releases(Mutex<VecDeque<(String, Release)>>);

impl Releases {
    pub fn note(&self, name: String, release: Release) {
        let mut all = self.0.lock();
        all.retain(|(known, _)| *known != name);
        all.push_back((name, release));
        if all.len() > REPLICAS_MAX {
            all.pop_front();
        }
    }

    pub fn modules_of(&self, name: &str) -> Modules {
        self.of(name).modules.with(Modules::declared())
    }

    /// What the replica `name` is taken for; `None` if it supports all data.
    pub fn recipient(
        &self,
        name: &str,
        offer: &ReplicaOffer,
        declared: OldestRedis,
    ) -> Option<Recipient> {
        self.of(name).recipient(offer, declared)
    }

    /// Each Redis that has been a replica, and one that has reported nothing.
    pub fn redis_recipients(&self, declared: OldestRedis) -> Vec<Recipient> {
        let all = self.0.lock();
        let releases = all.iter().map(|(_, release)| *release);
        (releases.chain([Release::default()]))
            .filter(|release| release.redis.is_some())
            .filter_map(|release| release.recipient(&ReplicaOffer::default(), declared))
            .collect()
    }

    fn of(&self, name: &str) -> Release {
        let all = self.0.lock();
        let found = all.iter().find(|(known, _)| known == name);
        found.map(|(_, release)| *release).unwrap_or_default()
    }
}
