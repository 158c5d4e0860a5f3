//! The connections to one side of a run.

use std::io;
use std::time::{Duration, Instant};

use super::pools::DIRECTIVES;
use super::run::{
    AUDITOR, BLOCKER, BLOCKERS, CONNECTIONS, Heard, Party, SUBSCRIBER, SUBSCRIBER_ID, Step, lost,
};
use super::script;
use crate::{Client, Reply, Server, wait_until};

/// How long a server may take to block a client, or to serve it.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a server may take to write a snapshot or an append-only file.
const SAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The status that stands for the reply to a client that is blocked.
pub(super) const WAITS: &[u8] = b"waits";

/// The command that resets the settings of a run.
pub fn default_settings(server: &Server) -> Vec<&'static str> {
    let mut settings = vec!["CONFIG", "SET"];
    for (name, values) in DIRECTIVES {
        // A test may have started its servers with other limits.
        if !server.is_started_with(name) {
            settings.extend([name, values[0]]);
        }
    }
    settings
}

/// Removes everything left by an earlier run.
fn make_as_new(server: &Server) {
    let mut client = server.client();
    let mut reset: Vec<Vec<&str>> = vec![
        vec!["CLIENT", "UNPAUSE"],
        // First reset what refuses writes.
        vec![
            "CONFIG",
            "SET",
            "maxmemory",
            "0",
            "min-replicas-to-write",
            "0",
        ],
        // Keys must only expire when accessed, so that both servers delete them at the same step.
        vec!["DEBUG", "SET-ACTIVE-EXPIRE", "0"],
        vec!["FLUSHALL"],
        vec!["FUNCTION", "FLUSH"],
        vec!["SCRIPT", "FLUSH"],
        vec!["ACL", "DELUSER", "u1", "u2", "u3"],
        vec!["SLOWLOG", "RESET"],
        vec!["ACL", "LOG", "RESET"],
        script::load_words().to_vec(),
    ];
    reset.push(default_settings(server));
    // Make Redis check payloads completely, as EagleDB always does; by default it trusts them. Valkey has no such switch.
    let switch = client.call(&["CONFIG", "GET", "sanitize-dump-payload"]);
    if !switch.items().is_empty() {
        reset.push(vec!["CONFIG", "SET", "sanitize-dump-payload", "yes"]);
    }
    for reply in client.pipeline(&reset) {
        assert_eq!(reply.error(), None, "a server is made as new");
    }
}

/// Replaces words in error replies that only one side has.
fn translated(reply: Reply, words: &[(String, &str)]) -> Reply {
    let all = |items: Vec<Reply>| {
        items
            .into_iter()
            .map(|item| translated(item, words))
            .collect()
    };
    match reply {
        reply if words.is_empty() => reply,
        Reply::Error(text) => {
            let mut text = String::from_utf8_lossy(&text).into_owned();
            for (word, meaning) in words {
                text = text.replace(word.as_str(), meaning);
            }
            Reply::Error(text.into_bytes())
        }
        Reply::Array(items) => Reply::Array(all(items)),
        other => other,
    }
}

/// All connections to one side.
pub(super) struct Side<'s> {
    party: &'s Party,
    pub(super) clients: Vec<Client>,
    /// Another connection to the asked node, if the auditor is connected to a different one.
    asker: Option<Client>,
    /// The client IDs.
    ids: Vec<String>,
    /// Which of the blocking connections are blocked.
    waits: [bool; BLOCKERS],
    /// The subscriber has been used.
    listens: bool,
    pings: u64,
}

