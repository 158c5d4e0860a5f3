//! The file that says what a backup consists of. It is text, for people too:
//!
//! ```text
//! EagleDB backup, format 1
//! taken 2026-03-01T02:00:00Z
//! file shard-1.rdb bytes 5210 keys 98 sha256 <64 hex digits> from 10.0.0.1:6379 slots 0-5460,9000
//! ...
//! files 3
//! instant yes
//! ```
//!
//! The first readers of this format stop at `files`, so they can restore a backup that has lines after it.

use crate::layout::{parse_slots, slot_ranges};
use eagle_cluster::SlotSet;
use std::fmt;

pub const NAME: &str = "backup.manifest";
const HEAD: &str = "EagleDB backup, format 1";

#[derive(Debug, PartialEq, Eq)]
pub struct Manifest {
    /// When the backup was begun.
    pub taken: String,
    pub files: Vec<ShardSnapshot>,
    /// Whether all files show the same instant; `None` if the manifest does not say.
    pub is_of_one_instant: Option<bool>,
}

/// The snapshot of one shard.
#[derive(Debug, PartialEq, Eq)]
pub struct ShardSnapshot {
    pub name: String,
    pub bytes: u64,
    pub keys: u64,
    pub sha256: String,
    /// The server that it came from.
    pub from: String,
    pub slots: SlotSet,
}

impl Manifest {
    /// The slots that are in none of its files.
    pub fn gaps(&self) -> SlotSet {
        let mut gaps = SlotSet::full();
        self.files
            .iter()
            .for_each(|file| gaps.subtract(&file.slots));
        gaps
    }

    pub fn parse(text: &str) -> Result<Manifest, String> {
        let mut lines = (1..).zip(text.lines());
        if lines.next().map(|(_, line)| line.trim()) != Some(HEAD) {
            return Err(format!(
                "it does not begin with '{HEAD}'; a later version may have written it"
            ));
        }
        let mut manifest = Manifest {
            taken: String::new(),
            files: Vec::new(),
            is_of_one_instant: None,
        };
        while let Some((number, line)) = lines.next() {
            let damaged = || format!("line {number} is damaged");
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                ["taken", time] => time.clone_into(&mut manifest.taken),
                ["file", ref words @ ..] => manifest
                    .files
                    .push(ShardSnapshot::parse(words).ok_or_else(damaged)?),
                ["files", count] if count.parse() == Ok(manifest.files.len()) => {
                    manifest.is_of_one_instant = lines.find_map(|(_, line)| match line.trim() {
                        "instant yes" => Some(true),
                        "instant no" => Some(false),
                        _ => None,
                    });
                    return Ok(manifest);
                }
                ["files", _] => return Err("a line is missing".to_owned()),
                _ => return Err(damaged()),
            }
        }
        Err("its end is missing".to_owned())
    }
}

impl ShardSnapshot {
    fn parse(words: &[&str]) -> Option<ShardSnapshot> {
        let [
            name,
            "bytes",
            bytes,
            "keys",
            keys,
            "sha256",
            sha256,
            "from",
            from,
            "slots",
            ranges,
        ] = *words
        else {
            return None;
        };
        Some(ShardSnapshot {
            // Reject paths: the files of a backup must be in its directory.
            name: Some(name).filter(|name| !name.contains('/'))?.to_owned(),
            bytes: bytes.parse().ok()?,
            keys: keys.parse().ok()?,
            sha256: sha256.to_owned(),
            from: from.to_owned(),
            slots: parse_slots(ranges).ok()?,
        })
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}\ntaken {}", self.taken)?;
        for file in &self.files {
            let (name, slots) = (&file.name, slot_ranges(&file.slots));
            writeln!(
                f,
                "file {name} bytes {} keys {} sha256 {} from {} slots {slots}",
                file.bytes, file.keys, file.sha256, file.from
            )?;
        }
        writeln!(f, "files {}", self.files.len())?;
        match self.is_of_one_instant {
            Some(true) => writeln!(f, "instant yes"),
            Some(false) => writeln!(f, "instant no"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "EagleDB backup, format 1\ntaken 2026-03-01T02:00:00Z\n\
        file shard-1.rdb bytes 5210 keys 98 sha256 00ff from [::1]:6379 slots 0-5460,9000\n\
        file shard-2.rdb bytes 90 keys 0 sha256 ff00 from db:6379 slots 16383\nfiles 2\n";

    #[test]
    fn it_is_written_as_it_is_read() {
        let manifest = Manifest::parse(TEXT).unwrap();
        assert_eq!(manifest.to_string(), TEXT);
        assert_eq!(manifest.is_of_one_instant, None);
        assert_eq!(Manifest::parse(&TEXT.replace('\n', "\r\n")), Ok(manifest));
        for (word, is_of_one_instant) in [("yes", true), ("no", false)] {
            let text = format!("{TEXT}instant {word}\n");
            let manifest = Manifest::parse(&text).unwrap();
            assert_eq!(manifest.is_of_one_instant, Some(is_of_one_instant));
            assert_eq!(manifest.to_string(), text);
        }
    }

    #[test]
    fn one_that_is_not_whole_is_refused() {
        for end in 0..TEXT.len() - 1 {
            assert!(Manifest::parse(&TEXT[..end]).is_err(), "cut at {end}");
        }
        let without_a_file: Vec<&str> = TEXT
            .lines()
            .filter(|line| !line.contains("shard-2"))
            .collect();
        assert!(Manifest::parse(&without_a_file.join("\n")).is_err());
        for (right, wrong) in [
            ("shard-1", "../shard-1"),
            ("16383", "16384"),
            ("0-5460", "5460-0"),
        ] {
            assert!(
                Manifest::parse(&TEXT.replace(right, wrong)).is_err(),
                "{wrong}"
            );
        }
    }
}
