//! A revoked login does not return, unedited and earlier files change no other node, and a real edit has its effect.
//!
//! Each grant has a password of its own, so a revoked password must never work again.

use crate::NodeId;
use crate::sharing::edits::{
    DEFAULT_USER, Edits, Occasion, PASSWORD, Precedence, Reading, Values, password_rule,
};
use crate::sharing::{Catalogue, Key, Kind};
use bytes::Bytes;
use eagle_base::config::texts::{Text, Texts};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

const MAIN: usize = 0;
/// The users, each with the file that may define it: the main one or the included one.
const USERS: [(&str, usize); 4] = [("ann", MAIN), ("bob", MAIN), ("eve", 1), ("tom", 1)];
const TEMPLATE: [&str; 2] = [
    "requirepass first\nuser ann on #ann\n",
    "user eve on #eve\n",
];

fn key(name: &str) -> Key {
    (Kind::User, Bytes::copy_from_slice(name.as_bytes()))
}

fn default_rules(password: &[u8]) -> Bytes {
    format!("on {}", password_rule(password)).into()
}

/// `text` with `line` in place of the lines that begin with `head`.
fn with_line(text: &str, head: &str, line: Option<String>) -> String {
    let kept = text.lines().filter(|old| !old.starts_with(head));
    let lines = kept.map(str::to_owned).chain(line);
    lines.map(|line| line + "\n").collect()
}

struct Node {
    id: NodeId,
    /// The texts, each with its modification time.
    files: [(String, u64); 2],
    /// All texts that the node has read or written.
    versions: [Vec<String>; 2],
    /// The text of the main file before the server began to write it.
    template: String,
    is_running: bool,
    edits: Edits,
    catalogue: Catalogue,
    values: Values,
    /// The rules that were revoked on this node only.
    revoked: BTreeSet<Bytes>,
}

impl Node {
    fn texts(&mut self) -> Texts {
        for (versions, (text, _)) in self.versions.iter_mut().zip(&self.files) {
            versions.push(text.clone());
        }
        let text = |name, (text, ms): &(String, u64)| Text::new(name, Some(*ms), text.as_bytes());
        Texts {
            main: text("main", &self.files[0]),
            others: vec![text("included", &self.files[1])],
        }
    }

    /// Takes the steps of a server's start.
    fn start(&mut self, occasion: Occasion, now_ms: u64) {
        let mut values = Values::new();
        for line in self.files.iter().flat_map(|(text, _)| text.lines()) {
            match Vec::from_iter(line.splitn(3, ' '))[..] {
                ["user", name, rules] => values.insert(key(name), rules.to_owned().into()),
                ["requirepass", word] => values.insert(PASSWORD, word.to_owned().into()),
                _ => None,
            };
        }
        let implied = default_rules(&values[&PASSWORD]);
        values.entry(DEFAULT_USER).or_insert(implied);
        if !self.files[MAIN].0.contains("revision") {
            self.template = self.files[MAIN].0.clone();
        }
        let texts = self.texts();
        self.edits = Edits::parse(&self.edits.bytes()).unwrap();
        for kind in [Kind::User, Kind::Setting] {
            let reading = reading(kind, &texts, &values, now_ms);
            self.edits.read(&reading, occasion, &self.catalogue);
        }
        for (key, rules, _) in self.edits.held() {
            set(&mut values, key, rules);
        }
        let password = self.edits.password().unwrap().clone();
        if self.edits.password_wins(None, false) {
            values.insert(DEFAULT_USER, default_rules(&password));
        }
        values.insert(PASSWORD, password);
        (self.values, self.is_running) = (values, true);
        self.apply();
    }

    fn apply(&mut self) {
        self.edits.note_shared(&self.catalogue);
        for (key, entry) in self.catalogue.clone().iter() {
            match self.edits.precedence(key, entry.version) {
                Precedence::Shared => set(&mut self.values, key, entry.value.as_ref()),
                Precedence::Own => {}
                Precedence::OwnForAll((key, value), time_ms) => {
                    self.catalogue.change(key, value, self.id, time_ms);
                }
            }
        }
    }

    fn rewrite(&mut self, now_ms: u64) {
        let mut text = with_line(&self.files[MAIN].0, "# EagleDB", None);
        for name in ["ann", "bob", "default"] {
            let (head, rules) = (format!("user {name} "), self.values.get(&key(name)));
            let line = rules.map(|rules| format!("{head}{}", rules.escape_ascii()));
            text = with_line(&text, &head, line);
        }
        let line = format!("requirepass {}", self.values[&PASSWORD].escape_ascii());
        text = with_line(&text, "requirepass", Some(line));
        text += &format!("# EagleDB revision {:x}-0-0\n", xxh3_64(text.as_bytes()));
        self.files[MAIN] = (text, now_ms);
        let texts = self.texts();
        for kind in [Kind::User, Kind::Setting] {
            let reading = reading(kind, &texts, &self.values, now_ms);
            self.edits.written(&reading, |_| false);
        }
    }
}

