//! DEBUG RESTART: the program starts again in the same process, with which test suites keep track of their servers.

use crate::command::request::args::parse_integer;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::service::sharing;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// All slots are locked, so no write is half done. The pool keeps the data, as it does after kill -9.
pub(super) fn restart(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let failed = |why: &dyn std::fmt::Display| {
        CommandError::owned(format!("ERR failed to restart the server: {why}"))
    };
    let delay_ms = words.get(1).map_or(Ok(0), |word| parse_integer(word))?;
    let Some(file) = &cx.node.process.config_file else {
        return Err(failed(&"it has no configuration file"));
    };
    // The file then also has the options of the command line, with absolute paths.
    sharing::rewrite(cx.node, file, false, false).map_err(|error| failed(&error))?;
    let program = std::env::current_exe().map_err(|error| failed(&error))?;
    if let Some(cluster) = &cx.node.cluster {
        cluster.keep_changes();
    }
    std::thread::sleep(Duration::from_millis(delay_ms.max(0).unsigned_abs()));
    tracing::warn!("Restarting for DEBUG RESTART");
    Err(failed(&Command::new(program).arg(file).exec()))
}
