//! Warns if the new server orders strings differently than the old one, in SORT ALPHA and in scripts.

use super::checks::{Findings, Known, flags_of};
use crate::outcome::Failure;
use crate::peer::{Peer, text_of};

/// Sorts words whose order differs between common locales. Only a script shows the locale that Redis has taken from its environment.
const SORT_WORDS: &str = "local words = {'adam', 'Bob', 'Zoe', 'chen', 'Hugo', '\\195\\132nne'} \
                          table.sort(words) return table.concat(words, ', ')";

const ADVICE: &str = "SORT ALPHA and scripts will order strings differently. Set `locale-collate` at the new server to the locale of the \
                      old one. Redis takes that from LC_ALL, LC_COLLATE or LANG, unless it has the directive too.";

pub(super) fn check(
    findings: &mut Findings,
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
) -> Result<(), Failure> {
    // A pause of writes does not hold EVAL_RO up. Redis has it from 7.0 on.
    let command = match (flags_of(old, "eval_ro")?, flags_of(new, "eval_ro")?) {
        (Known::No, _) | (_, Known::No) => "EVAL",
        _ => "EVAL_RO",
    };
    let orders = sorted_words(old, command)?.zip(sorted_words(new, command)?);
    let names = (locale_name(old)?, locale_name(new)?);
    if let Some((before, after)) = orders.as_ref().filter(|(before, after)| before != after) {
        findings.warning(format!(
            "the old server sorts \"{before}\", and the new one \"{after}\". {ADVICE}"
        ));
    } else if let (None, (Some(before), Some(after))) = (orders, names)
        && before != after
    {
        findings.warning(format!(
            "locale-collate is \"{before}\" at the old server and \"{after}\" at the new one. {ADVICE}"
        ));
    }
    Ok(())
}

/// `None` if the server refuses the script.
fn sorted_words(peer: &mut Peer<'_>, command: &str) -> Result<Option<String>, Failure> {
    let reply = peer.try_call(&[command, SORT_WORDS, "0"])?;
    Ok(reply.ok().as_ref().map(text_of))
}

fn locale_name(peer: &mut Peer<'_>) -> Result<Option<String>, Failure> {
    let name = peer.setting("locale-collate")?;
    Ok(name.map(|name| name.escape_ascii().to_string()))
}
