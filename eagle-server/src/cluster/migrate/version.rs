//! Finding the form of a value that the other server takes.
//!
//! Most values have a form of Redis 7.0, which all servers read. Streams and hashes with expiring fields do not, and no
//! command tells reliably what a server reads: it may go by another name, or not allow INFO. So MIGRATE tries. If the
//! version of a payload is refused, it sends the value in the next form, and the connection remembers that.

use std::borrow::Cow;

use crate::persist::rdb::{Lack, VERSION, convert, dump};

/// From this length on, a payload is converted on another thread.
const LONG_BYTES_MIN: usize = 64 << 10;

/// Whether an error reply to RESTORE says that the server does not read this version.
pub(super) fn is_about_version(error: &str) -> bool {
    // The second is Valkey's with `rdb-version-check relaxed`.
    [
        "ERR DUMP payload version",
        "ERR Unsupported foreign data type",
    ]
    .iter()
    .any(|start| error.starts_with(start))
}

/// The version of a payload, if a server may refuse it and read others.
pub(super) fn later_version(payload: &[u8]) -> Option<u16> {
    dump::version(payload).filter(|version| *version > VERSION)
}

/// The payload in the first form whose version was not `refused`; or what the server lacks.
pub(super) async fn fitting<'p>(payload: &'p [u8], refused: &[u16]) -> Result<Cow<'p, [u8]>, Lack> {
    let mut payload = Cow::Borrowed(payload);
    while later_version(&payload).is_some_and(|version| refused.contains(&version)) {
        payload = Cow::Owned(if payload.len() < LONG_BYTES_MIN {
            convert::alternative(&payload)?
        } else {
            let long = payload.into_owned();
            let converted = tokio::task::spawn_blocking(move || convert::alternative(&long)).await;
            converted.unwrap_or(Err(Lack::Type("this value")))?
        });
    }
    Ok(payload)
}
