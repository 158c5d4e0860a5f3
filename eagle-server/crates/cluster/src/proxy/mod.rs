//! Forwarding requests to other nodes (`cluster-routing proxy`), over shared, pipelined connections. Replies are
//! passed back unparsed.
//!
//! ```text
//!   command::route::forward -- submit --> Pool -- by address, settings, number --> Lane == socket ==> node
//!                ^                          ^                                       |
//!                |                          +---- MOVED, ASK: to another lane ------+
//!                +------------- oneshot: the reply's bytes, or an error ------------+
//! ```
//!
//! To this module, requests are only bytes. `command::route::forward` decides which commands are forwarded, and where
//! to.
//!
//! # Order
//!
//! A client's requests to the same slot must take effect in the order in which it sent them. A `Lane` is one
//! connection, where requests and replies keep their order, and all requests of a client to one node take the same
//! lane. So nothing can overtake as long as the slot's owner does not change. Two things can break that:
//!
//! - the next request takes another lane, because of a new topology, another protocol version or another database;
//! - a request is sent on to a second node (MOVED, ASK) or repeated (TRYAGAIN).
//!
//! [`Order`] counts the client's unanswered requests. In both cases it makes the client wait until all of them are
//! answered. Requests that were already behind a redirected one get the same redirection from the same node, and are
//! sent on in the order in which the replies arrive. TRYAGAIN may hit one request and not the next, so a write is
//! repeated only if its client has sent no later request, and a read only if its client has sent no later write.
//!
//! When a connection breaks, requests that were lost are answered with an error before anything else is sent. Writes
//! among them may still be on their way; a fence (`fence.rs`) makes sure that they do not run behind later requests.
//!
//! # Connections of one client
//!
//! Requests that may block for long, and those that make a node keep state for the connection (WATCH), use a
//! [`Link`], a connection for one client alone. A link is used only when no request of its client is pending on a
//! lane, and the client sends nothing else until the link has replied.
//!
//! # TLS
//!
//! With `tls-cluster`, these connections go to the other node's TLS port. Its redirections then name TLS ports too.
//!
//! # Hops
//!
//! At most one. On each such connection, an EagleDB node is sent `CLIENT ROUTING NODE`, so it replies with
//! redirections and never forwards. Redis does not know the command; its error is ignored.

mod connect;
mod dialect;
mod feed;
mod fence;
#[cfg(test)]
mod fence_tests;
mod forwarded_request;
mod lane;
#[cfg(test)]
mod lane_tests;
mod link;
mod order;
mod pool;
mod redirection;
mod relay;
#[cfg(test)]
mod relay_tests;

pub use crate::outbound::Login;
pub use dialect::Dialect;
pub use forwarded_request::{
    Answered, EXEC_ABORTED, Fate, ForwardedRequest, NamedScript, encode, encode_transaction,
    failure, is_outage,
};
pub use link::{Link, LinkError, encode_unblock};
pub use order::{Order, Ticket};
pub use pool::{Peer, Pool, ProxyShared};
pub use redirection::{Redirection, refuses_script};
pub use relay::{Address, Channel, Held, Host, Owner, Relay, Subject};
