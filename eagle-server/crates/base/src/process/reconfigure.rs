//! Actions on CONFIG SET, for directives whose new value is not simply read next time.

use crate::config::{Change, Config, Live, Reject};
use crate::log;
use crate::process::oom_score::OomScore;
use crate::process::proc_title::ProcTitle;

/// The directives that [`set_log`] passes on.
const OF_LOG: &[&str] = &[
    "loglevel",
    "log-format",
    "log-timestamp-format",
    "hide-user-data-from-log",
];

/// Tells the log what to print, and how.
pub fn set_log(config: &Config) {
    let process = &config.process;
    log::set_level(process.loglevel as u8);
    log::set_formats(process.log_format as u8, process.log_timestamp_format as u8);
    log::hide_user_data(process.hide_user_data_from_log);
}

/// Makes the server act on changes of its configuration.
pub fn follow(config: &Live) {
    config.on_apply(OF_LOG, |change| {
        set_log(change.new);
        Ok(())
    });
    config.on_apply(&["dir"], |change| {
        std::env::set_current_dir(&change.new.process.dir)
            .map_err(|error| crate::config::special::os_error_text(&error).into())
    });
    config.on_apply(&["maxclients"], raise_descriptor_limit);
    let oom_score = OomScore::default();
    if let Err(error) = oom_score.apply(&config.load(), false) {
        tracing::warn!("Unable to set oom_score_adj: {error}");
    }
    config.on_apply(&["oom-score-adj", "oom-score-adj-values"], move |change| {
        oom_score.apply(change.new, false).map_err(|error| {
            tracing::warn!("Unable to write oom_score_adj: {error}");
            "Failed to set current oom_score_adj. Check server logs.".into()
        })
    });
}

/// Directives that the process title may show.
const TITLED: &[&str] = &["proc-title-template", "bind", "port", "tls-port"];

/// Sets the process title, now and after each change.
pub fn show_title(config: &Live, title: ProcTitle) {
    title.apply(&config.load());
    config.on_apply(TITLED, move |change| {
        title.apply(change.new);
        Ok(())
    });
}

/// The number of threads that serve clients.
pub fn worker_count(config: &Config) -> usize {
    match config.process.worker_threads {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        count => count as usize,
    }
}

/// File descriptors that the server needs besides those of its clients.
pub fn own_descriptors(config: &Config) -> u64 {
    const OF_SERVER: u64 = 32;
    // A worker thread keeps seven descriptors open, and sometimes opens files too.
    const OF_WORKER: u64 = 10;
    OF_SERVER + OF_WORKER * worker_count(config) as u64
}

/// Raises the limit of open files to allow `more` besides `maxclients`. Returns whether the system allows that.
pub fn allow_more_descriptors(config: &Config, more: u64) -> bool {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let wanted = u64::from(config.clients.maxclients) + own_descriptors(config) + more;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|allowed| allowed >= wanted) {
        return true;
    }
    // All that the system allows: so threads that do this at once agree, and `maxclients` can still grow.
    let possible = limit.maximum.unwrap_or(wanted);
    limit.current = Some(possible);
    possible >= wanted && setrlimit(Resource::Nofile, limit).is_ok()
}

/// Raises the limit of open files to allow `maxclients`, or refuses the change.
fn raise_descriptor_limit(change: &mut Change<'_>) -> Result<(), Reject> {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let own = own_descriptors(change.new);
    let wanted = u64::from(change.new.clients.maxclients) + own;
    let mut limit = getrlimit(Resource::Nofile);
    let allowed = limit.current.unwrap_or(u64::MAX);
    if allowed >= wanted {
        return Ok(());
    }
    limit.current = Some(wanted);
    if limit.maximum.is_none_or(|maximum| maximum >= wanted)
        && setrlimit(Resource::Nofile, limit).is_ok()
    {
        return Ok(());
    }
    let possible = limit
        .maximum
        .unwrap_or(allowed)
        .max(allowed)
        .saturating_sub(own);
    Err(format!(
        "The operating system is not able to handle the specified number of clients, try with {possible}"
    )
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Caller;

    #[test]
    fn maxclients_beyond_the_system_is_refused_with_what_is_possible() {
        let live = Live::new(Config::default());
        follow(&live);
        let error = live.set_many(&[(b"maxclients", b"4294967295")], Caller::default());
        let text = error.unwrap_err().to_string();
        assert!(
            text.contains("is not able to handle the specified number of clients, try with "),
            "{text}"
        );
        assert_eq!(live.load().clients.maxclients, 10_000);
    }
}
