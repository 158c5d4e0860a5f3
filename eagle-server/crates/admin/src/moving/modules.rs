//! Compares the versions and settings of the modules of two servers.

use super::checks::Findings;
use crate::outcome::Failure;
use crate::peer::{Info, Peer, field_of, items_of, text_of};
use crate::release::{Release, module_release};
use eagle_base::config::topic::series::compaction_rules;

/// The settings that decide what a write does: module, argument of `loadmodule`, directive, default.
const SETTINGS: [[&str; 4]; 13] = [
    [
        "timeseries",
        "COMPACTION_POLICY",
        "ts-compaction-policy",
        "",
    ],
    ["timeseries", "RETENTION_POLICY", "ts-retention-policy", "0"],
    [
        "timeseries",
        "DUPLICATE_POLICY",
        "ts-duplicate-policy",
        "block",
    ],
    [
        "timeseries",
        "IGNORE_MAX_TIME_DIFF",
        "ts-ignore-max-time-diff",
        "0",
    ],
    [
        "timeseries",
        "IGNORE_MAX_VAL_DIFF",
        "ts-ignore-max-val-diff",
        "0",
    ],
    ["bf", "ERROR_RATE", "bf-error-rate", "0.01"],
    ["bf", "INITIAL_SIZE", "bf-initial-size", "100"],
    ["bf", "", "bf-expansion-factor", "2"],
    ["bf", "", "cf-bucket-size", "2"],
    ["bf", "", "cf-expansion-factor", "1"],
    ["bf", "", "cf-initial-size", "1024"],
    ["bf", "", "cf-max-iterations", "20"],
    ["bf", "CF_MAX_EXPANSIONS", "cf-max-expansions", "32"],
];

/// The modules that both servers have, with the version at each.
fn common<'i>(one: &'i Info, other: &'i Info) -> impl Iterator<Item = (&'i str, u32, u32)> {
    one.modules()
        .filter_map(|name| Some((name, one.module_version(name)?, other.module_version(name)?)))
}

/// Whether `replica` has an older release of a module than `primary`. Redis exits at a value that its module cannot read.
pub fn has_older(replica: &Info, primary: &Info) -> bool {
    Release::of(replica) != Release::EagleDb
        && common(replica, primary).any(|(_, own, other)| own < other)
}

pub fn check(
    findings: &mut Findings,
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
) -> Result<(), Failure> {
    let old_info = old.info()?;
    let new_info = new.info()?;
    for (module, before, after) in common(&old_info, &new_info) {
        if before / 100 != after / 100 {
            findings.warning(format!(
                "the module {module} is {} at the old server and {} at the new one: some commands differ.",
                module_release(before), module_release(after)
            ));
        }
        for setting @ [_, _, directive, _] in SETTINGS.into_iter().filter(|row| row[0] == module) {
            let (Some(before), Some(after)) = (value_of(old, setting)?, value_of(new, setting)?)
            else {
                continue;
            };
            if is_same(&before, &after) {
                continue;
            }
            let text = format!(
                "`{directive}` is {before:?} at {} and {after:?} at {}",
                old.address, new.address
            );
            // Only Redis replicates writes without the defaults that it has used.
            if matches!(Release::of(&old_info), Release::Redis(..)) {
                findings.obstacle(format!(
                    "{text}, so the same writes would give other data. Set it at the new server"
                ));
            } else {
                findings.warning(format!("{text}."));
            }
        }
    }
    Ok(())
}

/// The value of a setting; `None` if the server does not show it.
fn value_of(
    peer: &mut Peer<'_>,
    [module, argument, directive, default]: [&str; 4],
) -> Result<Option<String>, Failure> {
    if let Some(value) = peer.setting(directive)? {
        return Ok(Some(String::from_utf8_lossy(&value).into_owned()));
    }
    let has_only_arguments = matches!(
        Release::of(&peer.section("server")?),
        Release::Redis(..8, _)
    );
    let (true, Ok(modules)) = (has_only_arguments, peer.try_call(&["MODULE", "LIST"])?) else {
        return Ok(None);
    };
    let mut modules = items_of(&modules).iter();
    let listed =
        modules.find(|listed| field_of(listed, "name").is_some_and(|name| text_of(name) == module));
    Ok(listed
        .and_then(|listed| field_of(listed, "args"))
        .map(|words| {
            let words = items_of(words).iter().map(text_of);
            let mut rest =
                words.skip_while(|word| word.is_empty() || !word.eq_ignore_ascii_case(argument));
            rest.nth(1).unwrap_or_else(|| default.to_owned())
        }))
}

/// Servers print numbers, names and the durations of rules differently.
fn is_same(one: &str, other: &str) -> bool {
    if let (Some(one), Some(other)) = (compaction_rules(one), compaction_rules(other)) {
        return one == other;
    }
    one.eq_ignore_ascii_case(other)
        || one
            .parse::<f64>()
            .is_ok_and(|number| other.parse() == Ok(number))
}
