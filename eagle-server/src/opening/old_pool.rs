//! What a start, or a node that has ended, does about a pool whose replacement was not completed.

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
