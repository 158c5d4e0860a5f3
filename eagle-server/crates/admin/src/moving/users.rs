//! Compares the ACL users of two servers, and copies them. Different products and releases write the same rules differently, so this module
//! compares what the rules allow, not their text.

use super::checks::Findings;
use super::roles;
use crate::cluster::carried::{set_user, split_user};
use crate::outcome::{Failure, fail, say, warn};
use crate::peer::{Peer, items_of, part, request, strings_of, text_of};
use eagle_base::config::texts::ROLE;
use eagle_core::resp::Reply;
use std::collections::BTreeMap;

const DEFAULT_USER: &[u8] = b"default";

/// The rules of a user, as ACL LIST shows them. A role counts as an enabled user without a password, and has the name `role NAME`.
pub struct User(Vec<Vec<u8>>);

/// The users and roles of a server, by name.
pub type Users = BTreeMap<Vec<u8>, User>;

/// A command, such as `client|setname`, with its ACL categories, such as `@read`.
pub struct Command {
    name: String,
    categories: Vec<String>,
}

impl Command {
    /// `row` describes the command in a reply to COMMAND.
    pub fn of(name: &str, row: &Reply) -> Option<Command> {
        const CATEGORIES_AT: usize = 6;
        let categories = items_of(items_of(row).get(CATEGORIES_AT)?);
        Some(Command {
            name: name.to_owned(),
            categories: categories.iter().map(text_of).collect(),
        })
    }

    /// Whether the rules `+subject` and `-subject` apply to this command.
    pub fn is_among(&self, subject: &[u8]) -> bool {
        let container = self.name.split('|').next().unwrap_or_default();
        let categories = self.categories.iter().map(String::as_str);
        let mut names = categories.chain(["@all", container, &self.name]);
        names.any(|name| name.as_bytes().eq_ignore_ascii_case(subject))
    }
}

/// An ACL user of the old server that is missing on the new server, or that has fewer permissions there.
struct Lack {
    name: Vec<u8>,
    user: User,
    /// The new server has a user or role of this name.
    is_present: bool,
    /// A text that describes the missing permission. It is `None` if the user is disabled anyway, so that no client notices the difference.
    effect: Option<String>,
}

impl User {
    /// Returns the user's root rules, which are the rules before the first selector.
    pub fn root(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        let end = self.0.iter().position(|word| word.starts_with(b"("));
        let root = &self.0[..end.unwrap_or(self.0.len())];
        root.iter().map(Vec::as_slice)
    }

    fn has(&self, rule: &[u8]) -> bool {
        self.root().any(|word| word == rule)
    }

    pub fn roles(&self) -> impl Iterator<Item = &[u8]> {
        let lists = self.0.iter().filter_map(|word| word.strip_prefix(b"role="));
        lists.flat_map(|list| list.split(|byte| *byte == b','))
    }

    /// Returns the rules of each selector, as if they were the root rules of an enabled user.
    pub fn selectors(&self) -> Vec<User> {
        let words = &self.0[self.root().count()..];
        let selector = |words: &[Vec<u8>]| {
            let mut rules = words.to_vec();
            rules[0].remove(0);
            // Rules of the user may follow the last selector.
            let last = rules.iter().rposition(|word| word.ends_with(b")"));
            rules[last.unwrap_or(0)].pop();
            rules.insert(0, b"on".to_vec());
            User(rules)
        };
        let lists = words.chunk_by(|_, next| !next.starts_with(b"("));
        lists.map(selector).collect()
    }

    /// Returns true if the user's root rules allow `command`. The last rule that matches the command or one of its categories decides.
    pub fn may_run(&self, command: &Command) -> bool {
        let decision = self.root().rev().find_map(|word| {
            let (sign, subject) = word
                .split_first()
                .filter(|(sign, _)| b"+-".contains(sign))?;
            command.is_among(subject).then_some(*sign == b'+')
        });
        decision.unwrap_or(false)
    }

    /// Describes the first permission that the user `self` has and the user `other` lacks, or returns `None`. Permissions for commands are
    /// compared only for the commands in `used`.
    fn first_loss(&self, other: &User, used: &[Command]) -> Option<String> {
        let lacks = |marks: &[u8], all: &[u8]| {
            let is_marked = |word: &[u8]| word.first().is_some_and(|mark| marks.contains(mark));
            !other.has(all) && self.root().any(|word| is_marked(word) && !other.has(word))
        };
        // A user without any channel rule may use all channels, because Redis 6.0 has no such rules.
        let limits_channels =
            other.has(b"resetchannels") || other.root().any(|word| word.starts_with(b"&"));
        let losses = [
            (!other.has(b"on"), "is disabled"),
            (
                self.has(b"nopass") && !other.has(b"nopass"),
                "needs a password",
            ),
            (lacks(b"#", b"nopass"), "has other passwords"),
            (lacks(b"~%", b"~*"), "has other keys"),
            (limits_channels && lacks(b"&", b"&*"), "has other channels"),
            (
                other.selectors().len() < self.selectors().len(),
                "has fewer selectors",
            ),
            (
                self.roles()
                    .any(|role| other.roles().all(|held| held != role)),
                "has other roles",
            ),
        ];
        let loss = losses.into_iter().find(|(is_lost, _)| *is_lost);
        loss.map(|(_, text)| text.to_owned()).or_else(|| {
            let lost = used
                .iter()
                .find(|it| self.may_run(it) && !other.may_run(it))?;
            Some(format!(
                "may not run {}",
                lost.name.to_uppercase().replace('|', " ")
            ))
        })
    }
}

