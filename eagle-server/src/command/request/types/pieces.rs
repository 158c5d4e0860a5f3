//! Sending a large value to the target of a slot migration in pieces, while clients may change it between two pieces.

use crate::command::request::table::Entry;
use eagle_core::store::{StoreError, View};

/// A step of a migration ends when it has made about so many bytes of requests.
pub(in crate::command) const STEP_BYTES: usize = 64 << 10;

/// The bytes that an element counts for besides its own, so that a piece of small elements takes no longer than others.
pub(in crate::command) const ELEMENT_BYTES: usize = 24;

/// The error if the value is not found, although its slot was locked when it was looked up.
pub(in crate::command) const GONE: StoreError = StoreError::WrongType;

/// A request of the replication stream.
pub(in crate::command) struct Change<'r> {
    pub db: u8,
    pub entry: &'static Entry,
    pub argv: &'r [&'r [u8]],
    /// The request as it was written.
    pub bytes: &'r [u8],
}

/// The progress of sending one value. The target begins without the key. The expiry of the key is sent after the last
/// piece, by the caller.
pub(in crate::command) trait Pieces {
    /// Appends the requests for the next piece of `key`, about [`STEP_BYTES`]. Returns whether it was the last piece.
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError>;

    /// Takes a change of this key alone, and appends any requests that the part on the target needs for it. Returns
    /// false if it cannot follow the change; then the value is sent again from its beginning.
    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool;

    /// Whether the value, which still has this type, agrees with the changes that were followed. If not, it is sent again
    /// from its beginning.
    fn fits(&self, view: &View<'_>, db: u8, key: &[u8]) -> bool;
}

impl Change<'_> {
    /// Sends the change to the target as it is. Returns true, as the result of [`Pieces::follow`].
    pub fn pass_on(&self, out: &mut Vec<u8>) -> bool {
        out.extend_from_slice(self.bytes);
        true
    }
}
