//! Cleans up after an incomplete replacement of the pool. This runs at startup, and after a node has stopped.

use eagle_persist::old_pool::OldPool;
use std::path::Path;

/// If a crash has interrupted the replacement of the pool `home`, either completes the replacement or puts the old pool back.
pub(super) fn settle(home: &Path) -> Result<(), String> {
    OldPool::find(home).as_ref().map_or(Ok(()), restore)
}

/// Puts the old pool back, unless the new one is complete.
pub fn restore(old: &OldPool) -> Result<(), String> {
    let restored = old.restore();
    match restored.map_err(|error| format!("Can't put the old pool back: {error}"))? {
        Some(aside) => tracing::warn!("The old pool was set aside as {}", aside.display()),
        None => tracing::warn!("The new pool was not completed, so the old one is back in place"),
    }
    Ok(())
}
