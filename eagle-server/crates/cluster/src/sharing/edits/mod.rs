//! Decides what a node's own files may change, and whether such a change wins over a shared value. It uses no clock, file or socket.
//!
//! The node remembers digests of the lines and texts that it has read or written. So each line of a user or directive is one of these:
//!
//! ```text
//!   unchanged   as last read or written, perhaps in another text      changes nothing
//!   replaced    the file lacks the server's last write, and the       changes nothing
//!               line is as it was before that write
//!   earlier     changed, in a text that the node has seen before;     applies to this node only
//!               or it restores a former value with a revoked login
//!   edited      any other change                                      a shared user changes on all nodes, the rest on this one
//! ```
//!
//! Only an edited line can bring back a password that the user no longer has. For any other such line, the node *holds* its last value.

mod stored;

use super::{Catalogue, Change, Key, Kind, Version};
use bytes::Bytes;
use eagle_base::config::texts::{Text, Texts};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The most digests of earlier texts, lines and values. The oldest are forgotten.
const SEEN_MAX: usize = 1 << 18;
const FORMER_PASSWORDS_MAX: usize = 4;

pub const DEFAULT_USER: Key = (Kind::User, Bytes::from_static(b"default"));
pub const PASSWORD: Key = (Kind::Setting, Bytes::from_static(b"requirepass"));

/// The rules of users as ACL LIST shows them, and the value of `requirepass`.
pub type Values = BTreeMap<Key, Bytes>;

/// What has happened to a line. See the table at the top.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Verdict {
    Unchanged,
    Replaced,
    Earlier,
    Edited,
}

/// What the node knows of one user or directive. The digest of a missing line is 0.
#[derive(Clone, Default, PartialEq, Debug)]
struct Note {
    /// The line in the main file, as last read or written.
    main: u64,
    /// That line in the last text that did not descend from a write of the server.
    given: u64,
    /// The number of the reading or writing since which the main file has had a line.
    added: u64,
    /// The lines in all other texts.
    others: u64,
    /// The last of the other texts that has such a line.
    other_id: u64,
    /// When the line last got a new meaning, by a person or by the server.
    line_ms: u64,
    /// The time of this node's own change, or 0.
    changed_ms: u64,
    /// That change is an edit, and not an earlier version or a command.
    is_edit: bool,
    /// Since when the line is kept from bringing back a password, or 0.
    held_ms: u64,
    /// This node's own value of a user or of `requirepass`.
    value: Option<Bytes>,
}

/// What the node knows of the main file of the users, or of the settings.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
struct MainFile {
    /// Tells from which write of the server the text descends.
    mark: u64,
    /// The text descends from one that the server has written.
    is_written: bool,
    /// When it was last read or written, or 0.
    noted_ms: u64,
}

/// The users or the settings, as they were just read or written.
pub struct Reading<'a> {
    pub kind: Kind,
    pub texts: &'a Texts,
    /// The main text is an ACL file.
    pub is_acl_file: bool,
    pub values: &'a Values,
    pub now_ms: u64,
}

impl Reading<'_> {
    fn lines<'t>(&self, text: &'t Text) -> &'t BTreeMap<Vec<u8>, u64> {
        match self.kind {
            Kind::User => &text.users,
            _ => &text.directives,
        }
    }

    fn main_line(&self, key: &Key) -> u64 {
        let line = self.lines(&self.texts.main).get(&key.1[..]);
        line.copied().unwrap_or(0)
    }

    fn others_with(&self, key: &Key) -> Vec<&Text> {
        let others = self.texts.others.iter();
        Vec::from_iter(others.filter(|text| self.lines(text).contains_key(&key.1[..])))
    }

    fn other_lines(&self, key: &Key) -> u64 {
        let others = self.others_with(key).into_iter();
        others.fold(0, |sum, text| {
            sum.wrapping_add(self.lines(text)[&key.1[..]])
        })
    }

    /// Redis refuses a comment in an ACL file. There, the line of the default user serves as the mark, because ACL SAVE always writes it.
    fn mark(&self) -> u64 {
        let mark = match self.is_acl_file {
            true => self.main_line(&DEFAULT_USER),
            false => self.texts.main.revision.map_or(0, |revision| revision.id),
        };
        xxh3_64_with_seed(&mark.to_be_bytes(), self.kind as u64)
    }

    fn version_of(&self, text: &Text) -> u64 {
        text.digest.wrapping_add(self.kind as u64)
    }
}

