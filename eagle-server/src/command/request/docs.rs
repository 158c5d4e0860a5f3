//! The part of a command's row that is written for people.

/// Documentation of a command, as `COMMAND DOCS` replies it.
#[derive(Clone, Copy, Debug)]
pub struct Docs {
    pub summary: &'static str,
    pub since: &'static str,
    pub group: &'static str,
    pub complexity: &'static str,
    /// Human syntax of the arguments, for example `key value [NX | XX] [EX seconds | KEEPTTL]`.
    pub syntax: &'static str,
    /// Pairs (version, what changed).
    pub history: &'static [(&'static str, &'static str)],
    /// Version that deprecated the command, and what replaces it; empty when it is not deprecated.
    pub deprecated: (&'static str, &'static str),
    /// Used between servers, not by applications.
    pub is_internal: bool,
}

impl Docs {
    pub const fn new(group: &'static str, since: &'static str, summary: &'static str) -> Docs {
        Docs {
            summary,
            since,
            group,
            complexity: "",
            syntax: "",
            history: &[],
            deprecated: ("", ""),
            is_internal: false,
        }
    }

    /// Marks a command that only servers use.
    pub const fn internal(mut self) -> Docs {
        self.is_internal = true;
        self
    }

    pub const fn complexity(mut self, complexity: &'static str) -> Docs {
        self.complexity = complexity;
        self
    }

    pub const fn syntax(mut self, syntax: &'static str) -> Docs {
        self.syntax = syntax;
        self
    }

    pub const fn history(mut self, history: &'static [(&'static str, &'static str)]) -> Docs {
        self.history = history;
        self
    }

    pub const fn deprecated(mut self, since: &'static str, replaced_by: &'static str) -> Docs {
        self.deprecated = (since, replaced_by);
        self
    }
}
