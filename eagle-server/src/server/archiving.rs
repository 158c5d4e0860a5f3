//! Applies `archive-mode` and `standby-mode`, at the start and after CONFIG SET.

use crate::command::blocking;
use crate::node::Node;
use crate::node::archiving::ArchiveReport;
use eagle_base::clock::unix_ms;
use eagle_base::config::Config;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) fn configure(node: &Arc<Node>) {
    if let Some(cluster) = &node.cluster {
        node.archiving().marks.share_with(cluster);
    }
    switch(node, &node.config.load(), false);
    let weak = Arc::downgrade(node);
    node.config
        .on_apply(&["archive-mode", "standby-mode"], move |change| {
            let (old, new) = (change.old, &*change.new);
            if let Some(node) = weak.upgrade().filter(|_| old.archive != new.archive) {
                let is_mid_stream = node.process.is_serving.load(Ordering::Acquire)
                    && !node.replication.following.is_replica();
                switch(&node, new, is_mid_stream);
            }
            Ok(())
        });
}

fn switch(node: &Node, settings: &Config, is_mid_stream: bool) {
    let (archiving, settings) = (node.archiving(), &settings.archive);
    archiving.marks.switch(settings.archive_mode, is_mid_stream);
    *archiving.report.lock() = ArchiveReport {
        switched_at_ms: unix_ms(),
        ..ArchiveReport::default()
    };
    if !settings.standby_mode {
        archiving.was_writable.store(true, Ordering::Release);
    } else if !node.is_standby() {
        archiving
            .was_writable
            .store(is_mid_stream, Ordering::Release);
    }
    let was_standby = (archiving.is_standby).swap(settings.standby_mode, Ordering::AcqRel);
    if was_standby != settings.standby_mode {
        archiving.is_reloading.store(false, Ordering::Relaxed);
        if settings.standby_mode {
            // A blocked pop would take an element that only the archive may take.
            blocking::disconnect_all(node);
        }
    }
}