/// Why the node reads its files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// It belongs to no cluster yet. What its files say now is no change of the cluster that it joins.
    Newcomer,
    Start,
    /// ACL LOAD, which asks that missing users be deleted.
    Command,
}

/// Which value of a user or setting is in force on this node.
#[derive(PartialEq, Debug)]
pub enum Precedence {
    Shared,
    Own,
    /// The node's own, which must replace the shared one as a change of this time.
    OwnForAll(Change, u64),
}

/// A node's memory of its own files.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Edits {
    notes: BTreeMap<Key, Note>,
    /// For settings and for users.
    main_files: [MainFile; 2],
    /// Digests of marks, texts, lines and values, each with its number in the order of arrival.
    seen: BTreeMap<u64, u64>,
    /// The held `requirepass` of an earlier version of the files. It comes into force when all nodes ask for it.
    wished_password: Option<Bytes>,
    former_passwords: Vec<Bytes>,
}

impl Edits {
    /// Takes note of texts that were just read. At a start, give the users before the settings. Returns the keys whose lines have changed.
    pub fn read(&mut self, reading: &Reading, occasion: Occasion, shared: &Catalogue) -> Vec<Key> {
        let (file, mark) = (self.main_files[reading.kind as usize], reading.mark());
        // An ACL file whose default user is as it was earlier may also have been edited back by hand.
        let is_replaced = mark != file.mark
            && self.seen.contains_key(&mark)
            && (file.is_written || !reading.is_acl_file);
        let is_written = file.is_written && !is_replaced || self.write_of(mark).is_some();
        let number = self.next_number();
        let mut changed = Vec::new();
        for key in self.keys(reading) {
            let mut note = self.notes.remove(&key).unwrap_or_default();
            let (verdict, time_ms) = self.judge(reading, &key, &note, file, is_replaced);
            let time_ms = break_tie(time_ms, &key, shared);
            note.take_lines(reading, &key, number);
            if !is_written {
                note.given = note.main;
            }
            let value = reading.values.get(&key).cloned();
            if occasion == Occasion::Newcomer || file.noted_ms == 0 {
                (note.line_ms, note.changed_ms, note.held_ms) = (0, 0, 0);
                note.value = value;
                if key == PASSWORD {
                    self.wished_password = None;
                }
            } else {
                let verdict = match verdict {
                    Verdict::Replaced if occasion == Occasion::Command && value.is_none() => {
                        Verdict::Earlier
                    }
                    Verdict::Earlier if occasion == Occasion::Command && value.is_none() => {
                        Verdict::Edited
                    }
                    Verdict::Edited if self.restores(&key, &note, value.as_ref(), shared) => {
                        Verdict::Earlier
                    }
                    verdict => verdict,
                };
                match key == PASSWORD {
                    true => self.follow_password(&mut note, verdict, time_ms, reading, shared),
                    false => note.follow(verdict, time_ms, value, shared_rules(shared, &key)),
                }
                if verdict != Verdict::Unchanged {
                    changed.push(key.clone());
                }
            }
            self.notes.insert(key, note);
        }
        self.remember(reading, is_written);
        changed
    }

