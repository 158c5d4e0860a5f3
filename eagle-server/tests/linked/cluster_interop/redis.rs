//! Real `redis-server` processes in cluster mode, stopped when dropped.

use eagledb_tests::port::BUS_OFFSET;
use eagledb_tests::{Launch, Server, binary};
use rustix::process::Signal;

pub struct Redis(Server);

impl Redis {
    /// Starts some servers; `None` if the program is not installed.
    pub fn start_all(count: usize, node_timeout_ms: u32) -> Option<Vec<Self>> {
        if !binary::has_redis_server() {
            return None;
        }
        let launch = Launch::redis()
            .cluster_node(node_timeout_ms)
            .option("loglevel", "debug")
            .option("repl-diskless-sync-delay", "0");
        Some((0..count).map(|_| Self(launch.clone().start())).collect())
    }

    /// Starts the server again with another `nodes.conf`.
    pub fn restart_with(&mut self, nodes_conf: &str) {
        self.0.kill9();
        std::fs::write(self.0.dir().join("nodes.conf"), nodes_conf).unwrap();
        self.0.start();
    }

    /// Runs a command by `redis-cli`; the reply as raw text, without the last line end.
    pub fn run(&self, args: &[&str]) -> String {
        self.0.cli(args).text.trim_end().to_owned()
    }

    /// Kills the server.
    pub fn kill(&self) {
        self.0.signal(Signal::KILL);
    }

    pub fn port(&self) -> u16 {
        self.0.port()
    }

    pub fn bus_port(&self) -> u16 {
        self.port() + BUS_OFFSET
    }
}
