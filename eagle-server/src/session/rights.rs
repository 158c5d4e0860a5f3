//! The ACL rules that count for a client's request.

use super::Session;
use eagle_acl::{Identity, User};
use std::sync::Arc;

/// The rules of a user at one moment.
pub(crate) enum Rights {
    All,
    By(Arc<User>),
    /// The user was deleted.
    None,
}

impl Rights {
    pub(crate) fn of(user: &Identity) -> Rights {
        match (user.is_unrestricted(), user.is_gone()) {
            (true, _) => Rights::All,
            (_, true) => Rights::None,
            _ => Rights::By(user.user().clone()),
        }
    }
}

/// Rules that were replaced differ, even if they allow the same.
impl PartialEq for Rights {
    fn eq(&self, other: &Rights) -> bool {
        match (self, other) {
            (Rights::By(own), Rights::By(other)) => Arc::ptr_eq(own, other),
            (Rights::All, Rights::All) | (Rights::None, Rights::None) => true,
            _ => false,
        }
    }
}

impl Session {
    /// Whether the rules forbid nothing.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        match &self.fixed_rights {
            None => self.user.is_unrestricted(),
            Some(rights) => matches!(rights, Rights::All),
        }
    }

    /// Lets `check` read the rules of a client that is not unrestricted. `None` if its user was deleted.
    #[inline]
    pub(crate) fn with_rules<T>(&self, check: impl FnOnce(&Arc<User>) -> T) -> Option<T> {
        let present;
        Some(check(match &self.fixed_rights {
            Some(Rights::By(rules)) => rules,
            None if !self.user.is_gone() => {
                present = self.user.user();
                &present
            }
            _ => return None,
        }))
    }

    pub(super) fn set_user(&mut self, user: Arc<Identity>) {
        self.info.set_user(&user);
        if let Some(rights) = &mut self.fixed_rights {
            *rights = Rights::of(&user);
        }
        self.user = user;
    }
}
