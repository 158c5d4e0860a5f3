//! The clients that one tick of the periodic work looks at: all of a few, and a tenth of many.

use super::{ClientInfo, Registry};
use std::sync::Arc;

/// Up to this many clients are looked at in each tick.
const FEW_CLIENTS: usize = 256;

/// A round over many clients takes so many ticks.
const TICKS: usize = 10;

#[derive(Default)]
pub(crate) struct Turns {
    /// The last client of the previous tick; 0 before a round.
    last_id: u64,
    /// The ticks that are left of the round.
    left: usize,
    count: usize,
}

impl Turns {
    pub(crate) fn next(&mut self, registry: &Registry) -> Vec<Arc<ClientInfo>> {
        if self.left == 0 {
            let clients = registry.len();
            let count = clients.div_ceil(TICKS).max(FEW_CLIENTS);
            // Clients that connect later wait for the next round, or a stream of them would keep it from ending.
            *self = Turns {
                last_id: 0,
                left: clients.div_ceil(count).max(1),
                count,
            };
        }
        self.left -= 1;
        let clients = registry.after(self.last_id, self.count);
        self.last_id = clients.last().map_or(self.last_id, |last| last.id);
        clients
    }
}

#[test]
fn each_client_has_a_turn_in_each_round_while_others_connect() {
    for (clients, ticks, count_max) in [(100, 1, 256), (1000, 4, 256), (10_000, 10, 1100)] {
        let (registry, mut turns) = (Registry::default(), Turns::default());
        let connect = |_| {
            let client = ClientInfo::new(
                registry.next_id(),
                String::new(),
                String::new(),
                None,
                -1,
                0,
            );
            assert!(registry.insert(Arc::new(client), usize::MAX));
        };
        (0..clients).for_each(connect);
        for _ in 0..2 {
            let mut seen = Vec::new();
            for _ in 0..ticks {
                let turn = turns.next(&registry);
                assert!(turn.len() <= count_max);
                seen.extend(turn.iter().map(|client| client.id));
                (0..5).for_each(connect);
            }
            assert!(seen.starts_with(&Vec::from_iter(1..=clients)));
        }
    }
}
