//! Generated commands for cluster nodes. Their keys get hash tags, so that it is known which node has them.
//!
//! A node that redirects gets commands with its own keys, with keys of a slot that it is migrating, of one that it is
//! importing and of another node, and with a mixture of these. A node that forwards gets commands with keys of
//! another node; commands that it would run itself are left out.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::run::{AUDITOR, BLOCKER, CONNECTIONS, SUBSCRIBER};
use super::{Compare, Step, script};
use crate::routed::key_slot;
use crate::{Client, Reply};

/// The commands are sent to the first of three nodes. It owns this slot: 5061.
const OWN: &str = "bar";
/// A slot that the first node is migrating: 866.
pub const LEAVING: &str = "hello";
/// A slot of the second node, which the first one is importing: 9059.
pub const COMING: &str = "world";
/// A slot of the third node: 12182.
pub const OWNED_ELSEWHERE: &str = "foo";

/// The tags to choose from; more entries make a tag more likely.
const TAGS: &[&str] = &[
    OWN,
    OWN,
    OWN,
    OWN,
    OWN,
    OWN,
    LEAVING,
    LEAVING,
    LEAVING,
    COMING,
    COMING,
    OWNED_ELSEWHERE,
];

/// Adapts a sequence for a node that is migrating the slot of [`LEAVING`] and importing that of [`COMING`].
pub fn redirected(steps: Vec<Step>, seed: u64) -> Vec<Step> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut placed = Vec::new();
    let mut finds_expired = false;
    let mut in_transaction = BTreeSet::new();
    for mut step in steps {
        if step.is("multi") {
            in_transaction.insert(step.connection);
        } else if step.is("exec") || step.is("discard") {
            in_transaction.remove(&step.connection);
        }
        // The EXEC of Redis 7.0 takes a shard channel for a missing key, and redirects it while its slot is migrating.
        if step.is("spublish") && in_transaction.contains(&step.connection) {
            continue;
        }
        // A command that must find an expired key needs a key on this node; otherwise it would be redirected.
        let tag = match step.expires || finds_expired {
            true => OWN,
            false => TAGS.choose(&mut rng).expect("not empty"),
        };
        finds_expired = step.expires;
        let is_mixed = rng.random_range(0..16) == 0 && step.connection < CONNECTIONS;
        for arg in &mut step.args {
            let tag = match is_mixed {
                true => TAGS.choose(&mut rng).expect("not empty"),
                false => tag,
            };
            place(arg, tag);
        }
        // Even if a script runs it.
        if step
            .args
            .iter()
            .any(|arg| arg.eq_ignore_ascii_case(b"cluster"))
        {
            step = about_slots(&mut rng, step.connection);
        }
        if tag == COMING && step.connection < CONNECTIONS && rng.random_range(0..3) > 0 {
            placed.push(Step::new(step.connection, &["ASKING"], Compare::Exact));
        }
        placed.push(step);
    }
    placed
}

/// A command about slots, in place of one that would change the cluster.
fn about_slots(rng: &mut SmallRng, connection: usize) -> Step {
    let slot = key_slot(TAGS.choose(rng).expect("not empty").as_bytes()).to_string();
    let lines: [(&[&str], Compare); 7] = [
        (&["CLUSTER", "KEYSLOT", &slot], Compare::Exact),
        (&["CLUSTER", "COUNTKEYSINSLOT", &slot], Compare::Exact),
        (&["CLUSTER", "COUNTKEYSINSLOT", "16384"], Compare::Exact),
        (
            &["CLUSTER", "GETKEYSINSLOT", &slot, "100"],
            Compare::Unordered,
        ),
        (&["CLUSTER", "GETKEYSINSLOT", &slot, "-1"], Compare::Exact),
        (&["READONLY"], Compare::Exact),
        (&["READWRITE"], Compare::Exact),
    ];
    let (words, compare) = lines.choose(rng).expect("not empty");
    Step::new(connection, words, *compare)
}

/// What a forwarding node does with each command, according to `forwarding.md`.
pub type Kinds = BTreeMap<String, String>;

/// Adapts a sequence for a node that forwards to the owner of [`OWNED_ELSEWHERE`]. `reference` tells which keys a
/// command has. Commands with keys of any other slot are left out, because the reference server owns all slots.
pub fn forwarded(steps: Vec<Step>, seed: u64, kinds: &Kinds, reference: &mut Client) -> Vec<Step> {
    let mut placed = greetings(seed);
    for mut step in steps {
        step.args
            .iter_mut()
            .for_each(|arg| place(arg, OWNED_ELSEWHERE));
        let is_script = step.is_script();
        // Without a key, it would run on the node that is asked.
        if is_script && step.args.get(2).is_some_and(|count| count == b"0") {
            step.args[2] = b"1".to_vec();
            let key = format!("{{{OWNED_ELSEWHERE}}}k0");
            step.args.insert(3, key.into_bytes());
        }
        // Its channel belongs to another slot.
        if step.is("spublish") {
            continue;
        }
        let fits = match step.connection {
            SUBSCRIBER => false,
            AUDITOR => suits_owner(&step),
            BLOCKER.. => {
                kind(kinds, &step.args) == Some("wait")
                    && has_only_its_keys(&step.args, true, reference)
            }
            _ => {
                matches!(
                    kind(kinds, &step.args),
                    Some("owner" | "split" | "wait" | "script" | "transaction" | "anywhere")
                ) && has_only_its_keys(&step.args, is_script, reference)
                    && !may_lack_keys(&step)
                    && (!is_script
                        || script::embedded(&step.args)
                            .iter()
                            .all(|line| may_be_embedded(line, kinds, reference)))
            }
        };
        if fits {
            placed.push(step);
        }
    }
    placed
}

