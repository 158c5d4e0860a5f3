//! Asking a server for a snapshot, and finding its end in the reply. Replicas and `eagledb backup` both do this.

/// The request by which a replica says that it reads all that Valkey 9 writes. Valkey sends no other replica a hash with
/// expiring fields.
pub const AS_VALKEY: [&str; 3] = ["REPLCONF", "version", "9.1.0"];

/// The length of the mark that ends a snapshot of unknown length.
pub const MARK_BYTES: usize = 40;

/// How the end of a snapshot is found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Length {
    Counted(u64),
    Marked([u8; MARK_BYTES]),
}

impl Length {
    /// Reads the line before a snapshot.
    pub fn parse(line: &[u8]) -> Option<Length> {
        let text = line.strip_prefix(b"$")?;
        if let Some(mark) = text.strip_prefix(b"EOF:") {
            return mark.try_into().ok().map(Length::Marked);
        }
        std::str::from_utf8(text)
            .ok()?
            .parse()
            .ok()
            .map(Length::Counted)
    }
}
