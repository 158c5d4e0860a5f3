//! Logging in at another server.

use eagle_base::propagation::request;
use eagle_tls::Connector;
use std::fmt;
use zeroize::Zeroizing;

/// How this node logs in at other nodes. A client's permissions are checked before its request is forwarded, so one
/// login serves all clients.
#[derive(Clone, Default)]
pub struct Login {
    /// Empty for the default user.
    pub username: Zeroizing<Vec<u8>>,
    /// Empty sends no AUTH.
    pub password: Zeroizing<Vec<u8>>,
    /// Set with `tls-cluster`.
    pub connector: Option<Connector>,
}

/// Ignores the certificates, so that renewing them does not close connections.
impl PartialEq for Login {
    fn eq(&self, other: &Login) -> bool {
        self.username == other.username
            && self.password == other.password
            && self.connector.is_some() == other.connector.is_some()
    }
}

impl Eq for Login {}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// Encodes AUTH in a buffer that is wiped after use. The buffer never grows, as that would leave copies of the password.
pub fn auth_request(user: Option<&[u8]>, password: &[u8]) -> Zeroizing<Vec<u8>> {
    const FRAMING_BYTES_MAX: usize = 256;
    let room = user.map_or(0, <[u8]>::len) + password.len() + FRAMING_BYTES_MAX;
    let mut bytes = Zeroizing::new(Vec::with_capacity(room));
    match user {
        Some(user) => request(&mut bytes, &[b"AUTH", user, password]),
        None => request(&mut bytes, &[b"AUTH", password]),
    }
    bytes
}

/// The same for credentials from the configuration, where an empty text means none. `None` without a password.
pub fn configured_auth(user: &[u8], password: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let user = Some(user).filter(|name| !name.is_empty());
    (!password.is_empty()).then(|| auth_request(user, password))
}

/// Whether an error reply to AUTH says that the server accepts all clients.
pub fn needs_no_password(error: &str) -> bool {
    error.contains("without any password") || error.contains("no password is set")
}
