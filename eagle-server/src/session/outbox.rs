//! Messages for one client from other threads: pub/sub messages, invalidations, lines of MONITOR.
//!
//! ```text
//!   any thread      push --> queue --+
//!                                    +--> replies of the connection --> socket
//!   its own thread  replies ---------+
//! ```
//!
//! Any thread appends whole messages; the connection's own thread sends them between two replies. Messages from one
//! thread to one client keep their order. Without messages, a request costs one look at a counter.
//!
//! Rules:
//!
//! 1. Only the thread that serves the connection takes messages out or registers a waker.
//! 2. A message is a whole reply, so it can stand between any two others.
//! 3. `client-output-buffer-limit` bounds the queue: the thread that appends checks it
//!    ([`ClientInfo::send`](super::ClientInfo::send)) and closes a client that does not read.

use bytes::{Bytes, BytesMut};
use eagle_core::resp::{Protocol, Writer};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;

/// A message of at least this length is not copied, but sent from the buffer it shares with other clients.
pub const SHARED_BYTES_MIN: usize = 4 * 1024;

/// Short messages are copied into buffers of about this length.
const JOINED_BYTES_MAX: usize = 32 * 1024;

/// A buffer for short messages is kept up to this size, so that a subscriber that keeps up costs no allocation.
const KEPT_BYTES_MAX: usize = 1024;

/// The messages waiting for one client.
#[derive(Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    /// Bytes in the queue.
    bytes: AtomicUsize,
}

#[derive(Default)]
struct Queue {
    /// Long messages, and short ones that were copied together.
    earlier: Vec<Bytes>,
    /// The short messages after those.
    recent: BytesMut,
    /// Wakes the connection's task. The first thread that needs it takes it.
    waker: Option<Waker>,
}

impl Queue {
    fn push(&mut self, message: &Bytes) {
        if message.len() >= SHARED_BYTES_MIN {
            self.close_recent();
            self.earlier.push(message.clone());
            return;
        }
        self.recent.extend_from_slice(message);
        if self.recent.len() > JOINED_BYTES_MAX {
            self.close_recent();
        }
    }

    fn close_recent(&mut self) {
        if !self.recent.is_empty() {
            self.earlier.push(std::mem::take(&mut self.recent).freeze());
        }
    }
}

impl Outbox {
    /// Appends a message and returns the bytes now waiting. The caller must wake the connection.
    #[cfg(test)]
    pub fn push(&self, message: Bytes) -> usize {
        self.append(&message, &mut self.queue.lock())
    }

    /// Appends a message. Returns the waker of the connection's task if that sleeps; the caller must wake it.
    #[must_use]
    pub(super) fn push_for_waker(&self, message: &Bytes) -> Option<Waker> {
        let mut queue = self.queue.lock();
        self.append(message, &mut queue);
        queue.waker.take()
    }

    fn append(&self, message: &Bytes, queue: &mut Queue) -> usize {
        // Changes only under the lock.
        let bytes = self.bytes() + message.len();
        queue.push(message);
        self.bytes.store(bytes, Ordering::Release);
        bytes
    }

    /// Takes all messages, in order. Short ones are joined.
    pub fn take(&self) -> Vec<Bytes> {
        let mut queue = self.queue.lock();
        self.bytes.store(0, Ordering::Release);
        queue.close_recent();
        std::mem::take(&mut queue.earlier)
    }

    /// Moves all messages to the end of `out`.
    pub fn move_to(&self, out: &mut Writer) {
        let mut queue = self.queue.lock();
        self.bytes.store(0, Ordering::Release);
        let earlier = std::mem::take(&mut queue.earlier);
        if earlier.is_empty() && queue.recent.capacity() <= KEPT_BYTES_MAX {
            out.raw(&queue.recent);
            queue.recent.clear();
            return;
        }
        let recent = std::mem::take(&mut queue.recent);
        // Publishers must not wait for a long copy.
        drop(queue);
        for message in earlier {
            out.raw(&message);
        }
        out.raw(&recent);
    }

    /// Takes all messages, if there are any; cheap if not.
    #[inline]
    pub fn take_any(&self) -> Vec<Bytes> {
        if self.bytes() == 0 {
            Vec::new()
        } else {
            self.take()
        }
    }

