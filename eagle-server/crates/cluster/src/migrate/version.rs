//! Finds an encoding of a value that MIGRATE's target accepts.
//!
//! Most values have a Redis 7.0 encoding, which all servers read. Streams and hashes with expiring fields do not, and
//! no command reliably tells which encodings a server reads: the server may report another name, or not allow INFO. So
//! if the target rejects a payload's version, MIGRATE sends the next encoding, and remembers the version for that
//! connection.

use eagle_base::process::threads::offload;
use std::borrow::Cow;

use eagle_rdb::{Lack, VERSION, convert, dump};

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

/// The payload's version, if it is newer than Redis 7.0's, so that a server may reject it and accept another.
pub(super) fn later_version(payload: &[u8]) -> Option<u16> {
    dump::version(payload).filter(|version| *version > VERSION)
}

/// The payload in the first encoding whose version is not in `refused`. The error is the feature that the target lacks.
pub(super) async fn fitting<'p>(payload: &'p [u8], refused: &[u16]) -> Result<Cow<'p, [u8]>, Lack> {
    let mut payload = Cow::Borrowed(payload);
    while later_version(&payload).is_some_and(|version| refused.contains(&version)) {
        payload = Cow::Owned(if payload.len() < LONG_BYTES_MIN {
            convert::alternative(&payload)?
        } else {
            let long = payload.into_owned();
            let converted = offload(move || convert::alternative(&long)).await;
            converted.unwrap_or(Err(Lack::Type("this value")))?
        });
    }
    Ok(payload)
}
