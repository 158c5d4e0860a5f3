//! The request of a client whose commands are forwarded (`cluster-routing proxy`): its row says which way it takes.

use super::dispatch::Dispatch;
use super::execute::run_or_send;
use super::forward;
use crate::command::request::context::Flow;
use crate::command::request::forwarding::{Forwarding, Gather};
use crate::command::request::spec::Flags;
use crate::command::run::routing::{WAIT, shares_libraries};

impl Dispatch<'_, '_> {
    /// Runs one command, here or at other nodes.
    #[inline(never)]
    pub fn proxy(&mut self) -> Flow {
        match forward::is_tracked(self.session) {
            true => self.track(Self::by_row),
            false => self.by_row(),
        }
    }

    fn by_row(&mut self) -> Flow {
        let request = self.request;
        // `None`: this request takes the loop, like that of any other client.
        let taken = match request.entry.command.forwarding() {
            Forwarding::Owner | Forwarding::Script | Forwarding::Wait(_) => self.pass_on(),
            Forwarding::Split { words, merge } => {
                self.pass_on().or_else(|| self.split(words, merge).map(Ok))
            }
            Forwarding::Whole(gather) | Forwarding::Tally(gather) => self.whole(gather),
            Forwarding::Library
                if shares_libraries(self.session, &self.cluster().topology(), request) =>
            {
                self.whole(Gather::First)
            }
            Forwarding::Listen => self.listen(),
            Forwarding::Events { are_patterns } => self.subscribe_to_events(are_patterns).map(Ok),
            Forwarding::Confirm => self.confirm().map(Ok),
            Forwarding::Kill => self.kill().map(Ok),
            // Whether these go elsewhere is decided under the lock.
            Forwarding::Errand
            | Forwarding::Transaction
            | Forwarding::Redirect
            | Forwarding::Unlisten
            | Forwarding::Library
            | Forwarding::Anywhere
            | Forwarding::Here => None,
        };
        let flow = match taken {
            Some(Ok(flow)) => flow,
            Some(Err(error)) => self.refuse(&error),
            // Clients that get the message must find everything the publisher wrote before. Its earlier writes may still
            // be under way to other nodes.
            None if request.has(Flags::PUBSUB.with(Flags::MAY_REPLICATE))
                && self.session.order.under_way() > 0 =>
            {
                WAIT
            }
            None => run_or_send(self.batch, self.session, self.out, request),
        };
        match flow {
            Flow::Blocked(blocked) => Flow::Blocked(Box::new(self.follow(*blocked))),
            flow => flow,
        }
    }
}
