//! The name of a value's encoding, as OBJECT ENCODING and DEBUG OBJECT say it.
//!
//! The pool has the same forms in every dialect. Where a later server has a form that the pool has not, its name is
//! derived from what the value holds now: it is what that server says after it has loaded the value. Until then that
//! server keeps the large form of a value that has shrunk.

use crate::command::request::context::Context;
use crate::command::request::types;
use eagle_core::store::KeyInfo;

/// The name for a key of the selected database. Its slot is locked.
pub(super) fn name(cx: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    (types::of(entry).encoding)(cx, entry)
}
