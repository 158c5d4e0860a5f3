//! The settings of a connection. Only requests with the same settings may use it.

use crate::Namespace;
use eagle_core::resp::Protocol;
use std::hash::{Hash, Hasher};

/// The protocol version and the selected database of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Dialect {
    /// Set by HELLO.
    pub protocol: Protocol,
    /// Set by SELECT.
    pub db: u8,
    /// Set by CLIENT NAMESPACE.
    pub namespace: Option<Namespace>,
}

impl Hash for Dialect {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.protocol == Protocol::Resp3, self.db, self.namespace).hash(state);
    }
}
