//! The process's limit of open files, and its PID file.

use eagle_base::config::{Config, Live};
use eagle_base::process::reconfigure::own_descriptors;

/// Raises the limit of open files for `maxclients` and the server's own needs. If the system does not allow enough,
/// lowers `maxclients`: a client without a file descriptor would wait forever.
pub(super) fn raise_descriptor_limit(config: &Live) -> Result<(), String> {
    let settings = config.snapshot();
    let own = own_descriptors(&settings);
    let wanted = u64::from(settings.clients.maxclients) + own;
    let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    // Connections to other nodes and for metrics grow with nodes, threads and namespaces, and must not use up those of clients.
    let all = rustix::process::Rlimit {
        current: limit.maximum,
        ..limit
    };
    if rustix::process::setrlimit(rustix::process::Resource::Nofile, all).is_ok() {
        limit = all;
    }
    let allowed = limit.current.unwrap_or(u64::MAX);
    if allowed >= wanted {
        return Ok(());
    }
    let possible = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    limit.current = Some(possible);
    let raised = rustix::process::setrlimit(rustix::process::Resource::Nofile, limit);
    let allowed = if raised.is_ok() { possible } else { allowed };
    if allowed >= wanted {
        return Ok(());
    }
    let clients = allowed.saturating_sub(own) as u32;
    if clients == 0 {
        return Err(format!(
            "Your current 'ulimit -n' of {allowed} is not enough for the server to start. Please increase your open \
             file limit to at least {wanted}. Exiting."
        ));
    }
    config.update(|config| config.clients.maxclients = clients);
    tracing::warn!(
        "Current maximum open files is {allowed}. maxclients has been reduced to {clients} to compensate for low \
         ulimit. If you need higher maxclients increase 'ulimit -n'."
    );
    Ok(())
}

pub(super) fn write_pidfile(settings: &Config) {
    let path = pidfile(settings);
    if !path.is_empty() && std::fs::write(path, format!("{}\n", std::process::id())).is_err() {
        tracing::warn!("Failed to write PID file: {path}");
    }
}

pub(super) fn remove_pidfile(settings: &Config) {
    let path = pidfile(settings);
    if !path.is_empty() {
        let _ = std::fs::remove_file(path);
    }
}

fn pidfile(settings: &Config) -> &str {
    let process = &settings.process;
    if process.pidfile.is_empty() && process.daemonize {
        "/var/run/redis.pid"
    } else {
        &process.pidfile
    }
}
