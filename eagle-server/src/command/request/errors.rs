//! Errors that more than one command replies.

use eagle_base::config::Differences;
use eagle_core::store::StoreError;
use eagle_core::text::c_string::c_string;
use eagle_script::ScriptError;
use std::borrow::Cow;

/// Why a command was refused or failed. Written as `-<text>\r\n`; the first word is the error code
/// that clients and `errorstats` go by. It may quote what the client sent, which need not be text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandError(Cow<'static, [u8]>);

impl CommandError {
    pub const fn new(text: &'static str) -> CommandError {
        CommandError(Cow::Borrowed(text.as_bytes()))
    }

    pub fn owned(text: String) -> CommandError {
        CommandError(Cow::Owned(text.into_bytes()))
    }

    /// An error text made of `parts`. Redis prints them as C strings, so each ends at its first zero byte. Line breaks
    /// at the end are removed.
    pub fn quoting(parts: &[&[u8]]) -> CommandError {
        let parts: Vec<&[u8]> = parts.iter().map(|part| c_string(part)).collect();
        let mut text = parts.concat();
        while text.pop_if(|byte| matches!(byte, b'\r' | b'\n')).is_some() {}
        CommandError(Cow::Owned(text))
    }

    /// The line for the client. The writer replaces line breaks in it.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The line as text, for logs.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.0)
    }

    /// The line with `title` in the place of Redis, if it is one of those in which the server names itself.
    pub fn in_name_of(&self, title: impl FnOnce() -> &'static str) -> Option<String> {
        const STARTS: [&str; 3] = ["LOADING Redis is ", "BUSY Redis is ", "MISCONF Redis is "];
        let names_itself = STARTS
            .iter()
            .any(|start| self.0.starts_with(start.as_bytes()));
        let title = names_itself.then(title).filter(|title| *title != "Redis")?;
        Some(self.text().replace("Redis", title))
    }

    /// The error code: the text up to the first space or line break. It is `ERR` if there is none within the length
    /// that Redis searches.
    pub fn code(&self) -> &[u8] {
        const CODE_BYTES_MAX: usize = 30;
        let head = &self.0[..self.0.len().min(CODE_BYTES_MAX + 1)];
        let end = head
            .iter()
            .position(|byte| matches!(byte, b' ' | b'\r' | b'\n'));
        end.map_or(b"ERR", |end| &head[..end])
    }
}

impl From<ScriptError> for CommandError {
    fn from(error: ScriptError) -> CommandError {
        CommandError::quoting(&[&error.0])
    }
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> CommandError {
        match error {
            StoreError::WrongType => WRONG_TYPE,
            StoreError::OutOfSpace => POOL_FULL,
        }
    }
}

pub const WRONG_TYPE: CommandError =
    CommandError::new("WRONGTYPE Operation against a key holding the wrong kind of value");
pub const OUT_OF_MEMORY: CommandError =
    CommandError::new("OOM command not allowed when used memory > 'maxmemory'.");
/// Has the same code as the error above, which clients know: there is no room in both cases. The reply adds why.
pub const POOL_FULL: CommandError = CommandError::new("OOM the pool cannot grow");
pub const NO_REPLICAS: CommandError =
    CommandError::new("NOREPLICAS Not enough good replicas to write.");
pub const READ_ONLY: CommandError =
    CommandError::new("READONLY You can't write against a read only replica.");
pub const PRIMARY_DOWN: CommandError = CommandError::new(
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
);
pub const SNAPSHOTS_FAIL: CommandError = CommandError::new(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may \
     modify the data set are disabled, because this instance is configured to report errors during writes if RDB \
     snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
     error.",
);
pub const SYNTAX: CommandError = CommandError::new("ERR syntax error");
pub const NOT_INTEGER: CommandError =
    CommandError::new("ERR value is not an integer or out of range");
pub const NOT_FLOAT: CommandError = CommandError::new("ERR value is not a valid float");
pub const NOT_POSITIVE: CommandError =
    CommandError::new("ERR value is out of range, must be positive");
pub const OUT_OF_RANGE: CommandError = CommandError::new("ERR value is out of range");
pub const NO_SUCH_KEY: CommandError = CommandError::new("ERR no such key");
pub const SAME_OBJECT: CommandError =
    CommandError::new("ERR source and destination objects are the same");
pub const INVALID_CURSOR: CommandError = CommandError::new("ERR invalid cursor");
pub const INDEX_OUT_OF_RANGE: CommandError = CommandError::new("ERR index out of range");
pub const OUT_OF_INT_RANGE: CommandError =
    CommandError::new("ERR value is out of range, value must between -2147483648 and 2147483647");
