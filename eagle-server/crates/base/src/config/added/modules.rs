//! The data types that Redis and Valkey have in modules.

use crate::config::directive::topic;
use crate::config::kind::TEXT;

topic! {
    /// Module types at other servers.
    Modules at added.modules;

    /// The modules that all Redis and Valkey replicas have loaded, by their names in MODULE LIST, separated by spaces. Such
    /// replicas get the keys of no other module.
    repl_modules: String = String::new(), "repl-modules", TEXT, OWN;
}
