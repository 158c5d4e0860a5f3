//! Commands queued between MULTI and EXEC.

use eagle_core::text::integer::parse_i64;
use smallvec::SmallVec;
use std::sync::{Arc, OnceLock};
use zeroize::Zeroize;

/// One queued command. It owns its arguments.
pub struct Queued {
    /// The command's index in the command table.
    pub command_id: usize,
    pub argv: Box<[Box<[u8]>]>,
    /// The arguments may hold passwords: wipe them on drop.
    has_secrets: bool,
}

impl Drop for Queued {
    fn drop(&mut self) {
        if self.has_secrets {
            self.argv.iter_mut().for_each(|word| word.zeroize());
        }
    }
}

impl Queued {
    pub fn new(command_id: usize, argv: &[&[u8]], has_secrets: bool) -> Queued {
        Queued {
            command_id,
            argv: argv.iter().map(|word| Box::from(*word)).collect(),
            has_secrets,
        }
    }

    /// The arguments as the handler takes them.
    pub fn words(&self) -> Vec<&[u8]> {
        self.argv.iter().map(|word| &**word).collect()
    }
}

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
    pub(crate) fn of(commands: &[Queued]) -> Queue {
        let mut queue = Queue::default();
        for queued in commands {
            queue.push(queued.command_id, &queued.words(), queued.has_secrets);
        }
        queue
    }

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
    /// The queue in the form of the released interface, which the server does not use.
    copy: OnceLock<Arc<Vec<Queued>>>,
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
    pub fn push(&mut self, queued: Queued) {
        self.add(queued.command_id, &queued.words(), queued.has_secrets);
    }

    /// Queues the command with this index in the command table.
    pub(crate) fn add(&mut self, command_id: usize, argv: &[&[u8]], has_secrets: bool) {
        if let [name, index] = argv
            && name.eq_ignore_ascii_case(b"select")
        {
            let index = parse_i64(index).and_then(|index| usize::try_from(index).ok());
            self.selected = index.or(self.selected);
        }
        let word_bytes = argv.iter().map(|word| word.len() + size_of::<Box<[u8]>>());
        self.bytes += word_bytes.sum::<usize>() + size_of::<Queued>();
        self.copy.take();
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

    fn copied(&self) -> Vec<Queued> {
        let words = self.queue.words();
        let copy = |(id, argv)| Queued::new(id, argv, self.queue.has_secrets);
        self.queue.commands(&words).map(copy).collect()
    }

    pub fn queue(&self) -> &[Queued] {
        self.copy.get_or_init(|| self.copied().into())
    }

    pub fn into_queue(self) -> Vec<Queued> {
        self.copied()
    }

    /// The queue, for a reader that also changes the session.
    pub fn shared_queue(&self) -> Arc<Vec<Queued>> {
        self.copied().into()
    }

    pub fn len(&self) -> usize {
        self.queue.commands.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.commands.is_empty()
    }

    /// Memory that the queue holds, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
