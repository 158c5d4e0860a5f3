//! Continuous archives, and standby servers that follow one.

use crate::config::directive::topic;
use crate::config::kind::YesNo;

topic! {
    /// The two ends of an archive.
    Archive at archive;

    /// Keep the backlog, and mark the time in it, for `eagledb archive`.
    archive_mode: bool = false, "archive-mode", YesNo, OWN;
    /// Refuse writes, and let `eagledb standby` replace and update all data.
    standby_mode: bool = false, "standby-mode", YesNo, OWN;
}
