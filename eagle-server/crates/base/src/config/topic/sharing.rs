//! Users, functions and settings for the whole cluster.

use crate::config::directive::{Directive, Flags, topic};
use crate::config::kind::YesNo;

topic! {
    /// Values that all nodes of a cluster have in common.
    Sharing at sharing;

    /// Users, function libraries and the settings of CLUSTER SHARED SET reach all nodes. It needs `cluster-bus-secret`.
    cluster_sharing: bool = false, "cluster-sharing", YesNo, OWN;
}

/// Why a directive cannot be set for the whole cluster; `None` if it can.
pub fn why_per_node(directive: &Directive) -> Option<&'static str> {
    let name = directive.name;
    let has_word = |words: &[&str]| name.split('-').any(|word| words.contains(&word));
    Some(match name {
        _ if directive.flags.has(Flags::IMMUTABLE) => "it is read only at the start",
        _ if directive.flags.has(Flags::PROTECTED) => "it is protected",
        "requirepass" => "use ACL SETUSER default, and share masterauth",
        "appendonly" => "it chooses the data that a node starts with",
        "cluster-sharing" => "each node must consent to sharing",
        _ if has_word(&["secret", "tls"]) => "a node needs it to reach the other nodes",
        _ if has_word(&[
            "port",
            "bind",
            "announce",
            "announced",
            "zone",
            "dir",
            "file",
            "path",
            "pool",
        ]) =>
        {
            "it describes one node or its machine"
        }
        _ => return None,
    })
}
