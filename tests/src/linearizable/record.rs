//! Runs a plan with all clients at once, and records replies and times.

use std::io;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use super::history::{Action, History, Op, Outcome, keys_of};
use super::model::Nanos;
use super::plan::{Plan, Step};
use crate::{Client, Reply};

/// Calls all given commands, each preceded by its number of words.
const SCRIPT: &str = "local told, at = {}, 1 while ARGV[at] do local last = at + tonumber(ARGV[at]) \
                      told[#told + 1] = redis.pcall(unpack(ARGV, at + 1, last)) at = last + 1 end return told";

/// How long a client is blocked before it disconnects.
const PATIENCE: Duration = Duration::from_millis(1);

/// Runs a plan on the server at `port`, after deleting all its keys. Each client has a thread, unless they run
/// `in_turns`.
pub fn record(plan: &Plan, port: u16, in_turns: bool) -> io::Result<History> {
    Client::connect(port)?
        .try_call(&["FLUSHALL"])?
        .assert_no_error();
    let mut subscribers = (0..plan.subscribers)
        .map(|_| subscriber(port))
        .collect::<io::Result<Vec<Client>>>()?;
    let begun = Instant::now();
    let mut recorders = plan
        .clients
        .iter()
        .map(|_| Recorder::new(port, begun))
        .collect::<io::Result<Vec<Recorder>>>()?;
    if in_turns {
        let longest = plan.clients.iter().map(Vec::len).max().unwrap_or_default();
        for at in 0..longest {
            for (recorder, steps) in recorders.iter_mut().zip(&plan.clients) {
                if let Some(step) = steps.get(at) {
                    recorder.take(step)?;
                }
            }
        }
    } else {
        let together = Barrier::new(recorders.len());
        thread::scope(|scope| {
            let running: Vec<_> = recorders
                .iter_mut()
                .zip(&plan.clients)
                .map(|(recorder, steps)| {
                    let together = &together;
                    scope.spawn(move || {
                        together.wait();
                        steps.iter().try_for_each(|step| recorder.take(step))
                    })
                })
                .collect();
            let ended = running
                .into_iter()
                .map(|client| client.join().expect("a client ends"));
            ended.collect::<io::Result<()>>()
        })?;
    }
    Ok(History {
        clients: recorders.into_iter().map(|recorder| recorder.ops).collect(),
        heard: subscribers
            .iter_mut()
            .map(heard)
            .collect::<io::Result<_>>()?,
    })
}

fn subscriber(port: u16) -> io::Result<Client> {
    let mut client = Client::connect(port)?;
    for channel in ["one", "two"] {
        client.try_call(&["SUBSCRIBE", channel])?.assert_no_error();
    }
    Ok(client)
}

/// All messages before the reply to a PING, which is sent after the last message was published.
fn heard(client: &mut Client) -> io::Result<Vec<[String; 2]>> {
    client.send(&["PING"])?;
    let mut heard = Vec::new();
    loop {
        match client.receive()?.items() {
            [_, channel, text] => heard.push([channel.text(), text.text()]),
            _ => return Ok(heard),
        }
    }
}

struct Recorder {
    port: u16,
    begun: Instant,
    client: Client,
    ops: Vec<Op>,
}

impl Recorder {
    fn new(port: u16, begun: Instant) -> io::Result<Recorder> {
        Ok(Recorder {
            port,
            begun,
            client: Client::connect(port)?,
            ops: Vec::new(),
        })
    }

    fn now(&self) -> Nanos {
        self.begun.elapsed().as_nanos() as Nanos
    }

    fn take(&mut self, step: &Step) -> io::Result<()> {
        let replies = send(&mut self.client, &step.action)?;
        let start = self.now();
        self.client.flush()?;
        let outcome = if step.closes && !self.client.has_reply_within(PATIENCE)? {
            // Waits until the server closes its side, which it does after reading all requests. Otherwise a request
            // might still run at any later time: without a reply, there is no order between connections.
            let next = Client::connect(self.port)?;
            std::mem::replace(&mut self.client, next).finish();
            Outcome::Closed
        } else {
            let told = (0..replies).map(|_| self.client.receive());
            let mut told = told.collect::<io::Result<Vec<Reply>>>()?;
            if matches!(step.action, Action::Transaction(_) | Action::Script(_)) {
                told = match told.pop() {
                    Some(Reply::Array(items)) => items,
                    other => {
                        return Err(io::Error::other(format!("{:?} -> {other:?}", step.action)));
                    }
                };
            }
            Outcome::Told(told)
        };
        let end = self.now();
        let mut note = |action, outcome| {
            self.ops.push(Op {
                start,
                end,
                action,
                outcome,
                is_left_out: false,
            });
        };
        match outcome {
            Outcome::Told(told) if step.is_apart => {
                for (command, reply) in step.action.commands().iter().zip(told) {
                    note(Action::One(command.clone()), Outcome::Told(vec![reply]));
                }
            }
            outcome => note(step.action.clone(), outcome),
        }
        Ok(())
    }
}

/// Queues an action, to be sent in one write. Returns how many replies will come.
fn send(client: &mut Client, action: &Action) -> io::Result<usize> {
    let commands = action.commands();
    match action {
        Action::Transaction(_) => {
            client.send(&["MULTI"])?;
            for command in commands {
                client.send(command)?;
            }
            client.send(&["EXEC"])?;
            Ok(commands.len() + 2)
        }
        Action::Script(_) => {
            let keys = keys_of(commands);
            let mut words = vec!["EVAL".to_owned(), SCRIPT.to_owned(), keys.len().to_string()];
            words.extend(keys.into_iter().map(str::to_owned));
            for command in commands {
                words.push(command.len().to_string());
                words.extend(command.iter().cloned());
            }
            client.send(&words)?;
            Ok(1)
        }
        Action::One(_) | Action::Blocking(_) | Action::Packet(_) => {
            for command in commands {
                client.send(command)?;
            }
            Ok(commands.len())
        }
    }
}
