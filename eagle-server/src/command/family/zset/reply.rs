//! Writes members of sorted sets, with or without their scores.

use eagle_base::config::Config;
use eagle_core::resp::{Protocol, Writer};
use eagle_core::text::double::DoubleForm;

/// Writes a score, or null.
pub(super) fn reply_score(out: &mut Writer, config: &Config, score: Option<f64>) {
    match score {
        Some(score) => out.double_text(config.dialect().double_form.text(score).as_bytes()),
        None => out.null(),
    }
}

/// Writes an array of members. With scores, RESP3 gets an array of pairs, and RESP2 one flat array.
pub(in crate::command::family) struct ScoredWriter<'w> {
    pub(in crate::command::family) out: &'w mut Writer,
    with_scores: bool,
    nested: bool,
    form: DoubleForm,
}

impl<'w> ScoredWriter<'w> {
    /// The format that most commands use.
    pub(in crate::command::family) fn new(
        out: &'w mut Writer,
        config: &Config,
        with_scores: bool,
    ) -> Self {
        let nested = with_scores && out.protocol() == Protocol::Resp3;
        ScoredWriter {
            out,
            with_scores,
            nested,
            form: config.dialect().double_form,
        }
    }

    /// With scores, either in pairs (`nested`) or in one flat array, whatever the protocol.
    pub(in crate::command::family) fn nested(
        out: &'w mut Writer,
        config: &Config,
        nested: bool,
    ) -> Self {
        ScoredWriter {
            out,
            with_scores: true,
            nested,
            form: config.dialect().double_form,
        }
    }

    /// Starts an array of this many members.
    pub(in crate::command::family) fn begin(&mut self, count: usize) {
        let flat = self.with_scores && !self.nested;
        self.out.array(if flat { 2 * count } else { count });
    }

    /// Writes the next member.
    pub(in crate::command::family) fn push(&mut self, (member, score): (&[u8], f64)) {
        if self.nested {
            self.out.array(2);
        }
        self.out.bulk(member);
        if self.with_scores {
            self.out.double_text(self.form.text(score).as_bytes());
        }
    }
}
