//! A writer that records when each of its commands was sent and answered, so that its keys can be checked as of any instant.
//!
//! It sends one command at a time, to all shards. So the data of an instant must be a prefix of its commands, across the shards.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::model::Model;
use super::op::Op;
use super::{DRIFT_MS, Shape, Writer};
use crate::archives::now_ms;
use crate::replicas::LONG;
use crate::{Reply, RoutedClient, wait_for};

/// Runs the commands of a transaction, whose lengths come first. A routed client cannot follow redirections inside MULTI.
const TRANSACTION: &str = "local at, replies = ARGV[1] + 2, {} \
    for i = 2, ARGV[1] + 1 do replies[i - 1] = redis.call(unpack(ARGV, at, at + ARGV[i] - 1)) at = at + ARGV[i] end \
    return replies";

/// Leaves the machine time for the servers' failovers and moves.
const PAUSE: Duration = Duration::from_millis(4);

pub struct Record {
    writer: Writer,
    /// Each command that has run, between these times.
    commands: Vec<(u64, Op, u64)>,
}

impl Record {
    /// Writes until `stop` is set. `seed_port` is a node that is never killed. No acknowledged write may be lost.
    pub fn write(name: &str, seed: u64, seed_port: u16, stop: &AtomicBool) -> Record {
        let mut writer = Writer::new(name, Shape::Transactions, seed);
        writer.drift_ms = DRIFT_MS;
        let (mut client, mut commands) = (RoutedClient::new(seed_port), Vec::new());
        while !stop.load(Ordering::Relaxed) {
            let op = writer.choose();
            writer.in_flight.push_back(op.clone());
            let sent_ms = now_ms();
            let has_run = match call(&mut client, &op) {
                Ok(reply) => {
                    writer.acknowledge(reply);
                    true
                }
                Err(_) => {
                    let before = writer.model.clone();
                    writer.check(|words| {
                        wait_for("the cluster to serve", LONG, || client.call(words).ok())
                    });
                    super::difference(&before, &writer.model, DRIFT_MS).is_some()
                }
            };
            if has_run {
                commands.push((sent_ms, op, now_ms()));
            }
            std::thread::sleep(PAUSE);
        }
        Record { writer, commands }
    }

    /// The number of commands that have run.
    pub fn count(&self) -> usize {
        self.commands.len()
    }

    /// A writer that expects all commands that were answered before an instant, and none that was sent after it.
    pub fn as_of(&self, instant_ms: u64) -> Writer {
        let (mut model, mut in_flight) = (Model::new(), VecDeque::new());
        for (sent_ms, op, answered_ms) in &self.commands {
            if *answered_ms < instant_ms {
                let _ = op.apply(&mut model);
            } else if *sent_ms < instant_ms {
                in_flight.push_back(op.clone());
            }
        }
        Writer {
            model,
            in_flight,
            ..self.writer.clone()
        }
    }
}

fn call(client: &mut RoutedClient, op: &Op) -> std::io::Result<Reply> {
    let commands = op.commands();
    let [_, queued @ .., _] = &commands[..] else {
        return client.call(&commands[0]);
    };
    let keys = queued.iter().flatten().filter(|word| word.starts_with('{'));
    let keys: Vec<String> = keys.cloned().collect();
    let lengths = queued.iter().map(Vec::len);
    let lengths = std::iter::once(queued.len()).chain(lengths);
    let mut words = vec![
        "EVAL".to_owned(),
        TRANSACTION.to_owned(),
        keys.len().to_string(),
    ];
    words.extend(keys);
    words.extend(lengths.map(|len| len.to_string()));
    words.extend(queued.iter().flatten().cloned());
    client.call(&words)
}
