//! A node without sockets, started as the server starts it, and a client to run commands on it.

use crate::command::{self, Batch, Flow, append_log, run};
use crate::node::process::Process;
use crate::node::{Node, Thread};
use crate::opening;
use crate::session::{ClientInfo, Session};
use eagle_acl::Acl;
use eagle_base::clock::unix_ms;
use eagle_base::config::topic::Fsync;
use eagle_base::config::{Caller, Config, Live};
use eagle_core::resp::{Protocol, Reply, ReplyLimits, Writer};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

/// Starts a node with `appendonly yes` in `dir`. Without a `pool` file its keyspace is in memory.
pub fn start(dir: &Path, pool: Option<&Path>, fsync: Fsync) -> Result<Arc<Node>, String> {
    let mut config = Config::started_in(&dir.display().to_string());
    config.pool.pool_path = pool.map_or(String::new(), |pool| pool.display().to_string());
    config.pool.pool_size = 64 << 20;
    config.pool.pool_log_size = 64 << 10;
    config.replication.repl_backlog_size = 64 << 10;
    config.persistence.appendonly = true;
    config.persistence.appendfsync = fsync;
    config.persistence.save.clear();
    let config = Live::new(config);
    let opened = opening::open(&config, None)?;
    let node = Arc::new(Node::new(
        config,
        Process::new(None, Instant::now(), Arc::default(), command::SOURCES),
        Arc::new(Acl::new(command::acl_catalogue())),
        Arc::new(opened.keyspace),
        None,
        (opened.report, opened.took),
    ));
    append_log::watch(&node);
    node.follow_ring();
    let started = match opened.source {
        Some(source) => source.load_into(&node),
        None => Ok(()),
    };
    let started = started.and_then(|()| append_log::start(&node));
    started.inspect_err(|_| node.files.append_log.stop())?;
    Ok(node)
}

/// CONFIG SET.
pub fn set(node: &Node, name: &str, value: &str) {
    let pairs = [(name.as_bytes(), value.as_bytes())];
    if node.config.set_many(&pairs, Caller::default()).is_err() {
        panic!("{name} {value}");
    }
}

/// Waits until `holds` returns true, running the periodic work of the append-only file meanwhile.
pub fn wait(node: &Arc<Node>, what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "waited for {what}");
        append_log::follow(node);
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// A client without a connection.
pub struct Client {
    thread: Rc<Thread>,
    session: Session,
    out: Writer,
}

impl Client {
    pub fn new(node: &Arc<Node>) -> Client {
        let (id, nobody) = (node.clients.registry.next_id(), String::new);
        let info = ClientInfo::new(id, nobody(), nobody(), None, -1, unix_ms());
        let mut session = Session::new(Arc::new(info), node.clients.acl.default_user());
        session.authenticated = true;
        Client {
            thread: Rc::new(Thread::new(node.clone())),
            session,
            out: Writer::new(Protocol::Resp2),
        }
    }

    pub fn call(&mut self, argv: &[&[u8]]) -> Reply {
        let guard = self.thread.node.keyspace.pin();
        let mut batch = Batch::new(&self.thread, &guard);
        while let Flow::Paused(hold) = run(&mut batch, &mut self.session, &mut self.out, argv, None)
        {
            std::thread::sleep(Duration::from_millis(hold.wait_ms.min(1)));
            batch.renew();
        }
        drop(batch);
        self.thread.end_turn();
        let reply = Reply::parse(self.out.as_bytes(), &ReplyLimits::default());
        let (reply, _) = reply.expect("a reply").expect("all of it");
        self.out.clear();
        reply
    }
}
