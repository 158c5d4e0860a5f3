//! What clients need of the node that replaces their primary. Health and `eagledb move` compare by it.

/// The values of a directive with which a successor would reject requests that work today.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejects {
    Never,
    /// A lower number.
    IfLower,
    /// Any other value, unless the present one is the default.
    IfLost,
}

/// Directives on which clients rely, each with the effect of another value.
pub const COMPARED: [(&str, &str, Rejects); 8] = [
    ("dialect", "replies would change", Rejects::Never),
    (
        "cluster-routing",
        "clients could get MOVED",
        Rejects::IfLost,
    ),
    (
        "cluster-allow-cross-slot-keys",
        "clients could get CROSSSLOT",
        Rejects::IfLost,
    ),
    (
        "cluster-databases",
        "clients could miss databases",
        Rejects::IfLower,
    ),
    (
        "notify-keyspace-events",
        "subscribers could miss events",
        Rejects::Never,
    ),
    (
        "proto-max-bulk-len",
        "large values could be refused",
        Rejects::IfLower,
    ),
    (
        "maxmemory-policy",
        "it would evict differently",
        Rejects::Never,
    ),
    (
        "user-namespaces",
        "clients would see other keys",
        Rejects::IfLost,
    ),
];

/// The effect, if the successor `name` would have more `clients` than its `maxclients`.
pub fn lacks_room(name: &str, maxclients: u64, clients: u64) -> Option<String> {
    (maxclients < clients)
        .then(|| format!("{name} would refuse clients: its maxclients is only {maxclients}."))
}
