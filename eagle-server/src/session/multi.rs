//! Commands queued between MULTI and EXEC.

use eagle_core::text::integer::parse_i64;
use smallvec::SmallVec;
use std::sync::Arc;
use zeroize::Zeroize;

/// The bytes that count for each queued command, besides its words.
const COMMAND_BYTES: usize = 32;

/// A word up to this length needs no allocation of its own.
const INLINE_BYTES: usize = 24;

/// The queued commands of a transaction.
#[derive(Default)]
pub(crate) struct Queue {
    /// The index of each command in the command table, and the number of its words.
    commands: SmallVec<(usize, usize), 8>,
    words: Vec<SmallVec<u8, INLINE_BYTES>>,
    /// Some words may hold passwords: wipe all on drop.
    has_secrets: bool,
}

impl Drop for Queue {
    fn drop(&mut self) {
        if self.has_secrets {
            self.words.iter_mut().for_each(|word| word[..].zeroize());
        }
    }
}

impl Queue {
    fn push(&mut self, command_id: usize, argv: &[&[u8]], has_secrets: bool) {
        /// Most transactions have fewer words.
        const WORDS_USUAL: usize = 24;
        if self.words.is_empty() {
            self.words.reserve(WORDS_USUAL);
        }
        self.commands.push((command_id, argv.len()));
        self.has_secrets |= has_secrets;
        self.words.extend(argv.iter().map(|word| {
            if !has_secrets {
                return SmallVec::from(*word);
            }
            // When the list grows, it leaves a copy of each inline word behind.
            let mut apart = SmallVec::with_capacity(word.len().max(INLINE_BYTES + 1));
            apart.extend_from_slice_copy(word);
            apart
        }));
    }

    /// The words of all commands, one command after the other.
    pub(crate) fn words(&self) -> Vec<&[u8]> {
        self.words.iter().map(|word| &word[..]).collect()
    }

    /// The index of each command in the command table, and its part of the queue's [words](Queue::words).
    pub(crate) fn commands<'w>(
        &self,
        mut words: &'w [&'w [u8]],
    ) -> impl Iterator<Item = (usize, &'w [&'w [u8]])> {
        self.commands.iter().map(move |&(command_id, len)| {
            let argv;
            (argv, words) = words.split_at(len);
            (command_id, argv)
        })
    }
}

/// An open transaction.
#[derive(Default)]
pub struct Multi {
    /// Shared with the request of EXEC while that runs.
    queue: Arc<Queue>,
    bytes: usize,
    /// A command could not be queued, so EXEC will fail.
    pub aborted: bool,
    /// The slot of the queued keys, if routing needs it (`cluster-routing proxy`).
    pub slot: Option<u16>,
    /// The address of the node that owned the keys when they were queued, if it is another one.
    pub elsewhere: Option<String>,
    /// The database that the last queued SELECT names.
    selected: Option<usize>,
}

impl Multi {
    /// Queues the command with this index in the command table.
    pub(crate) fn add(&mut self, command_id: usize, argv: &[&[u8]], has_secrets: bool) {
        if let [name, index] = argv
            && name.eq_ignore_ascii_case(b"select")
        {
            let index = parse_i64(index).and_then(|index| usize::try_from(index).ok());
            self.selected = index.or(self.selected);
        }
        let word_bytes = argv.iter().map(|word| word.len() + size_of::<Box<[u8]>>());
        self.bytes += word_bytes.sum::<usize>() + COMMAND_BYTES;
        let queue = Arc::get_mut(&mut self.queue).expect("nothing is queued while EXEC runs");
        queue.push(command_id, argv, has_secrets);
    }

    /// The database in which the next queued command will run, if the transaction selects one and that exists.
    pub fn selected(&self) -> Option<usize> {
        self.selected
    }

    pub(crate) fn commands(&self) -> &Arc<Queue> {
        &self.queue
    }

    pub fn len(&self) -> usize {
        self.queue.commands.len()
    }

    /// Memory that the queue holds, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
