//! The settings and users that a node has before its restart, which are restored afterwards.
//!
//! CONFIG SET and ACL SETUSER last only until a restart, unless CONFIG REWRITE or ACL SAVE has followed. From outside, such
//! a loss looks the same as an edit of the node's files, so whatever differs after the restart is set again.
//! Shared values are left alone: they survive the restart, and may have been changed at another node meanwhile.
//!
//! An archive carries the *portable* ones to another server.

use crate::client::Client;
use crate::outcome::{Failure, fail, say, warn};
use crate::peer::{Peer, items_of, strings_of};
use crate::waiting::wait_for;
use eagle_base::config::directive::{self, Flags};
use eagle_base::config::texts::ROLE;
use eagle_base::config::topic::sharing::why_per_node;
use eagle_cluster::sharing::Kind;
use eagle_core::resp::Reply;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// A restarted node grants nothing until it has heard from the cluster, which may take some seconds.
const HEARING_WAIT_MAX: Duration = Duration::from_secs(30);

/// Directives that depend on the node's role in the cluster, and are not restored.
const OF_ROLE: [&[u8]; 2] = [b"replicaof", b"slaveof"];

/// Defaults that a release has replaced by safer ones. After an upgrade they are not restored, since they were most likely never chosen.
const FORMER_DEFAULTS: [(&str, &str); 5] = [
    ("appendonly", "no"),
    ("appendfsync", "everysec"),
    ("cluster-lossless", "no"),
    ("cluster-bus-secret", ""),
    ("masterauth", ""),
];

/// Values by their names.
type Named = BTreeMap<Vec<u8>, Vec<u8>>;

/// The settings and users of one node. The values include passwords, and are never shown.
pub struct Carried {
    version: String,
    settings: Named,
    /// The rules of each user, and of each role as `role NAME`.
    users: Named,
}

impl Carried {
    pub fn read(node: &mut Peer<'_>) -> Result<Carried, Failure> {
        let skip = |failure: Failure| {
            failure.and("A restart might lose them. --from-files skips this check.")
        };
        Ok(Carried {
            version: version(node)?,
            settings: settings(node).map_err(skip)?,
            users: users(node).map_err(skip)?,
        })
    }

    /// Restores the settings and users on the restarted node, and prints their names. Returns whether any had changed.
    pub fn put_back(&self, node: &mut Peer<'_>) -> Result<bool, Failure> {
        // `requirepass` changes the user `default`, so users come last.
        let (settings, users) = (self.put_back_settings(node)?, self.put_back_users(node)?);
        for (kind, names) in [("settings", &settings), ("users", &users)] {
            if !names.is_empty() {
                say(&format!(
                    "  the restart had changed these {kind}, which are as before again: {}",
                    names.join(", ")
                ));
            }
        }
        if settings.iter().any(|name| name == "cluster-bus-secret") {
            warn(&format!(
                "{} starts with another `cluster-bus-secret`, which it may derive from the password. After its next restart, \
                 the other nodes would shut it out. Save the present secret, or restart all nodes at once.",
                node.address
            ));
        }
        Ok(!settings.is_empty() || !users.is_empty())
    }

