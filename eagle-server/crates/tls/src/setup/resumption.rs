//! Session resumption: a client that comes back is spared the signatures of a full handshake.
//!
//! Most clients get a ticket, which is their session encrypted with a key of the server. Clients of TLS 1.2 that take
//! no tickets have their sessions in a cache. Both belong to one context, so no session outlives a change of the
//! certificates or of the authorities.

use eagle_base::config::topic::Tls;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, ProducesTickets, StoresServerSessions};
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// The size of the cache if `tls-session-cache-size` is 0, which means no limit in Redis.
const SESSIONS_MAX: usize = 1 << 20;

/// Lets clients resume sessions, if the settings allow it.
pub(super) fn allow(config: &mut ServerConfig, settings: &Tls) -> Result<(), rustls::Error> {
    if !settings.tls_session_caching || settings.tls_session_cache_timeout == 0 {
        return Ok(());
    }
    let life = Duration::from_secs(settings.tls_session_cache_timeout.into());
    config.send_tls13_tickets = 1;
    config.ticketer = Arc::new(Tickets {
        cipher: rustls::crypto::ring::Ticketer::new()?,
        started: Instant::now(),
        life,
    });
    config.session_storage = Arc::new(Cache {
        sessions: Mutex::default(),
        sessions_max: match settings.tls_session_cache_size {
            0 => SESSIONS_MAX,
            size => size as usize,
        },
        life,
    });
    Ok(())
}

/// Makes every handshake a full one.
pub(super) fn forbid(config: &mut ServerConfig) {
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
}

/// The tickets of rustls, with their creation time inside.
#[derive(Debug)]
struct Tickets {
    cipher: Arc<dyn ProducesTickets>,
    started: Instant,
    life: Duration,
}

impl ProducesTickets for Tickets {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        self.cipher.lifetime().min(self.life.as_secs() as u32)
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        let made_at_ms = self.started.elapsed().as_millis() as u64;
        let dated = Zeroizing::new([session, &made_at_ms.to_be_bytes()].concat());
        self.cipher.encrypt(&dated)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        let dated = Zeroizing::new(self.cipher.decrypt(ticket)?);
        let (session, made_at_ms) = dated.split_last_chunk()?;
        let ends = Duration::from_millis(u64::from_be_bytes(*made_at_ms)) + self.life;
        (self.started.elapsed() <= ends).then(|| session.to_vec())
    }
}

/// Sessions by their ids. The cache of rustls has no time limit, and does not wipe what it drops.
struct Cache {
    sessions: Mutex<Sessions>,
    sessions_max: usize,
    life: Duration,
}

#[derive(Default)]
struct Sessions {
    by_id: HashMap<Vec<u8>, Zeroizing<Vec<u8>>>,
    /// The ids with their creation times, oldest first.
    order: VecDeque<(Vec<u8>, Instant)>,
}

impl Cache {
    /// Runs `work` on the sessions that are within both limits.
    fn with<T>(&self, work: impl FnOnce(&mut Sessions) -> T) -> T {
        let sessions = &mut *self.sessions.lock();
        while let Some((id, made)) = sessions.order.front()
            && (sessions.order.len() > self.sessions_max || made.elapsed() > self.life)
        {
            sessions.by_id.remove(id);
            sessions.order.pop_front();
        }
        work(sessions)
    }
}

impl StoresServerSessions for Cache {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        self.with(|sessions| {
            sessions.order.push_back((id.clone(), Instant::now()));
            sessions.by_id.insert(id, Zeroizing::new(session));
        });
        true
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.with(|sessions| sessions.by_id.get(id).map(|session| session.to_vec()))
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.with(|sessions| sessions.by_id.remove(id).map(|session| session.to_vec()))
    }

    fn can_cache(&self) -> bool {
        true
    }
}

/// Shows no secrets.
impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_end_with_their_time_and_the_oldest_make_room() {
        let (life, longer) = (Duration::from_secs(300), Duration::from_secs(301));
        let mut tickets = Tickets {
            cipher: rustls::crypto::ring::Ticketer::new().unwrap(),
            started: Instant::now(),
            life,
        };
        let ticket = tickets.encrypt(b"session").unwrap();
        assert_eq!(tickets.decrypt(&ticket).unwrap(), b"session");
        tickets.started -= 2 * longer;
        assert_eq!(tickets.decrypt(&ticket), None);

        let cache = Cache {
            sessions: Mutex::default(),
            sessions_max: 2,
            life,
        };
        (1..=3).for_each(|id| assert!(cache.put(vec![id], vec![id])));
        let kept = || [1, 2, 3].map(|id| cache.get(&[id]).is_some());
        assert_eq!(kept(), [false, true, true]);
        cache.sessions.lock().order[0].1 -= longer;
        assert_eq!(kept(), [false, false, true]);
    }
}