fn reading<'a>(kind: Kind, texts: &'a Texts, values: &'a Values, now_ms: u64) -> Reading<'a> {
    Reading {
        kind,
        texts,
        is_acl_file: false,
        values,
        now_ms,
    }
}

fn set(values: &mut Values, key: &Key, value: Option<&Bytes>) {
    match value {
        Some(value) => values.insert(key.clone(), value.clone()),
        None => values.remove(key),
    };
}

struct World {
    nodes: Vec<Node>,
    random: StdRng,
    now_ms: u64,
    /// The rules that any file or command has ever given, each with its user.
    granted: BTreeSet<(Key, Bytes)>,
    /// The rules that were revoked on all nodes.
    revoked: BTreeSet<Bytes>,
    steps: Vec<String>,
}

impl World {
    fn tick(&mut self) -> u64 {
        self.now_ms += 20;
        self.now_ms
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running)
    }

    fn spread(&mut self) {
        for _ in 0..2 {
            let mut all = Catalogue::default();
            for node in self.running() {
                all.merge_all(&node.catalogue);
            }
            for node in self.nodes.iter_mut().filter(|node| node.is_running) {
                node.catalogue = all.clone();
                node.apply();
            }
        }
    }

    fn restart(&mut self, at: usize) {
        let now_ms = self.tick();
        self.nodes[at].start(Occasion::Start, now_ms);
        self.spread();
    }

    /// Picks a user, and new rules for it or none.
    fn change(&mut self) -> (&'static str, usize, Option<Bytes>) {
        let (name, file) = USERS[self.random.random_range(0..USERS.len())];
        let rules = Bytes::from(format!("on #{}", self.tick()));
        (name, file, self.random.random_bool(0.6).then_some(rules))
    }

    /// Revokes the earlier rules of a user, on one node or on all.
    fn grant(&mut self, name: &str, rules: Option<&Bytes>, only_at: Option<usize>) {
        let earlier = self.granted.iter().filter(|(user, _)| *user == key(name));
        let earlier = earlier.map(|(_, rules)| rules.clone());
        match only_at {
            Some(at) => self.nodes[at].revoked.extend(earlier),
            None => self.revoked.extend(earlier),
        }
        (self.granted).extend(rules.map(|rules| (key(name), rules.clone())));
    }

    fn write_user(&mut self, at: usize, name: &str, file: usize, rules: Option<&Bytes>) {
        let (head, now_ms) = (format!("user {name} "), self.tick());
        let line = rules.map(|rules| format!("{head}{}", rules.escape_ascii()));
        let file = &mut self.nodes[at].files[file];
        *file = (with_line(&file.0, &head, line), now_ms);
    }

    /// Adds a node with the first template. Its users may be edited between two starts before it joins.
    fn add_node(&mut self, is_edited: bool) {
        let (at, now_ms) = (self.nodes.len(), self.tick());
        self.nodes.push(Node {
            id: NodeId::parse(&[b'0' + at as u8; 40]).unwrap(),
            files: TEMPLATE.map(|text| (text.to_owned(), now_ms)),
            versions: Default::default(),
            template: String::new(),
            is_running: false,
            edits: Edits::default(),
            catalogue: Catalogue::default(),
            values: Values::new(),
            revoked: BTreeSet::new(),
        });
        let now_ms = self.tick();
        self.nodes[at].start(Occasion::Newcomer, now_ms);
        if is_edited {
            for (name, file) in USERS {
                let last = self.granted.iter().rfind(|(user, _)| *user == key(name));
                let rules = last.map(|(_, rules)| rules.clone());
                self.write_user(at, name, file, rules.as_ref());
            }
            let now_ms = self.tick();
            self.nodes[at].start(Occasion::Newcomer, now_ms);
        }
        self.spread();
    }

    fn edit_user(&mut self, at: usize) {
        let (name, file, rules) = self.change();
        let before = self.nodes[at].files[file].0.clone();
        self.write_user(at, name, file, rules.as_ref());
        let node = &self.nodes[at];
        let (text, key) = (&node.files[file].0, key(name));
        let (is_edit, is_new) = (*text != before, !node.versions[file].contains(text));
        let is_shared = self.running().any(|it| it.catalogue.get(&key).is_some());
        self.steps.push(format!("{name} becomes {rules:?}"));
        self.restart(at);
        if is_edit {
            assert_eq!(self.nodes[at].values.get(&key), rules.as_ref());
        }
        if is_edit && (is_new || !is_shared) {
            self.grant(name, rules.as_ref(), (!is_shared).then_some(at));
            let has_it = |node: &Node| node.values.get(&key) == rules.as_ref();
            assert!(!is_shared || self.running().all(has_it));
        }
    }

    /// Gives the node a password that the files or CONFIG SET have just set.
    fn expect_password(&mut self, at: usize, former: Option<Bytes>, password: &str) {
        let node = &mut self.nodes[at];
        assert_eq!(node.values[&PASSWORD], password);
        assert_eq!(
            node.values[&DEFAULT_USER],
            default_rules(password.as_bytes())
        );
        (node.revoked).extend(former.iter().flat_map(|it| [it.clone(), default_rules(it)]));
    }

    /// Restarts a node, or adds one, after `change`. No other node may notice.
    fn harmless(&mut self, at: usize, change: impl FnOnce(&mut World)) {
        let others = |world: &World| {
            let others = world.nodes.iter().enumerate();
            let others = others.filter(|(index, _)| *index != at);
            Vec::from_iter(others.map(|(_, node)| (node.values.clone(), node.catalogue.clone())))
        };
        let before = others(self);
        change(self);
        self.restart(at);
        assert!(before == others(self), "another node has changed");
    }

    fn step(&mut self) {
        let at = self.random.random_range(0..self.nodes.len());
        let (choice, now_ms) = (self.random.random_range(0..13), self.tick());
        self.steps.push(format!("step {choice} at {at}"));
        let (is_running, word) = (self.nodes[at].is_running, format!("word{now_ms}"));
        let former = self.nodes[at].values.get(&PASSWORD).cloned();
        match choice {
            0 | 1 if is_running => {
                let (name, _, rules) = self.change();
                self.steps.push(format!("{name} becomes {rules:?}"));
                self.grant(name, rules.as_ref(), None);
                let node = &mut self.nodes[at];
                node.catalogue.change(key(name), rules, node.id, now_ms);
                self.spread();
            }
            2 if is_running => self.nodes[at].rewrite(now_ms),
            3 if is_running => {
                let node = &mut self.nodes[at];
                (node.edits).set_password(word.as_bytes(), now_ms, &node.catalogue);
                let rules = default_rules(word.as_bytes());
                (node.values).extend([(PASSWORD, word.clone().into()), (DEFAULT_USER, rules)]);
                self.expect_password(at, former, &word);
            }
            4 | 5 => self.edit_user(at),
            6 => {
                self.harmless(at, |world| {
                    let file = &mut world.nodes[at].files[MAIN];
                    let line = Some(format!("requirepass {word}"));
                    *file = (with_line(&file.0, "requirepass", line), now_ms);
                });
                self.expect_password(at, former, &word);
            }
            7 => self.harmless(at, |world| {
                let (node, file) = (&mut world.nodes[at], world.random.random_range(0..2));
                let versions = &node.versions[file];
                let text = versions[world.random.random_range(0..versions.len())].clone();
                world.steps.push(format!("{text:?} returns"));
                node.files[file] = (text, now_ms);
            }),
            8 => {
                // A preset is added, to the present file or to the template.
                let is_template = self.random.random_bool(0.5);
                self.steps.push(format!("template: {is_template}"));
                self.harmless(at, |world| {
                    let node = &mut world.nodes[at];
                    let text = [&node.files[MAIN].0, &node.template][usize::from(is_template)];
                    node.files[MAIN] = (format!("{text}preset {word}\n"), now_ms);
                });
            }
            9 if self.nodes.len() < 6 => {
                let is_edited = self.random.random_bool(0.5);
                self.harmless(self.nodes.len(), |world| world.add_node(is_edited));
            }
            10 if self.running().count() > 2 => self.nodes[at].is_running = false,
            11 => {
                // An earlier version returns with a new comment. A line that it lacks counts as removed.
                let (node, file) = (&mut self.nodes[at], self.random.random_range(0..2));
                let versions = &node.versions[file];
                let text = &versions[self.random.random_range(0..versions.len())];
                self.steps.push(format!("{text:?} returns with a comment"));
                node.files[file] = (format!("{text}# {word}\n"), now_ms);
                self.restart(at);
            }
            _ => self.harmless(at, |_| ()),
        }
        for node in self.running() {
            for value in node.values.values() {
                let is_revoked = self.revoked.contains(value) || node.revoked.contains(value);
                assert!(!is_revoked, "{value:?} works at {}", node.id);
            }
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.steps.join("\n"));
        }
    }
}

#[test]
fn no_revoked_login_returns_and_only_edits_change_other_nodes() {
    for (seed, random) in super::histories(3000) {
        let mut world = World {
            nodes: Vec::new(),
            random,
            now_ms: 0,
            granted: [
                (key("ann"), "on #ann".into()),
                (key("eve"), "on #eve".into()),
            ]
            .into(),
            revoked: BTreeSet::new(),
            steps: vec![format!("seed {seed}")],
        };
        (0..3).for_each(|_| world.add_node(false));
        (0..30).for_each(|_| world.step());
    }
}
