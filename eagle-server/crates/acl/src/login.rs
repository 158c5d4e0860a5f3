//! Each ACL user has a list of the clients that are logged in as that user. So when a user is changed, the server does not have to scan all
//! clients.

use super::identity::Identity;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// Keeps a client in its user's list until this value is dropped.
pub struct Login {
    user: Arc<Identity>,
    client: u64,
}

impl Login {
    pub fn new(user: Arc<Identity>, client: u64) -> Login {
        if let Some(logins) = &user.logins {
            *logins.lock().entry(client).or_default() += 1;
        }
        Login { user, client }
    }

    pub fn user(&self) -> &Arc<Identity> {
        &self.user
    }

    /// Returns the ids of the clients that are logged in as `user`, in ascending order. Returns `None` for the default user, which has no
    /// list.
    pub fn clients_of(user: &Identity) -> Option<Vec<u64>> {
        Some(user.logins.as_ref()?.lock().keys().copied().collect())
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        if let Some(logins) = &self.user.logins
            && let Entry::Occupied(mut count) = logins.lock().entry(self.client)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
