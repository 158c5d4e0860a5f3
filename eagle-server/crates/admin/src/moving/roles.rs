//! Checks that the ACL roles of one server can be copied to another.
//!
//! A move creates roles, but never changes one, because that would change the rights of its holders at the new server. It cannot keep a
//! role with other rules either, because the copied users would get those rules. So a role that both servers have must be the same at both.

use super::users::{Command, User, Users};
use crate::outcome::Failure;
use crate::peer::{Peer, items_of, text_of};
use eagle_base::config::texts::ROLE;
use eagle_core::resp::Reply;
use std::collections::BTreeSet;

/// What one list of rules allows: the root rules of a role, or one selector. It does not depend on how a server writes the rules.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rights<'u> {
    /// For each command of the server, whether it is allowed.
    commands: Vec<bool>,
    /// The patterns of keys and channels.
    patterns: BTreeSet<&'u [u8]>,
    /// The remaining rules in their order, such as `+select|1`.
    others: Vec<&'u [u8]>,
}

impl<'u> Rights<'u> {
    fn of(rules: &'u User, commands: &[Command]) -> Rights<'u> {
        // These only repeat a default, and not all servers list them.
        const IMPLIED: [&[u8]; 3] = [b"alldbs", b"resetchannels", b"sanitize-payload"];
        let is_pattern = |word: &&[u8]| matches!(word, [b'~' | b'%' | b'&', ..]);
        let is_for_commands = |word: &[u8]| matches!(word, [b'+' | b'-', subject @ ..] if commands.iter().any(|it| it.is_among(subject)));
        let is_other =
            |word: &&[u8]| !is_pattern(word) && !is_for_commands(word) && !IMPLIED.contains(word);
        Rights {
            commands: commands.iter().map(|it| rules.may_run(it)).collect(),
            patterns: rules.root().filter(is_pattern).collect(),
            others: rules.root().filter(is_other).collect(),
        }
    }
}

/// Whether two roles would allow the same on a server that has `commands`.
fn allow_the_same(one: &User, other: &User, commands: &[Command]) -> bool {
    let selectors = [one, other].map(User::selectors);
    let [one, other] = [(one, &selectors[0]), (other, &selectors[1])].map(|(role, selectors)| {
        let lists = selectors.iter().chain([role]);
        BTreeSet::from_iter(lists.map(|rules| Rights::of(rules, commands)))
    });
    one == other
}

/// All commands and subcommands of a server. There are none if it refuses COMMAND.
fn commands_of(server: &mut Peer<'_>) -> Result<Vec<Command>, Failure> {
    const SUBCOMMANDS_AT: usize = 9;
    let reply = server.try_call(&["COMMAND"])?.unwrap_or(Reply::Null);
    let rows = items_of(&reply).iter().flat_map(|row| {
        let subcommands = items_of(row).get(SUBCOMMANDS_AT).map_or(&[][..], items_of);
        subcommands.iter().chain([row])
    });
    let command = |row: &Reply| Command::of(&text_of(items_of(row).first()?), row);
    Ok(rows.filter_map(command).collect())
}

/// Whether the server knows ACL roles.
pub fn are_known_at(server: &mut Peer<'_>) -> Result<bool, Failure> {
    let answer = server.try_call(&["ACL", "ROLES"])?;
    Ok(!answer.is_err_and(|refusal| refusal.starts_with("ERR")))
}

/// `held by` and the names of the users who have `role`.
fn holders(users: &Users, role: &[u8]) -> String {
    let holders = (users.iter()).filter(|(_, user)| user.roles().any(|held| held == role));
    let names = Vec::from_iter(holders.map(|(name, _)| name.escape_ascii().to_string()));
    match names.is_empty() {
        true => "held by nobody".to_owned(),
        false => format!("held by {}", names.join(", ")),
    }
}

/// Returns a message for each role of `old` that cannot be copied to `new`. Each server comes with its users and roles.
pub fn obstacles(
    (old, before): (&Peer<'_>, &Users),
    (new, after): (&mut Peer<'_>, &Users),
) -> Result<Vec<String>, Failure> {
    if !before.keys().any(|name| name.starts_with(ROLE)) {
        return Ok(Vec::new());
    }
    let (are_known, commands) = (are_known_at(new)?, commands_of(new)?);
    let (from, to) = (&old.address, &new.address);
    let obstacle = |(name, rules): (&Vec<u8>, &User)| {
        let role = name.strip_prefix(ROLE)?;
        let (shown, old_holders) = (role.escape_ascii(), holders(before, role));
        if !are_known {
            return Some(format!(
                "{to} has no ACL roles, so --copy-users cannot copy the role {shown} ({old_holders}). At {from}, give its \
                 rules to the holders themselves, and delete the role"
            ));
        }
        (!allow_the_same(rules, after.get(name)?, &commands)).then(|| {
            format!(
                "the role {shown} has other rules at {to} ({}) than at {from} ({old_holders}), so --copy-users could give \
                 users more rights. Give the role the same rules at both servers, or another name at one",
                holders(after, role)
            )
        })
    };
    Ok(before.iter().filter_map(obstacle).collect())
}
