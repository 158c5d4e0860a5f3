//! Runs the commands that arrive on `cluster-sentinel-port`. This module does no network I/O.
//!
//! This port shares no command table, user or channel with the other ports, and has no access to the keyspace. So no request here can reach
//! data.

use super::answers::{self, Asker};
use super::{HELP, SENTINEL};
use crate::audit::{self, Kind};
use crate::command::family::client::check_name;
use crate::command::family::connection::{self, NO_PASSWORD, WRONG_PASSWORD, read_protocol};
use crate::command::request::args::Args;
use crate::command::request::errors::{self, CommandError};
use crate::command::service::sentinel::Service;
use crate::node::Node;
use crate::node::sentinel::SentinelEvent;
use eagle_acl::PasswordHash;
use eagle_base::config::Secret;
use eagle_cluster::Entrance;
use eagle_core::resp::{Protocol, Writer};
use eagle_core::text::glob::{self, Case};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::pin::Pin;

/// The limit for the channels and patterns of one client. A sentinel has only about a dozen channels.
const SUBSCRIPTIONS_MAX: usize = 128;

/// The state of one client connection on the sentinel port.
pub(crate) struct PortClient {
    id: u64,
    entrance: Entrance,
    address: String,
    name: String,
    /// True if the client may send commands: it has authenticated, or the port had no password when it connected.
    may_ask: bool,
    has_given_password: bool,
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
}

/// The values that INFO reports on the sentinel port.
pub(crate) struct PortFacts {
    pub run_id: String,
    pub clients: usize,
}

/// Tells the connection what to do after a request has run.
pub(crate) enum After {
    GoOn,
    Close,
    /// The connection must wait for this future, and send its result as the reply.
    Wait(Pin<Box<dyn Future<Output = Vec<u8>>>>),
}

type Done = Result<(), CommandError>;

impl PortClient {
    pub fn new(node: &Node, id: u64, entrance: Entrance, address: String) -> PortClient {
        PortClient {
            id,
            entrance,
            address,
            name: String::new(),
            may_ask: password(node).is_empty(),
            has_given_password: false,
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
        }
    }

    pub fn is_subscriber(&self) -> bool {
        self.subscriptions() > 0
    }

    /// Runs a request, which must not be empty.
    pub fn run(
        &mut self,
        node: &Node,
        facts: &PortFacts,
        argv: &[&[u8]],
        out: &mut Writer,
    ) -> After {
        self.try_run(node, facts, argv, out)
            .unwrap_or_else(|error| {
                out.error(error.as_bytes());
                After::GoOn
            })
    }

    fn try_run(
        &mut self,
        node: &Node,
        facts: &PortFacts,
        argv: &[&[u8]],
        out: &mut Writer,
    ) -> Result<After, CommandError> {
        let name = String::from_utf8_lossy(argv[0]).to_ascii_lowercase();
        let (words, is_among_messages) = match &name[..] {
            "subscribe" | "psubscribe" => (2..=usize::MAX, true),
            "ping" | "unsubscribe" | "punsubscribe" | "quit" => (1..=usize::MAX, true),
            "hello" | "info" => (1..=usize::MAX, false),
            "auth" | "client" | "sentinel" => (2..=usize::MAX, false),
            "role" => (1..=1, false),
            // Close the connection if the request looks like HTTP. A web page can make a browser send commands in the body of an HTTP
            // request.
            "post" | "host:" => return Ok(After::Close),
            "publish" => (3..=3, false),
            _ => return Err(errors::unknown_command(argv)),
        };
        if !words.contains(&argv.len()) {
            return Err(errors::wrong_arity(&name));
        }
        if !self.may_ask && !matches!(&name[..], "auth" | "hello" | "quit") {
            return Err(errors::NO_AUTH);
        }
        let only_listens = self.is_subscriber() && out.protocol() == Protocol::Resp2;
        if only_listens && !is_among_messages {
            return Err(errors::not_among_messages(&name));
        }
        match &name[..] {
            "ping" if argv.len() > 2 => return Err(errors::wrong_arity(&name)),
            "ping" => ping(argv.get(1).copied(), only_listens, out),
            "subscribe" | "psubscribe" => self.subscribe(&name, &argv[1..], out)?,
            "unsubscribe" | "punsubscribe" => self.unsubscribe(&name, &argv[1..], out),
            "auth" => self.auth(node, &argv[1..], out)?,
            "hello" => self.hello(node, Args::new(argv, 1), out)?,
            "client" => self.client(argv, out)?,
            "info" => out.verbatim(b"txt", self.info(node, facts, &argv[1..])),
            "role" => role(node, out),
            "sentinel" => return self.sentinel(node, argv, out),
            "quit" => {
                out.ok();
                return Ok(After::Close);
            }
            _ => {
                return Err(CommandError::new(
                    "ERR A sentinel takes no messages from clients",
                ));
            }
        }
        Ok(After::GoOn)
    }

