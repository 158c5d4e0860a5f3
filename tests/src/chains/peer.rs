//! A peer that shows any chain, as a client or as a primary, and trusts everybody.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use openssl::error::ErrorStack;
use openssl::ssl::{Ssl, SslContext, SslMethod, SslMode, SslVersion};
use openssl::x509::X509;

use super::Chain;
use crate::Client;
use crate::replicas::LONG;

/// The TLS side of such a peer.
#[derive(Debug)]
pub struct ChainPeer(SslContext);

impl ChainPeer {
    /// `newest` is the latest version of TLS that it offers.
    pub fn new(newest: SslVersion) -> ChainPeer {
        let mut context = SslContext::builder(SslMethod::tls()).expect("a context");
        context.set_max_proto_version(Some(newest)).expect("known");
        context.set_security_level(0);
        context.set_mode(SslMode::NO_AUTO_CHAIN);
        ChainPeer(context.build())
    }

    fn showing(&self, chain: &Chain) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.0)?;
        ssl.set_certificate(&chain.shown[0])?;
        ssl.set_private_key(&chain.key)?;
        for certificate in &chain.shown[1..] {
            ssl.add_chain_cert(certificate.clone())?;
        }
        Ok(ssl)
    }

    /// The user that a client with this chain is at the server on `port`. `None` if the client is refused.
    pub fn user_at(&self, port: u16, chain: &Chain) -> Option<String> {
        let ssl = self.showing(chain).expect(&chain.name);
        let mut stream = ssl.connect(connect(port)).ok()?;
        stream.write_all(b"ACL WHOAMI\r\n").ok()?;
        BufReader::new(stream).lines().map_while(Result::ok).nth(1)
    }

    /// The certificates that the server on `port` shows to a client.
    pub fn shown_at(&self, port: u16, chain: &Chain) -> Vec<X509> {
        let ssl = self.showing(chain).expect(&chain.name);
        let stream = ssl.connect(connect(port)).expect("a handshake");
        let shown = stream.ssl().peer_cert_chain().expect("a certificate");
        shown.iter().map(ToOwned::to_owned).collect()
    }

    /// Whether the server of `control` talks to a primary that shows this chain. It must have `tls-replication yes`.
    pub fn is_followed_by(&self, control: &mut Client, chain: &Chain) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port().to_string();
        control.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
        // The time limit of a socket holds for `accept` too.
        let limit = rustix::net::sockopt::Timeout::Recv;
        rustix::net::sockopt::set_socket_timeout(&listener, limit, Some(LONG)).expect("a socket");
        let (socket, _) = listener.accept().expect("the replica connects");
        let ssl = self.showing(chain).expect(&chain.name);
        let stream = ssl.accept(prepared(socket));
        let is_asked = stream.is_ok_and(|mut stream| stream.ssl_read(&mut [0]).is_ok());
        control.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
        is_asked
    }
}

fn connect(port: u16) -> TcpStream {
    prepared(TcpStream::connect(("127.0.0.1", port)).expect("the server listens"))
}

fn prepared(socket: TcpStream) -> TcpStream {
    socket.set_nodelay(true).expect("a socket");
    socket.set_read_timeout(Some(LONG)).expect("a socket");
    socket
}
