//! The modules that this server reports: those whose types are in the table.

use crate::command::request::spec::Command;
use crate::command::request::table::TYPES;
use crate::repl::{Replacement, Rule};
use eagle_base::config::Config;
use eagle_protocol::Family;
use eagle_rdb::module_type::Recipient;
use eagle_rdb::module_type::{Coding, Module};
use eagle_search::schema::TermRules;

/// The modules that the dialect imitates.
pub(in crate::command) fn family(config: &Config) -> Family {
    config.dialect().modules
}

/// The name and version of the module of each type that has one, with the type's commands.
pub(in crate::command) fn of_types(
    config: &Config,
) -> impl Iterator<Item = ((&'static str, u32), &'static super::DataType)> {
    TYPES.iter().filter_map(move |of| match of.coding {
        Coding::Module(codec) => {
            let module = family(config).module(codec.module.in_redis, codec.module.in_valkey);
            Some((module, *of))
        }
        Coding::Redis => None,
    })
}

/// The name and version of each module. The types of one module stand together in the table.
pub(in crate::command) fn listed(config: &Config) -> Vec<(&'static str, u32)> {
    let mut modules: Vec<_> = of_types(config).map(|(module, _)| module).collect();
    modules.dedup();
    modules
}

/// Search has Redis's features in all dialects, and so Redis's version.
pub(in crate::command) const SEARCH: (&str, u32) = ("search", 80800);

pub(in crate::command) const SEARCH_MODULE: Module = Module {
    in_redis: SEARCH,
    in_valkey: SEARCH,
};

/// Whether a command is one of indexes. Those of suggestions belong to their type.
pub(in crate::command) fn is_search(row: &Command) -> bool {
    row.docs.group == SEARCH.0
}

/// The search command that `name` is a form of: `ft.dropindex` for `_ft._dropindexifx`.
pub(in crate::command) fn search_original(name: &str) -> Option<String> {
    let verb = name.trim_start_matches('_').strip_prefix("ft.")?;
    let conditional = verb.strip_suffix("ifnx").or(verb.strip_suffix("ifx"));
    Some(format!(
        "ft.{}",
        conditional.map_or(verb, |verb| verb.trim_start_matches('_'))
    ))
}

/// Whether only nodes send this command of a module.
pub(in crate::command) fn is_for_nodes(row: &Command) -> bool {
    row.docs.is_internal && (is_search(row) || row.docs.group == "module")
}

/// The rule for a command of search that a Redis or Valkey replica does not get as it is.
pub(super) fn search_rule(row: &Command, to: Recipient) -> Option<Rule> {
    match row.name {
        _ if is_search(row) && !replica_has_search(to) => Some(Rule::LeaveOut(None)),
        // Redis takes these rules from its directives.
        "ft._createifnx" => Some(Rule::Replace(|words| {
            let mut words = words.to_vec();
            TermRules::remove_from(&mut words);
            Some(Replacement { words, lack: None })
        })),
        _ => None,
    }
}

/// Whether a Redis or Valkey replica takes definitions of indexes. Valkey lacks their commands.
pub(in crate::command) fn replica_has_search(to: Recipient) -> bool {
    to.format.version != eagle_rdb::VERSION_VALKEY && to.modules.has(SEARCH_MODULE)
}
