//! Errors in reading an RDB file, with messages that help the user.

use std::fmt;
use std::io;

use super::{DecodeError, format, module};

/// Why a file cannot be read.
#[derive(Debug)]
pub enum ReadError {
    Io(io::Error),
    /// The file does not start like an RDB file. The text is a guess at what it is instead.
    Signature(Option<&'static str>),
    /// The file has a later RDB version than this server reads.
    Version {
        version: u32,
        writer: FileAuthor,
    },
    /// The file ends too early, or contains bytes that no server writes.
    Damaged {
        /// Where the record begins.
        at: u64,
        error: DecodeError,
    },
    /// A record with an unknown opcode.
    Unknown {
        at: u64,
        opcode: u8,
        writer: FileAuthor,
    },
    /// The file has data of a module: in `key`, or outside the keys if `key` is `None`.
    Module {
        name: String,
        key: Option<Vec<u8>>,
    },
    /// All records were read, but the checksum is wrong.
    Checksum {
        expected: u64,
        found: u64,
    },
    /// A function library cannot be read.
    Function(&'static str),
}

/// The server that wrote a file, if the file says so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileAuthor {
    name: Option<String>,
    /// The file's RDB version.
    pub(super) version: u16,
    /// The database and the name of a key that this server has written in a form that EagleDB lacks. It is kept here because the fields of
    /// [`ReadError::Unknown`] are part of the released interface.
    pub(super) refused_key: Option<(u64, Vec<u8>)>,
}

impl FileAuthor {
    /// Takes the server's name and version from a note (AUX field), if the note has them.
    pub fn learn(&mut self, note: &[u8], value: &[u8]) {
        let name = match note {
            b"redis-ver" => "Redis",
            b"valkey-ver" => "Valkey",
            _ => return,
        };
        self.name = Some(format!("{name} {}", value.escape_ascii()));
    }
}

impl fmt::Display for FileAuthor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, " (the file was written by {name})"),
            None => Ok(()),
        }
    }
}

/// The name of the data of a later server that have caused the error, if they are known.
pub fn unsupported_data(error: &ReadError) -> Option<&'static str> {
    match error {
        ReadError::Unknown { opcode, writer, .. } => {
            format::unsupported_data(*opcode, writer.version)
        }
        _ => None,
    }
}

/// What kind of file starts like this, if it is not an RDB file.
pub fn guess(head: &[u8]) -> Option<&'static str> {
    const KINDS: [(&[u8], &str); 8] = [
        (
            b"VCS",
            "Valkey 9.2 has compressed it as a whole; set 'rdbcompression yes' there, and save again",
        ),
        (b"\x1f\x8b", "it is compressed; unpack it with gunzip first"),
        (
            b"\x28\xb5\x2f\xfd",
            "it is compressed; unpack it with unzstd first",
        ),
        (b"\xfd7zXZ", "it is compressed; unpack it with unxz first"),
        (b"BZh", "it is compressed; unpack it with bunzip2 first"),
        (
            b"PK\x03\x04",
            "it is compressed; unpack it with unzip first",
        ),
        (
            b"*",
            "it is an append-only file; 'appendonly yes' has it read where 'appendfilename' names it",
        ),
        (
            b"file appendonly",
            "it is the manifest of append-only files, which belongs into 'appenddirname' together with them",
        ),
    ];
    if head.is_empty() {
        return Some("it is empty");
    }
    KINDS
        .iter()
        .find(|(magic, _)| head.starts_with(magic))
        .map(|(_, kind)| *kind)
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Io(error) => write!(f, "{error}"),
            ReadError::Signature(kind) => {
                f.write_str("Wrong signature trying to load DB from file")?;
                kind.map_or(Ok(()), |kind| write!(f, ": {kind}"))
            }
            ReadError::Version { version, writer } => {
                write!(f, "Can't handle RDB format version {version}{writer}")
            }
            ReadError::Damaged { at, error } => {
                write!(
                    f,
                    "Internal error in RDB reading offset {at}: {error}. The snapshot is damaged or incomplete"
                )
            }
            ReadError::Unknown { at, opcode, writer } => {
                match format::unsupported_with_remedy(*opcode, writer.version) {
                    Some((data, remedy)) => {
                        write!(
                            f,
                            "The RDB file contains {data}{writer}, and EagleDB does not have them"
                        )?;
                        if let Some((db, key)) = &writer.refused_key {
                            write!(
                                f,
                                ". The first is the key '{}' of database {db}",
                                key.escape_ascii()
                            )?;
                        }
                        write!(
                            f,
                            ". At the old server, {remedy}; then try again with a new snapshot"
                        )
                    }
                    None => write!(
                        f,
                        "Internal error in RDB reading offset {at}: unknown record {opcode}{writer}. The snapshot is damaged, \
                     or of a later version"
                    ),
                }
            }
            ReadError::Module { name, key } => {
                let known_as = module::explained(name);
                write!(
                    f,
                    "The RDB file contains data of the module type '{name}'{known_as}"
                )?;
                if let Some(key) = key {
                    write!(f, " at the key '{}'", key.escape_ascii())?;
                }
                f.write_str(module::why_refused(name))
            }
            ReadError::Checksum { expected, found } => write!(
                f,
                "RDB CRC error: wrong RDB checksum expected: ({expected:x}) but got ({found:x}). Aborting now."
            ),
            ReadError::Function(error) => f.write_str(error),
        }
    }
}

impl std::error::Error for ReadError {}