    /// Takes note of the main file that the server has just written. `differs` tells whether a setting is not the shared one.
    pub fn written(&mut self, reading: &Reading, differs: impl Fn(&Key) -> bool) {
        let number = self.next_number();
        for key in self.keys(reading) {
            let note = self.notes.entry(key.clone()).or_default();
            let is_changed = note.main != reading.main_line(&key);
            note.take_lines(reading, &key, number);
            if key == PASSWORD {
                self.wished_password = None;
            } else if key.0 == Kind::Setting && is_changed {
                note.changed_ms = if differs(&key) { reading.now_ms } else { 0 };
            } else if key.0 == Kind::User && note.others == 0 {
                (note.line_ms, note.held_ms) = (reading.now_ms, 0);
                note.value = reading.values.get(&key).cloned();
            }
        }
        self.remember(reading, true);
        if !reading.is_acl_file {
            self.seen.insert(!reading.mark(), number);
        }
    }

    /// The number of the writing that has given a configuration file this mark.
    fn write_of(&self, mark: u64) -> Option<u64> {
        self.seen.get(&!mark).copied()
    }

    fn next_number(&self) -> u64 {
        self.seen.values().max().map_or(0, |last| last + 1)
    }

    fn keys(&self, reading: &Reading) -> BTreeSet<Key> {
        let texts = std::iter::once(&reading.texts.main).chain(&reading.texts.others);
        let named = texts.flat_map(|text| reading.lines(text).keys());
        let named = named.map(|name| (reading.kind, Bytes::copy_from_slice(name)));
        let known = self.notes.keys().cloned().chain([DEFAULT_USER, PASSWORD]);
        let keys = named.chain(known.filter(|key| key.0 == reading.kind));
        keys.collect()
    }

    /// Whether `value` is one that `key` has had before, and would bring back a login. `note` has the lines that give this value.
    fn restores(&self, key: &Key, note: &Note, value: Option<&Bytes>, shared: &Catalogue) -> bool {
        let Some(value) = value else { return false };
        let digests = [value_id(key, value), line_id(key, note.main)];
        let present = shared_rules(shared, key).unwrap_or(note.value.as_deref());
        // Removing the password always applies at once.
        let brings_back = match key {
            key if *key == PASSWORD => !value.is_empty(),
            key if *key == DEFAULT_USER && logins(Some(value)).contains(&b"nopass"[..]) => false,
            _ => grants_more(Some(value), present),
        };
        brings_back && digests.iter().any(|digest| self.seen.contains_key(digest))
    }

    /// Remembers the rules of the shared users, so that no file restores them later. Returns whether any were new.
    pub fn note_shared(&mut self, shared: &Catalogue) -> bool {
        let users = shared.of_kind(Kind::User);
        let digests = users.filter_map(|(key, entry)| Some(value_id(key, entry.value.as_ref()?)));
        let new = Vec::from_iter(digests.filter(|digest| !self.seen.contains_key(digest)));
        let is_any_new = !new.is_empty();
        self.see(new);
        is_any_new
    }

    /// What has happened to the lines of `key`, and when.
    fn judge(
        &self,
        reading: &Reading,
        key: &Key,
        note: &Note,
        file: MainFile,
        is_replaced: bool,
    ) -> (Verdict, u64) {
        let of_text = |text: &Text| {
            let is_seen = self.seen.contains_key(&reading.version_of(text));
            // A file may have been prepared long ago, and put in place only now.
            let modified_ms = text.modified_ms.filter(|ms| *ms > file.noted_ms);
            let time_ms = modified_ms.map_or(reading.now_ms, |ms| ms.min(reading.now_ms));
            match is_seen && text.modified_ms.is_some() {
                true => (Verdict::Earlier, time_ms),
                false => (Verdict::Edited, time_ms),
            }
        };
        let (texts, line) = (reading.texts, reading.main_line(key));
        if line.wrapping_add(reading.other_lines(key)) == note.main.wrapping_add(note.others) {
            return (Verdict::Unchanged, 0);
        }
        let is_old = match self.write_of(reading.mark()) {
            Some(number) if line == 0 => note.added > number,
            _ => line == note.given || self.seen.contains_key(&line_id(key, line)),
        };
        let of_main = if line == note.main {
            (Verdict::Unchanged, 0)
        } else if is_replaced && is_old {
            (Verdict::Replaced, reading.now_ms)
        } else {
            of_text(&texts.main)
        };
        if reading.other_lines(key) == note.others {
            return of_main;
        }
        let mut concerned = reading.others_with(key);
        match texts.others.iter().find(|text| text.id() == note.other_id) {
            Some(former) => concerned.push(former),
            None if note.others != 0 => {
                // Any file may have included the text that is gone.
                let files = texts.others.iter().filter(|it| it.modified_ms.is_some());
                concerned.extend(files.chain([&texts.main]));
            }
            None => {}
        }
        concerned.into_iter().map(of_text).fold(of_main, Ord::max)
    }

