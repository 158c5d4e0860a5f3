//! A new client of the TLS port, from its first byte to its login.

use crate::audit::Kind;
use crate::command;
use crate::net::connection::state::Connection;
use crate::net::workers::reactor::Reactor;
use crate::session::{Alert, ClientInfo};
use eagle_base::clock::unix_ms;
use eagle_base::config::Config;
use eagle_tls::{Accepted, LiveTls, Records, accept_client};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use tokio::net::TcpStream;

impl Connection {
    /// Performs the TLS handshake, and authenticates the client if its certificate names a user. `None` if the
    /// connection must be closed.
    pub(in crate::net) async fn shake_hands(
        &mut self,
        socket: &mut TcpStream,
        reactor: &Reactor,
    ) -> Option<Arc<Records>> {
        let (node, info) = (self.thread.node.clone(), self.session.info.clone());
        let killed = poll_fn(|cx| match info.poll_alert(cx) {
            Poll::Ready(Alert::Killed) => Poll::Ready(()),
            _ => Poll::Pending,
        });
        let accepted = tokio::select! {
            () = killed => return None,
            accepted = accept(&node.process.tls, &info, socket, reactor) => accepted?,
        };
        // The default user may have got a password meanwhile.
        self.session.log_out(node.clients.acl.default_user());
        self.log_in_by_certificate(&accepted, &node.config.load());
        self.tls = Some(Arc::new(accepted.records));
        self.tls.clone()
    }

    /// As in Valkey, a client whose certificate names no enabled user stays the default user.
    fn log_in_by_certificate(&mut self, accepted: &Accepted, config: &Config) {
        let node = &self.thread.node;
        let names = accepted.names(config.tls.tls_auth_clients_user);
        let mut users = names
            .iter()
            .filter_map(|name| node.clients.acl.find(name.as_bytes()));
        if let Some(user) = users.find(|user| user.user().is_enabled()) {
            self.session.log_in(user.clone());
            self.session.audit(Kind::Login, "certificate", "ok");
            // As in AUTH: a concurrent deletion of the user may have looked for its clients before this login.
            self.session.closing |= user.is_gone();
        } else if let Some(name) = names.first() {
            node.process.tls.tally.unknown_users.add_one();
            command::note_unknown_certificate(node, &self.session.info, name.as_bytes(), unix_ms());
        }
    }
}

/// Performs the handshake and counts it. Logs the reason if it fails.
async fn accept(
    tls: &LiveTls,
    client: &ClientInfo,
    socket: &mut TcpStream,
    reactor: &Reactor,
) -> Option<Accepted> {
    let acceptor = tls.client_acceptor()?;
    let (first, later) = (&reactor.new_handshakes, &reactor.answered_handshakes);
    match accept_client(&acceptor, socket, first, later).await {
        Ok(accepted) => accepted.inspect(|accepted| match accepted.is_resumed {
            true => tls.tally.resumed_handshakes.add_one(),
            false => tls.tally.full_handshakes.add_one(),
        }),
        Err(error) => {
            tls.tally.failed_handshakes.add_one();
            let (addr, laddr) = (&client.addr, &client.laddr);
            tls.tally.log(format_args!(
                "Error accepting a client connection: {error} (addr={addr} laddr={laddr})"
            ));
            None
        }
    }
}
