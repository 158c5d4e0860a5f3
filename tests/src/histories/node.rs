//! One server, and what it must have.

use super::folder::{Contents, Stamp, Trust, snapshot_stamp};
use super::world::PATIENCE;
use crate::{Launch, Server, Shape, Writer, wait_until};

/// Unanswered commands of the client that writes.
pub(super) const WINDOW: usize = 16;

/// Save points that are never reached, so the only snapshot without a command is the one before the server ends.
pub(super) const SAVE_AT_THE_END: &str = "3600 100000000";

/// The data of a new history.
pub(super) fn new_data(seed: u64) -> Writer {
    let mut data = Writer::new("w", Shape::Transactions, seed);
    data.remember();
    data
}

/// A server and what it must have.
pub(super) struct Node {
    pub server: Server,
    pub contents: Contents,
    /// Tells whether there is another snapshot file than the one in `contents`.
    pub snapshot_stamp: Stamp,
    /// The node whose stream it follows.
    pub follows: Option<usize>,
}

impl Node {
    /// A server that has not been started, in an empty folder.
    pub fn new(launch: Launch, contents: Contents) -> Node {
        Node {
            server: launch.settle(),
            contents,
            snapshot_stamp: None,
            follows: None,
        }
    }

    /// A running server without append-only files.
    pub fn alone(launch: Launch, seed: u64) -> Node {
        let launch = launch.option("save", SAVE_AT_THE_END);
        let mut node = Node::new(launch, Contents::new(new_data(seed), false));
        node.server.start();
        node
    }

    /// Writes at least so many commands.
    pub fn write(&mut self, commands: u64) {
        let enough = self.contents.pool.acknowledged + commands;
        let mut client = self.server.client();
        let data = &mut self.contents.pool;
        data.run_until(&mut client, WINDOW, |told| told >= enough)
            .expect("the server answers");
    }

    /// Starts the process. With the number of a `branch`, it also checks that the server has what its folder must have;
    /// if that is older than the pool, a history with that number begins. `false` if it refuses to start, and may.
    pub fn start(&mut self, branch: Option<u64>) -> bool {
        self.server.spawn();
        if let Err(status) = self.server.wait_ready_or_end() {
            let log = self.server.log_since_start();
            let may_refuse = self.contents.trust != Trust::Sure && log.contains("pool");
            assert!(may_refuse, "a server refuses to start: {status}\n{log}");
            return false;
        }
        if let Some(branch) = branch {
            self.contents.settle(&self.server, branch);
        }
        self.contents.trust = Trust::Sure;
        true
    }

    /// If the server has append-only files, waits until they contain all its data. That takes a while after a full synchronisation, because
    /// the files are then written again.
    pub fn wait_logged(&self) {
        if !self.contents.is_logged {
            return;
        }
        let mut client = self.server.client();
        wait_until("the append-only files", PATIENCE, || {
            let info = client.call(&["INFO", "persistence"]).text();
            let is_idle = |field: &str| info.contains(&format!("{field}:0\r\n"));
            [
                "aof_rewrite_scheduled",
                "aof_rewrite_in_progress",
                "aof_buffer_length",
            ]
            .into_iter()
            .all(is_idle)
        });
    }

    /// Notes that the snapshot file has these data.
    pub fn has_saved(&mut self, data: Writer) {
        self.contents.snapshot = Some(data);
        self.snapshot_stamp = snapshot_stamp(self.server.dir());
    }
}