impl Side<'_> {
    /// Empties the servers and opens new connections.
    pub(super) fn fresh(party: &Party) -> Side<'_> {
        let mut auditor = party.owner().client();
        // Clients of the run before may not be completely closed, and would be counted.
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        while party.others.is_empty()
            && auditor.info_number("clients", "connected_clients") != Some(1)
            && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        for server in party.others.iter().chain([&party.asked]) {
            make_as_new(server);
        }
        let mut clients: Vec<Client> = (0..AUDITOR).map(|_| party.asked.client()).collect();
        let ids = clients
            .iter_mut()
            .map(|client| client.call(&["CLIENT", "ID"]).int().to_string())
            .collect();
        clients.push(auditor);
        Side {
            party,
            clients,
            asker: party.is_elsewhere.then(|| {
                // In a namespace, INFO would describe the node with the keys.
                let mut asker = party.asked.client();
                asker.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
                asker
            }),
            ids,
            waits: [false; BLOCKERS],
            listens: false,
            pings: 0,
        }
    }

    /// Runs steps that are sent together. Messages to the subscriber and replies to blocked clients are read after
    /// the last one.
    pub(super) fn take(&mut self, steps: &[Step]) -> Vec<Heard> {
        let at = steps[0].connection;
        let mut heard: Vec<Heard> = match at {
            0..CONNECTIONS | AUDITOR => self.converse(at, steps),
            SUBSCRIBER => {
                self.listens = true;
                vec![Heard::of(Ok(Reply::Null))]
            }
            _ => vec![Heard::of(self.wait_or_unblock(at, &steps[0].args))],
        };
        if steps[0].is("bgsave") || steps[0].is("bgrewriteaof") {
            self.wait_for_files();
        }
        let served = self.served();
        let messages = match self.listens {
            true => self.listen((at == SUBSCRIBER).then_some(&steps[0].args[..])),
            false => Ok(Vec::new()),
        };
        let words = &self.party.words;
        for Heard { reply, .. } in &mut heard {
            *reply = translated(reply.clone(), words);
        }
        let last = heard.last_mut().expect("a step is heard of");
        last.served = served
            .unwrap_or_else(|error| vec![(at, lost(error))])
            .into_iter()
            .map(|(at, reply)| (at, translated(reply, words)))
            .collect();
        last.messages = messages
            .unwrap_or_else(|error| vec![lost(error)])
            .into_iter()
            .map(|message| translated(message, words))
            .collect();
        heard
    }

    /// Waits until no file is being written, so that the next reply does not depend on the speed of the disk.
    fn wait_for_files(&mut self) {
        const BUSY: [&str; 3] = [
            "rdb_bgsave_in_progress",
            "aof_rewrite_in_progress",
            "aof_rewrite_scheduled",
        ];
        let auditor = &mut self.clients[AUDITOR];
        wait_until("the files to be written", SAVE_TIMEOUT, || {
            BUSY.iter()
                .all(|field| auditor.info_number("persistence", field) == Some(0))
        });
    }

    /// Sends steps in one write, and reads the reply to each.
    fn converse(&mut self, at: usize, steps: &[Step]) -> Vec<Heard> {
        let mut sent = Ok(());
        for step in steps {
            let args: Vec<&[u8]> = step
                .args
                .iter()
                .map(|arg| match &arg[..] {
                    SUBSCRIBER_ID => self.ids[SUBSCRIBER].as_bytes(),
                    arg => arg,
                })
                .collect();
            sent = sent.and_then(|()| self.clients[at].send(&args));
        }
        let mut heard = Vec::new();
        for step in steps {
            let mut pushes = Vec::new();
            let reply = match sent {
                Ok(()) => self.receive(at, &step.args, &mut pushes),
                Err(ref error) => Err(error.kind().into()),
            };
            heard.push(Heard {
                pushes,
                ..Heard::of(reply)
            });
        }
        heard
    }

    /// Reads the reply to a command, and push messages before it.
    fn receive(
        &mut self,
        at: usize,
        args: &[Vec<u8>],
        pushes: &mut Vec<Reply>,
    ) -> io::Result<Reply> {
        let client = &mut self.clients[at];
        let reply = loop {
            match client.receive()? {
                push @ Reply::Push(_) => pushes.push(push),
                reply => break reply,
            }
        };
        if args[0].eq_ignore_ascii_case(b"quit") && reply.error().is_none() {
            *client = self.party.asked.client();
        }
        Ok(reply)
    }

    /// Sends a command to the subscriber if there is one, and reads all its messages so far.
    fn listen(&mut self, args: Option<&[Vec<u8>]>) -> io::Result<Vec<Reply>> {
        self.pings += 1;
        let mark = format!("mark {}", self.pings);
        let client = &mut self.clients[SUBSCRIBER];
        if let Some(args) = args {
            client.send(args)?;
        }
        client.send(&["PING", &mark])?;
        let is_mark = |reply: &Reply| reply.bytes() == Some(mark.as_bytes());
        let mut heard = Vec::new();
        loop {
            match client.receive()? {
                reply if is_mark(&reply) => return Ok(heard),
                // In subscribed mode, PING returns a pair.
                Reply::Array(pair) if pair.len() == 2 && is_mark(&pair[1]) => return Ok(heard),
                reply => heard.push(reply),
            }
        }
    }

    /// Sends a command that may block. If the connection is blocked already, unblocks it instead.
    fn wait_or_unblock(&mut self, at: usize, args: &[Vec<u8>]) -> io::Result<Reply> {
        if self.waits[at - BLOCKER] {
            let how = if args.len().is_multiple_of(2) {
                "ERROR"
            } else {
                "TIMEOUT"
            };
            let id = self.ids[at].clone();
            let asker = match &mut self.asker {
                Some(asker) => asker,
                None => &mut self.clients[AUDITOR],
            };
            return asker.try_call(&["CLIENT", "UNBLOCK", &id, how]);
        }
        self.clients[at].send(args)?;
        self.clients[at].flush()?;
        let waiting = self.waiting() + 1;
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        loop {
            if self.clients[at].has_reply_within(Duration::from_millis(1))? {
                return self.clients[at].receive();
            }
            if self.blocked_clients().iter().all(|count| *count == waiting) {
                self.waits[at - BLOCKER] = true;
                return Ok(Reply::Simple(WAITS.to_vec()));
            }
            if Instant::now() > deadline {
                return Ok(Reply::Simple(b"neither waits nor answers".to_vec()));
            }
        }
    }

    /// How many connections are blocked.
    fn waiting(&self) -> usize {
        self.waits.iter().filter(|waits| **waits).count()
    }

    /// The replies to connections that are no longer blocked.
    fn served(&mut self) -> io::Result<Vec<(usize, Reply)>> {
        let mut served = Vec::new();
        if self.waiting() == 0 {
            return Ok(served);
        }
        let left = self.blocked_clients().into_iter().min().unwrap_or_default();
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        while self.waiting() > left && Instant::now() < deadline {
            for at in BLOCKER..AUDITOR {
                if self.waits[at - BLOCKER]
                    && self.clients[at].has_reply_within(Duration::from_millis(1))?
                {
                    self.waits[at - BLOCKER] = false;
                    served.push((at, self.clients[at].receive()?));
                }
            }
        }
        served.sort();
        // The node with the keys may notice a little later that the client is no longer blocked.
        let waiting = self.waiting();
        while self.blocked_clients().iter().any(|count| *count != waiting)
            && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(served)
    }

    /// The number of blocked clients on the node with the keys, and on the asked one.
    fn blocked_clients(&mut self) -> Vec<usize> {
        let nodes = [Some(&mut self.clients[AUDITOR]), self.asker.as_mut()];
        nodes
            .into_iter()
            .flatten()
            .map(|node| {
                node.info_number("clients", "blocked_clients")
                    .unwrap_or_default()
            })
            .collect()
    }
}
