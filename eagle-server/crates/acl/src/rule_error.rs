//! Errors in ACL rules.

use super::catalogue::Catalogue;
use super::password::PasswordHash;
use std::fmt;

/// What is wrong with a rule. `Display` gives Redis's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RuleError {
    /// No command or category has this name.
    UnknownCommand,
    Syntax,
    /// A key pattern, although all keys are allowed already.
    KeysAfterAll,
    /// A channel pattern, although all channels are allowed already.
    ChannelsAfterAll,
    NoSuchPassword,
    NotAHash,
    /// `+container|sub|argument`.
    ArgumentOfSubcommand,
    /// A selector without a closing parenthesis.
    Unmatched,
    /// A number in `db=` that no database can have.
    DatabaseOutOfRange,
}

impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RuleError::UnknownCommand => "Unknown command or category name in ACL",
            RuleError::Syntax => "Syntax error",
            RuleError::KeysAfterAll => {
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any \
                 effect. Try 'resetkeys' to start with an empty list of patterns"
            }
            RuleError::ChannelsAfterAll => {
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any \
                 effect. Try 'resetchannels' to start with an empty list of channels"
            }
            RuleError::NoSuchPassword => {
                "The password you are trying to remove from the user does not exist"
            }
            RuleError::NotAHash => {
                "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
            }
            RuleError::ArgumentOfSubcommand => "Allowing first-arg of a subcommand is not supported",
            RuleError::Unmatched => "Wrong format",
            RuleError::DatabaseOutOfRange => "The provided database ID is out of range",
        })
    }
}

/// The likely cause of a [`RuleError::Syntax`] in `rule`. It never quotes the rule, which may be a password without its
/// `>`.
pub fn syntax_error_cause(catalogue: &Catalogue, rule: &[u8]) -> &'static str {
    let has_any = |bytes: &[u8]| rule.iter().any(|byte| bytes.contains(byte));
    match rule.to_ascii_lowercase().as_slice() {
        [b'(', ..] => {
            "a selector takes only permissions, such as +get, +@read, ~key* and &channel*"
        }
        [b'"' | b'\'', ..] => "rules are not quoted, and cannot contain spaces",
        _ if has_any(b"\t") => "rules are separated by spaces, not by tabs",
        [b'~' | b'&', ..] => "a pattern cannot contain white space",
        [b'%', ..] => "a key pattern with permissions begins with %R~, %W~ or %RW~",
        [b'd', b'b', b'=', ..] => "databases are listed by number, as in db=0,1",
        [b'+', ..] => "a subcommand must follow the '|'",
        [b'@', ..] => "a category needs '+' or '-' before it",
        [.., b')'] => "a selector needs '(' at its beginning",
        b"user" => "each user needs a line of its own",
        _ if has_any(b",;") => "rules are separated by spaces, not by commas or semicolons",
        _ if has_any(b"*") => "a key pattern needs '~' before it, and a channel pattern '&'",
        _ if catalogue.find(rule).is_some() => "a command needs '+' or '-' before it",
        _ if PasswordHash::parse(rule).is_some() => "a password hash needs '#' before it",
        _ => "there is no such rule; a password needs '>' before it",
    }
}
