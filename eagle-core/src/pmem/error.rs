//! The errors of a pool, by what the caller can do about them.

use std::{fmt, fs::File, io};

/// The pool is full, or the part of it that one transaction's log may use. The call that returns this has changed
/// nothing; the transaction can still be rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutOfSpace;

impl fmt::Display for OutOfSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the pool is full")
    }
}

impl std::error::Error for OutOfSpace {}

/// Why a pool was not opened. The file is not modified in any of these cases, except that a
/// failing `Io` during creation may leave an incomplete file behind.
#[derive(Debug)]
pub enum OpenError {
    /// The file exists but does not begin like a pool.
    Foreign,
    /// The pool was written in another version of the format.
    OtherVersion { found: u32, supported: u32 },
    /// The file is shorter than the pool it describes.
    Truncated { expected: u64, found: u64 },
    /// A checksum or an invariant does not hold; the text says which.
    Damaged(String),
    /// Another process has the pool open.
    Locked,
    /// The machine was restarted while the pool was open, and the medium does not survive that; or the disk has failed
    /// to write some of it. Its contents cannot be trusted.
    /// Rename the file with [`quarantine`](super::quarantine), and drop this only after that. It keeps the
    /// file locked. Otherwise another process could put a new pool in its place meanwhile, and that one would be
    /// renamed.
    Unclean(File),
    /// The file is a copy that was made while the pool was open, so its parts may be of different times. The rest is as for
    /// `Unclean`.
    Copied(File),
    /// The options make no sense, or do not suffice for the existing pool; the text says which.
    Unsuitable(String),
    /// The operating system refused.
    Io {
        doing: &'static str,
        error: io::Error,
    },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Foreign => f.write_str("the file is not an EagleDB pool"),
            OpenError::OtherVersion { found, supported } => write!(
                f,
                "the pool has format version {found}, this program reads version {supported}"
            ),
            OpenError::Truncated { expected, found } => write!(
                f,
                "the pool is truncated: {expected} bytes expected, {found} found"
            ),
            OpenError::Damaged(what) => write!(f, "the pool is damaged: {what}"),
            OpenError::Locked => f.write_str("the pool is open in another process"),
            OpenError::Unclean(_) => f.write_str(
                "the pool was not closed before the machine restarted or its disk failed, its contents are not trusted",
            ),
            OpenError::Copied(_) => f.write_str(
                "the pool is a copy of one that was not closed, its contents are not trusted",
            ),
            OpenError::Unsuitable(what) => write!(f, "the pool options are unsuitable: {what}"),
            OpenError::Io { doing, error } => write!(f, "{doing}: {error}"),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            OpenError::Io { error, .. } => Some(error),
            _ => None,
        }
    }
}
