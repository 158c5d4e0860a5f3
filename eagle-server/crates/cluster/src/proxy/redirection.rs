//! Redirections: MOVED, ASK and TRYAGAIN.

use super::lane::NO_SCRIPT;
use crate::route::TRY_AGAIN;

/// A redirection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirection {
    /// The slot belongs to that node. An empty host means the host of the node that replied.
    Moved {
        /// Address or host name.
        host: String,
        /// Client port.
        port: u16,
    },
    /// Send this request to that node, after ASKING.
    Ask {
        /// Address or host name.
        host: String,
        /// Client port.
        port: u16,
    },
    /// Send the request to the same node again, a little later.
    TryAgain,
}

impl Redirection {
    /// Parses a reply. `None` if it is not a redirection, or if its address cannot be used (`?`); the client then gets
    /// the reply unchanged.
    pub fn parse(reply: &[u8]) -> Option<Redirection> {
        let line = reply.strip_prefix(b"-")?.strip_suffix(b"\r\n")?;
        if line.starts_with(b"TRYAGAIN ") {
            return Some(Redirection::TryAgain);
        }
        let is_ask = line.starts_with(b"ASK ");
        if !is_ask && !line.starts_with(b"MOVED ") {
            return None;
        }
        let mut words = std::str::from_utf8(line).ok()?.split(' ').skip(2);
        let (host, port) = words.next()?.rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port != 0)?;
        if host == "?" {
            return None;
        }
        let host = host.to_owned();
        Some(if is_ask {
            Redirection::Ask { host, port }
        } else {
            Redirection::Moved { host, port }
        })
    }
}

/// Whether a reply is one with which a node refuses to begin a script. Any other TRYAGAIN is the script's own reply.
pub fn refuses_script(reply: &[u8]) -> bool {
    match Redirection::parse(reply) {
        Some(Redirection::TryAgain) => reply[1..].trim_ascii_end() == TRY_AGAIN.as_bytes(),
        Some(_) => true,
        None => reply.starts_with(NO_SCRIPT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirections_are_told_from_replies() {
        let host = |host: &str| host.to_owned();
        let moved = |text, port| {
            Some(Redirection::Moved {
                host: host(text),
                port,
            })
        };
        let parse = Redirection::parse;
        assert_eq!(
            parse(b"-MOVED 1 10.0.0.1:7000\r\n"),
            moved("10.0.0.1", 7000)
        );
        assert_eq!(parse(b"-MOVED 1 ::1:7000\r\n"), moved("::1", 7000));
        assert_eq!(parse(b"-MOVED 1 :7000\r\n"), moved("", 7000));
        assert_eq!(
            parse(b"-ASK 16383 node-1:1\r\n"),
            Some(Redirection::Ask {
                host: host("node-1"),
                port: 1
            })
        );
        assert_eq!(
            parse(b"-TRYAGAIN Multiple keys request\r\n"),
            Some(Redirection::TryAgain)
        );
        for reply in [
            &b"-MOVED 1 ?:7000\r\n"[..],
            b"-MOVED 1 host\r\n",
            b"-MOVED 1 host:0\r\n",
            b"-MOVED 1 host:70000\r\n",
            b"-MOVED\r\n",
            b"-ERR no\r\n",
            b"+MOVED 1 host:1\r\n",
            b"$3\r\nASK\r\n",
            b"",
        ] {
            assert_eq!(parse(reply), None, "{}", reply.escape_ascii());
        }
    }
}
