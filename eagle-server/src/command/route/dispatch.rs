//! A request in a cluster that may not run here. The other files of this folder add the ways in which it is sent or answered.

use crate::command::request::Request;
use crate::command::request::context::{Flow, reply_error};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::Traits;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::routing::dialect;
use crate::session::Session;
use eagle_cluster::Cluster;
use eagle_cluster::proxy::Dialect;
use eagle_core::resp::Writer;

pub(super) struct Dispatch<'a, 'b> {
    pub batch: &'a mut Batch<'b>,
    pub session: &'a mut Session,
    pub out: &'a mut Writer,
    pub request: &'a Request<'a>,
}

impl<'a, 'b> Dispatch<'a, 'b> {
    pub fn new(
        batch: &'a mut Batch<'b>,
        session: &'a mut Session,
        out: &'a mut Writer,
        request: &'a Request<'a>,
    ) -> Self {
        Dispatch {
            batch,
            session,
            out,
            request,
        }
    }

    pub fn cluster(&self) -> &'b Cluster {
        let cluster = self.batch.thread.node.cluster.as_deref();
        cluster.expect("only a cluster routes")
    }

    pub fn dialect(&self) -> Dialect {
        dialect(self.session, self.out.protocol())
    }

    /// Replies a redirection, or why the request runs nowhere.
    #[cold]
    pub fn refuse(&mut self, error: &CommandError) -> Flow {
        let (thread, entry) = (self.batch.thread, self.request.entry);
        if self.request.is(Traits::RUNS_QUEUE) {
            // Clients follow a redirection of EXEC only if it is not wrapped in EXECABORT.
            self.end_transaction();
            reply_error(thread, self.out, error);
        } else {
            refuse(self.batch, self.session, self.out, Some(entry), error);
        }
        Flow::Done
    }

    pub fn end_transaction(&mut self) {
        let node = &self.batch.thread.node;
        self.session
            .discard(&node.clients.watch, node.keyspace.watchers());
    }
}
