//! The replication offset in the incremental files of a cluster node, as a `#` line:
//!
//! ```text
//! #OFFSET:<bytes of the stream before the next request>
//! ```
//!
//! It stands at the beginning of each file, and where a new process continues one. The requests after it are the stream, byte for byte.
//! So a node that has loaded its files knows their offset, and can tell whether a replica has more.

use super::AppendLog;
use super::read::Requests;

const MARK: &str = "#OFFSET:";

/// Larger offsets are invalid: no stream gets that long.
const OFFSET_MAX: u64 = 1 << 62;

pub(super) fn line(offset: u64) -> String {
    format!("{MARK}{offset}\r\n")
}

/// Parses a line (with its end) if it is an offset line.
pub(super) fn parse(line: &[u8]) -> Option<u64> {
    let digits = line.strip_prefix(MARK.as_bytes())?.strip_suffix(b"\r\n")?;
    let offset = str::from_utf8(digits).ok()?.parse().ok()?;
    (offset <= OFFSET_MAX).then_some(offset)
}

/// Makes `log` write these lines. Call it before the log is turned on.
pub fn keep_in(log: &AppendLog) {
    log.state.lock().keeps_offsets = true;
}

/// The offset after the last request that was read; `None` before the first offset line.
pub fn reached<R>(requests: &Requests<R>) -> Option<u64> {
    requests.offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_count_from_the_last_line_and_remarks_do_not() {
        const PING: &str = "*1\r\n$4\r\nPING\r\n";
        let (first, second) = (line(100), line(7));
        let file = [
            PING,
            &first,
            PING,
            "#TS:1\r\n",
            PING,
            &second,
            "#OFFSET:x\r\n",
        ]
        .concat();
        let mut requests = Requests::new(file.as_bytes(), 0, file.len() as u64);
        for (is_request, offset) in [
            (true, None),
            (true, Some(114)),
            (true, Some(128)),
            (false, Some(7)),
        ] {
            assert_eq!(requests.advance().unwrap(), is_request);
            assert_eq!(reached(&requests), offset);
        }
    }
}
