//! The table of all directives: names, aliases, flags, and access to the typed fields.
//!
//! Each directive is declared once, as an entry of a `topic!` block in a file of `topic/`, with the field of the
//! typed struct, its documentation, type and default, and its name and kind. The file parser, the command line, and
//! CONFIG GET, SET and REWRITE all use this table.

use std::sync::LazyLock;

use hashbrown::HashMap;

use super::kind::{Line, Reject, ValueSyntax};
use super::{Config, elsewhere};

/// One directive of the configuration.
pub struct Directive {
    /// The name, in lower case.
    pub name: &'static str,
    /// Older names for the same directive. CONFIG GET lists them too.
    pub aliases: &'static [&'static str],
    /// Its properties.
    pub flags: Flags,
    pub(super) field: &'static dyn Access,
    /// The directive's doc comment, with its lines joined. Each line begins with a space.
    #[cfg(any(test, feature = "testing"))]
    pub(super) comment: &'static str,
}

/// Properties of a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags(u16);

impl Flags {
    /// No special properties: CONFIG SET can change it at any time.
    pub const NONE: Flags = Flags(0);
    /// It can only be set in the file and on the command line.
    pub const IMMUTABLE: Flags = Flags(1);
    /// CONFIG GET shows it only if asked for by its exact name.
    pub const HIDDEN: Flags = Flags(1 << 1);
    /// Its value is secret: logs, SLOWLOG and MONITOR must not show it.
    pub const SENSITIVE: Flags = Flags(1 << 2);
    /// CONFIG SET needs `enable-protected-configs`.
    pub const PROTECTED: Flags = Flags(1 << 3);
    /// CONFIG SET refuses it while the dataset is being loaded.
    pub const DENY_LOADING: Flags = Flags(1 << 4);
    /// It is accepted and shown, but has no effect here, because EagleDB has nothing to apply it to.
    pub const INERT: Flags = Flags(1 << 5);
    /// Several lines in a configuration file add up. The first one replaces the default.
    pub const ACCUMULATES: Flags = Flags(1 << 6);
    /// A directive of EagleDB that Redis does not have.
    pub const OWN: Flags = Flags(1 << 7);
    /// A directive of a later Redis or of Valkey. Its exact name always works; CONFIG GET patterns match it only in the
    /// later dialects.
    pub const LATER: Flags = Flags(1 << 8);

    /// Both sets of flags together.
    pub const fn with(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    /// Whether all of `other`'s flags are set.
    pub const fn has(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }
}

impl Directive {
    /// Whether the directive takes several arguments.
    pub fn is_many(&self) -> bool {
        self.field.is_many()
    }

    /// The description that the manual prints.
    #[cfg(any(test, feature = "testing"))]
    pub fn meaning(&self) -> &'static str {
        self.comment.trim_start()
    }
}

/// All directives, in the order of the topics.
pub fn all() -> impl Iterator<Item = &'static Directive> {
    super::topic::ALL.iter().copied().flatten()
}

/// The directive with this name or alias, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Directive> {
    static BY_NAME: LazyLock<HashMap<&'static [u8], &'static Directive>> = LazyLock::new(|| {
        let names = |d: &'static Directive| {
            d.aliases
                .iter()
                .copied()
                .chain([d.name])
                .chain(elsewhere::later_names(d.name))
                .map(move |n| (n.as_bytes(), d))
        };
        all().flat_map(names).collect()
    });
    BY_NAME.get(name.to_ascii_lowercase().as_slice()).copied()
}

/// Access from a directive to its field in a [`Config`].
pub(super) trait Access: Sync {
    fn is_many(&self) -> bool;
    fn assign(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject>;
    fn append(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject>;
    fn show(&self, config: &Config) -> Vec<u8>;
    fn lines(&self, config: &Config, default: &Config) -> Vec<Line>;
    fn is_same(&self, one: &Config, other: &Config) -> bool;
}

/// A field of [`Config`] and the kind of its value.
pub(super) struct Field<T: 'static, K> {
    pub get: fn(&Config) -> &T,
    pub get_mut: fn(&mut Config) -> &mut T,
    pub kind: K,
}

impl<T: PartialEq, K: ValueSyntax<T>> Access for Field<T, K> {
    fn is_many(&self) -> bool {
        self.kind.is_many()
    }

