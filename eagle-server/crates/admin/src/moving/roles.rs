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

/// The names of the users who hold `role`.
fn holders<'u>(users: &'u Users, role: &[u8]) -> BTreeSet<&'u [u8]> {
    let holders = (users.iter()).filter(|(_, user)| user.roles().any(|held| held == role));
    holders.map(|(name, _)| &name[..]).collect()
}

fn held_by(holders: &BTreeSet<&[u8]>) -> String {
    let names = Vec::from_iter(holders.iter().map(|name| name.escape_ascii().to_string()));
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
    let defined = before.keys().filter_map(|name| name.strip_prefix(ROLE));
    let roles = BTreeSet::from_iter(defined.chain(before.values().flat_map(User::roles)));
    if roles.is_empty() {
        return Ok(Vec::new());
    }
    let (are_known, commands) = (are_known_at(new)?, commands_of(new)?);
    let (from, to) = (&old.address, &new.address);
    let obstacle = |role: &[u8]| {
        let (name, shown) = ([ROLE, role].concat(), role.escape_ascii());
        let (old_holders, new_holders) = (holders(before, role), holders(after, role));
        let (at_old, at_new) = (held_by(&old_holders), held_by(&new_holders));
        // A user may hold a role that does not exist, and gets the rights of any role that takes its name.
        let missing = |server, holders| {
            format!(
                "the role {shown} is {holders} at {server}, but does not exist there. Create it there, or take it from its holders"
            )
        };
        Some(match (before.get(&name), after.get(&name)) {
            (None, _) => missing(from, at_old),
            _ if !are_known => format!(
                "{to} has no ACL roles, so --copy-users cannot copy the role {shown} ({at_old}). At {from}, give its \
                 rules to the holders themselves, and delete the role"
            ),
            (_, None) if !new_holders.is_subset(&old_holders) => missing(to, at_new),
            (Some(one), Some(other)) if !allow_the_same(one, other, &commands) => format!(
                "the role {shown} has other rules at {to} ({at_new}) than at {from} ({at_old}), so --copy-users could give \
                 users more rights. Give the role the same rules at both servers, or another name at one"
            ),
            _ => return None,
        })
    };
    Ok(roles.into_iter().filter_map(obstacle).collect())
}
