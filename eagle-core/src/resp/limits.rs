//! The limits for a request.

/// The longest line: an inline command, or the length line of an array or bulk string.
pub(super) const LINE_BYTES_MAX: usize = 64 * 1024;

/// Whose rules a request is read by, where they differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// The ends of lines in an array are skipped unchecked. A blank must follow a quoted word of an inline request.
    Redis,
    /// Lines in an array must end with CR LF. A word of an inline request may go on behind a closing quote.
    Valkey,
}

/// Limits of one request, checked before anything is stored.
///
/// Every [`Parser::next`](super::Parser::next) call gets them, because CONFIG SET and AUTH change them while a
/// connection is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Arguments in one request. Redis 7.0 accepts as many as a C `int` can count.
    pub args_max: usize,
    /// Bytes in one argument: the directive `proto-max-bulk-len`.
    pub bulk_bytes_max: usize,
    /// The client must authenticate and has not: it may only send 10 arguments of 16384 bytes. That is enough for AUTH
    /// and HELLO, but too little to fill the memory.
    pub unauthenticated: bool,
    /// The rules for what a request looks like.
    pub syntax: Syntax,
}

impl Limits {
    /// Arguments an unauthenticated client may send in one request.
    pub const UNAUTHENTICATED_ARGS_MAX: usize = 10;
    /// Bytes an unauthenticated client may send in one argument.
    pub const UNAUTHENTICATED_BULK_BYTES_MAX: usize = 16_384;

    /// The limits for the link from a primary, which has already checked its stream.
    pub const REPLICATION: Self = Self {
        args_max: i32::MAX as usize,
        bulk_bytes_max: i64::MAX as usize,
        unauthenticated: false,
        syntax: Syntax::Redis,
    };
}

impl Default for Limits {
    /// An authenticated client under the default configuration.
    fn default() -> Self {
        Self {
            args_max: i32::MAX as usize,
            bulk_bytes_max: 512 * 1024 * 1024,
            unauthenticated: false,
            syntax: Syntax::Redis,
        }
    }
}