    /// Like [`Note::follow`], for `requirepass`. The node keeps a password that CONFIG SET has given it until the files are edited.
    fn follow_password(
        &mut self,
        note: &mut Note,
        verdict: Verdict,
        time_ms: u64,
        reading: &Reading,
        shared: &Catalogue,
    ) {
        let password = reading.values.get(&PASSWORD).cloned().unwrap_or_default();
        let own = note.value.clone().unwrap_or_default();
        let user = self.notes.entry(DEFAULT_USER).or_default();
        let entry = shared.get(&DEFAULT_USER);
        let entry = entry.filter(|entry| entry.version.time_ms >= note.changed_ms);
        let is_granted = entry.is_some_and(|entry| {
            let rules = format!("on {}", password_rule(&password));
            !grants_more(Some(rules.as_bytes()), entry.value.as_deref())
        });
        let is_harmless = password == own || password.is_empty() || is_granted;
        if verdict == Verdict::Edited || verdict == Verdict::Earlier && is_harmless {
            (note.changed_ms, note.is_edit) = (time_ms.max(note.changed_ms + 1), true);
            if !reading.texts.names("aclfile") {
                (user.held_ms, user.value) = (0, reading.values.get(&DEFAULT_USER).cloned());
            }
        } else if password != own && !own.is_empty() {
            note.changed_ms = note.changed_ms.max(1);
            match verdict {
                Verdict::Earlier => self.wished_password = Some(password),
                Verdict::Replaced => self.wished_password = None,
                _ => {}
            }
            return;
        }
        self.wished_password = None;
        self.replace_password(note, password);
    }

    fn replace_password(&mut self, note: &mut Note, password: Bytes) {
        let former = note.value.replace(password.clone());
        let passwords = &mut self.former_passwords;
        passwords.retain(|it| *it != password && Some(it) != former.as_ref());
        passwords.splice(..0, former.filter(|it| *it != password && !it.is_empty()));
        passwords.truncate(FORMER_PASSWORDS_MAX);
    }

    fn remember(&mut self, reading: &Reading, is_written: bool) {
        let texts = std::iter::once(&reading.texts.main).chain(&reading.texts.others);
        let notes = self.notes.iter();
        let lines = notes.filter(|(key, note)| key.0 == reading.kind && note.main != 0);
        let lines = lines.map(|(key, note)| line_id(key, note.main));
        let versions = texts.map(|text| reading.version_of(text));
        let values = reading
            .values
            .iter()
            .filter(|(key, _)| key.0 == reading.kind);
        let values = values.map(|(key, value)| value_id(key, value));
        let digests = lines.chain(versions).chain(values).chain([reading.mark()]);
        self.see(digests.collect());
        self.main_files[reading.kind as usize] = MainFile {
            mark: reading.mark(),
            is_written,
            noted_ms: reading.now_ms,
        };
    }

    fn see(&mut self, digests: Vec<u64>) {
        let number = self.next_number();
        self.seen.extend(digests.into_iter().map(|it| (it, number)));
        if let Some(excess) = self.seen.len().checked_sub(SEEN_MAX) {
            let mut numbers = Vec::from_iter(self.seen.values().copied());
            let oldest = *numbers.select_nth_unstable(excess).1;
            self.seen.retain(|_, number| *number >= oldest);
        }
    }

