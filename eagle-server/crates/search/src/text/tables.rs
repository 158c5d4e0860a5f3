//! The versions of the tables that turn a text into terms. An index that was built with other versions is rebuilt.

use crate::schema::Schema;

pub(super) const FIRST_STEMMERS: &str = "rust-stemmers 1.3.0";
pub(super) const MORE_STEMMERS: &str = "snowball_stemmers_rs 1.1.0";
pub(super) const CHINESE_WORDS: &str = "jieba-rs 0.12.1";
/// Raise the number when `tagalog.rs` gives other stems.
pub(super) const TAGALOG_STEMS: &str = "tagalog 1";

/// The tables of an index whose manifest names none.
const IMPLIED: &str = "Unicode 17.0.0, rust-stemmers 1.2.0\n";

/// The line that names the tables for a schema. It is empty if they are the implied ones.
pub(crate) fn tables(schema: &Schema) -> String {
    let (major, minor, patch) = char::UNICODE_VERSION;
    let of_words = match schema.language_field {
        Some(_) => [FIRST_STEMMERS, MORE_STEMMERS, CHINESE_WORDS, TAGALOG_STEMS].join(", "),
        None => schema.language.table().into(),
    };
    let line = format!("Unicode {major}.{minor}.{patch}, {of_words}\n");
    if line == IMPLIED { String::new() } else { line }
}
