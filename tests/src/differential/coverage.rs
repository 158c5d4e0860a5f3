//! Which commands, and which literal words of their syntax, occur in some steps.

use std::collections::{BTreeMap, BTreeSet};

use super::Step;
use super::docs::Documented;
use super::policy::{Policy, policy};

/// Counts of commands and words.
#[derive(Debug, Default)]
pub struct Coverage {
    commands: BTreeMap<String, u64>,
    tokens: BTreeSet<(String, String)>,
}

impl Coverage {
    /// Counts the steps of a sequence.
    pub fn add(&mut self, table: &[Documented], steps: &[Step]) {
        for step in steps {
            let words = upper_words(step);
            let Some(command) = command_of(table, &words) else {
                continue;
            };
            *self.commands.entry(command.name.clone()).or_default() += 1;
            let mut tokens = Vec::new();
            command
                .arguments
                .iter()
                .for_each(|argument| argument.tokens(&mut tokens));
            for token in tokens {
                if words[command.words.len()..]
                    .iter()
                    .any(|word| word == token)
                {
                    self.tokens.insert((command.name.clone(), token.to_owned()));
                }
            }
        }
    }

    /// Commands of the table that never occurred, except those that must not be generated.
    pub fn missing(&self, table: &[Documented]) -> Vec<String> {
        table
            .iter()
            .filter(|command| !command.is_container)
            .filter(|command| !matches!(policy(&command.name), Some(Policy::Never(_))))
            .filter(|command| !self.commands.contains_key(&command.name))
            .map(|command| command.name.clone())
            .collect()
    }

    /// The number of different commands that occurred.
    pub fn kinds(&self) -> usize {
        self.commands.len()
    }

    /// Commands that were generated although they must not be.
    pub fn forbidden(&self) -> Vec<&str> {
        self.commands
            .keys()
            .filter(|name| matches!(policy(name), Some(Policy::Never(_))))
            .map(String::as_str)
            .collect()
    }

    /// Literal words of the table that never occurred.
    pub fn missing_tokens(&self, table: &[Documented]) -> Vec<String> {
        let mut missing = Vec::new();
        for command in table {
            if matches!(policy(&command.name), Some(Policy::Never(_))) {
                continue;
            }
            let mut tokens = Vec::new();
            command
                .arguments
                .iter()
                .for_each(|argument| argument.tokens(&mut tokens));
            tokens.sort_unstable();
            tokens.dedup();
            missing.extend(
                tokens
                    .iter()
                    .filter(|token| {
                        let both = (command.name.clone(), (**token).to_owned());
                        !self.tokens.contains(&both)
                    })
                    .map(|token| format!("{} {token}", command.name)),
            );
        }
        missing
    }

    /// A summary of the counts.
    pub fn summary(&self, table: &[Documented]) -> String {
        let due = |command: &&Documented| {
            !command.is_container && !matches!(policy(&command.name), Some(Policy::Never(_)))
        };
        let sent: u64 = self.commands.values().sum();
        let missing = self.missing_tokens(table);
        format!(
            "{sent} commands of {} kinds of {}; {} literal words, {} of them missing: {}",
            table
                .iter()
                .filter(due)
                .filter(|command| self.commands.contains_key(&command.name))
                .count(),
            table.iter().filter(due).count(),
            self.tokens.len() + missing.len(),
            missing.len(),
            missing.join(", "),
        )
    }
}

/// The words of a step in upper case.
pub(super) fn upper_words(step: &Step) -> Vec<String> {
    let words = step.args.iter();
    words
        .map(|arg| String::from_utf8_lossy(arg).to_ascii_uppercase())
        .collect()
}

/// The command or subcommand with which these words in upper case begin.
pub(super) fn command_of<'t>(table: &'t [Documented], words: &[String]) -> Option<&'t Documented> {
    let matching = table
        .iter()
        .filter(|command| words.starts_with(&command.words));
    matching.max_by_key(|command| command.words.len())
}
