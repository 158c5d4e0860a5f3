//! The process: working directory, logs, signals, threads and operating system settings.

use crate::config::dialect::Dialect;
use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, OneOf, OneOfFirst, TEXT, Text, YesNo, choices, int};
use crate::config::special::{Directory, OomScores, ShutdownWords, SignalShutdown};

choices! {
    /// The least severe message that is logged.
    pub enum LogLevel {
        Debug = "debug",
        Verbose = "verbose",
        Notice = "notice",
        Warning = "warning",
        Nothing = "nothing",
    }
}

choices! {
    /// The form of a log line.
    pub enum LogFormat {
        Legacy = "legacy",
        Logfmt = "logfmt",
        Json = "json",
    }
}

choices! {
    /// The form of the time in a log line.
    pub enum LogTime {
        Legacy = "legacy",
        Iso8601 = "iso8601",
        /// Since the Unix epoch.
        Milliseconds = "milliseconds",
    }
}

choices! {
    /// The service manager to notify when the server is ready.
    pub enum Supervision {
        Upstart = "upstart",
        Systemd = "systemd",
        /// The one that the environment variables name.
        Auto = "auto",
        None = "no",
    }
}

choices! {
    /// Facility of syslog messages.
    pub enum SyslogFacility {
        User = "user",
        Local0 = "local0",
        Local1 = "local1",
        Local2 = "local2",
        Local3 = "local3",
        Local4 = "local4",
        Local5 = "local5",
        Local6 = "local6",
        Local7 = "local7",
    }
}

impl SyslogFacility {
    /// The facility's number in syslog.
    pub fn code(self) -> u8 {
        const LOCAL0: u8 = 16;
        match self {
            SyslogFacility::User => 1,
            SyslogFacility::Local0 => LOCAL0,
            SyslogFacility::Local1 => LOCAL0 + 1,
            SyslogFacility::Local2 => LOCAL0 + 2,
            SyslogFacility::Local3 => LOCAL0 + 3,
            SyslogFacility::Local4 => LOCAL0 + 4,
            SyslogFacility::Local5 => LOCAL0 + 5,
            SyslogFacility::Local6 => LOCAL0 + 6,
            SyslogFacility::Local7 => LOCAL0 + 7,
        }
    }
}

choices! {
    /// How `oom-score-adj-values` are applied.
    pub enum OomScoreAdjust {
        Off = "no",
        /// The same as `relative`.
        On = "yes",
        /// Added to the score the process started with.
        Relative = "relative",
        Absolute = "absolute",
    }
}

choices! {
    /// How clients are assigned to worker threads.
    pub enum Assignment {
        /// One thread serves all while it keeps up; others join when there is more work.
        OnDemand = "on-demand",
        /// Connections go to the threads in turn, and stay there.
        Fixed = "fixed",
    }
}

