//! Addresses and host names, as they appear on the cluster bus and in `nodes.conf`.
//!
//! They come from other nodes and are written to `nodes.conf`, whose lines use spaces, commas and `@` as separators.
//! A text with such a character could forge a line. So each text is checked when it arrives, and these types cannot
//! hold a bad one.

use eagle_base::config::client_networks::is_address_byte;
use eagle_base::config::topic::heartbeats::is_name_character;
use std::fmt;

/// An IP address (or any text from `cluster-announce-ip`) of at most 45 bytes; empty if unknown.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct IpText {
    bytes: [u8; IpText::FIELD_BYTES],
    len: u8,
}

impl IpText {
    /// Size of the field in a message: the text and at least one NUL.
    pub const FIELD_BYTES: usize = 46;
    /// The unknown address.
    pub const EMPTY: Self = Self {
        bytes: [0; Self::FIELD_BYTES],
        len: 0,
    };

    /// Checks a text; `None` if it is too long or has a character that no address has.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text.len() >= Self::FIELD_BYTES || !text.iter().all(is_address_byte) {
            return None;
        }
        let mut bytes = [0; Self::FIELD_BYTES];
        bytes[..text.len()].copy_from_slice(text);
        Some(Self {
            bytes,
            len: text.len() as u8,
        })
    }

    /// Reads a NUL-padded field; bytes after the first NUL are ignored.
    pub fn from_field(field: &[u8; Self::FIELD_BYTES]) -> Option<Self> {
        Self::parse(&field[..field.iter().position(|&byte| byte == 0)?])
    }

    /// The NUL-padded field.
    pub fn field(&self) -> &[u8; Self::FIELD_BYTES] {
        &self.bytes
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.len)])
            .expect("an address consists of ASCII characters")
    }

    /// Whether the address is unknown.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl From<std::net::IpAddr> for IpText {
    fn from(ip: std::net::IpAddr) -> Self {
        // An IPv6 socket reports an IPv4 peer as a mapped address. Nodes know each other by the plain IPv4 form.
        let text = ip.to_canonical().to_string();
        Self::parse(text.as_bytes())
            .expect("an IP address is at most 45 characters of hex digits, dots and colons")
    }
}

impl fmt::Display for IpText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for IpText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

/// The longest host name or human-readable node name, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// A DNS name, as `cluster-announce-hostname` allows it; empty if there is none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct HostName(Box<str>);

impl HostName {
    /// Checks a name: letters, digits, dots and hyphens.
    pub fn parse(text: &[u8]) -> Option<Self> {
        checked(text, |byte| {
            byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.'
        })
        .map(Self)
    }

    /// The name; empty if there is none.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A human-readable node name (`cluster-announce-human-nodename` of later servers); empty if there is none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct HumanName(Box<str>);

impl HumanName {
    /// Checks a name: UTF-8 without control characters, spaces, quotes, commas, equal signs and backslashes.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let name = checked(text, |_| true)?;
        name.chars().all(is_name_character).then_some(Self(name))
    }

    /// The name; empty if there is none.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn checked(text: &[u8], allowed: impl Fn(u8) -> bool) -> Option<Box<str>> {
    if text.len() > NAME_BYTES_MAX || !text.iter().all(|&byte| allowed(byte)) {
        return None;
    }
    Some(std::str::from_utf8(text).ok()?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_can_forge_a_line_of_nodes_conf() {
        for hostile in ["a b", "a,b", "a@1", "a\nb", "a\0b", "ä"] {
            assert!(IpText::parse(hostile.as_bytes()).is_none(), "{hostile:?}");
            assert!(HostName::parse(hostile.as_bytes()).is_none(), "{hostile:?}");
        }
        for hostile in ["a b", "a,b", "a=b", "a\nb", "\u{7f}"] {
            assert!(
                HumanName::parse(hostile.as_bytes()).is_none(),
                "{hostile:?}"
            );
        }
    }

    #[test]
    fn the_ip_field_is_nul_padded_and_bounded() {
        assert_eq!(IpText::from_field(&[0; 46]), Some(IpText::EMPTY));
        assert_eq!(IpText::from_field(&[b'1'; 46]), None, "no room for the NUL");
        let mut field = [b'1'; 46];
        field[45] = 0;
        assert_eq!(IpText::from_field(&field).unwrap().as_str().len(), 45);
        field[1] = 0;
        let stale = IpText::from_field(&field).unwrap();
        assert_eq!(
            (stale.as_str(), stale.field()[2]),
            ("1", 0),
            "bytes after the NUL do not travel on"
        );
        let mapped: std::net::IpAddr = "::ffff:10.0.0.1".parse().unwrap();
        assert_eq!(IpText::from(mapped).as_str(), "10.0.0.1");
    }
}
