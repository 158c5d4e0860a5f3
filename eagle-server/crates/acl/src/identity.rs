//! A user, as connections hold it.

use super::user::User;
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A user's name and current rules. The rules can be replaced while connections hold the identity.
pub struct Identity {
    name: Box<[u8]>,
    user: ArcSwap<User>,
    /// The rules forbid nothing. For most requests this is all that must be checked.
    is_unrestricted: AtomicBool,
    /// Anybody can log in without a password. For the default user, new connections then need no AUTH.
    is_open: AtomicBool,
    /// The user was deleted. Connections that still hold it may do nothing.
    is_gone: AtomicBool,
    /// The clients that are logged in as this user. It maps each client ID to the number of `Login` values that the client holds. The
    /// default user has no such map, because every new connection would have to lock it.
    pub(super) logins: Option<Mutex<BTreeMap<u64, u32>>>,
}

impl Identity {
    pub(super) fn new(name: &[u8], user: User) -> Identity {
        Identity {
            name: name.into(),
            is_unrestricted: user.allows_everything().into(),
            is_open: is_open(&user).into(),
            user: ArcSwap::from_pointee(user),
            is_gone: false.into(),
            logins: (name != b"default").then(Mutex::default),
        }
    }

    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// The present rules.
    pub fn user(&self) -> Guard<Arc<User>> {
        self.user.load()
    }

    /// Whether every request is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.load(Ordering::Acquire)
    }

    /// Whether anybody can log in as this user, with any password.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Whether the user was deleted.
    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Replaces the rules.
    pub(super) fn replace(&self, user: User) {
        // Clear the flags that the new rules revoke, then replace the rules, then set the flags that they grant.
        let (unrestricted, open) = (user.allows_everything(), is_open(&user));
        self.is_unrestricted
            .fetch_and(unrestricted, Ordering::AcqRel);
        self.is_open.fetch_and(open, Ordering::AcqRel);
        self.user.store(Arc::new(user));
        self.is_unrestricted.store(unrestricted, Ordering::Release);
        self.is_open.store(open, Ordering::Release);
    }

    /// Marks the user as deleted.
    pub(super) fn retire(&self) {
        self.is_unrestricted.store(false, Ordering::Release);
        self.is_open.store(false, Ordering::Release);
        self.is_gone.store(true, Ordering::Release);
    }
}

fn is_open(user: &User) -> bool {
    user.is_enabled() && user.is_nopass()
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({})", String::from_utf8_lossy(&self.name))
    }
}