    /// Takes note of CONFIG SET `requirepass`.
    pub fn set_password(&mut self, password: &[u8], now_ms: u64, shared: &Catalogue) {
        let mut note = self.notes.remove(&PASSWORD).unwrap_or_default();
        let user = self.notes.entry(DEFAULT_USER).or_default();
        let shared_ms = shared.get(&DEFAULT_USER).map_or(0, |it| it.version.time_ms);
        let known_ms = shared_ms.max(user.line_ms).max(note.changed_ms);
        (note.changed_ms, note.is_edit) = (now_ms.max(known_ms + 1), false);
        self.wished_password = None;
        self.replace_password(&mut note, Bytes::copy_from_slice(password));
        self.notes.insert(PASSWORD, note);
        self.see(vec![value_id(&PASSWORD, password)]);
    }

    /// The value that `requirepass` must have, whatever the files say.
    pub fn password(&self) -> Option<&Bytes> {
        self.notes.get(&PASSWORD)?.value.as_ref()
    }

    /// The `requirepass` of an earlier version of the files, if the node holds another one.
    pub fn wished_password(&self) -> Option<&Bytes> {
        self.wished_password.as_ref()
    }

    /// The passwords that this node has had since all nodes last had the same one, the latest first.
    pub fn former_passwords(&self) -> &[Bytes] {
        &self.former_passwords
    }

    /// Call this when all nodes have the same password. Returns whether there was anything to forget.
    pub fn forget_former_passwords(&mut self) -> bool {
        !std::mem::take(&mut self.former_passwords).is_empty()
    }

    /// Whether `requirepass` was changed after the default user, and so is that user's only password. `shared` is the version of the shared
    /// default user. With an ACL file, only CONFIG SET counts.
    pub fn password_wins(&self, shared: Option<Version>, has_acl_file: bool) -> bool {
        let user = self.notes.get(&DEFAULT_USER);
        let line = user.filter(|note| note.main != 0 || note.others != 0);
        let line_ms = line.map_or(0, |note| note.line_ms);
        let shared = shared.filter(|version| !self.is_later(&DEFAULT_USER, *version));
        self.notes.get(&PASSWORD).is_some_and(|note| {
            note.changed_ms > shared.map_or(line_ms, |version| version.time_ms)
                && !(has_acl_file && note.is_edit)
        })
    }

    /// The time of this node's own change of `key`, or 0.
    pub fn changed_ms(&self, key: &Key) -> u64 {
        self.notes.get(key).map_or(0, |note| note.changed_ms)
    }

    /// Whether this node has changed `key` after the shared change `version`.
    pub fn is_later(&self, key: &Key, version: Version) -> bool {
        self.changed_ms(key) > version.time_ms
    }

    /// Compares this node's own value of `key` with the shared one of this version.
    ///
    /// A setting or the default user changes on all nodes only when each has made the change. Otherwise nodes would get a new password
    /// before their clients and their own files have it.
    pub fn precedence(&self, key: &Key, version: Version) -> Precedence {
        match self.notes.get(key) {
            Some(note) if note.changed_ms <= version.time_ms => Precedence::Shared,
            Some(note) if note.is_edit && key.0 == Kind::User && *key != DEFAULT_USER => {
                Precedence::OwnForAll((key.clone(), note.value.clone()), note.changed_ms)
            }
            Some(_) => Precedence::Own,
            None => Precedence::Shared,
        }
    }

    /// The users whose lines would bring back a password, with the rules to use instead. Each comes with the time since when.
    pub fn held(&self) -> impl Iterator<Item = (&Key, Option<&Bytes>, u64)> {
        let held = self.notes.iter().filter(|(_, note)| note.held_ms != 0);
        held.map(|(key, note)| (key, note.value.as_ref(), note.held_ms))
    }

    /// Accepts the held lines, for a node that does not share users.
    pub fn release(&mut self, values: &Values) {
        for (key, note) in self.notes.iter_mut().filter(|(_, note)| note.held_ms != 0) {
            (note.held_ms, note.value) = (0, values.get(key).cloned());
        }
    }

