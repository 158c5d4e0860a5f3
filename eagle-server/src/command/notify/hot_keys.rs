//! Samples of the keys that requests use, for the status page.

use crate::command::request::Request;
use crate::node::Node;
use crate::session::{SAMPLED_ONE_IN, Session};
use eagle_metrics::tap::KeyName;
use rand::seq::IteratorRandom;

/// Records a random key of some requests. Call it only while the node's tap is open.
#[inline(never)]
pub(in crate::command) fn sample(node: &Node, session: &Session, request: &Request<'_>) {
    if !session.origin.is_client()
        || !node.stats.tap.pass()
        || !rand::random_ratio(1, SAMPLED_ONE_IN)
    {
        return;
    }
    let is_known = session.authenticated || node.clients.acl.default_user().is_open();
    if is_known && let Some(key) = request.keys().choose(&mut rand::rng()) {
        node.stats.tap.add(KeyName::new(session.db, key.name));
    }
}
