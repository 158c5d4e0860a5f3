//! Roles, as in Valkey 9.2: named sets of permissions that users hold in addition to their own.
//!
//! Each user has a copy of the selectors of its roles, so the check of a request looks nothing up. A change of a role replaces its holders.
//!
//! A user may hold a role that does not exist: a file names it, or one node has deleted it while another gave it. Such a role grants
//! nothing, and stays in the user's rules wherever they are shown or saved. No command gives a user such a role.
//!
//! Where roles and users are listed together, a role goes by its *entry name*, `role NAME`. No user can have that name.

use super::file::read_file;
use super::identity::Identity;
use super::user::Fit;
use super::user::User;
use super::users::{Acl, apply_all};
use eagle_base::config::texts::ROLE;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The permissions of each role. They have the form of a user that cannot log in.
pub(super) type Roles = BTreeMap<Box<[u8]>, Arc<User>>;

/// Why a role cannot have this name. A name must survive a configuration file and the rule `role=`.
pub(super) fn check_name(name: &[u8]) -> Result<(), &'static str> {
    let is_special = |byte: &u8| b"\"'\\,".contains(byte);
    if name.is_empty() {
        Err("Role names can't be empty")
    } else if super::selector::has_spaces(name) {
        Err("Role names can't contain spaces or null characters")
    } else if name.iter().any(is_special) {
        Err("Role names can't contain quotes or backslashes or commas")
    } else {
        Ok(())
    }
}

/// Gives `user` the present permissions of its roles.
pub(super) fn resolve(user: &mut User, roles: &Roles) {
    let found = user.roles.iter().filter_map(|name| roles.get(name));
    user.inherited = found.flat_map(|role| role.selectors().cloned()).collect();
}

/// The roles of `user` that do not exist.
fn missing<'u>(user: &'u User, roles: &Roles) -> impl Iterator<Item = &'u [u8]> {
    let held = user.roles.iter().map(|name| &name[..]);
    held.filter(|name| !roles.contains_key(*name))
}

/// A user holds a role that does not exist. `Display` says so.
pub struct MissingRole {
    pub user: Box<[u8]>,
    role: Box<[u8]>,
}

impl MissingRole {
    pub(super) fn new(user: &[u8], role: &[u8]) -> MissingRole {
        let (user, role) = (user.into(), role.into());
        MissingRole { user, role }
    }
}

impl fmt::Display for MissingRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, role) = (self.user.escape_ascii(), self.role.escape_ascii());
        write!(
            f,
            "The user '{user}' holds the role '{role}', which does not exist"
        )
    }
}

/// All roles that users hold and that do not exist.
pub fn missing_roles(acl: &Acl) -> Vec<MissingRole> {
    let (users, mut found) = (acl.all(), Vec::new());
    let roles = acl.roles.read();
    for identity in users {
        let user = identity.user();
        found.extend(missing(&user, &roles).map(|role| MissingRole::new(identity.name(), role)));
    }
    found
}

/// The first role of `user` that does not exist, unless it was missing for the `former` state of that user too.
pub(super) fn newly_missing<'u>(
    user: &'u User,
    roles: &Roles,
    former: Option<&User>,
    former_roles: &Roles,
) -> Option<&'u [u8]> {
    let known = former.into_iter().flat_map(|it| missing(it, former_roles));
    let known = BTreeSet::from_iter(known);
    missing(user, roles).find(|name| !known.contains(name))
}

/// ACL LOAD. It differs from [`Acl::load`] in these ways:
///
/// - It calls `changed` as [`Acl::set`] does, for each user that still exists.
/// - The roles that `is_kept` names stay, unless the file defines them.
/// - It refuses a file that would leave a user with a missing role, unless that user lacks the role already.
/// - It never leaves the default user without a password if there is a `requirepass`.
/// - It refuses a file that gives the default user another password than `requirepass`, unless `is_default_shared`. The caller then applies
///   the cluster's rules for that user.
pub fn reload(
    acl: &Acl,
    path: &str,
    all_channels: bool,
    requirepass: &[u8],
    is_default_shared: bool,
    is_kept: impl Fn(&[u8]) -> bool,
    changed: impl FnMut(&Arc<Identity>, &User, &User),
) -> Result<Vec<Arc<Identity>>, Vec<u8>> {
    let mut contents = read_file(path, acl.setting(all_channels))?;
    let present = acl.roles.read().clone();
    for (name, role) in present.iter().filter(|(name, _)| is_kept(name)) {
        (contents.roles.entry(name.clone())).or_insert_with(|| role.clone());
    }
    contents.check_roles(path, |name, user, roles| {
        let former = acl.find(name).map(|it| Arc::clone(&it.user()));
        newly_missing(user, roles, former.as_deref(), &present)
    })?;
    let stock = || (0, User::all_powerful(acl.catalogue()));
    let (line, default) = (contents.users.entry(b"default"[..].into())).or_insert_with(stock);
    match default.fit(requirepass) {
        Fit::OtherPassword if !is_default_shared => {
            let why = "the user 'default' has another password than 'requirepass'. Correct or remove that line, or set the wanted \
                       password with CONFIG SET requirepass";
            return Err(format!("{path}:{line}: {why}").into_bytes());
        }
        Fit::Agrees | Fit::OtherPassword => {}
        Fit::Open => default.set_password(acl.setting(all_channels), requirepass),
        Fit::OpenInPart => {
            let why = "the user 'default' has no password, although 'requirepass' is set. Give it one there, or unset 'requirepass'";
            return Err(format!("{path}:{line}: {why}").into_bytes());
        }
    }
    Ok(acl.replace_all(contents, changed))
}