/// Adapts a sequence for a client in a namespace, at a node that has none of its keys. The reference is a single server, so commands
/// may combine any keys, or be about all.
pub fn in_namespace(mut steps: Vec<Step>, seed: u64, kinds: &Kinds) -> Vec<Step> {
    let travels = |line: &[Vec<u8>]| {
        let kind = kind(kinds, line);
        kind.is_none_or(|kind| {
            matches!(
                kind,
                "owner" | "split" | "wait" | "script" | "transaction" | "anywhere" | "whole"
            )
        })
    };
    steps.retain(|step| match step.connection {
        // Events of another node come after the reply.
        SUBSCRIBER => false,
        // The digest covers the stored names.
        AUDITOR => travels(&step.args) || step.is("debug") && !step.has("digest"),
        _ => {
            kind(kinds, &step.args).is_some()
                && travels(&step.args)
                && (!step.is_script()
                    || script::embedded(&step.args)
                        .iter()
                        .all(|line| travels(line)))
        }
    });
    [greetings(seed), steps].concat()
}

/// Chooses the protocol of each ordinary connection.
fn greetings(seed: u64) -> Vec<Step> {
    let mut rng = SmallRng::seed_from_u64(seed);
    (0..CONNECTIONS)
        .map(|connection| {
            let version = if rng.random_range(0..2) == 0 {
                "2"
            } else {
                "3"
            };
            Step::new(connection, &["HELLO", version], Compare::Shape)
        })
        .collect()
}

/// The auditor is connected to the owner. The forwarding node only queues transactions, so it need not know of the owner's limits (such
/// as `maxmemory`).
fn suits_owner(step: &Step) -> bool {
    !["select", "psubscribe", "config"]
        .iter()
        .any(|name| step.is(name))
}

/// Whether routing may find no key in a command although `COMMAND GETKEYS` does: XREAD and XREADGROUP with options in
/// an unusual order. They run on the node that is asked, but fail in a transaction on another node.
fn may_lack_keys(step: &Step) -> bool {
    if !step.is("xread") && !step.is("xreadgroup") {
        return false;
    }
    let mut at = 1;
    loop {
        let word = step.args.get(at).map(|word| word.to_ascii_lowercase());
        match word.as_deref() {
            Some(b"block" | b"count") => at += 2,
            Some(b"group") => at += 3,
            Some(b"noack") => at += 1,
            Some(b"streams") => return !(step.args.len() - at - 1).is_multiple_of(2),
            _ => return true,
        }
    }
}

fn may_be_embedded(line: &[Vec<u8>], kinds: &Kinds, reference: &mut Client) -> bool {
    // Not a command, or an argument of a script in another form.
    let Some(kind) = line.first().and_then(|_| kind(kinds, line)) else {
        return true;
    };
    // A shard channel belongs to another slot.
    kind != "here"
        && !line[0].eq_ignore_ascii_case(b"spublish")
        && has_only_its_keys(line, false, reference)
}

fn has_only_its_keys(args: &[Vec<u8>], needs_keys: bool, reference: &mut Client) -> bool {
    let line = [
        &["COMMAND", "GETKEYS"].map(|word| word.as_bytes().to_vec())[..],
        args,
    ]
    .concat();
    let tag = format!("{{{OWNED_ELSEWHERE}}}");
    let reply = reference.call(&line);
    match reply.error() {
        // It is refused before keys are looked for.
        Some(error) if error.contains("number of arguments") || args.len() < 2 => true,
        Some(error) => !needs_keys && error.contains("no key arguments"),
        None => {
            let keys = reply.items();
            let has_tag = |key: &Reply| {
                key.bytes()
                    .is_some_and(|key| key.starts_with(tag.as_bytes()))
            };
            !(needs_keys && keys.is_empty()) && keys.iter().all(has_tag)
        }
    }
}

fn kind<'k>(kinds: &'k Kinds, args: &[Vec<u8>]) -> Option<&'k str> {
    let word = |at: usize| {
        args.get(at)
            .map(|arg| String::from_utf8_lossy(arg).to_ascii_lowercase())
    };
    let name = word(0)?;
    let both = format!("{name} {}", word(1).unwrap_or_default());
    let kind = kinds.get(&both).or_else(|| kinds.get(&name));
    kind.map(String::as_str)
}

/// Adds a tag to the keys of the grammar.
fn place(arg: &mut Vec<u8>, tag: &str) {
    if matches!(arg[..], [b'k' | b'l', digit] if digit.is_ascii_digit()) {
        let tag = format!("{{{tag}}}");
        arg.splice(0..0, tag.into_bytes());
    }
}
