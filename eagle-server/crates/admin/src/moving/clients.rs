//! Whether a new server would reject today's clients, which follow a redirection or their sentinels without a change.
//!
//! Health asks the same of each replica, but only EagleDB reports its settings to its primary. So this asks both servers.

use super::checks::Findings;
use super::command::Move;
use super::users;
use crate::outcome::Failure;
use crate::peer::Peer;
use eagle_base::config::{Settings, directive};
use eagle_core::text::integer::parse_u64;
use eagle_metrics::successor::{self, COMPARED, Rejects};

/// Why `new` would reject clients of `old`. `will_copy`: users are copied before the handover.
pub fn rejections(
    old: &mut Peer<'_>,
    new: &mut Peer<'_>,
    will_copy: bool,
) -> Result<Vec<String>, Failure> {
    let mut found = users::rejections(old, new, will_copy)?;
    let name = new.address.to_string();
    let limits = (
        old.number_setting("maxclients")?,
        new.number_setting("maxclients")?,
    );
    // Otherwise a server hides its settings.
    let (Some(before), Some(after)) = limits else {
        return Ok(found);
    };
    let info = old.info()?;
    let clients = before.min(info.number("connected_clients"));
    found.extend(successor::lacks_room(&name, after, clients));
    let in_cluster = info.is_cluster() && new.info()?.is_cluster();
    let defaults = Settings::default();
    for (directive, effect, rejects) in COMPARED {
        if directive.starts_with("cluster-") && !in_cluster {
            continue;
        }
        // A server without the directive behaves as with its default.
        let row = directive::find(directive.as_bytes());
        let default = row.map(|row| defaults.show(row)).unwrap_or_default();
        let before = old.setting(directive)?.unwrap_or_else(|| default.clone());
        let after = new.setting(directive)?.unwrap_or_else(|| default.clone());
        let is_rejecting = match rejects {
            Rejects::Never => false,
            Rejects::IfLower => parse_u64(&after) < parse_u64(&before),
            Rejects::IfLost => before != default && after != before,
        };
        if is_rejecting {
            found.push(format!("{name} has another {directive}, so {effect}."));
        }
    }
    Ok(found)
}

/// The effect, if `new` would refuse writes as a primary with so many `replicas`.
pub fn lack_of_replicas(new: &mut Peer<'_>, replicas: usize) -> Result<Option<String>, Failure> {
    let least = new.number_setting("min-replicas-to-write")?;
    Ok(least.filter(|least| *least > replicas as u64).map(|least| {
        format!(
            "{} would refuse writes: its min-replicas-to-write is {least}.",
            new.address
        )
    }))
}

/// Makes an obstacle of `rejections`, unless the operator has allowed them.
pub fn judge(rejections: Vec<String>, options: &Move, findings: &mut Findings) {
    if options.allow_rejections {
        rejections.into_iter().for_each(|it| findings.warning(it));
    } else if !rejections.is_empty() {
        findings.obstacle(format!(
            "clients would be rejected after the handover; --allow-rejections accepts that:\n  {}",
            rejections.join("\n  ")
        ));
    }
}
