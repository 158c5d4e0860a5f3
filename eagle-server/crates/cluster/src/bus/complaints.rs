//! Warnings about links that fail. A link is tried again ten times a second, so each warning is logged once a minute.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// The most different warnings in that time.
const COMPLAINTS_MAX: usize = 64;

/// The warnings of the last minute.
#[derive(Default)]
pub(super) struct Complaints(Mutex<HashMap<String, Instant>>);

impl Complaints {
    pub fn warn(&self, text: String) {
        if self.is_news(&text, Instant::now()) {
            tracing::warn!("{text}");
        }
    }

    fn is_news(&self, text: &str, now: Instant) -> bool {
        let mut said = self.0.lock();
        said.retain(|_, at| now.duration_since(*at) < REPEAT_AFTER);
        let is_news = said.len() < COMPLAINTS_MAX && !said.contains_key(text);
        if is_news {
            said.insert(text.to_owned(), now);
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_repeated_after_a_minute_and_their_number_is_bounded() {
        let (complaints, now) = (Complaints::default(), Instant::now());
        let is_news = |number: &usize| complaints.is_news(&(number / 2).to_string(), now);
        assert_eq!((0..1000).filter(is_news).count(), COMPLAINTS_MAX);
        assert!(complaints.is_news("0", now + REPEAT_AFTER));
    }
}
