//! The bytes of [`Edits`], and the takeover of the file that release 0.5.0 has written in their place.

use super::{DEFAULT_USER, Edits, MainFile, Note, PASSWORD};
use crate::sharing::wire::{put_text, take_text};
use crate::sharing::{Catalogue, Key, Kind, file};
use bytes::{Buf, BufMut, Bytes};
use std::io;
use std::path::Path;

const MAGIC: &[u8] = b"EAGLEEDITS1";

impl Edits {
    /// Replaces the file durably.
    pub fn store(&self, path: &Path) -> io::Result<()> {
        file::write_sealed(path, MAGIC, &self.bytes())
    }

    /// `None` if these are not the bytes of such a file.
    pub fn of_file(bytes: &[u8]) -> Option<Edits> {
        Edits::parse(file::unseal(bytes.strip_prefix(MAGIC)?)?)
    }

    pub(in crate::sharing) fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for file in &self.main_files {
            for number in [file.mark, file.is_written.into(), file.noted_ms] {
                out.put_u64(number);
            }
        }
        out.put_u64(self.seen.len() as u64);
        for (digest, number) in &self.seen {
            out.put_u64(*digest);
            out.put_u64(*number);
        }
        put_value(&mut out, self.wished_password.as_ref());
        for password in self.former_passwords.iter().map(Some).chain([None]) {
            put_value(&mut out, password);
        }
        for ((kind, name), note) in &self.notes {
            out.put_u8(*kind as u8);
            put_text(&mut out, name);
            let lines = [
                note.main,
                note.given,
                note.added,
                note.others,
                note.other_id,
            ];
            let times = [note.line_ms, note.changed_ms, note.held_ms];
            for number in lines.into_iter().chain(times) {
                out.put_u64(number);
            }
            out.put_u8(note.is_edit.into());
            put_value(&mut out, note.value.as_ref());
        }
        out
    }

    pub(in crate::sharing) fn parse(mut bytes: &[u8]) -> Option<Edits> {
        let (mut edits, bytes) = (Edits::default(), &mut bytes);
        let number = |bytes: &mut &[u8]| bytes.try_get_u64().ok();
        for file in &mut edits.main_files {
            *file = MainFile {
                mark: number(bytes)?,
                is_written: number(bytes)? != 0,
                noted_ms: number(bytes)?,
            };
        }
        for _ in 0..number(bytes)? {
            edits.seen.insert(number(bytes)?, number(bytes)?);
        }
        edits.wished_password = take_value(bytes)?;
        while let Some(password) = take_value(bytes)? {
            edits.former_passwords.push(password);
        }
        while let Ok(kind) = bytes.try_get_u8() {
            let kind = *[Kind::Setting, Kind::User].get(usize::from(kind))?;
            let name = take_text(bytes)?;
            let note = Note {
                main: number(bytes)?,
                given: number(bytes)?,
                added: number(bytes)?,
                others: number(bytes)?,
                other_id: number(bytes)?,
                line_ms: number(bytes)?,
                changed_ms: number(bytes)?,
                held_ms: number(bytes)?,
                is_edit: bytes.try_get_u8().ok()? != 0,
                value: take_value(bytes)?,
            };
            edits.notes.insert((kind, name), note);
        }
        Some(edits)
    }

    /// Takes over the changes that release 0.5.0 has recorded. Call it after the first reading. `is_changed` tells whether a value is not
    /// the one of the recorded digest any more. Such a change applies to this node only, because the record does not tell its cause.
    pub fn take_over(
        &mut self,
        recorded: &Catalogue,
        is_changed: impl Fn(&Key, &[u8]) -> bool,
        now_ms: u64,
    ) {
        for (key, entry) in recorded.iter() {
            let is_changed = entry.value.as_ref().is_some_and(|it| is_changed(key, it));
            let note = self.notes.entry(key.clone()).or_default();
            note.is_edit = *key == PASSWORD;
            note.changed_ms = match is_changed {
                true => now_ms,
                // That release has shared the edits of users at once.
                false if key.0 == Kind::User && *key != DEFAULT_USER => 0,
                false => entry.version.time_ms,
            };
        }
        // An earlier change of `requirepass` has not overruled the line of the default user.
        self.notes.entry(DEFAULT_USER).or_default().line_ms = now_ms - 1;
    }
}

fn put_value(out: &mut Vec<u8>, value: Option<&Bytes>) {
    out.put_u8(value.is_some().into());
    put_text(out, value.map_or(b"", |value| value));
}

fn take_value(bytes: &mut &[u8]) -> Option<Option<Bytes>> {
    let is_some = bytes.try_get_u8().ok()? != 0;
    Some(is_some.then_some(take_text(bytes)?))
}
