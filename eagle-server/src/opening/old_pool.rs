//! Cleans up after a pool replacement that was not completed, at startup or after a node has stopped.

use eagle_persist::old_pool::OldPool;
use std::path::Path;

/// Ends a replacement that a crash has interrupted.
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