    fn sentinel(
        &self,
        node: &Node,
        argv: &[&[u8]],
        out: &mut Writer,
    ) -> Result<After, CommandError> {
        let mut rows = SENTINEL.subcommands.iter();
        let row = rows.find(|row| argv[1].eq_ignore_ascii_case(row.name.as_bytes()));
        let row = row.ok_or_else(|| errors::unknown_subcommand("SENTINEL", argv[1]))?;
        if usize::try_from(row.arity) != Ok(argv.len()) {
            return Err(errors::wrong_arity(&format!("sentinel|{}", row.name)));
        }
        match row.name {
            "help" => {
                out.array(HELP.len());
                HELP.iter().for_each(|line| out.simple(line));
            }
            "failover" if !self.has_given_password => {
                return Err(CommandError::new(
                    "NOPERM Without cluster-sentinel-password, this port only answers questions. Send SENTINEL FAILOVER to a data port",
                ));
            }
            "failover" => match answers::fail_over(node, argv[2])? {
                None => out.ok(),
                Some(reply) => return Ok(After::Wait(Box::pin(reply))),
            },
            _ => {
                let entrance = self.entrance;
                let name = argv.get(2).copied().unwrap_or_default();
                Asker { node, entrance }.answer(argv[1], name, out)?;
            }
        }
        Ok(After::GoOn)
    }

    fn auth(&mut self, node: &Node, words: &[&[u8]], out: &mut Writer) -> Done {
        match *words {
            [_] if password(node).is_empty() => return Err(NO_PASSWORD),
            [given] => self.log_in(node, b"default", given)?,
            [user, given] => self.log_in(node, user, given)?,
            _ => return Err(errors::SYNTAX),
        }
        out.ok();
        Ok(())
    }

    fn log_in(&mut self, node: &Node, user: &[u8], given: &[u8]) -> Done {
        let password = password(node);
        let is_right = PasswordHash::of(given).is(&PasswordHash::of(password.as_bytes()));
        let (kind, user, outcome) = match user {
            b"default" if is_right || password.is_empty() => (Kind::Login, user, "ok"),
            b"default" => (Kind::Refused, user, "wrong_password"),
            _ => (Kind::Refused, &b""[..], "unknown_user"),
        };
        audit::record(&audit::Entry {
            kind,
            user,
            address: &self.address,
            action: "sentinel_auth",
            outcome,
            target: b"",
        });
        if kind == Kind::Refused {
            return Err(WRONG_PASSWORD);
        }
        (self.may_ask, self.has_given_password) = (true, !password.is_empty());
        Ok(())
    }

    fn hello(&mut self, node: &Node, mut args: Args<'_>, out: &mut Writer) -> Done {
        let protocol = args.peek().map(|_| read_protocol(&mut args)).transpose()?;
        let mut name = None;
        while let Some(option) = args.peek() {
            if args.len() > 2 && args.accept("AUTH") {
                self.log_in(node, args.word()?, args.word()?)?;
            } else if args.len() > 1 && args.accept("SETNAME") {
                name = Some(check_name(args.word()?)?);
            } else {
                return Err(connection::unknown_hello_option(option));
            }
        }
        if !self.may_ask {
            return Err(connection::hello_needs_login(&node.config.load()));
        }
        if let Some(name) = name {
            name.clone_into(&mut self.name);
        }
        out.set_protocol(protocol.unwrap_or(out.protocol()));
        let product = node.config.load().product();
        out.map(6);
        for text in ["server", product.name, "version", product.version, "proto"] {
            out.bulk(text);
        }
        out.integer(if out.protocol() == Protocol::Resp3 {
            3
        } else {
            2
        });
        out.bulk("id");
        out.unsigned(self.id);
        for text in ["mode", "sentinel", "modules"] {
            out.bulk(text);
        }
        out.array(0);
        Ok(())
    }

    fn client(&mut self, argv: &[&[u8]], out: &mut Writer) -> Done {
        match (&argv[1].to_ascii_lowercase()[..], &argv[2..]) {
            (b"id", []) => out.unsigned(self.id),
            (b"getname", []) => out.bulk_or_null(Some(&self.name).filter(|it| !it.is_empty())),
            (b"setname", [name]) => {
                check_name(name)?.clone_into(&mut self.name);
                out.ok();
            }
            // Reply OK to these subcommands without doing anything. Client libraries send them on each connection, and they have no meaning
            // on a port that has no keys and does not list its clients.
            (b"setinfo", [_, _])
            | (b"tracking" | b"capa", [_, ..])
            | (b"no-evict" | b"no-touch", [_]) => out.ok(),
            _ => return Err(errors::subcommand_syntax("CLIENT", argv[1])),
        }
        Ok(())
    }

