//! The lanes and links of one worker thread.

use super::Dialect;
use super::fence::Fences;
use super::forwarded_request::ForwardedRequest;
use super::lane::{self, Lane};
use super::link::{Link, LinkError, Links};
use crate::outbound::Login;
use hashbrown::{Equivalent, HashMap};
use std::cell::RefCell;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::time::Instant;

/// A node's client address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peer<'a> {
    /// Address or host name.
    pub host: &'a str,
    /// Client port.
    pub port: u16,
}

/// What distinguishes the lanes.
#[derive(Clone, Debug)]
pub(super) struct LaneKey {
    pub host: String,
    pub port: u16,
    pub dialect: Dialect,
    pub number: u32,
}

/// A borrowed [`LaneKey`], so that finding a lane does not allocate.
struct LaneRef<'a> {
    peer: Peer<'a>,
    dialect: Dialect,
    number: u32,
}

impl LaneKey {
    fn by_ref(&self) -> LaneRef<'_> {
        let peer = Peer {
            host: &self.host,
            port: self.port,
        };
        LaneRef {
            peer,
            dialect: self.dialect,
            number: self.number,
        }
    }
}

impl Hash for LaneRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.peer.host, self.peer.port, self.dialect, self.number).hash(state);
    }
}

impl Hash for LaneKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.by_ref().hash(state);
    }
}

impl PartialEq for LaneRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.peer, self.dialect, self.number) == (other.peer, other.dialect, other.number)
    }
}

impl PartialEq for LaneKey {
    fn eq(&self, other: &Self) -> bool {
        self.by_ref() == other.by_ref()
    }
}

impl Eq for LaneKey {}

impl Equivalent<LaneKey> for LaneRef<'_> {
    fn equivalent(&self, key: &LaneKey) -> bool {
        *self == key.by_ref()
    }
}

/// What the pools of all threads share.
#[derive(Debug, Default)]
pub struct ProxyShared {
    /// How many links are in use.
    pub(super) links_in_use: AtomicUsize,
    pub(super) fences: Fences,
}

/// The lanes of one thread, and its links.
pub struct Pool {
    lanes: RefCell<HashMap<LaneKey, Rc<Lane>>>,
    /// The lane used last: most requests take the same lane as the one before.
    latest: RefCell<Option<Rc<Lane>>>,
    links: Rc<Links>,
    shared: Arc<ProxyShared>,
    login: Box<dyn Fn() -> Login>,
}

impl Pool {
    /// A pool without connections. `login` is called for each new connection.
    pub fn new(login: impl Fn() -> Login + 'static, shared: Arc<ProxyShared>) -> Rc<Pool> {
        Rc::new(Pool {
            lanes: RefCell::default(),
            latest: RefCell::default(),
            links: Rc::new(Links::new(shared.clone())),
            shared,
            login: Box::new(login),
        })
    }

    /// Whether the lane to `peer` can take another request. If not, the client must wait.
    pub fn has_room(&self, peer: Peer<'_>, dialect: Dialect, number: u32) -> bool {
        let key = LaneRef {
            peer,
            dialect,
            number,
        };
        self.find(&key).is_none_or(|lane| lane.has_room())
    }

    fn find(&self, key: &LaneRef<'_>) -> Option<Rc<Lane>> {
        let mut latest = self.latest.borrow_mut();
        if let Some(lane) = latest.as_ref().filter(|lane| key.equivalent(&lane.key)) {
            return Some(lane.clone());
        }
        let found = self.lanes.borrow().get(key).cloned();
        if found.is_some() {
            latest.clone_from(&found);
        }
        found
    }

    /// Sends a request without waiting. Call it inside a `LocalSet`, where each lane is a task.
    pub fn submit(self: &Rc<Pool>, peer: Peer<'_>, request: ForwardedRequest) {
        let key = LaneRef {
            peer,
            dialect: request.dialect,
            number: request.lane,
        };
        if let Some(lane) = self.find(&key) {
            lane.push(request);
            return;
        }
        let key = LaneKey {
            host: peer.host.to_owned(),
            port: peer.port,
            dialect: request.dialect,
            number: request.lane,
        };
        let lane = Rc::new(Lane::new(key.clone()));
        lane.push(request);
        self.lanes.borrow_mut().insert(key, lane.clone());
        tokio::task::spawn_local(lane::run(lane, self.clone()));
    }

    /// A connection to `peer` for one client alone. Fails if `in_use_max` are in use.
    pub async fn take_link(
        &self,
        peer: Peer<'_>,
        dialect: Dialect,
        in_use_max: usize,
        until: Instant,
    ) -> Result<Link, LinkError> {
        let address = (peer.host, peer.port);
        self.links
            .take(address, dialect, &self.login(), in_use_max, until)
            .await
    }

    /// Keeps a link with nothing pending for the next client.
    pub fn give_back(&self, link: Link) {
        self.links.give_back(link);
    }

    /// Abandons a link with an unanswered write: no other request goes to that node while the write may still run. Call
    /// it before the client gets its error.
    pub fn abandon(self: &Rc<Pool>, link: Link) {
        link.abandon(self);
    }

    pub(super) fn fences(&self) -> &Fences {
        &self.shared.fences
    }

    /// Removes a lane whose task is ending.
    pub(super) fn remove(&self, key: &LaneKey) {
        self.lanes.borrow_mut().remove(key);
        *self.latest.borrow_mut() = None;
    }

    pub(super) fn login(&self) -> Login {
        (self.login)()
    }

    /// Lanes that are open or being opened.
    #[cfg(test)]
    pub(super) fn lane_count(&self) -> usize {
        self.lanes.borrow().len()
    }
}
