//! The options that name a server, for the commands of backups, archives and standbys.

use crate::address::Address;
use clap::Args;

#[derive(Args)]
pub struct Seed {
    /// The host of the server, or of any node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: String,
    /// The port of that server.
    #[arg(long, short, default_value_t = 6379)]
    port: u16,
}

impl Seed {
    pub fn address(&self) -> Address {
        Address::new(&self.host, self.port)
    }
}
