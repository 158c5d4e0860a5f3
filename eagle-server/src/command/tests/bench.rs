//! A node without sockets, a client of it, and the sample values of a type.

use crate::command::request::types::DataType;
use crate::command::service::saving;
use crate::command::{self, Batch, Flow, run};
use crate::node::process::Process;
use crate::node::{Node, Thread};
use crate::session::Origin;
use crate::session::{ClientInfo, Session};
use eagle_acl::Acl;
use eagle_base::clock::unix_ms;
use eagle_base::config::topic::{Permission, PoolLog};
use eagle_base::config::{Config, Live};
use eagle_base::propagation::{filler, parse_request};
use eagle_core::resp::{Protocol, Reply, ReplyLimits, Writer};
use eagle_core::store::{Keyspace, PoolOptions};
use eagle_persist::encoder::Spelling;
use eagle_persist::load::{self, LoadError};
use eagle_persist::snapshot::{self, Form, Parts};
use eagle_rdb::{Format, LeftOut};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The expiry that keys get, in the year 2100.
const EXPIRY_MS: &str = "4102444800000";

/// A large value has this many elements of about this length.
const LARGE_ELEMENTS: usize = 1000;
const FILLER_BYTES: usize = 400;

/// The requests that build one value at the key `k`.
pub struct Sample {
    /// For messages.
    pub name: String,
    pub requests: Vec<String>,
}

impl Sample {
    pub fn small(of: &DataType) -> impl Iterator<Item = Sample> {
        of.samples.small.iter().map(|requests| Sample {
            name: format!("{:?} {requests:?}", of.id),
            requests: requests.iter().map(|line| (*line).to_owned()).collect(),
        })
    }

    /// A large value. Its key expires.
    pub fn large(of: &DataType) -> Sample {
        let filler = "x".repeat(FILLER_BYTES);
        let grow = (0..LARGE_ELEMENTS).map(|number| (of.samples.grow)(number, &filler));
        Sample {
            name: format!("large {:?}", of.id),
            requests: grow.chain([format!("PEXPIREAT k {EXPIRY_MS}")]).collect(),
        }
    }

    pub fn all(of: &DataType) -> impl Iterator<Item = Sample> {
        Sample::small(of).chain([Sample::large(of)])
    }
}

/// A client with a node of its own.
pub struct Server {
    pub node: Arc<Node>,
    thread: Rc<Thread>,
    session: Session,
    /// Runs the commands that reply later.
    runtime: tokio::runtime::Runtime,
}

impl Server {
    pub fn start() -> Server {
        command::register_types();
        let mut config = Config::started_in("/");
        config.security.enable_debug_command = Permission::Everybody;
        config.pool.pool_log = PoolLog::Yes;
        config.pool.pool_log_size = 1 << 20;
        config.replication.repl_backlog_size = 1 << 20;
        // Compression has tests of its own, and is slow in an unoptimised build.
        config.persistence.rdbcompression = false;
        let (keyspace, report) = Keyspace::open(&PoolOptions::in_memory(256 << 20)).unwrap();
        let node = Arc::new(Node::new(
            Live::new(config),
            Process::new(None, Instant::now(), Arc::default(), command::SOURCES),
            Arc::new(Acl::new(command::acl_catalogue())),
            Arc::new(keyspace),
            None,
            (report, Duration::ZERO),
        ));
        node.follow_ring();
        Server::client_of(node)
    }

    pub fn client_of(node: Arc<Node>) -> Server {
        let (id, nobody) = (node.clients.registry.next_id(), String::new);
        let info = ClientInfo::new(id, nobody(), nobody(), None, -1, unix_ms());
        let mut session = Session::new(Arc::new(info), node.clients.acl.default_user());
        session.authenticated = true;
        Server {
            thread: Rc::new(Thread::new(node.clone())),
            node,
            session,
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap(),
        }
    }

    /// Runs a request, and returns its first reply.
    pub fn call(&mut self, argv: &[&[u8]]) -> Reply {
        let mut out = Writer::new(Protocol::Resp2);
        let guard = self.node.keyspace.pin();
        let mut batch = Batch::new(&self.thread, &guard);
        let flow = loop {
            match run(&mut batch, &mut self.session, &mut out, argv, None) {
                Flow::Paused(_) => batch.renew(),
                flow => break flow,
            }
        };
        drop(batch);
        drop(guard);
        if let Flow::Later(reply) = flow {
            out.raw(&self.runtime.block_on(reply));
        }
        self.thread.end_turn();
        let reply = Reply::parse(out.as_bytes(), &ReplyLimits::default());
        reply.expect("a valid reply").expect("a whole reply").0
    }

