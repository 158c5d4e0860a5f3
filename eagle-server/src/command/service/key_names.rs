//! Who may see the names of this node's keys on a status page, which has no authentication.

use crate::node::Node;
use eagle_base::config::topic::ShowKeys;

/// Whether a status page may show key names and command arguments. By default it may only if `is_local` holds for its visitor,
/// and the visitor could read the keys through the Redis port anyway.
pub(crate) fn are_shown(node: &Node, is_local: bool) -> bool {
    let (config, user) = (node.config.load(), node.clients.acl.default_user());
    match config.monitoring.metrics_show_keys {
        ShowKeys::Yes => true,
        ShowKeys::No => false,
        ShowKeys::Auto => {
            let is_open =
                user.is_open() && user.is_unrestricted() && node.clients.acl.all().len() == 1;
            is_open && config.network.port != 0 && is_local
        }
    }
}