    fn put_back_settings(&self, node: &mut Peer<'_>) -> Result<Vec<String>, Failure> {
        let (mut done, mut fixed, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        let is_upgraded = version(node)? != self.version;
        // One setting may depend on another, so those that were refused get a second try.
        for is_last in [false, true] {
            let mut present = settings(node)?;
            for name in shared(node, Kind::Setting)? {
                present.remove(&name);
            }
            for (name, default) in
                FORMER_DEFAULTS.map(|(name, it)| (name.as_bytes(), it.as_bytes()))
            {
                if is_upgraded && self.settings.get(name).is_some_and(|it| it == default) {
                    present.remove(name);
                }
            }
            let differs = |(name, value): &(&Vec<u8>, &Vec<u8>)| {
                !OF_ROLE.contains(&&name[..]) && present.get(*name).is_some_and(|now| now != *value)
            };
            for (name, value) in self.settings.iter().filter(differs) {
                let shown = name.escape_ascii().to_string();
                match node.try_call(&[&b"CONFIG"[..], b"SET", name, value])? {
                    Ok(_) if done.contains(&shown) => {}
                    Ok(_) => done.push(shown),
                    Err(_) if !is_last => {}
                    // These directives cannot have been set at run time, so the new values come from the node's files
                    // or options.
                    Err(why) if why.contains("immutable") || why.contains("protected") => {
                        fixed.push(shown)
                    }
                    Err(_) => refused.push(shown),
                }
            }
        }
        if !fixed.is_empty() {
            warn(&format!(
                "{} was started with other values of {}.",
                node.address,
                fixed.join(", ")
            ));
        }
        match refused.is_empty() {
            true => Ok(done),
            false => fail(format!(
                "{} has come back with other values of {}, and refuses the earlier ones. --from-files accepts the new values",
                node.address,
                refused.join(", ")
            )),
        }
    }

    fn put_back_users(&self, node: &mut Peer<'_>) -> Result<Vec<String>, Failure> {
        let present = users(node)?;
        let mut requests: Vec<(&[u8], Vec<&[u8]>)> = Vec::new();
        for (name, rules) in &self.users {
            if present.get(name) != Some(rules) {
                requests.push((name, set_user(name, rules)));
            }
        }
        let is_deleted =
            |name: &&Vec<u8>| !self.users.is_empty() && !self.users.contains_key(*name);
        for name in present.keys().filter(is_deleted) {
            let words: Vec<&[u8]> = match name.strip_prefix(ROLE) {
                Some(role) => vec![b"ACL", b"DELROLE", role],
                None => vec![b"ACL", b"DELUSER", name],
            };
            requests.push((name, words));
        }
        let shared = shared(node, Kind::User)?;
        requests.retain(|(name, _)| shared.iter().all(|shared| shared != name));
        // Change this command's own user last, because it may lose permissions. A role must exist for as long as a user holds it.
        let own = node.access.user.as_deref().unwrap_or("default").as_bytes();
        requests.sort_by_key(|(name, words)| {
            (words[1] == b"DELROLE", *name == own, words[1] != b"SETROLE")
        });
        let mut done = Vec::new();
        for (name, words) in requests {
            let name = name.escape_ascii().to_string();
            // The reply is not shown: it may quote a rule with a password hash.
            let is_taken = wait_for(
                "the node to take its users",
                HEARING_WAIT_MAX,
                || match node.try_call(&words)? {
                    Err(refusal) if refusal.starts_with("TRYAGAIN") => {
                        fail(format!("{} has not heard from the cluster", node.address))
                    }
                    reply => Ok(reply.is_ok()),
                },
            )?;
            if !is_taken {
                return fail(format!(
                    "the restart has changed the user {name} at {}, which refuses the earlier rules",
                    node.address
                ));
            }
            done.push(name);
        }
        Ok(done)
    }
}

/// Builds the request that resets the user `name`, or the role `role NAME`, and gives it exactly `rules`.
pub fn set_user<'r>(name: &'r [u8], rules: &'r [u8]) -> Vec<&'r [u8]> {
    let head: Vec<&[u8]> = match name.strip_prefix(ROLE) {
        // A role has no rule `reset`.
        Some(role) => vec![
            b"ACL",
            b"SETROLE",
            role,
            b"clearselectors",
            b"resetkeys",
            b"resetchannels",
            b"alldbs",
        ],
        None => vec![b"ACL", b"SETUSER", name, b"reset"],
    };
    // A selector may be split at its spaces: the server joins its words again.
    let rules = rules.split(|byte| *byte == b' ');
    let rules = rules.filter(|rule| !rule.is_empty());
    head.into_iter().chain(rules).collect()
}

/// Values by their names, as text. Each character stands for the byte of its number.
type Portable = BTreeMap<String, String>;

fn portable(named: Named) -> Portable {
    let text = |bytes: Vec<u8>| bytes.into_iter().map(char::from).collect();
    let named = named.into_iter();
    named
        .map(|(name, value)| (text(name), text(value)))
        .collect()
}

pub fn portable_users(node: &mut Peer<'_>) -> Result<Portable, Failure> {
    users(node).map(portable)
}

/// The settings that suit any node, and are no secrets.
pub fn portable_settings(node: &mut Peer<'_>) -> Result<Portable, Failure> {
    const OF_SITE: [&str; 3] = ["archive-mode", "standby-mode", "masteruser"];
    let mut settings = settings(node)?;
    settings.retain(|name, _| {
        directive::find(name).is_some_and(|directive| {
            directive.name.as_bytes() == name
                && why_per_node(directive).is_none()
                && !directive.flags.has(Flags::SENSITIVE)
                && !OF_SITE.contains(&directive.name)
        })
    });
    Ok(portable(settings))
}

/// Sets settings and users, the user `own` last. Returns those that were refused.
pub fn set_portable(
    client: &mut Client,
    settings: &Portable,
    users: &Portable,
    own: &str,
) -> io::Result<Vec<String>> {
    let bytes = |text: &str| -> Vec<u8> { text.chars().map(|c| c as u8).collect() };
    let mut refused = Vec::new();
    // One setting may depend on another, so only a second refusal counts.
    for is_last in [false, true] {
        for (name, value) in settings {
            let (key, value) = (bytes(name), bytes(value));
            let present = client.request(&[&b"CONFIG"[..], b"GET", &key])?;
            if strings_of(&present).nth(1) != Some(&value)
                && let Reply::Error(_) = client.request(&[&b"CONFIG"[..], b"SET", &key, &value])?
                && is_last
            {
                refused.push(format!("the setting {name}"));
            }
        }
    }
    let mut users: Vec<_> = users.iter().collect();
    users.sort_by_key(|(name, _)| {
        (
            bytes(name) == own.as_bytes(),
            !name.as_bytes().starts_with(ROLE),
        )
    });
    for (name, rules) in users {
        if let Reply::Error(_) = client.request(&set_user(&bytes(name), &bytes(rules)))? {
            refused.push(format!("the user {}", bytes(name).escape_ascii()));
        }
    }
    Ok(refused)
}

fn version(node: &mut Peer<'_>) -> Result<String, Failure> {
    Ok(node.info()?.product().1.to_owned())
}

fn settings(node: &mut Peer<'_>) -> Result<Named, Failure> {
    let mut words = strings(node, &["CONFIG", "GET", "*"])?;
    // A pattern may not find these. Redis before 7.0 has none of them, and refuses several names.
    let unlisted = directive::all()
        .filter(|directive| directive.flags.has(Flags::LATER) || directive.flags.has(Flags::HIDDEN))
        .map(|directive| directive.name);
    let request = Vec::from_iter(["CONFIG", "GET"].into_iter().chain(unlisted));
    if let Ok(reply) = node.try_call(&request)? {
        words.extend(items_of(&reply).iter().map(bytes));
    }
    let pairs = words.as_chunks::<2>().0.iter();
    Ok(pairs
        .map(|pair| (pair[0].clone(), pair[1].clone()))
        .collect())
}

/// Splits a line of ACL LIST into the name and the rules. A role gets the name `role NAME`.
pub fn split_user(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut words = line.splitn(3, |byte| *byte == b' ').skip(1);
    let start = if line.starts_with(ROLE) { ROLE } else { b"" };
    Some((
        [start, words.next()?].concat(),
        words.next().unwrap_or_default(),
    ))
}

fn users(node: &mut Peer<'_>) -> Result<Named, Failure> {
    let lines = strings(node, &["ACL", "LIST"])?;
    let users = lines.iter().filter_map(|line| split_user(line));
    Ok(users.map(|(name, rules)| (name, rules.to_vec())).collect())
}

/// The names of the values that the cluster decides for this node. That includes deleted users.
fn shared(node: &mut Peer<'_>, kind: Kind) -> Result<Vec<Vec<u8>>, Failure> {
    if strings(node, &["CONFIG", "GET", "cluster-sharing"])?
        .last()
        .is_none_or(|value| value != b"yes")
    {
        return Ok(Vec::new());
    }
    let name_in = |entry: &Reply| {
        let [_, of, _, name, _, _, _, removed, ..] = items_of(entry) else {
            return None;
        };
        let counts = kind == Kind::User || matches!(removed, Reply::Integer(0));
        (counts && bytes(of) == kind.word().as_bytes()).then(|| bytes(name))
    };
    let entries = node.call(&["CLUSTER", "SHARED", "LIST"])?;
    Ok(items_of(&entries).iter().filter_map(name_in).collect())
}

fn bytes(item: &Reply) -> Vec<u8> {
    match item {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => bytes.clone(),
        _ => Vec::new(),
    }
}

/// The strings in a command's reply. Empty if the server lacks the command, which then cannot have changed anything.
fn strings(node: &mut Peer<'_>, words: &[&str]) -> Result<Vec<Vec<u8>>, Failure> {
    match node.try_call(words)? {
        Ok(reply) => Ok(items_of(&reply).iter().map(bytes).collect()),
        Err(refusal) if refusal.contains("unknown command") => Ok(Vec::new()),
        Err(refusal) => fail(format!(
            "can't read the settings and users of {}: {refusal}",
            node.address
        )),
    }
}