    /// Runs a request whose words are separated by spaces.
    pub fn ask(&mut self, line: &str) -> Reply {
        self.call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Like [`Server::call`], for a request that must succeed.
    pub fn must(&mut self, argv: &[&[u8]]) -> Reply {
        let reply = self.call(argv);
        let name = argv[0].escape_ascii();
        assert!(error_of(&reply).is_none(), "{name}: {:?}", error_of(&reply));
        reply
    }

    /// Like [`Server::ask`], for a request that must succeed.
    pub fn run(&mut self, line: &str) -> Reply {
        self.must(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Runs requests in the form of the replication stream. All must succeed.
    pub fn replay(&mut self, bytes: &[u8]) {
        for argv in requests(bytes) {
            // Clients may not send the stored bytes of a sketch.
            if argv[0].ends_with(b".PIECE") {
                self.session.origin = Origin::Primary;
            }
            self.must(&argv);
            self.session.origin = Origin::Client;
        }
    }

    /// Replaces the value at `k`.
    pub fn build(&mut self, sample: &Sample) {
        self.run("DEL k");
        for line in &sample.requests {
            self.run(line);
        }
    }

    /// All that is compared of the value at `k`: its digest, its expiry, and the replies to the reads of its type.
    pub fn state(&mut self, of: &DataType) -> Vec<Reply> {
        let common = [self.run("DEBUG DIGEST-VALUE k"), self.run("PEXPIRETIME k")];
        let reads = of.samples.reads.iter().map(|line| self.ask(line));
        common.into_iter().chain(reads).collect()
    }

    pub fn has_key(&mut self) -> bool {
        self.run("EXISTS k") == Reply::Integer(1)
    }

    pub fn dump(&mut self) -> Vec<u8> {
        bytes_of(&self.run("DUMP k")).to_vec()
    }

    /// The bytes of a snapshot file, and the record of the keys that it lacks.
    pub fn save(&self, spelling: Spelling, format: Format) -> (Vec<u8>, LeftOut) {
        let form = Form {
            spelling,
            format,
            ..saving::form(&self.node, &self.node.config.load(), Parts::ALL)
        };
        let (dir, keyspace) = (tempfile::tempdir().unwrap(), &self.node.keyspace);
        let saved = snapshot::stream_in(
            dir.path(),
            keyspace,
            &form,
            &Arc::default(),
            Vec::new(),
            |_| Ok(Vec::new()),
            |_| Ok(None),
        );
        saved.unwrap()
    }

    /// Loads a snapshot file. Its keys replace existing ones.
    pub fn load(&self, file: &[u8]) -> Result<(), LoadError> {
        let (node, bytes) = (&self.node, file.len() as u64);
        let options = load::Options {
            replaces: true,
            ..saving::load_options(&node.config.load())
        };
        let guard = node.files.loading.begin(bytes, u64::MAX, 0);
        load::load_from(&node.keyspace, file, bytes, &options, &guard, || Ok(())).map(drop)
    }

    /// The replication stream of the requests that `write` runs.
    pub fn stream_of(&mut self, write: impl FnOnce(&mut Server)) -> Vec<u8> {
        let keyspace = self.node.keyspace.clone();
        let mut reader = keyspace.ring_rescued_reader(1 << 30).expect("a log ring");
        write(self);
        let mut stream = vec![0; (keyspace.ring_head() - reader.position()) as usize];
        let mut done = 0;
        while done < stream.len() {
            done += reader
                .read(&mut stream[done..])
                .expect("no part of the stream is lost");
        }
        stream
    }

    /// Takes the messages that were published to this client.
    pub fn messages(&mut self) -> Vec<String> {
        let messages = self.session.info.outbox.take().into_iter();
        messages
            .map(|message| String::from_utf8_lossy(&message).into_owned())
            .collect()
    }
}

/// The words of each request in `bytes`. Padding between requests is skipped.
pub fn requests(mut bytes: &[u8]) -> Vec<Vec<&[u8]>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        bytes = &bytes[filler::padding(bytes).0..];
        let (argv, len) = parse_request(bytes).expect("a whole request");
        all.push(argv);
        bytes = &bytes[len..];
    }
    all
}

pub fn error_of(reply: &Reply) -> Option<String> {
    match reply {
        Reply::Error(text) => Some(String::from_utf8_lossy(text).into_owned()),
        _ => None,
    }
}

/// Whether the reply is an error that begins with `code`.
pub fn is_error(reply: &Reply, code: &str) -> bool {
    error_of(reply).is_some_and(|text| text.starts_with(code))
}

pub fn bytes_of(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Simple(bytes) | Reply::Bulk(bytes) => bytes,
        other => panic!("not a string: {other:?}"),
    }
}

pub fn items_of(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::Array(items) => items,
        other => panic!("not an array: {other:?}"),
    }
}

/// The strings of an array reply.
pub fn texts_of(reply: &Reply) -> Vec<String> {
    let text = |item| String::from_utf8_lossy(bytes_of(item)).into_owned();
    items_of(reply).iter().map(text).collect()
}
