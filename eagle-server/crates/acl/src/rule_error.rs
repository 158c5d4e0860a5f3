//! Errors in ACL rules.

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
    DuplicateUser,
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
            RuleError::DuplicateUser => {
                "Duplicate user found. A user can only be defined once in config files"
            }
            RuleError::ArgumentOfSubcommand => "Allowing first-arg of a subcommand is not supported",
            RuleError::Unmatched => "Wrong format",
            RuleError::DatabaseOutOfRange => "The provided database ID is out of range",
        })
    }
}