pub const DB_OUT_OF_RANGE: CommandError = CommandError::new("ERR DB index is out of range");
pub const DB_BEYOND_POOL: CommandError = CommandError::new(
    "ERR DB index is out of range: EagleDB has the databases 0 to 127, whatever 'databases' says",
);
pub const STRING_TOO_LONG: CommandError =
    CommandError::new("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
pub const INCREMENT_OVERFLOWS: CommandError =
    CommandError::new("ERR increment or decrement would overflow");
pub const INCREMENT_NOT_FINITE: CommandError =
    CommandError::new("ERR increment would produce NaN or Infinity");
pub const WAIT_ON_REPLICA: CommandError = CommandError::new(
    "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured \
     to be writable (which is not the default) writes to replicas are just local and are not propagated.",
);
pub const UNBLOCKED: CommandError =
    CommandError::new("UNBLOCKED client unblocked via CLIENT UNBLOCK");
pub const LOADING: CommandError =
    CommandError::new("LOADING Redis is loading the dataset in memory");
pub const NO_AUTH: CommandError = CommandError::new("NOAUTH Authentication required.");
pub const EXEC_ABORT: CommandError =
    CommandError::new("EXECABORT Transaction discarded because of previous errors.");
pub const CLUSTER_DISABLED: CommandError =
    CommandError::new("ERR This instance has cluster support disabled");

/// The error for a command that a RESP2 client may not send while it is subscribed.
pub(crate) fn not_among_messages(full_name: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR Can't execute '{full_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context"
    ))
}

/// `ERR wrong number of arguments for 'name' command`.
pub fn wrong_arity(full_name: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR wrong number of arguments for '{full_name}' command"
    ))
}

/// `ERR invalid expire time in 'name' command`.
pub fn invalid_expire(full_name: &str) -> CommandError {
    CommandError::owned(format!("ERR invalid expire time in '{full_name}' command"))
}

/// The error for a subcommand that gets arguments which its row allows, and which it does not take.
pub(crate) fn subcommand_syntax(container: &str, subcommand: &[u8]) -> CommandError {
    CommandError::quoting(&[
        b"ERR unknown subcommand or wrong number of arguments for '",
        clip(subcommand, QUOTED_BYTES_MAX),
        b"'. Try ",
        container.as_bytes(),
        b" HELP.",
    ])
}

/// How many bytes of a name, or of all arguments, an error quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// The error for an unknown command. It quotes at most 128 bytes of the name, and of the arguments.
pub fn unknown_command(argv: &[&[u8]]) -> CommandError {
    let mut arguments = Vec::new();
    for argument in &argv[1..] {
        if arguments.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let quoted = clip(c_string(argument), QUOTED_BYTES_MAX - arguments.len());
        arguments.extend_from_slice(&[b"'", quoted, b"' "].concat());
    }
    CommandError::quoting(&[
        b"ERR unknown command '",
        clip(argv[0], QUOTED_BYTES_MAX),
        b"', with args beginning with: ",
        &arguments,
    ])
}

/// The error for a command between MULTI and EXEC, if it may not be there. `is_flagged`: its row has `no_multi`.
pub fn refused_in_multi(
    full_name: &str,
    is_flagged: bool,
    dialect: &Differences,
) -> Option<CommandError> {
    let is_refused = is_flagged || dialect.also_refused_in_multi.contains(&full_name);
    is_refused.then(|| match dialect.names_command_refused_in_multi {
        true => CommandError::owned(format!(
            "ERR Command '{full_name}' not allowed inside a transaction"
        )),
        false => CommandError::new("ERR Command not allowed inside a transaction"),
    })
}

/// The error when EXEC itself is refused, which also discards the transaction.
pub fn exec_aborted(error: &CommandError) -> CommandError {
    if error.code() == b"REDIRECT" {
        // The client is to repeat the transaction at the primary.
        return error.clone();
    }
    let reason = error.as_bytes();
    let reason = reason.strip_prefix(b"ERR ").unwrap_or(reason);
    CommandError::quoting(&[b"EXECABORT Transaction discarded because of: ", reason])
}

/// `ERR unknown subcommand 'x'. Try NAME HELP.`
pub fn unknown_subcommand(container: &str, subcommand: &[u8]) -> CommandError {
    CommandError::quoting(&[
        b"ERR unknown subcommand '",
        clip(subcommand, QUOTED_BYTES_MAX),
        b"'. Try ",
        container.to_uppercase().as_bytes(),
        b" HELP.",
    ])
}

fn clip(bytes: &[u8], len_max: usize) -> &[u8] {
    &bytes[..bytes.len().min(len_max)]
}

/// Client bytes for use inside an error line. A line break would end the reply early.
pub fn one_line(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(['\r', '\n'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_quote_what_the_client_sent() {
        let error = unknown_command(&[b"no\xff\0such", b"a\0b", &[b'x'; 200]]);
        let quoted = [&b"'a' '"[..], &[b'x'; 124], b"' "].concat();
        let expected = [
            b"ERR unknown command 'no\xff', with args beginning with: ",
            &quoted[..],
        ];
        assert_eq!(error.as_bytes(), expected.concat());
        assert_eq!(error.code(), b"ERR");
        let error = unknown_subcommand("config", &[b'z'; 200]);
        assert_eq!(error.text().matches('z').count(), QUOTED_BYTES_MAX);
    }
}