    fn info(&self, node: &Node, facts: &PortFacts, sections: &[&[u8]]) -> String {
        let is_named = |name: &str| {
            sections
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name.as_bytes()))
        };
        let wants_all =
            sections.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);
        let (config, mut texts) = (node.config.load(), Vec::new());
        if wants_all || is_named("server") {
            let (dialect, uptime_s) = (node.dialect(), node.process.started.elapsed().as_secs());
            let mode = match config.process.extended_redis_compatibility {
                true => "redis_mode",
                false => dialect.mode_in_info,
            };
            texts.push(format!(
                "# Server\r\nredis_version:{}\r\neagledb_version:{}\r\n{mode}:sentinel\r\nprocess_id:{}\r\nrun_id:{}\r\n\
                 tcp_port:{}\r\nuptime_in_seconds:{uptime_s}\r\nuptime_in_days:{}\r\n",
                dialect.redis_version,
                env!("CARGO_PKG_VERSION"),
                std::process::id(),
                facts.run_id,
                node.config.load().sentinel.cluster_sentinel_port,
                uptime_s / 86_400,
            ));
        }
        if wants_all || is_named("clients") {
            let (count, max) = (facts.clients, config.clients.maxclients);
            texts.push(format!(
                "# Clients\r\nconnected_clients:{count}\r\nmaxclients:{max}\r\n"
            ));
        }
        if wants_all || is_named("sentinel") {
            texts.push(self.sentinel_section(node));
        }
        texts.join("\r\n")
    }

    fn sentinel_section(&self, node: &Node) -> String {
        let service = Service::of(node).ok();
        let mut text = format!(
            "# Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\nsentinel_running_scripts:0\r\n\
             sentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n",
            usize::from(service.is_some())
        );
        if let Some(service) = service {
            let (host, port) = service.address(service.primary, self.entrance);
            let status = match service.is_down(service.primary) {
                true if service.has_failed() => "odown",
                true => "sdown",
                false => "ok",
            };
            let _ = write!(
                text,
                "master0:name={},status={status},address={host}:{port},slaves={},sentinels={}\r\n",
                service.name,
                service.replicas().count(),
                service.sentinels(node).len() + 1
            );
        }
        text
    }

    fn subscriptions(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Returns the client's subscribed patterns if `command` is PSUBSCRIBE or PUNSUBSCRIBE, and otherwise its subscribed channels.
    fn topics(&mut self, command: &str) -> &mut BTreeSet<Vec<u8>> {
        match command.starts_with('p') {
            true => &mut self.patterns,
            false => &mut self.channels,
        }
    }

    fn subscribe(&mut self, command: &str, names: &[&[u8]], out: &mut Writer) -> Done {
        if self.subscriptions() + names.len() > SUBSCRIPTIONS_MAX {
            return Err(CommandError::owned(format!(
                "ERR A client of a sentinel may have {SUBSCRIPTIONS_MAX} subscriptions"
            )));
        }
        for name in names {
            self.topics(command).insert(name.to_vec());
            self.confirm(command, Some(name), out);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, command: &str, names: &[&[u8]], out: &mut Writer) {
        let names: Vec<Vec<u8>> = match names {
            [] => self.topics(command).iter().cloned().collect(),
            _ => names.iter().map(|name| name.to_vec()).collect(),
        };
        if names.is_empty() {
            self.confirm(command, None, out);
        }
        for name in names {
            self.topics(command).remove(&name);
            self.confirm(command, Some(&name), out);
        }
    }

    fn confirm(&self, command: &str, name: Option<&[u8]>, out: &mut Writer) {
        out.push(3);
        out.bulk(command);
        out.bulk_or_null(name);
        out.unsigned(self.subscriptions() as u64);
    }

    /// Writes a message for each subscription that matches the event.
    pub fn tell(&self, event: &SentinelEvent, out: &mut Writer) {
        let (channel, text) = (event.channel.as_bytes(), (event.text_for)(self.entrance));
        let mut push = |head: &[&[u8]]| {
            out.push(head.len() + 2);
            head.iter().for_each(|word| out.bulk(word));
            out.bulk(channel);
            out.bulk(&text);
        };
        if self.channels.contains(channel) {
            push(&[b"message"]);
        }
        for pattern in &self.patterns {
            if glob::matches(pattern, channel, Case::Sensitive) {
                push(&[b"pmessage", pattern]);
            }
        }
    }
}

fn password(node: &Node) -> Secret {
    let config = node.config.load();
    config.sentinel.cluster_sentinel_password.clone()
}

fn ping(text: Option<&[u8]>, only_listens: bool, out: &mut Writer) {
    if only_listens {
        out.array(2);
        out.bulk("pong");
    }
    match text {
        None if !only_listens => out.simple("PONG"),
        _ => out.bulk(text.unwrap_or_default()),
    }
}

fn role(node: &Node, out: &mut Writer) {
    let service = Service::of(node).ok();
    out.array(2);
    out.bulk("sentinel");
    out.array(usize::from(service.is_some()));
    service.inspect(|service| out.bulk(&service.name));
}
