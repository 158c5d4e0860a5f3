//! The families of commands that a run is limited to.

use super::docs::Documented;
use super::run::{AUDITOR, Step};
use super::script;

/// The commands that move values in the form of files. They are a family of their own here, `dump`.
const DUMPING: [&str; 4] = ["dump", "restore", "restore-asking", "migrate"];

/// Some groups of `COMMAND DOCS`, or all.
#[derive(Clone, Debug, Default)]
pub struct Families(Option<Vec<String>>);

impl Families {
    /// Those in `EAGLEDB_DIFF_FAMILIES`, separated by commas; all without it.
    pub fn from_env(table: &[Documented]) -> Families {
        let names = std::env::var("EAGLEDB_DIFF_FAMILIES").ok();
        let names: Option<Vec<String>> =
            names.map(|names| names.split(',').map(str::to_owned).collect());
        for name in names.iter().flatten() {
            let is_known = table.iter().any(|command| family_of(command) == name);
            assert!(
                is_known,
                "EAGLEDB_DIFF_FAMILIES: no family is called {name}"
            );
        }
        Families(names)
    }

    /// Whether the run is not limited.
    pub fn has_all(&self) -> bool {
        self.0.is_none()
    }

    /// Whether this family is among them.
    pub fn has(&self, family: &str) -> bool {
        let names = self.0.as_ref();
        names.is_none_or(|names| names.iter().any(|name| name == family))
    }

    /// Whether a step has only commands of these families, also inside a script. The run's own settings always stay.
    pub(super) fn admit(&self, table: &[Documented], step: &Step) -> bool {
        let is_setting = step.connection == AUDITOR && step.args[0] == b"CONFIG";
        if self.0.is_none() || is_setting {
            return true;
        }
        let family = |args: &[Vec<u8>]| {
            let name = args.first()?;
            let mut commands = table.iter();
            commands
                .find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
                .map(family_of)
        };
        match family(&step.args) {
            Some("scripting") if self.has("scripting") => {
                let mut called = script::embedded(&step.args).into_iter();
                called.all(|args| family(args).is_none_or(|family| self.has(family)))
            }
            family => family.is_some_and(|family| self.has(family)),
        }
    }
}

fn family_of(command: &Documented) -> &str {
    match DUMPING.contains(&command.name.as_str()) {
        true => "dump",
        false => &command.group,
    }
}
