//! Lets a GET leave a long value in the pool, so that its connection can send the value from there.

use eagle_core::store::LentString;

/// Shorter values are copied, because short replies of many clients are sent together.
pub(crate) const LENT_BYTES_MIN: u64 = 16 * 1024;

/// Whether the running request replies with a string that is still in the pool.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Loan {
    /// The request must write its whole reply.
    #[default]
    Refused,
    /// The request may lend a string instead of writing it.
    Allowed,
    /// The reply is this string. The connection must send or copy it before the guard of the batch ends.
    Made(LentString, usize),
}

impl Loan {
    /// The length of the reply that is not written yet, with its header and its line end.
    pub(crate) fn reply_bytes(&self) -> usize {
        match self {
            Loan::Made(_, len) => "$\r\n\r\n".len() + itoa::Buffer::new().format(*len).len() + len,
            Loan::Refused | Loan::Allowed => 0,
        }
    }
}
