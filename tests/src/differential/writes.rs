//! Generates writes for one server, whose copies are then compared with it.
//!
//! The commands are those that the server itself flags as writes. Their arguments come from the rules, and from the
//! syntax in its `COMMAND DOCS`. They come in rounds. Each round has one theme, and keys of its own in one slot: so later
//! rounds do not overwrite a difference, and the same rounds run in a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::docs::{self, Documented};
use super::later::{BOTH, VALKEY};
use super::{DEEP, GRAMMAR, Generator, payloads};
use crate::{Client, Server};

/// The words of a command.
type Words = Vec<Vec<u8>>;

/// The groups of `COMMAND DOCS` that a round is about, besides `generic`.
const THEMES: &[&[&str]] = &[
    &["string", "bitmap"],
    &["hash"],
    &["list"],
    &["set"],
    &["sorted-set", "geo"],
    &["stream"],
    &["hyperloglog"],
    &["array"],
    &["string", "list", "set", "hash", "server", "scripting"],
];

/// Writes that need another server, or delete the keys of all rounds.
const LEFT_OUT: &[&str] = &["migrate", "flushall", "flushdb", "swapdb", "trimslots"];

/// Forms that the other rules and the documented syntax do not give: options in another order, counts that must fit,
/// times that are over within the round. A server that lacks a form refuses it, which does no harm.
const MORE: &[&str] = &[
    "SET <key> <value> PX 1|3|10",
    "PEXPIRE <key> 1|3|10",
    "SET <key> <value> IFEQ|IFNE <value> GET? PX:100000?",
    "MSETEX 2 <key> <value> <key> <value> EX:100|PX:2|KEEPTTL? NX|XX?",
    "INCREX <key> BYINT:<int>|BYFLOAT:<float>? SATURATE? UBOUND:5? EX:100|PX:2|PERSIST? ENX?",
    "HSETEX <key> FIELDS 2 <field> <value> <field> <value> FNX|FXX? EX:300|PX:3|KEEPTTL?",
    "HSETEX <key> FNX|FXX FIELDS 1 FIELDS <value> PXAT <at-ms>",
    "HSETEX <key> PX 1|3|100000 FIELDS 3 <field> 1 <field> 2 <field> 3",
    "HGETEX <key> FIELDS 2 <field> <field> EX:300|PX:3|PERSIST",
    "HEXPIRE <key> 300|400 FIELDS 2 <field> <field> NX|XX|GT|LT",
    "HEXPIREAT <key> <at> XX GT|LT FIELDS 3 <field> <field> <field>",
    "HPEXPIRE <key> 1|3|10 FIELDS 3 <field> <field> <field>",
    "HPEXPIREAT <key> 70368744177664|9223372036854775807 FIELDS 1 <field>",
    "LREM <key> -9223372036854775808 <member>",
    "SORT <key> BY k*|k*->f1 ALPHA? GET:#|k*? STORE <key>",
    "XADD <key> * <field> <value>",
    "XADD <key> IDMP p|q 1|2|3 MAXLEN:3? * <field> <value>",
    "XADD <key> NOMKSTREAM? MAXLEN:~:2? IDMPAUTO p|q KEEPREF|DELREF|ACKED? * f 1|2|3",
    "XADD <key> KEEPREF|DELREF|ACKED MAXLEN|MINID ~|=? 1|3|8 8-*|9-* <field> <value>",
    "XADD <key> 8-* <field> <value>",
    "XTRIM <key> MAXLEN|MINID ~|=? 0|2|9 KEEPREF|DELREF|ACKED",
    "XDELEX <key> KEEPREF|DELREF|ACKED? IDS 2 8-0|8-1|8-2 8-1|9-0|10-0",
    "XACKDEL <key> g|h KEEPREF|DELREF|ACKED? IDS 2 8-0|8-1|8-2 8-1|9-0|10-0",
    "XNACK <key> g|h SILENT|FAIL|FATAL IDS 2 8-0|8-1|8-2 8-1|9-0|10-0 RETRYCOUNT:4? FORCE?",
    "XREADGROUP GROUP g|h a|b COUNT:2? CLAIM 0 NOACK? STREAMS <key> >",
    "XCFGSET <key> IDMP-DURATION 100 IDMP-MAXSIZE:2?",
    "XIDMPRECORD <key> p 1|2 8-0|8-1",
];

/// Generates rounds of writes.
#[derive(Debug)]
pub struct Writes {
    generator: Generator,
    /// The server's write commands, by the group of `COMMAND DOCS`.
    commands: BTreeMap<String, Vec<Documented>>,
    /// The rules for these commands, by the same groups.
    rules: BTreeMap<String, Vec<&'static str>>,
    /// Values that the server has dumped.
    dumps: Vec<Vec<u8>>,
    /// The server is Redis 8.8 or later.
    limits_entries_read: bool,
    rounds: usize,
}