/// `user NAME` or `role NAME`.
fn title(name: &[u8]) -> String {
    let kind = if name.starts_with(ROLE) { "" } else { "user " };
    format!("{kind}{}", name.escape_ascii())
}

/// Returns the ACL users of a server by name, or `None` if the server does not know or refuses ACL LIST.
fn users_of(server: &mut Peer<'_>) -> Result<Option<Users>, Failure> {
    let user = |line: &[u8]| {
        let (name, rules) = split_user(line)?;
        let flag = name.starts_with(ROLE).then_some(&b"on"[..]);
        let words = flag.into_iter().chain(rules.split(|byte| *byte == b' '));
        Some((name, User(words.map(<[u8]>::to_vec).collect())))
    };
    let list = server.try_call(&["ACL", "LIST"])?.ok();
    Ok(list.map(|list| strings_of(&list).filter_map(user).collect()))
}

/// The commands that have run at `old` and that `new` knows.
fn used_commands(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<Vec<Command>, Failure> {
    let statistics = old.section("commandstats")?;
    let called = statistics
        .fields()
        .filter(|(_, value)| part(value, "calls") != "0");
    let names = Vec::from_iter(called.filter_map(|(field, _)| field.strip_prefix("cmdstat_")));
    let questions = Vec::from_iter(names.iter().map(|name| request(&["COMMAND", "INFO", name])));
    let answers = new.try_call_all(0, &questions)?;
    let used = names
        .into_iter()
        .zip(answers)
        .filter_map(|(name, answer)| Command::of(name, items_of(&answer.ok()?).first()?));
    Ok(used.collect())
}

impl Lack {
    /// Whether --copy-users ends this lack. It changes neither the user `default`, which holds the new server's own password, nor a role.
    fn is_copied(&self) -> bool {
        self.name != DEFAULT_USER && !(self.name.starts_with(ROLE) && self.is_present)
    }

    fn needs_roles(&self) -> bool {
        self.name.starts_with(ROLE) || self.user.roles().next().is_some()
    }
}

fn lacks(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<Option<Vec<Lack>>, Failure> {
    let (Some(before), Some(after)) = (users_of(old)?, users_of(new)?) else {
        return Ok(None);
    };
    let used = used_commands(old, new)?;
    let lack = |(name, user): (Vec<u8>, User)| {
        let effect = match (after.get(&name), user.has(b"on")) {
            (None, is_on) => is_on.then(|| "is missing".to_owned()),
            (Some(other), true) => Some(user.first_loss(other, &used)?),
            (Some(_), false) => return None,
        };
        let is_present = after.contains_key(&name);
        Some(Lack {
            name,
            user,
            is_present,
            effect,
        })
    };
    Ok(Some(before.into_iter().filter_map(lack).collect()))
}

/// Returns a message for each ACL user of the server `old` whose clients the server `new` would reject. `will_copy` is true if the users
/// will be copied before the handover.
pub fn rejections(
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
    will_copy: bool,
) -> Result<Vec<String>, Failure> {
    let found = lacks(old, new)?.unwrap_or_default();
    let lacks_roles = found.iter().any(Lack::needs_roles) && !roles::are_known_at(new)?;
    let describe = |lack: Lack| {
        let advice = match lack.is_copied() {
            true if will_copy => return None,
            _ if lacks_roles && lack.needs_roles() => {
                "that server has no ACL roles, so first replace each role by rules of its holders"
            }
            true => "--copy-users copies it",
            false => "give it the same rules there",
        };
        let (name, effect) = (title(&lack.name), lack.effect?);
        Some(format!("the {name} {effect} at {}; {advice}.", new.address))
    };
    Ok(found.into_iter().filter_map(describe).collect())
}

/// Warns if `new` accepts a user or a password that `old` refuses. The operator may have revoked that login on `old` after an earlier move.
pub fn warn_of_further_logins(
    findings: &mut Findings,
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
) -> Result<(), Failure> {
    let (Some(before), Some(after)) = (users_of(old)?, users_of(new)?) else {
        return Ok(());
    };
    let is_further = |(name, user): &(&Vec<u8>, &User)| {
        let known = before.get(*name).filter(|known| known.has(b"on"));
        let is_password = |word: &&[u8]| word.starts_with(b"#") || *word == b"nopass";
        let accepts = |word| known.is_some_and(|known| known.has(b"nopass") || known.has(word));
        user.has(b"on") && !user.root().filter(is_password).all(accepts)
    };
    let further = after.iter().filter(is_further);
    let names = Vec::from_iter(further.map(|(name, _)| name.escape_ascii().to_string()));
    if !names.is_empty() {
        findings.warning(format!(
            "{} accepts logins that {} refuses, of these users: {}. If you have revoked them, do so there too.",
            new.address,
            old.address,
            names.join(", ")
        ));
    }
    Ok(())
}

/// Warns of the ACL users that exist on `old` but not on `new`. Only the names are compared. This is enough for a move after which the
/// operator must reconfigure the clients anyway.
pub fn warn_of_missing(
    findings: &mut Findings,
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
) -> Result<(), Failure> {
    let question = ["ACL", "USERS"];
    if let (Ok(before), Ok(after)) = (old.try_call(&question)?, new.try_call(&question)?) {
        let missing = (items_of(&before).iter()).filter(|user| !items_of(&after).contains(user));
        let missing: Vec<String> = missing.map(text_of).collect();
        if !missing.is_empty() {
            findings.warning(format!(
                "users are not moved, and the new server lacks: {}.",
                missing.join(", ")
            ));
        }
    }
    Ok(())
}

/// Adds the reasons why the users of `old` cannot be copied to `new`.
pub fn check_copy(
    findings: &mut Findings,
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
) -> Result<(), Failure> {
    let obstacles = match (users_of(old)?, users_of(new)?) {
        (Some(before), Some(after)) => roles::obstacles((old, &before), (new, &after))?,
        _ => vec![format!(
            "--copy-users needs ACL LIST at {} and {}",
            old.address, new.address
        )],
    };
    obstacles.into_iter().for_each(|it| findings.obstacle(it));
    Ok(())
}

/// Copies to `new` the roles of `old` that it lacks, and each user but `default` that it lacks or that has fewer permissions there.
pub fn copy(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    // A role may have changed since the move began.
    let mut findings = Findings::default();
    check_copy(&mut findings, old, new)?;
    findings.tell()?;
    let mut found = lacks(old, new)?.unwrap_or_default();
    found.retain(Lack::is_copied);
    found.sort_by_key(|lack| !lack.name.starts_with(ROLE));
    let mut names = Vec::new();
    for Lack { name, user, .. } in found {
        // Leave out the rule `alldbs`. Valkey lists it although it is the default, and Redis does not know it.
        let rules = user.0.into_iter().skip(usize::from(name.starts_with(ROLE)));
        let rules = Vec::from_iter(rules.filter(|word| word != b"alldbs")).join(&b' ');
        if let Err(refusal) = new.try_call(&set_user(&name, &rules))? {
            let name = title(&name);
            return fail(format!("{} refuses the {name}: {refusal}", new.address));
        }
        names.push(name.escape_ascii().to_string());
    }
    if names.is_empty() {
        return Ok(());
    }
    say(&format!(
        "Copied users to {}: {}",
        new.address,
        names.join(", ")
    ));
    if !new.is_on("cluster-sharing")? {
        warn(&format!(
            "{} has these users only until a restart. Send it CONFIG REWRITE, or ACL SAVE if it has an `aclfile`.",
            new.address
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_compared_by_what_they_allow() {
        let user = |rules: &str| User(rules.split(' ').map(Vec::from).collect());
        let used =
            [("get", "@read"), ("client|id", "@connection")].map(|(name, category)| Command {
                name: name.to_owned(),
                categories: vec![category.to_owned()],
            });
        let old = user("on #a ~a:* resetchannels -@all +@read +client (~b +set)");
        for (rules, loss) in [
            (
                "on sanitize-payload #b #a ~* &* alldbs +@all (~b -@all +set)",
                None,
            ),
            ("on #a ~a:* -@all +get +client|id (~b +set)", None),
            ("off #a ~* +@all ()", Some("is disabled")),
            ("on #b ~* +@all ()", Some("has other passwords")),
            ("on nopass ~b:* +@all (~a:*)", Some("has other keys")),
            ("on #a ~* +@all", Some("has fewer selectors")),
            (
                "on #a ~* +@all -@connection (+@all)",
                Some("may not run CLIENT ID"),
            ),
        ] {
            assert_eq!(
                old.first_loss(&user(rules), &used).as_deref(),
                loss,
                "{rules}"
            );
        }
    }
}
