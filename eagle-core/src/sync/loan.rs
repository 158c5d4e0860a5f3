//! Bytes of the heap that live as long as a pin, like bytes of the pool.

use super::{Guard, hold};

/// Keeps `bytes` alive until the epoch pin `guard` ends.
pub(crate) fn bytes(guard: &Guard, bytes: Vec<u8>) -> &[u8] {
    let (start, len) = (bytes.as_ptr(), bytes.len());
    hold::defer(guard, move || drop(bytes));
    // SAFETY: Moving the vector does not move its bytes, and nothing writes them. They are freed only after the caller's pin has ended,
    // and the returned slice does not outlive that pin.
    unsafe { std::slice::from_raw_parts(start, len) }
}
