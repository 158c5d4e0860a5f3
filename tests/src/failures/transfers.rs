//! Transfers between two keys, by scripts and transactions. Whatever is refused or lost, the sum of the keys stays 0.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use super::clients::{Answer, Task, Visitor};
use super::errands::Errand;
use super::history::Node;
use super::round::StopAtEnd;
use super::settings::{Setting, USER};
use super::shapes::{Request, request};
use super::site::{CLIENTS, HEAL_LIMIT, NODES, Site};
use crate::{KEYS_OF_ALL, Reply, wait_until};

/// How often the administrator makes each change with `EAGLEDB_ALL=1`. Otherwise it is a third.
const CHANGES: usize = 6;

/// The work between the halves of a transfer: turns of a loop, and copies of a document of 20 KB.
#[derive(Clone, Copy)]
struct Delay {
    turns: usize,
    copies: usize,
}

const SHORT: Delay = Delay {
    turns: 10_000,
    copies: 1,
};
/// Most changes come amid such a transfer, and its memory counts for the budget.
const LONG: Delay = Delay {
    turns: 1_000_000,
    copies: 64,
};

/// The state after a transfer, and the first error of that transfer.
struct Balance {
    sum: i64,
    arrived: i64,
    error: Option<String>,
}

fn key(shard: usize, name: &str) -> String {
    format!("{{{}}}:bank:{name}", KEYS_OF_ALL[shard])
}

fn requests(shard: usize, is_script: bool, delay: Delay) -> Vec<Request> {
    let [from, to, document] = ["from", "to", "document"].map(|name| key(shard, name));
    let script = |code: String| {
        [
            vec!["EVAL".to_owned(), code],
            request(&format!("3 {from} {to} {document}")),
        ]
        .concat()
    };
    let spin = format!("for _ = 1, {} do end", delay.turns);
    let read = format!("JSON.MGET {}$", format!("{document} ").repeat(delay.copies));
    let lines = [format!("DECRBY {from} 10"), read, format!("INCRBY {to} 10")];
    if is_script {
        let [take, read, give] =
            lines.map(|line| format!("redis.call('{}')", line.replace(' ', "','")));
        return vec![script(format!("{take} {spin} {read} {give}"))];
    }
    let [take, read, give] = lines.map(|line| request(&line));
    vec![
        request("MULTI"),
        take,
        script(spin),
        read,
        give,
        request("EXEC"),
    ]
}

impl Visitor<'_> {
    /// Makes transfers in each shard in turn, until the round is over.
    pub fn transfer(mut self) -> Vec<Errand> {
        let mut nodes: Vec<Node> = self.task.shards.iter().map(|shard| shard[0]).collect();
        self.repeat(|visitor, number| {
            let shard = number % nodes.len();
            match visitor.transfer_once(nodes[shard], shard, number, SHORT) {
                Some(balance) => {
                    assert_eq!(balance.sum, 0, "half of a transfer: {:?}", balance.error)
                }
                None => nodes[shard] = (nodes[shard] + 1) % NODES,
            }
            None
        })
    }

    /// `None` if the node does not serve the keys.
    fn transfer_once(
        &mut self,
        node: Node,
        shard: usize,
        number: usize,
        delay: Delay,
    ) -> Option<Balance> {
        let answer = self.ask(node, &requests(shard, number.is_multiple_of(2), delay));
        let read = request(&format!("MGET {} {}", key(shard, "from"), key(shard, "to")));
        let Answer::Told(Reply::Array(both)) = self.ask(node, &[read]) else {
            return None;
        };
        let [from, to] = [0, 1].map(|at| {
            both[at]
                .bytes()
                .map_or(0, |_| both[at].text().parse().expect("a number"))
        });
        let error = match answer {
            Answer::Told(Reply::Array(replies)) => replies.iter().find_map(Reply::error),
            Answer::Told(reply) => reply.error(),
            Answer::Unsent | Answer::Unknown => None,
        };
        Some(Balance {
            sum: from + to,
            arrived: to,
            error,
        })
    }
}

impl Site {
    /// Changes settings, the user and the replicas of a primary while transfers run there.
    pub fn change_amid_transfers(&mut self) {
        let shards = self.settle();
        let (stop, attempts, primary) = (AtomicBool::new(false), AtomicU64::new(0), shards[0][0]);
        let task = Task {
            round: 0,
            begun: Instant::now(),
            stop: &stop,
            served: &attempts,
            settings: self.settings,
            work: self.work,
            shards: &shards,
        };
        let (user, rights) = match self.settings.has(Setting::Users) {
            true => (USER, "+@all -@dangerous"),
            false => ("default", "+@all"),
        };
        let [revoke, grant] =
            ["-@write", rights].map(|rules| format!("ACL SETUSER {user} {rules}"));
        let changes = [
            "CONFIG SET command-max-memory 1",
            "CONFIG SET command-max-memory 0",
            &revoke,
            &grant,
            "CONFIG SET standby-mode yes",
            "CONFIG SET standby-mode no",
            "CONFIG SET min-replicas-to-write 2",
            "CONFIG SET min-replicas-to-write 0",
        ];
        let loss = [
            "CONFIG SET min-replicas-to-write 1",
            "CLIENT KILL TYPE replica",
            "CONFIG SET min-replicas-to-write 0",
        ];
        self.insist(
            primary,
            &format!(
                "JSON.SET {} $ \"{}\"",
                key(0, "document"),
                "x".repeat(20_000)
            ),
        )
        .assert_no_error();
        let mut teller = Visitor::new(task, 0, CLIENTS[0], self.addresses.clone(), HEAL_LIMIT);
        let balances: Vec<Balance> = std::thread::scope(|scope| {
            let stop = StopAtEnd(&stop);
            let transfers = scope.spawn(|| {
                let numbers = std::iter::repeat_with(|| attempts.fetch_add(1, Relaxed) as usize)
                    .take_while(|_| !task.is_over());
                numbers
                    .filter_map(|number| teller.transfer_once(primary, 0, number, LONG))
                    .collect()
            });
            for change in changes
                .repeat(if crate::wants_all() {
                    CHANGES
                } else {
                    CHANGES / 3
                })
                .iter()
                .chain(&loss)
            {
                let before = attempts.load(Relaxed);
                wait_until("a script and a transaction", HEAL_LIMIT, || {
                    attempts.load(Relaxed) > before + 2 || transfers.is_finished()
                });
                self.insist(primary, change).assert_no_error();
            }
            drop(stop);
            transfers.join().expect("the client ends well")
        });
        let mut sum = 0;
        let halves = balances
            .iter()
            .filter(|balance| std::mem::replace(&mut sum, balance.sum) != sum);
        let causes: BTreeSet<_> = halves.map(|balance| &balance.error).collect();
        assert!(causes.is_empty(), "halves of transfers: {causes:#?}");
        assert!(
            balances.iter().any(|balance| balance.arrived > 0),
            "no transfer has succeeded"
        );
        let shards = self.settle();
        self.wait_equal(&shards);
    }
}