topic! {
    /// The process and its surroundings.
    Process at process;

    /// Working directory, absolute: where the pool, snapshots and logs with relative names live.
    dir: String = ".".to_owned(), "dir", Directory, PROTECTED, DENY_LOADING;
    /// Number of databases; a cluster node uses `cluster-databases`. Only the first 128 can be used.
    databases: u32 = 16, "databases", int(1, INT_MAX), IMMUTABLE;
    /// The most threads that serve clients; 0 means one per core.
    worker_threads: u32 = 0, "worker-threads", int(0, 1024), IMMUTABLE, OWN;
    /// How clients are assigned to the worker threads.
    worker_assignment: Assignment = Assignment::OnDemand, "worker-assignment", OneOf, IMMUTABLE, OWN;
    /// The processors that the server runs on, such as `0-3,8` or `0-7:2`; empty means any.
    server_cpulist: String = String::new(), "server_cpulist", TEXT, IMMUTABLE;
    /// The processors for background threads; empty means those of `server_cpulist`.
    bio_cpulist: String = String::new(), "bio_cpulist", TEXT, IMMUTABLE;
    /// Like `bio_cpulist`, for rewriting the append-only file.
    aof_rewrite_cpulist: String = String::new(), "aof_rewrite_cpulist", TEXT, IMMUTABLE;
    /// Like `bio_cpulist`, for writing snapshots to a file or to replicas.
    bgsave_cpulist: String = String::new(), "bgsave_cpulist", TEXT, IMMUTABLE;
    /// The locale, such as `en_US.UTF-8`, in whose order SORT ALPHA and scripts compare strings. If it is empty, they compare bytes,
    /// whatever `LANG` is.
    locale_collate: String = String::new(), "locale-collate", TEXT, LATER;
    /// The server to imitate where the versions of Redis and Valkey differ.
    dialect: Dialect = Dialect::Redis70, "dialect", OneOf, IMMUTABLE, OWN;
    /// In Valkey's dialect, use Redis's name where clients may look for it.
    extended_redis_compatibility: bool = false, "extended-redis-compatibility", YesNo, LATER;
    /// Where this server runs. INFO and HELLO show it, for clients that prefer a near replica.
    availability_zone: String = String::new(), "availability-zone", TEXT, LATER;
    /// Detach from the terminal.
    daemonize: bool = false, "daemonize", YesNo, IMMUTABLE;
    /// The service manager to report to.
    supervised: Supervision = Supervision::None, "supervised", OneOf, IMMUTABLE;
    /// File that holds the process id while the server runs; empty means none unless daemonized.
    pidfile: String = String::new(), "pidfile", TEXT, IMMUTABLE;
    /// The least severe message that is logged.
    loglevel: LogLevel = LogLevel::Notice, "loglevel", OneOfFirst(4);
    /// File to log to; empty means standard output.
    logfile: String = String::new(), "logfile", TEXT, IMMUTABLE;
    /// The form of a log line.
    log_format: LogFormat = LogFormat::Legacy, "log-format", OneOf, LATER;
    /// The form of the time in a log line.
    log_timestamp_format: LogTime = LogTime::Legacy, "log-timestamp-format", OneOf, LATER;
    /// Keep keys, values and names of users out of the log.
    hide_user_data_from_log: bool = false, "hide-user-data-from-log", YesNo, LATER;
    /// Log to syslog as well.
    syslog_enabled: bool = false, "syslog-enabled", YesNo, IMMUTABLE;
    /// Program name in syslog messages.
    syslog_ident: String = "redis".to_owned(), "syslog-ident", TEXT, IMMUTABLE;
    /// Facility of syslog messages.
    syslog_facility: SyslogFacility = SyslogFacility::Local0, "syslog-facility", OneOf, IMMUTABLE;
    /// Print the banner even when the log is no terminal.
    always_show_logo: bool = false, "always-show-logo", YesNo, IMMUTABLE, INERT;
    /// Change the process title.
    set_proc_title: bool = true, "set-proc-title", YesNo, IMMUTABLE;
    /// Template of the process title.
    proc_title_template: String = "{title} {listen-addr} {server-mode}".to_owned(),
        "proc-title-template", Text { check: check_title_template };
    /// In Redis, logs a report when the process is ended by a fault. Stored but not used.
    crash_log_enabled: bool = true, "crash-log-enabled", YesNo, INERT;
    /// Adjust the kernel's out-of-memory score.
    oom_score_adj: OomScoreAdjust = OomScoreAdjust::Off, "oom-score-adj", OneOf;
    /// Scores as primary, as replica and of background children.
    oom_score_adj_values: [i32; 3] = [0, 200, 800], "oom-score-adj-values", OomScores;
    /// In Redis, keeps transparent huge pages off the process's private memory. Stored but not used.
    disable_thp: bool = true, "disable-thp", YesNo, IMMUTABLE, INERT;
    /// Runs of the periodic work per second, 1 to 500; other values are clamped to this range.
    hz: u32 = 10, "hz", int(0, INT_MAX);
    /// In Redis, runs the periodic work more often when there are many clients. Stored but not used.
    dynamic_hz: bool = true, "dynamic-hz", YesNo, INERT;
    /// Milliseconds after which a script may be killed and other clients are answered BUSY; 0 never.
    busy_reply_threshold: u64 = 5000, "busy-reply-threshold" | "lua-time-limit", int(0, LONG_MAX);
    /// Seconds SHUTDOWN waits for replicas to catch up.
    shutdown_timeout: u32 = 10, "shutdown-timeout", int(0, INT_MAX);
    /// What SIGINT does.
    shutdown_on_sigint: SignalShutdown = SignalShutdown::default(), "shutdown-on-sigint", ShutdownWords;
    /// What SIGTERM does.
    shutdown_on_sigterm: SignalShutdown = SignalShutdown::default(), "shutdown-on-sigterm", ShutdownWords;
    /// Names of start-up warnings not to print.
    ignore_warnings: String = String::new(), "ignore-warnings", TEXT, INERT;
}

/// Variables a process title template may contain.
pub const TITLE_VARIABLES: [&str; 7] = [
    "title",
    "listen-addr",
    "server-mode",
    "port",
    "tls-port",
    "unixsocket",
    "config-file",
];

fn check_title_template(template: &str) -> Result<(), &'static str> {
    const INVALID: &str = "template format is invalid or contains unknown variables";
    let mut rest = template;
    while let Some((_, tail)) = rest.split_once('{') {
        let (variable, tail) = tail.split_once('}').ok_or(INVALID)?;
        if !TITLE_VARIABLES.contains(&variable) {
            return Err(INVALID);
        }
        rest = tail;
    }
    // An empty template would give an empty title.
    if template.is_empty() {
        Err(INVALID)
    } else {
        Ok(())
    }
}