/// The names of the roles that `user` holds.
pub fn roles_of(user: &User) -> &[Box<[u8]>] {
    &user.roles
}

impl Acl {
    /// The permissions of a role.
    pub fn role(&self, name: &[u8]) -> Option<Arc<User>> {
        self.roles.read().get(name).cloned()
    }

    /// The names of all roles, sorted.
    pub fn role_names(&self) -> Vec<Box<[u8]>> {
        self.roles.read().keys().cloned().collect()
    }

    /// A line for each role that recreates it, without the word `role`.
    pub fn role_lines(&self) -> Vec<Vec<u8>> {
        let roles = self.roles.read();
        let lines = roles.iter().map(|(name, role)| {
            [
                name,
                &b" "[..],
                &role.permissions_in(self.catalogue(), self.dialect),
            ]
            .concat()
        });
        lines.collect()
    }

    /// The first of these roles that a user holds.
    pub fn first_held_role(&self, names: &[&[u8]]) -> Option<Box<[u8]>> {
        let names = BTreeSet::from_iter(names.iter().copied());
        self.all().iter().find_map(|identity| {
            let user = identity.user();
            let mut held = user.roles.iter();
            held.find(|name| names.contains(&name[..])).cloned()
        })
    }

    /// The rules of a role as [`Acl::restore`] takes them. They begin with a word that releases without roles refuse.
    pub(super) fn entry_of_role(&self, role: &User) -> Vec<u8> {
        [ROLE, &role.permissions_in(self.catalogue(), self.dialect)].concat()
    }

    /// What `rules` make of the role `name`, or of a new one if `is_reset`.
    pub(super) fn draft_role(
        &self,
        name: &[u8],
        rules: &[&[u8]],
        all_channels: bool,
        is_reset: bool,
    ) -> Result<User, Vec<u8>> {
        check_name(name)?;
        let setting = self.setting(all_channels);
        let present = self.role(name).filter(|_| !is_reset);
        let mut role = present.map_or_else(|| User::new(setting), Arc::unwrap_or_clone);
        apply_all("SETROLE", rules, |rule| {
            role.apply_permission(setting, rule)
        })?;
        Ok(role)
    }

    /// Changes or creates a role, applying all `rules` or none. Calls `changed` as [`Acl::set`] does, for each of its holders.
    pub fn set_role(
        &self,
        name: &[u8],
        rules: &[&[u8]],
        all_channels: bool,
        changed: impl FnMut(&Arc<Identity>, &User, &User),
    ) -> Result<(), Vec<u8>> {
        let users = self.change();
        let role = self.draft_role(name, rules, all_channels, false)?;
        self.replace_role(&users, name, Some(role), changed);
        Ok(())
    }

    /// Deletes roles, and returns how many existed. If a user holds one of them, it deletes none, and returns that one.
    pub fn delete_roles(&self, names: &[&[u8]]) -> Result<usize, Box<[u8]>> {
        let users = self.change();
        let asked = BTreeSet::from_iter(names.iter().copied());
        for identity in users.values() {
            let user = identity.user();
            if let Some(held) = user.roles.iter().find(|name| asked.contains(&name[..])) {
                return Err(held.clone());
            }
        }
        let mut roles = self.roles.write();
        Ok(asked.iter().filter_map(|name| roles.remove(*name)).count())
    }

    pub(super) fn replace_role(
        &self,
        users: &BTreeMap<Box<[u8]>, Arc<Identity>>,
        name: &[u8],
        role: Option<User>,
        mut changed: impl FnMut(&Arc<Identity>, &User, &User),
    ) {
        let mut roles = self.roles.write();
        match role {
            Some(role) => roles.insert(name.into(), Arc::new(role)),
            None => roles.remove(name),
        };
        for identity in users.values() {
            let old = identity.user();
            if old.roles.iter().any(|held| **held == *name) {
                let mut user = User::clone(&old);
                resolve(&mut user, &roles);
                identity.replace(user);
                changed(identity, &old, &identity.user());
            }
        }
    }
}
