//! Makes `requirepass` apply to the default user, also if a file has a line for that user.
//!
//! | the line `user default` | result |
//! |---|---|
//! | is missing, has that password, or disables the user | no conflict |
//! | has no password and all permissions, or was written by CONFIG REWRITE without a password | `requirepass` applies |
//! | was written by CONFIG REWRITE, and only one of the two was edited since | the edited one applies |
//! | anything else | the server does not start |

use super::sharing::texts;
use eagle_acl::{Acl, Fit, User};
use eagle_base::config::Secret;
use parking_lot::Mutex;
use std::sync::Arc;

/// The two passwords as the files have them, which may differ from those in force.
struct Saved {
    requirepass: Secret,
    /// The default user of the ACL file, if there is such a file.
    user: Option<Arc<User>>,
    /// Why a start with these files fails.
    conflict: Option<String>,
}

static SAVED: Mutex<Option<Saved>> = Mutex::new(None);

/// Call this when the users of the files have been created. It [records](saved_conflict) a conflict.
pub(crate) fn apply(acl: &Acl, requirepass: &Secret, has_acl_file: bool) {
    let (user, password) = (
        Arc::clone(&acl.default_user().user()),
        requirepass.as_bytes(),
    );
    let (edits, is_rewritten) = {
        let known = texts::known();
        let text = (known.configuration.all()).find(|it| it.users.contains_key(&b"default"[..]));
        (
            known.configuration.password_edits(),
            text.is_some_and(|it| it.is_rewritten),
        )
    };
    let applies = match (user.fit(password), edits) {
        (Fit::Agrees, _) => Some(false),
        (Fit::Open, _) | (_, Some([true, false])) => Some(true),
        (_, Some([false, _])) => Some(false),
        (Fit::OpenInPart, _) if is_rewritten => Some(true),
        (Fit::OpenInPart | Fit::OtherPassword, _) => None,
    };
    if applies == Some(true) {
        if user.fit(password) == Fit::OtherPassword {
            tracing::warn!(
                "`requirepass` was edited after CONFIG REWRITE, so it replaces the password in the line `user default`"
            );
        }
        acl.set_default_password(password);
    }
    let conflict = applies.is_none().then(|| describe(&user));
    *SAVED.lock() = Some(Saved {
        requirepass: requirepass.clone(),
        user: has_acl_file.then_some(user),
        conflict,
    });
}

fn describe(user: &User) -> String {
    let known = texts::known();
    let [line, password] = [
        known.place_of_user(b"default"),
        known.configuration.place_of_password(),
    ]
    .map(Option::unwrap_or_default);
    let has = match user.is_nopass() {
        true => "no password",
        false => "another password",
    };
    format!(
        "`requirepass` ({password}) sets a password, but the line `user default` ({line}) gives that user {has}. Remove the unwanted \
         line, or give both the same password."
    )
}

/// Why a start with the present files fails.
pub(crate) fn saved_conflict() -> Option<String> {
    SAVED.lock().as_ref()?.conflict.clone()
}

/// Call this if the node knows from elsewhere which password holds.
pub(super) fn excuse_conflict() {
    if let Some(saved) = &mut *SAVED.lock() {
        saved.conflict = None;
    }
}

/// Call this after CONFIG REWRITE with the present `requirepass`, and after ACL SAVE or ACL LOAD with the present default `user`.
pub(super) fn note_saved(requirepass: Option<&Secret>, user: Option<Arc<User>>) {
    let former = (SAVED.lock().as_ref()).map(|it| (it.requirepass.clone(), it.user.clone()));
    let Some((former_password, Some(former_user))) = former else {
        return;
    };
    let requirepass = requirepass.cloned().unwrap_or(former_password);
    let user = user.unwrap_or(former_user);
    let fits = matches!(user.fit(requirepass.as_bytes()), Fit::Agrees | Fit::Open);
    let conflict = (!fits).then(|| describe(&user));
    *SAVED.lock() = Some(Saved {
        requirepass,
        user: Some(user),
        conflict,
    });
}
