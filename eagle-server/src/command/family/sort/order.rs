//! How SORT ALPHA compares texts.

use crate::command::request::context::Context;
use eagle_core::process::Collation;
use eagle_core::text::c_string::c_string;
use std::cmp::Ordering;
use std::sync::Arc;

pub(super) enum TextOrder {
    /// By all bytes.
    Bytes,
    /// By the bytes before the first zero.
    CString,
    /// The same bytes in the order of `locale-collate`.
    Locale(Arc<Collation>),
}

impl TextOrder {
    /// As in Redis, a result that is stored does not depend on the locale, so that replicas store the same.
    pub(super) fn of(cx: &Context<'_>, is_stored: bool) -> TextOrder {
        match is_stored {
            true => TextOrder::Bytes,
            false => cx.collation().map_or(TextOrder::CString, TextOrder::Locale),
        }
    }

    /// The part of a text that counts.
    #[inline]
    pub(super) fn cut<'t>(&self, text: &'t [u8]) -> &'t [u8] {
        match self {
            TextOrder::Bytes => text,
            TextOrder::CString | TextOrder::Locale(_) => c_string(text),
        }
    }

    #[inline]
    pub(super) fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        match self {
            TextOrder::Locale(collation) => collation.compare(a, b),
            _ => self.cut(a).cmp(self.cut(b)),
        }
    }
}
