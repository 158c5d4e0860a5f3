//! The frames that wait to be written to one link. Any thread may add some, and the link's task writes them.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// Frames are joined for one system call up to this size.
const JOINED_BYTES_MAX: usize = 64 << 10;

/// An empty queue keeps room for this many frames.
const KEPT_FRAMES_MAX: usize = 64;

/// Bounded by `cluster-link-sendbuf-limit`, and by the state machine, which closes a link that does not answer.
#[derive(Default)]
pub(crate) struct SendQueue {
    frames: Mutex<VecDeque<Bytes>>,
    /// Includes the frames that are being written.
    bytes: AtomicU64,
    filled: Notify,
}

impl SendQueue {
    /// Adds a frame. Returns true if the caller must [wake](SendQueue::wake) the link's task.
    pub(super) fn push(&self, frame: Bytes) -> bool {
        self.bytes.fetch_add(frame.len() as u64, Relaxed);
        let mut frames = self.frames.lock();
        frames.push_back(frame);
        frames.len() == 1
    }

    pub(super) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Wakes the tasks of several links, which run in `runtime`. That wakes the runtime's thread once, and not once for each link.
    pub(crate) fn wake_all(queues: Vec<Arc<SendQueue>>, runtime: &Handle) {
        match &queues[..] {
            [] => {}
            [queue] => queue.wake(),
            _ => drop(runtime.spawn(async move { queues.iter().for_each(|queue| queue.wake()) })),
        }
    }

    /// Completes when there may be frames again, after [`SendQueue::take`] has found none.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Removes the next frames, and joins them. Call [`SendQueue::note_written`] when they are written.
    pub(super) fn take(&self) -> Option<Bytes> {
        let mut frames = self.frames.lock();
        let (mut count, mut bytes) = (1, frames.front()?.len());
        while let Some(next) = frames.get(count)
            && bytes + next.len() <= JOINED_BYTES_MAX
        {
            (count, bytes) = (count + 1, bytes + next.len());
        }
        let joined = match count {
            1 => frames.pop_front()?,
            _ => {
                let mut joined = BytesMut::with_capacity(bytes);
                joined.extend(frames.drain(..count));
                joined.freeze()
            }
        };
        if frames.is_empty() {
            frames.shrink_to(KEPT_FRAMES_MAX);
        }
        Some(joined)
    }

    pub(super) fn note_written(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes as u64, Relaxed);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_frames_are_joined_in_order_and_only_the_first_needs_a_wake_up() {
        let (queue, long) = (SendQueue::default(), Bytes::from(vec![0; JOINED_BYTES_MAX]));
        let frames = ["a".into(), "b".into(), long.clone(), "c".into()];
        assert_eq!(
            frames.map(|frame| queue.push(frame)),
            [true, false, false, false]
        );
        let taken = Vec::from_iter(std::iter::from_fn(|| queue.take()));
        assert_eq!(taken, ["ab".into(), long, Bytes::from("c")]);
        taken
            .iter()
            .for_each(|bytes| queue.note_written(bytes.len()));
        assert_eq!(queue.bytes(), 0);
        assert!(queue.push("d".into()));
    }
}
