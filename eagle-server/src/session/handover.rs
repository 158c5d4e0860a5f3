//! Passing the bytes of a request to a task without copying them.
//!
//! Some commands go on after their handler has returned (for example RESTORE of a large value) and still need their
//! arguments. The read buffer is reused by then, and copying a long argument would block the thread's other clients. So
//! the connection gives that part of its buffer away:
//!
//! ```text
//!   connection           offer          end            give
//!   handler                     take           return          Words::arrive
//! ```
//!
//! Requests that do not come from a read buffer (from a script, from another node) are copied.

use bytes::Bytes;
use tokio::sync::oneshot;

/// The receiver of the running request's bytes, if there is one.
#[derive(Debug, Default)]
pub struct Handover {
    is_offered: bool,
    taker: Option<Taker>,
}

/// The receiver of a request's bytes.
#[derive(Debug)]
pub struct Taker(oneshot::Sender<Vec<Bytes>>);

/// The arguments of a request, for use after its handler has returned.
#[derive(Debug)]
pub enum Words {
    /// Copied.
    Copied(Vec<Bytes>),
    /// They arrive once the handler has returned.
    Promised(oneshot::Receiver<Vec<Bytes>>),
}

impl Handover {
    /// Says that the request about to be run is in a buffer that can be given away.
    #[inline]
    pub fn offer(&mut self) {
        self.is_offered = true;
    }

    /// Takes the arguments `argv` of the request being run. They are copied only if `Handover::offer` was not
    /// called.
    pub fn take(&mut self, argv: &[&[u8]]) -> Words {
        if !std::mem::take(&mut self.is_offered) {
            return Words::Copied(
                argv.iter()
                    .map(|word| Bytes::copy_from_slice(word))
                    .collect(),
            );
        }
        let (taker, words) = oneshot::channel();
        self.taker = Some(Taker(taker));
        Words::Promised(words)
    }

    /// Ends the request. Returns the receiver of its bytes, if there is one.
    #[inline]
    pub fn end(&mut self) -> Option<Taker> {
        self.is_offered = false;
        self.taker.take()
    }
}

impl Taker {
    /// Sends the arguments, most of which are slices of `request`.
    pub fn give<'w>(self, words: impl Iterator<Item = &'w [u8]>, request: &Bytes) {
        let range = request.as_ptr_range();
        let words = words.map(|word| {
            // Quoted arguments of an inline request lie outside the buffer, and are copied.
            if range.contains(&word.as_ptr()) {
                request.slice_ref(word)
            } else {
                Bytes::copy_from_slice(word)
            }
        });
        // This fails if the command has ended early; then nobody needs them.
        let _ = self.0.send(words.collect());
    }
}

impl Words {
    /// Waits for the arguments; `None` if the request was aborted.
    pub async fn arrive(self) -> Option<Vec<Bytes>> {
        match self {
            Words::Copied(words) => Some(words),
            Words::Promised(words) => words.await.ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stay_where_they_were_read_if_that_is_offered() {
        let request = Bytes::from_static(b"*2 restore some payload");
        let argv = [&request[3..10], &request[11..]];
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let mut handover = Handover::default();
        let copied = runtime.block_on(handover.take(&argv).arrive()).unwrap();
        assert!(handover.end().is_none());
        assert_eq!(copied, argv);

        handover.offer();
        let promised = handover.take(&argv);
        let taker = handover.end().expect("it was taken");
        let elsewhere: &[u8] = b"elsewhere";
        taker.give(argv.into_iter().chain([elsewhere]), &request);
        let words = runtime.block_on(promised.arrive()).unwrap();
        assert_eq!(words, [argv[0], argv[1], elsewhere]);
        assert_eq!(words[1].as_ptr(), argv[1].as_ptr());

        handover.offer();
        assert!(handover.end().is_none(), "nobody took it");
        handover.offer();
        let promised = handover.take(&argv);
        drop(handover.end());
        assert_eq!(runtime.block_on(promised.arrive()), None);
    }
}
