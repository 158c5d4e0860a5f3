//! The loss of a machine. A shard of three nodes must serve again without that machine, and with each acknowledged write.

use std::time::{Duration, Instant};

use super::history::{Micros, Node};
use super::site::Site;
use crate::KEYS_OF_ALL;

/// A shard that has not returned in this time counts as down. That is time for several elections.
const RETURN_LIMIT: Duration = Duration::from_secs(30);
const BETWEEN_TRIES: Duration = Duration::from_millis(50);
/// The size of a value that takes longer than a node timeout to reach two replicas over a narrow link.
const LARGE_BYTES: usize = 16 << 20;

/// How a shard has fared without a machine.
#[derive(Clone, Debug)]
pub struct Loss {
    pub at: Micros,
    has_returned: bool,
    lacks_large_value: bool,
}

impl Loss {
    /// The violation, if there is one. `was_prompt` is false if the test's own machine has held up a node before the loss: the primary may
    /// then have given up its replicas.
    pub fn fault(&self, is_lossless: bool, was_prompt: bool) -> Option<String> {
        let fault = match self {
            _ if !self.has_returned && was_prompt => "the shard has not returned",
            _ if self.lacks_large_value && is_lossless => "an acknowledged large value is gone",
            _ => return None,
        };
        Some(format!(
            "{fault} after the loss of a machine at {}",
            self.at
        ))
    }
}

fn key(name: &str) -> String {
    format!("{{{}}}:{name}", KEYS_OF_ALL[0])
}

impl Site {
    /// Writes a large value from the primary's own host. Returns its length if the primary has acknowledged it within `limit`.
    pub(super) fn write_large(&self, primary: Node, limit: Duration, extra: usize) -> Option<i64> {
        let value = "x".repeat(LARGE_BYTES + extra);
        let mut client = self.addresses.visit(primary).ok()?;
        client.send(&["SET", &key("large"), &value]).ok()?;
        let reply = client.receive_within(limit).ok()?;
        reply.error().is_none().then_some(value.len() as i64)
    }

    /// Waits until one of `others` takes a write. `large` is the length of the last large value, if that was acknowledged.
    pub(super) fn await_return(&self, others: &[Node], large: Option<i64>, at: Micros) -> Loss {
        let (begun, write) = (Instant::now(), format!("SET {} 1", key("returned")));
        let mut length = None;
        while length.is_none() && begun.elapsed() < RETURN_LIMIT {
            std::thread::sleep(BETWEEN_TRIES);
            length = others.iter().find_map(|node| {
                self.order(*node, &write)?.assert_ok();
                self.order(*node, &format!("STRLEN {}", key("large")))
            });
        }
        Loss {
            at,
            has_returned: length.is_some(),
            lacks_large_value: length.zip(large).is_some_and(|(is, was)| is.int() != was),
        }
    }
}