    fn assign(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject> {
        let value = self.kind.read(words, (self.get)(config))?;
        *(self.get_mut)(config) = value;
        Ok(())
    }

    fn append(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject> {
        let value = self.kind.append(words, (self.get)(config))?;
        *(self.get_mut)(config) = value;
        Ok(())
    }

    fn show(&self, config: &Config) -> Vec<u8> {
        self.kind.show((self.get)(config))
    }

    fn lines(&self, config: &Config, default: &Config) -> Vec<Line> {
        self.kind.lines((self.get)(config), (self.get)(default))
    }

    fn is_same(&self, one: &Config, other: &Config) -> bool {
        (self.get)(one) == (self.get)(other)
    }
}

impl Config {
    /// Parses `words` as the value of a directive. After an error, nothing has changed.
    pub fn assign(&mut self, directive: &Directive, words: &[&[u8]]) -> Result<(), Reject> {
        directive.field.assign(self, words)
    }

    /// Parses `words` from another line, and adds them to the value of a directive.
    pub fn append(&mut self, directive: &Directive, words: &[&[u8]]) -> Result<(), Reject> {
        directive.field.append(self, words)
    }

    /// The value of a directive as CONFIG GET shows it.
    pub fn show(&self, directive: &Directive) -> Vec<u8> {
        directive.field.show(self)
    }

    /// The lines that CONFIG REWRITE writes for a directive, without the name.
    pub fn lines(&self, directive: &Directive, default: &Config) -> Vec<Line> {
        directive.field.lines(self, default)
    }

    /// Whether `other` has the same value for a directive.
    pub fn is_same(&self, directive: &Directive, other: &Config) -> bool {
        directive.field.is_same(self, other)
    }
}

/// Declares one topic: a struct of typed values, its defaults, and its rows of the directive table.
///
/// Each entry reads `field: Type = default, "name" | "alias", kind, FLAG, ...;`.
macro_rules! topic {
    (
        $(#[$meta:meta])* $topic:ident at $path:ident;
        $($(#[doc = $doc:literal])* $field:ident: $type:ty = $default:expr,
            $name:literal $(| $alias:literal)*, $kind:expr $(, $flag:ident)*;)+
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $topic { $($(#[doc = $doc])* pub $field: $type,)* }

        impl Default for $topic {
            fn default() -> Self {
                Self { $($field: $default,)* }
            }
        }

        /// This topic's rows of the directive table.
        pub(super) static ROWS: &[$crate::config::directive::Directive] = &[$(
            $crate::config::directive::Directive {
                name: $name,
                #[cfg(any(test, feature = "testing"))]
                comment: concat!($($doc),*),
                aliases: &[$($alias),*],
                flags: $crate::config::directive::Flags::NONE
                    $(.with($crate::config::directive::Flags::$flag))*,
                field: &$crate::config::directive::Field {
                    get: |config| &config.$path.$field,
                    get_mut: |config| &mut config.$path.$field,
                    kind: $kind,
                },
            },
        )*];
    };
}
pub(super) use topic;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_lower_case() {
        let names: Vec<&str> = all()
            .flat_map(|d| d.aliases.iter().copied().chain([d.name]))
            .collect();
        for (index, name) in names.iter().enumerate() {
            assert!(!names[..index].contains(name), "{name} stands twice");
            assert_eq!(*name, name.to_ascii_lowercase());
        }
        assert_eq!(find(b"SlaveOf").unwrap().name, "replicaof");
        assert!(find(b"nosuch").is_none());
    }

    /// Tools save what CONFIG GET shows and set it again later. That must not change anything.
    #[test]
    fn every_directive_takes_the_value_it_shows() {
        let config = Config::started_in("/");
        for directive in all() {
            let shown = config.show(directive);
            let words: Vec<&[u8]> = match directive.is_many() {
                true if shown.is_empty() => Vec::new(),
                true => shown.split(|byte| *byte == b' ').collect(),
                false => vec![&shown],
            };
            let mut again = config.clone();
            // An unset `replicaof` is shown as an empty string, which is not a valid value.
            if directive.name != "replicaof" {
                again
                    .assign(directive, &words)
                    .unwrap_or_else(|e| panic!("{}: {e}", directive.name));
            }
            assert!(config.is_same(directive, &again), "{}", directive.name);
        }
    }

    #[test]
    fn a_refused_value_leaves_the_old_one() {
        let config = Config::started_in("/");
        for directive in all().filter(|d| d.name != "replicaof") {
            let mut again = config.clone();
            if again
                .assign(directive, &[b"\xff\xfe", b"\xff", b"3"])
                .is_err()
            {
                assert_eq!(again, config, "{}", directive.name);
            }
        }
    }

    #[test]
    fn what_has_no_effect_is_never_our_own() {
        for directive in all() {
            assert!(!(directive.flags.has(Flags::OWN) && directive.flags.has(Flags::INERT)));
        }
    }
}
