//! The ACL subcommands for roles, from Valkey 9.2.

use super::admin;
use super::inquire::{permission_fields, reply_permissions};
use super::manage::{end_subscribers, key_of, new_users_hear_all, set_shared_user};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Command, Docs};
use crate::command::service::sharing::{Recorder, apply_values, record_unshared};
use eagle_acl::{Identity, User, roles_of};
use eagle_base::config::texts::ROLE;
use std::collections::BTreeSet;
use std::sync::Arc;

const fn docs(summary: &'static str, complexity: &'static str) -> Docs {
    Docs::new("server", "9.2.0", summary).complexity(complexity)
}

/// ACL SETROLE rolename [rule ...] -- changes a role, or creates one.
pub(super) const SETROLE: Command = admin(
    "setrole",
    -3,
    setrole,
    docs(
        "Apply permissions to a role, which is created if it is missing",
        "O(N + U) for N rules of the role and U users",
    )
    .syntax("rolename [rule ...]"),
);

fn setrole(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    if let Some(recorder) = Recorder::of(cx)? {
        return set_shared_user(cx, recorder, &[ROLE, name].concat(), args.rest());
    }
    let (node, own) = (cx.node, cx.session.info.id);
    let mut kills_itself = false;
    let changed = |identity: &Arc<Identity>, old: &User, new: &User| {
        if !new.keeps_channels_of(old) {
            kills_itself |= end_subscribers(node, own, identity, new);
        }
    };
    let outcome = (node.clients.acl).set_role(name, args.rest(), new_users_hear_all(cx), changed);
    node.clients.blocked.rights_changed.notify_waiters();
    cx.session.closing |= kills_itself;
    outcome.map_err(|error| CommandError::quoting(&[b"ERR ", &error]))?;
    record_unshared(node, &[[ROLE, name].concat()])?;
    cx.reply_ok()
}

/// ACL DELROLE rolename [rolename ...] -- deletes roles, or none if a user holds one of them.
pub(super) const DELROLE: Command = admin(
    "delrole",
    -3,
    delrole,
    docs(
        "Delete roles that no user holds",
        "O(N + U) for N roles and U users",
    )
    .syntax("rolename..."),
);

fn delrole(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let refused = |name: Box<[u8]>| {
        let tail = b"' is assigned to one or more users. Remove it from them first.";
        CommandError::quoting(&[b"ERR Role '", &name, tail])
    };
    let (acl, names) = (&cx.node.clients.acl, args.rest());
    let mut recorder = Recorder::of(cx)?;
    if let Some(recorder) = &mut recorder {
        // Another node may have given the role to a user a moment ago.
        cx.session.closing |= apply_values(cx.node, &mut recorder.state, Some(cx.session.info.id));
        if let Some(held) = acl.first_held_role(names) {
            return Err(refused(held));
        }
        let asked = BTreeSet::from_iter(names.iter().copied());
        let held =
            (recorder.state.holders_elsewhere()).find(|(_, it)| asked.contains(&it.role[..]));
        if let Some((id, holder)) = held {
            let tail = format!("' of the node {id}. Remove it from that user first.");
            let parts: [&[u8]; 5] = [
                b"ERR Role '",
                &holder.role,
                b"' is assigned to the user '",
                &holder.user,
                tail.as_bytes(),
            ];
            return Err(CommandError::quoting(&parts));
        }
        let keys = names.iter().map(|name| key_of(&[ROLE, name].concat()));
        recorder.record(keys.map(|key| (key, None)).collect())?;
    }
    let mut existing = names.to_vec();
    existing.retain(|name| acl.role(name).is_some());
    let count = acl.delete_roles(names).map_err(refused)?;
    cx.audit_deleted("acl|delrole", &existing);
    if recorder.is_none() {
        let names = names.iter().map(|name| [ROLE, name].concat());
        record_unshared(cx.node, &Vec::from_iter(names))?;
    }
    cx.reply_integer(count as i64)
}

/// ACL GETROLE rolename -- a role's permissions and holders.
pub(super) const GETROLE: Command = admin(
    "getrole",
    3,
    getrole,
    docs(
        "Show the rights of one role, and the users that hold it",
        "O(N + U) for N rules of the role and U users",
    )
    .syntax("rolename"),
);

fn getrole(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let Some(role) = cx.node.clients.acl.role(name) else {
        return cx.reply_null();
    };
    let mut holders = cx.node.clients.acl.all();
    holders.retain(|it| roles_of(&it.user()).iter().any(|held| **held == *name));
    let dialect = cx.config.dialect();
    cx.out.map(permission_fields(&role, dialect) + 1);
    reply_permissions(cx.out, &role, dialect);
    cx.out.bulk("users");
    cx.out.array(holders.len());
    holders.iter().for_each(|user| cx.out.bulk(user.name()));
    Ok(Flow::Done)
}

/// ACL ROLES -- the names of all roles.
pub(super) const ROLES: Command = admin(
    "roles",
    2,
    roles,
    docs("List all roles by name", "O(N) for N roles"),
);

fn roles(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let names = cx.node.clients.acl.role_names();
    cx.out.array(names.len());
    names.iter().for_each(|name| cx.out.bulk(name));
    Ok(Flow::Done)
}
