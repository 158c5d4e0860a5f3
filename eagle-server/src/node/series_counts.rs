//! How many requests of pipelines have taken the short way through the server.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Clients share the counts by their IDs, so two threads seldom write to one cache line.
const STRIPES: usize = 32;

#[derive(Default)]
pub(crate) struct SeriesCounts([Stripe; STRIPES]);

#[derive(Default)]
#[repr(align(64))]
struct Stripe {
    requests: AtomicU64,
    joined: AtomicU64,
}

impl SeriesCounts {
    /// Counts the `requests` that have followed the first one of a series. Of these, `joined` have shared an earlier one's commit.
    #[inline]
    pub(crate) fn add(&self, client_id: u64, requests: u64, joined: u64) {
        let stripe = &self.0[client_id as usize % STRIPES];
        for (sum, count) in [(&stripe.requests, requests), (&stripe.joined, joined)] {
            if count > 0 {
                sum.fetch_add(count, Relaxed);
            }
        }
    }

    pub(crate) fn requests(&self) -> u64 {
        self.0
            .iter()
            .map(|stripe| stripe.requests.load(Relaxed))
            .sum()
    }

    pub(crate) fn joined(&self) -> u64 {
        self.0
            .iter()
            .map(|stripe| stripe.joined.load(Relaxed))
            .sum()
    }
}
