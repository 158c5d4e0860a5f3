//! Slow log, latency records and keyspace events.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, OneOf, YesNo, choices, int};
use crate::config::special::{EventClasses, EventLetters, Percentiles};

choices! {
    /// Whether the status page shows key names and command arguments.
    pub enum ShowKeys {
        /// Only to a visitor who could also connect to the server and query them.
        Auto = "auto",
        Yes = "yes",
        No = "no",
    }
}

topic! {
    /// Slow log, latency records and keyspace events.
    Monitoring at monitoring;

    /// Microseconds from which a command is slow; -1 logs none, 0 all.
    slowlog_log_slower_than: i64 = 10_000, "slowlog-log-slower-than", int(-1, LONG_MAX);
    /// Entries of the slow log.
    slowlog_max_len: u64 = 128, "slowlog-max-len", int(0, LONG_MAX);
    /// Bytes from which a request is logged as large; -1 logs none.
    commandlog_request_larger_than: i64 = -1, "commandlog-request-larger-than", int(-1, LONG_MAX), LATER;
    /// Entries of the log of large requests.
    commandlog_large_request_max_len: u64 = 128, "commandlog-large-request-max-len", int(0, LONG_MAX), LATER;
    /// Bytes from which a reply is logged as large; -1 logs none.
    commandlog_reply_larger_than: i64 = -1, "commandlog-reply-larger-than", int(-1, LONG_MAX), LATER;
    /// Entries of the log of large replies.
    commandlog_large_reply_max_len: u64 = 128, "commandlog-large-reply-max-len", int(0, LONG_MAX), LATER;
    /// Milliseconds from which an event is recorded by LATENCY; 0 records none.
    latency_monitor_threshold: u64 = 0, "latency-monitor-threshold", int(0, LONG_MAX);
    /// Keep a latency histogram per command.
    latency_tracking: bool = true, "latency-tracking", YesNo;
    /// Percentiles shown by INFO latencystats.
    latency_tracking_info_percentiles: Vec<f64> = vec![50.0, 99.0, 99.9],
        "latency-tracking-info-percentiles", Percentiles;
    /// Whether the status page on `metrics-port` shows key names and command arguments.
    metrics_show_keys: ShowKeys = ShowKeys::Auto, "metrics-show-keys", OneOf, OWN;
    /// Which keyspace events are published.
    notify_keyspace_events: EventClasses = EventClasses::default(), "notify-keyspace-events", EventLetters;
    /// Arguments of an entry of the slow log, including the note about the rest.
    slowlog_entry_max_argc: u32 = 32, "slowlog-entry-max-argc", int(2, INT_MAX), LATER;
    /// Bytes of an argument in the slow log.
    slowlog_entry_max_string_len: u64 = 128, "slowlog-entry-max-string-len", int(1, LONG_MAX), LATER;
}
