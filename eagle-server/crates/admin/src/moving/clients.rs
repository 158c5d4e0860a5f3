//! Checks whether a new server would reject the clients of the old server. Clients that follow a cluster redirection or their sentinels
//! arrive at the new server with unchanged logins and settings.
//!
//! The health report of a primary makes the same check for its replicas, but only for EagleDB replicas, which report their settings. A move
//! may involve Redis or Valkey, so this module asks both servers directly.

use super::checks::Findings;
use super::command::Move;
use super::users;
use crate::outcome::Failure;
use crate::peer::Peer;
use eagle_base::config::{Config, directive};
use eagle_core::text::integer::parse_u64;
use eagle_metrics::successor::{self, COMPARED, Rejects};

/// Returns the reasons why `new` would reject clients of `old`. `will_copy` is true if the ACL users will be copied before the handover.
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
    // If a server does not show `maxclients`, it hides its settings, so they cannot be compared.
    let (Some(before), Some(after)) = limits else {
        return Ok(found);
    };
    let info = old.info()?;
    let clients = before.min(info.number("connected_clients"));
    found.extend(successor::lacks_room(&name, after, clients));
    let in_cluster = info.is_cluster() && new.info()?.is_cluster();
    let defaults = Config::default();
    for (directive, effect, rejects) in COMPARED {
        if directive.starts_with("cluster-") && !in_cluster {
            continue;
        }
        // If a server does not have the directive, assume that it behaves as the default value says.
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

/// Returns a message if `new`, as a primary with this number of `replicas`, would refuse writes because of `min-replicas-to-write`.
pub fn lack_of_replicas(new: &mut Peer<'_>, replicas: usize) -> Result<Option<String>, Failure> {
    let least = new.number_setting("min-replicas-to-write")?;
    Ok(least.filter(|least| *least > replicas as u64).map(|least| {
        format!(
            "{} would refuse writes: its min-replicas-to-write is {least}.",
            new.address
        )
    }))
}

/// Adds the reasons why clients would be rejected to `findings`. They prevent the move, unless the operator has given --allow-rejections,
/// which makes them warnings.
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