    /// Forgets this node's own changes, when it leaves its cluster.
    pub fn leave(&mut self) {
        for note in self.notes.values_mut() {
            note.changed_ms = 0;
        }
    }
}

impl Note {
    fn take_lines(&mut self, reading: &Reading, key: &Key, number: u64) {
        if self.main == 0 {
            self.added = number;
        }
        (self.main, self.others) = (reading.main_line(key), reading.other_lines(key));
        self.other_id = reading.others_with(key).last().map_or(0, |text| text.id());
    }

    /// Decides on the `value` that the files give a user. A setting has none. `shared` has the shared rules of the user, if it is shared.
    fn follow(
        &mut self,
        verdict: Verdict,
        time_ms: u64,
        value: Option<Bytes>,
        shared: Option<Option<&[u8]>>,
    ) {
        let present = shared.unwrap_or(self.value.as_deref());
        let brings_back = grants_more(value.as_deref(), present);
        match verdict {
            Verdict::Unchanged if self.held_ms != 0 => return,
            Verdict::Unchanged => {}
            Verdict::Replaced if brings_back && shared.is_none() => {
                (self.line_ms, self.held_ms) = (0, time_ms);
                return;
            }
            Verdict::Earlier if brings_back && shared.is_none() => {
                self.held_ms = time_ms;
                return;
            }
            Verdict::Replaced => (self.line_ms, self.changed_ms, self.held_ms) = (0, 0, 0),
            Verdict::Earlier if brings_back => {
                (self.line_ms, self.changed_ms, self.held_ms) = (0, 0, time_ms);
                return;
            }
            Verdict::Earlier | Verdict::Edited => {
                self.changed_ms = time_ms.max(self.changed_ms + 1);
                (self.line_ms, self.held_ms) = (self.changed_ms, 0);
                self.is_edit = verdict == Verdict::Edited;
            }
        }
        self.value = value;
    }
}

/// The time of a file may be one tick of the kernel's clock too early. If a shared change falls into that tick, the file counts as later,
/// unless that change is a deletion.
fn break_tie(file_ms: u64, key: &Key, shared: &Catalogue) -> u64 {
    const TICK_MS_MAX: u64 = 10;
    let entry = match *key == PASSWORD {
        true => shared.get(&DEFAULT_USER),
        false => shared.get(key),
    };
    let shared_ms = entry
        .filter(|it| it.value.is_some())
        .map(|it| it.version.time_ms);
    let tie = shared_ms.filter(|ms| (file_ms..file_ms + TICK_MS_MAX).contains(ms));
    tie.map_or(file_ms, |ms| ms + 1)
}

fn shared_rules<'c>(shared: &'c Catalogue, key: &Key) -> Option<Option<&'c [u8]>> {
    shared.get(key).map(|entry| entry.value.as_deref())
}

fn line_id(key: &Key, line: u64) -> u64 {
    xxh3_64_with_seed(&key.1, line.wrapping_add(key.0 as u64))
}

fn value_id(key: &Key, value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, line_id(key, 0))
}

/// The rule that gives a user this `requirepass`.
pub(super) fn password_rule(password: &[u8]) -> String {
    match password.is_empty() {
        true => "nopass".to_owned(),
        false => format!("#{}", hex::encode(Sha256::digest(password))),
    }
}

/// The words of a user's rules that let a client log in: `on`, and `nopass` or the hashes. A disabled user has none.
pub fn logins(rules: Option<&[u8]>) -> BTreeSet<&[u8]> {
    let words = rules.unwrap_or_default().split(|byte| *byte == b' ');
    let words = words.filter(|word| matches!(*word, [b'#', ..] | b"nopass" | b"on"));
    let words = BTreeSet::from_iter(words);
    match words.contains(&b"on"[..]) {
        true => words,
        false => BTreeSet::new(),
    }
}

/// Whether the rules `new` admit a login that `old` refuse.
fn grants_more(new: Option<&[u8]>, old: Option<&[u8]>) -> bool {
    let old = logins(old);
    !old.contains(&b"nopass"[..]) && !logins(new).is_subset(&old)
}
