//! The blocking client, as administrative commands use it.

use super::waiting;
pub use eagle_cluster::outbound::BlockingClient as Client;
use eagle_cluster::outbound::Dial;
use eagle_core::resp::Writer;
use eagle_tls::BlockingStream;
use std::io;
use std::net::TcpStream;
use std::time::Duration;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

pub fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    Dial::new(host, port, None, CONNECT_TIME_MAX).socket()
}

/// A client whose waits end at Ctrl-C.
pub fn over(stream: BlockingStream) -> io::Result<Client> {
    Client::over(stream, waiting::is_interrupted)
}

pub fn append_request(out: &mut Writer, words: &[impl AsRef<[u8]>]) {
    out.array(words.len());
    words.iter().for_each(|word| out.bulk(word));
}
