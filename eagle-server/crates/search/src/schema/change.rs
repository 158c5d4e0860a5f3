//! How one definition of an index differs from an earlier one.

use super::stored::Words;
use super::{Dictionary, Schema, Synonyms};

impl Schema {
    /// Whether both make the same documents: they differ at most in name, aliases, synonyms and SKIPINITIALSCAN.
    pub fn indexes_like(&self, other: &Schema) -> bool {
        self.fields.len() == other.fields.len() && self.extends(other)
    }

    /// Whether this schema [indexes like](Schema::indexes_like) `earlier`, but for fields that it adds at the end.
    pub fn extends(&self, earlier: &Schema) -> bool {
        // A filter's text is compared, because an added field may resolve one of its names.
        let rules = |schema: &Schema| {
            let plain = Schema {
                name: Vec::new(),
                aliases: Vec::new(),
                synonyms: Synonyms::default(),
                filter: None,
                fields: Vec::new(),
                skips_scan: false,
                dictionary: schema.dictionary.as_ref().map(|_| Dictionary::default()),
                ..schema.clone()
            };
            (
                plain,
                schema.filter.as_ref().map(|filter| filter.text.clone()),
            )
        };
        self.fields.starts_with(&earlier.fields) && rules(self) == rules(earlier)
    }

    /// Whether the index must read all keys when this schema replaces one that it [extends](Schema::extends).
    pub fn scans_after(&self, earlier: &Schema) -> bool {
        !self.skips_scan && (earlier.skips_scan || self.fields.len() > earlier.fields.len())
    }

    /// The arguments after `FT.ALTER` that add the fields which `earlier` lacks; `None` if it lacks none.
    pub fn altering_words(&self, earlier: &Schema) -> Option<Vec<Vec<u8>>> {
        let added = self
            .fields
            .get(earlier.fields.len()..)
            .filter(|added| !added.is_empty())?;
        let mut words = Words::default();
        words.word(&self.name);
        words.flag("SKIPINITIALSCAN", self.skips_scan);
        words.pair("SCHEMA", "ADD");
        added.iter().for_each(|field| words.field(field));
        Some(words.0)
    }
}