impl Writes {
    /// A generator for `server`, which must be empty.
    pub fn new(seed: u64, server: &Server) -> Writes {
        let payloads = Arc::new(payloads::read(&mut server.client()));
        let mut client = server.client();
        let mut table = docs::read(&mut client);
        let writing = writing_commands(&mut client);
        table.retain(|command| {
            writing.contains(&command.name)
                && command.group != "cluster"
                && !LEFT_OUT.contains(&command.name.as_str())
        });
        let mut rules: BTreeMap<String, Vec<&'static str>> = BTreeMap::new();
        let all = [GRAMMAR, DEEP, BOTH, VALKEY].into_iter().flatten();
        for rule in all.map(|rule| rule.words).chain(MORE.iter().copied()) {
            let is_for = |command: &&Documented| rule.starts_with(&(command.words.join(" ") + " "));
            if let Some(command) = table.iter().find(is_for) {
                rules.entry(command.group.clone()).or_default().push(rule);
            }
        }
        let mut commands: BTreeMap<String, Vec<Documented>> = BTreeMap::new();
        for command in table {
            commands
                .entry(command.group.clone())
                .or_default()
                .push(command);
        }
        Writes {
            dumps: payloads.values().map(<[u8]>::to_vec).collect(),
            generator: Generator::new(seed, [].into()).with_payloads(payloads),
            commands,
            rules,
            limits_entries_read: writing.contains("xnack"),
            rounds: 0,
        }
    }

    /// The next round: `len` writes, of which some are in transactions and some in scripts.
    pub fn round(&mut self, len: usize) -> Vec<Words> {
        const CALL: &[u8] = b"return redis.call(unpack(ARGV))";
        let theme = THEMES[self.rounds % THEMES.len()];
        let tag = format!("{{{}}}", self.rounds);
        self.rounds += 1;
        let mut round = Vec::new();
        let mut left = len;
        while left > 0 {
            if self.generator.one_in(12) {
                let count = self.generator.rng.random_range(1..5).min(left);
                round.push(vec![b"MULTI".to_vec()]);
                round.extend((0..count).map(|_| self.write(theme, &tag)));
                round.push(vec![b"EXEC".to_vec()]);
                left -= count;
                continue;
            }
            let write = self.write(theme, &tag);
            // In a transaction, a blocking command does not wait.
            let may_wait = write[0][0].eq_ignore_ascii_case(&b'b')
                || write.iter().any(|word| word.eq_ignore_ascii_case(b"block"));
            if may_wait {
                round.extend([vec![b"MULTI".to_vec()], write, vec![b"EXEC".to_vec()]]);
            } else if self.generator.one_in(12) {
                round.push([vec![b"EVAL".to_vec(), CALL.to_vec(), b"0".to_vec()], write].concat());
            } else {
                round.push(write);
            }
            left -= 1;
        }
        round
    }

    /// One write of the theme, on keys that begin with `tag`.
    fn write(&mut self, theme: &[&str], tag: &str) -> Words {
        let generator = &mut self.generator;
        let mut group = generator.pick(theme);
        if generator.one_in(8) || !self.commands.contains_key(group) {
            group = "generic";
        }
        let rules = self.rules.get(group).filter(|_| !generator.one_in(4));
        let mut words = match rules.and_then(|rules| rules.choose(&mut generator.rng)) {
            Some(rule) => generator.expand(rule),
            None => {
                let command = self.commands[group].choose(&mut generator.rng);
                generator.documented_line(command.expect("no group is empty"))
            }
        };
        self.make_repeatable(&mut words);
        for word in &mut words[1..] {
            if matches!(word[..], [b'k', b'4'..=b'7']) {
                // With half as many keys, values grow larger.
                word[1] -= 4;
            }
            if matches!(
                word[..],
                [b'k', b'0'..=b'9'] | [b'l', b'1'..=b'3'] | [b'k', b'*', ..]
            ) {
                word.splice(..0, tag.bytes());
            }
        }
        words
    }

    /// Changes the few writes whose result does not follow from what the server propagates.
    fn make_repeatable(&mut self, words: &mut Words) {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match &mut words[..] {
            // References take some damaged payloads, and times that overflow. Their own replicas then fail too.
            [name, _, ttl, payload, ..] if is(name, "restore") || is(name, "restore-asking") => {
                let dump = self.dumps.choose(&mut self.generator.rng);
                payload.clone_from(dump.expect("there are dumps"));
                ttl.truncate(13);
            }
            // Members of a set with equal weights stay in the order of its hash table.
            [name, rest @ ..] if is(name, "sort") && rest.iter().any(|word| is(word, "by")) => {
                words.retain(|word| !is(word, "alpha"));
            }
            // Redis 8.0 and Valkey count a negative offset from the end, but only in a sorted set of the large encoding.
            [name, .., option, offset, _] if is(name, "zrangestore") && is(option, "limit") => {
                offset.retain(|byte| *byte != b'-');
            }
            // Redis 8.8 alone lowers this to the number of entries ever added.
            [.., option, count] if self.limits_entries_read && is(option, "entriesread") => {
                *count = self.generator.pick(&["0", "-1"]).into();
            }
            _ => {}
        }
    }
}

/// The names of the commands and subcommands that have the flag `write`.
fn writing_commands(client: &mut Client) -> BTreeSet<String> {
    let table = client.call(&["COMMAND"]);
    let commands = table.items().iter();
    let all = commands.flat_map(|info| std::iter::once(info).chain(info.items()[9].items()));
    all.filter(|info| {
        info.items()[2]
            .items()
            .iter()
            .any(|flag| flag.text() == "write")
    })
    .map(|info| info.items()[0].text())
    .collect()
}
