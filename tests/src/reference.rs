//! A redis-server 7.0.15 to compare with, for tests. Where it is not installed, these tests are skipped.

use crate::{Client, Launch, Reply, Server, binary, skip};

/// A reference server. Dropping it stops the server.
pub struct Reference {
    client: Client,
    server: Server,
}

impl Reference {
    /// Starts redis-server, if version 7.0.15 is installed.
    pub fn start() -> Option<Reference> {
        Reference::start_with_file("")
    }

    /// Starts redis-server with `text` as its `redis.conf`.
    pub fn start_with_file(text: &str) -> Option<Reference> {
        if !binary::has_redis_server() {
            skip("no redis-server 7.0.15 is installed to compare with");
            return None;
        }
        let server = Launch::redis_with_defaults()
            .config_file(text)
            .option("enable-protected-configs", "yes")
            .start();
        Some(Reference {
            client: server.client(),
            server,
        })
    }

    /// Sends a request and waits for its reply.
    #[track_caller]
    pub fn call(&mut self, words: &[&str]) -> Reply {
        self.client.call(words)
    }

    /// The server's working directory, which contains its `redis.conf`, as the server itself names it.
    pub fn dir(&self) -> String {
        let path = self.server.dir().canonicalize().expect("it exists");
        path.display().to_string()
    }

    /// The server's client port.
    pub fn port(&self) -> u16 {
        self.server.port()
    }
}
