//! The work of the [observers](Observer) before and after a command.

use super::monitor::{Shown, shown};
use crate::command::request::Request;
use crate::command::request::args::Args;
use crate::command::request::context::Context;
use crate::command::request::spec::{Flags, Traits};
use crate::session::{Cost, Observer};
use eagle_core::resp::Mark;
use eagle_core::store::key_slot;
use smallvec::SmallVec;

impl Context<'_> {
    /// `is_again`: the command has begun before, with fewer locks.
    #[inline(never)]
    pub(in crate::command) fn observe_start(&mut self, request: &Request<'_>, is_again: bool) {
        let monitors = &self.node.clients.monitors;
        if monitors.any() && shown(request.entry) == Shown::Before && !is_again {
            self.show(request.argv);
        }
        if monitors.is_on(Observer::Replacements) {
            self.note_types(request);
        }
    }

    /// The command has taken `nanos`, and its reply starts at `reply_at`. The view had `dirty` changes before it.
    #[inline(never)]
    pub(in crate::command) fn observe_end(
        &mut self,
        request: &Request<'_>,
        nanos: u64,
        reply_at: Mark,
        dirty: u64,
    ) {
        let monitors = &self.node.clients.monitors;
        if monitors.any() && shown(request.entry) == Shown::After {
            self.show(request.argv);
        }
        if monitors.is_on(Observer::Audit) {
            self.audit(request, reply_at);
        }
        if monitors.is_on(Observer::Modifications)
            && request.entry.has(Flags::WRITE)
            && self.view.dirty() != dirty
        {
            self.note_modified(request);
        }
        // A script counts as a whole, for its declared keys. The commands of a transaction count one by one.
        if monitors.is_on(Observer::HotKeys)
            && !self.session.in_script
            && !request.is(Traits::RUNS_QUEUE)
        {
            let keys = request.keys().map(|key| (key_slot(key.name), key.name));
            let keys: SmallVec<(u16, &[u8]), 4> = keys.collect();
            if !keys.is_empty() {
                let bytes = (Args::new(request.argv, 0).request_bytes()
                    + self.out.since(reply_at).len()) as u64;
                monitors.count_hot_keys(&keys, Cost { nanos, bytes }, self.now_ms);
            }
        }
    }
}
