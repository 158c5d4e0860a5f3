//! The model of a shard's primary. Its data are the names of all its writes.

use eagle_base::propagation::request;
use eagle_cluster::marks::{Claim, Mark};

#[derive(Clone, Default)]
pub(super) struct Shard {
    pub name: String,
    pub node: String,
    pub claim: Claim,
    /// Its replication IDs with their ends, the present one first.
    pub histories: Vec<(String, u64)>,
    pub stream: Vec<u8>,
    pub data: String,
    pub clock_ms: u64,
    /// The lengths of the stream and of the data before each request.
    before: Vec<(usize, usize)>,
    /// The last marks in the stream.
    marked: Option<(u64, Claim)>,
}

impl Shard {
    pub fn head(&self) -> u64 {
        self.stream.len() as u64
    }

    fn next_request(&mut self) -> &mut Vec<u8> {
        self.before.push((self.stream.len(), self.data.len()));
        &mut self.stream
    }

    pub fn repeat_marks(&mut self) {
        self.marked = None;
    }

    /// Adds the marks that are due.
    pub fn mark(&mut self) {
        let (ms, claim) = self
            .marked
            .replace((self.clock_ms, self.claim.clone()))
            .unzip();
        if ms != Some(self.clock_ms) {
            Mark::Time(self.clock_ms).write(self.next_request());
        }
        if claim.as_ref() != Some(&self.claim) {
            Mark::Claim(Box::new(self.claim.clone())).write(self.next_request());
        }
    }

    pub fn write(&mut self, name: &str) {
        self.mark();
        request(self.next_request(), &[name.as_bytes()]);
        self.data += name;
    }

    /// Goes on under a new replication ID, without so many of the last requests.
    pub fn restart(&mut self, id: String, lost: usize) {
        let kept = self.before.len().saturating_sub(lost);
        if let Some((stream, data)) = self.before.drain(kept..).next() {
            self.stream.truncate(stream);
            self.data.truncate(data);
        }
        let head = self.head();
        // IDs that began in the lost part were never known here.
        while self.histories.get(1).is_some_and(|(_, end)| *end > head) {
            self.histories.remove(0);
        }
        if let Some((_, end)) = self.histories.first_mut() {
            *end = head;
        }
        self.histories.insert(0, (id, u64::MAX));
        self.repeat_marks();
    }
}