    /// Bytes waiting.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Acquire)
    }

    /// Wakes the connection's task, if it sleeps.
    pub fn wake(&self) {
        let waker = self.queue.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Registers the waker for the next [`Outbox::wake`]. Check for messages afterwards: a sender that came earlier
    /// found no waker.
    pub fn register(&self, waker: &Waker) {
        let mut queue = self.queue.lock();
        let known = &mut queue.waker;
        if known.as_ref().is_none_or(|known| !known.will_wake(waker)) {
            *known = Some(waker.clone());
        }
    }
}

/// One message for many clients. It is encoded once per protocol version, when first needed.
pub struct Message<F> {
    write: F,
    encoded: [Option<Bytes>; 2],
}

impl<F: Fn(&mut Writer)> Message<F> {
    pub fn new(write: F) -> Message<F> {
        Message {
            write,
            encoded: [None, None],
        }
    }

    /// The message's bytes for a client that speaks `protocol`.
    pub fn bytes(&mut self, protocol: Protocol) -> Bytes {
        let encoded = &mut self.encoded[usize::from(protocol == Protocol::Resp3)];
        encoded
            .get_or_insert_with(|| {
                let mut out = Writer::new(protocol);
                (self.write)(&mut out);
                out.take()
            })
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::task::Wake;

    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    #[test]
    fn messages_keep_their_order_and_wake_once() {
        let outbox = Outbox::default();
        let flag = Arc::new(Flag(AtomicBool::new(false)));
        outbox.register(&Waker::from(flag.clone()));
        assert_eq!(outbox.push(Bytes::from_static(b"one")), 3);
        outbox.wake();
        assert!(flag.0.swap(false, Ordering::SeqCst));
        assert_eq!(outbox.push(Bytes::from_static(b"two!")), 7);
        outbox.wake();
        assert!(
            !flag.0.load(Ordering::SeqCst),
            "nobody has registered again"
        );
        let long = Bytes::from(vec![b'3'; SHARED_BYTES_MIN]);
        outbox.push(long.clone());
        outbox.push(Bytes::from_static(b"four"));
        let messages = outbox.take();
        assert_eq!(messages, [&b"onetwo!"[..], &long, b"four"]);
        assert_eq!(messages[1].as_ptr(), long.as_ptr(), "not copied");
        assert_eq!((outbox.bytes(), outbox.take().len()), (0, 0));
    }

    #[test]
    fn moving_keeps_the_order_and_only_a_small_buffer() {
        let (outbox, mut out) = (Outbox::default(), Writer::new(Protocol::Resp2));
        for (len, is_kept) in [
            (3, true),
            (2 * KEPT_BYTES_MAX, false),
            (SHARED_BYTES_MIN, false),
        ] {
            let messages = [vec![b'1'], vec![b'2'; len], vec![b'3']];
            for message in &messages {
                outbox.push(message.clone().into());
            }
            outbox.move_to(&mut out);
            assert_eq!(out.take(), messages.concat());
            assert_eq!(outbox.queue.lock().recent.capacity() > 0, is_kept);
            assert_eq!((outbox.bytes(), outbox.take().len()), (0, 0));
        }
    }

    #[test]
    fn threads_do_not_lose_messages() {
        let outbox = Arc::new(Outbox::default());
        let threads: Vec<_> = (0..4u8)
            .map(|thread| {
                let outbox = outbox.clone();
                std::thread::spawn(move || {
                    for number in 0..1000u32 {
                        let mut message = vec![thread];
                        message.extend(number.to_be_bytes());
                        outbox.push(message.into());
                        outbox.wake();
                    }
                })
            })
            .collect();
        let mut next = [0u32; 4];
        while next.iter().sum::<u32>() < 4000 {
            let taken = outbox.take().concat();
            for message in taken.chunks(5) {
                let number = u32::from_be_bytes(message[1..].try_into().unwrap());
                let expected = &mut next[usize::from(message[0])];
                assert_eq!(number, *expected);
                *expected += 1;
            }
        }
        threads
            .into_iter()
            .for_each(|thread| thread.join().unwrap());
        assert_eq!(outbox.bytes(), 0);
    }

    #[test]
    fn a_message_is_encoded_for_both_protocols() {
        let mut message = Message::new(|out: &mut Writer| {
            out.push(2);
            out.bulk("a");
            out.null();
        });
        assert_eq!(
            message.bytes(Protocol::Resp2),
            &b"*2\r\n$1\r\na\r\n$-1\r\n"[..]
        );
        assert_eq!(
            message.bytes(Protocol::Resp3),
            &b">2\r\n$1\r\na\r\n_\r\n"[..]
        );
    }
}
