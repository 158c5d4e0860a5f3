//! The slots of a script's calls: whether they are at this node, and locking those that the script has not declared.

use super::lock::names_patterns;
use super::script::{ScriptHost, told, told_error};
use super::{late_slots, nested, redirect, routing, script_time};
use crate::command::request::Request;
use crate::command::request::context::Again;
use crate::command::request::errors::CommandError;
use crate::command::request::namespace as names;
use crate::command::request::spec::{Categories, Flags, Scope};
use crate::command::service::moves;
use eagle_cluster::Cluster;
use eagle_cluster::route::{DOWN, DOWN_READ_ONLY, Route};
use eagle_script::Refusal;
use std::sync::Arc;

impl ScriptHost<'_, '_> {
    /// Locks the slots of a call, if the script may use them at this node.
    pub(super) fn reach(&mut self, call: &Request<'_>) -> Result<(), Refusal> {
        if call
            .only_key()
            .is_some_and(|key| self.is_served(key.slot()))
        {
            self.lock(call)?;
        } else {
            self.route(call)?;
            let could_look = self.covers_routed(call);
            self.lock(call)?;
            // A key that the script did not declare may be missing in a slot that is being moved.
            if !could_look {
                self.route(call)?;
            }
        }
        self.stay(call)
    }

    /// Whether the slot is locked, owned by this node and not migrating, so that a call needs no routing.
    fn is_served(&self, slot: u16) -> bool {
        let is_settled = |cluster: &Arc<Cluster>| self.cx.thread.topology(cluster).is_settled(slot);
        self.cx.view.covers(slot) && self.cx.node.cluster.as_ref().is_none_or(is_settled)
    }

    /// In a cluster: whether the keys are here.
    pub(super) fn route(&mut self, call: &Request<'_>) -> Result<(), Refusal> {
        let Some(cluster) = &self.cx.node.cluster else {
            return Ok(());
        };
        let topology = self.cx.thread.topology(cluster);
        if routing::covers_all(&self.cx.config, self.cx.session, &topology, call.entry) {
            return told("Script attempted to run a command that is about the keys of all nodes");
        }
        let is_own = |slot| topology.is_mine(slot) && topology.migrating_to(slot).is_none();
        match redirect::decide_call(&topology, self.cx, call, self.db) {
            Route::Here => {}
            // The bus runs beside the script, which must not end by half because another node has failed meanwhile.
            Route::Refused(DOWN | DOWN_READ_ONLY)
                if self.was_up && call.routed().all(|word| is_own(word.slot)) => {}
            Route::Moved(slot, _) | Route::Ask(slot, _) if self.may_leave() => {
                self.cx.again = Some(Again::AtOwnerOf(slot));
                return Err(Refusal::Stop);
            }
            _ if nested::topology_version(self.cx.node)
                != nested::state(self.cx).topology_version =>
            {
                return self.give_up(
                    Again::AfterMove,
                    "ERR The cluster has changed during the script",
                );
            }
            Route::Refused(DOWN_READ_ONLY) => {
                return told(
                    "Script attempted to execute a write command while the cluster is down and readonly",
                );
            }
            Route::Refused(DOWN) => {
                return told("Script attempted to execute a command while the cluster is down");
            }
            _ => return told(self.cx.config.dialect().script_key_is_elsewhere),
        }
        Ok(())
    }

    /// Whether the script may restart at another node: it declares no keys, and its client is in proxy mode. The script
    /// then behaves the same whichever node receives it.
    pub(super) fn may_leave(&self) -> bool {
        !self.cx.session.in_exec
            && routing::is_on(&self.cx.config, self.cx.session)
            && !self.request.has_keys()
    }

    /// In a cluster: fails if the call's slot is not the script's, unless the script may use several slots.
    fn stay(&mut self, call: &Request<'_>) -> Result<(), Refusal> {
        if self.cx.node.cluster.is_none() || self.cross_slot {
            return Ok(());
        }
        match call.first_slot() {
            Some(slot) if *self.slot.get_or_insert(slot) != slot => {
                told("Script attempted to access keys that do not hash to the same slot")
            }
            _ => {
                self.cx.session.script_slot.set(self.slot);
                Ok(())
            }
        }
    }

    /// Whether all slots of the call are locked, so that routing could check which of its keys are here.
    fn covers_routed(&self, call: &Request<'_>) -> bool {
        self.cx.node.cluster.is_none() || call.routed().all(|word| self.cx.view.covers(word.slot))
    }

    /// Locks what the command needs besides what is locked already.
    fn lock(&mut self, call: &Request<'_>) -> Result<(), Refusal> {
        let entry = call.entry;
        let keyless_read = entry.has(Flags::READONLY)
            && !entry.command.family.has(Categories::CONNECTION)
            && !call.has_keys();
        let names_patterns = entry.command.scope == Scope::Patterns
            && self.cx.session.namespace().is_none()
            && names_patterns(call.argv);
        let needs_all = entry.command.scope == Scope::All
            || names_patterns
            || keyless_read
            || entry.has(Flags::LOOKS_ANYWHERE)
            || entry.has(Flags::TOUCHES_ARBITRARY_KEYS);
        if self.script.has_variables
            && entry.command.name == "time"
            && self.cx.node.storage.late_functions.has(&self.script.name)
        {
            self.acquire(None)?;
        } else if let Some(home) = names::locked(self.cx.session.namespace(), entry) {
            self.extend(Some(home))?;
        } else if needs_all {
            self.extend(None)?;
        } else if let Some(key) = call.only_key() {
            self.extend(Some(key.slot()))?;
        } else {
            for slot in call.slots() {
                self.extend(Some(slot))?;
            }
        }
        let again = match moves::paused_slot(self.cx.node, call) {
            None => return Ok(()),
            Some(_) if self.cx.session.in_exec => Again::AfterMove,
            Some(slot) => Again::AtOwnerOf(slot),
        };
        let error = "ERR A key that the script did not declare is changing its node";
        self.give_up(again, error)
    }

    fn give_up(&mut self, again: Again, error: &'static str) -> Result<(), Refusal> {
        let error = self.cx.repeat_or_abort(again, error);
        self.refuse(&error)
    }

    fn refuse(&self, error: &CommandError) -> Result<(), Refusal> {
        match self.cx.is_abandoned() {
            true => Err(Refusal::Stop),
            false => told_error(error),
        }
    }

    /// Locks a slot that the script uses, or all slots if it is `None`.
    fn extend(&mut self, slot: Option<u16>) -> Result<(), Refusal> {
        nested::state(self.cx).used_slots.add(slot);
        if slot.is_some_and(|slot| self.cx.view.covers(slot)) {
            return Ok(());
        }
        self.acquire(slot)?;
        let may_run_again = !self.script.has_variables && self.cx.session.may_repeat_request();
        if may_run_again || !script_time::is_overtaken(self.cx, slot) {
            return Ok(());
        }
        if self.script.has_variables {
            self.cx.node.storage.late_functions.add(&self.script.name);
        }
        let error = self.cx.abort(CommandError::new(
            "ERR A script with a later TIME may have used a key that this script did not declare",
        ));
        self.refuse(&error)
    }

    fn acquire(&mut self, slot: Option<u16>) -> Result<(), Refusal> {
        if late_slots::extend(self.cx, slot, self.script.has_variables) {
            return Ok(());
        }
        let error = "ERR Another client holds a key that the script did not declare";
        self.give_up(Again::WithAll, error)
    }
}
