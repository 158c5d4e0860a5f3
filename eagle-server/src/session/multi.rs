//! Commands queued between MULTI and EXEC.

use eagle_core::text::integer::parse_i64;
use std::sync::Arc;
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

    fn bytes(&self) -> usize {
        self.argv
            .iter()
            .map(|word| word.len() + size_of::<Box<[u8]>>())
            .sum::<usize>()
            + size_of::<Queued>()
    }
}

/// An open transaction.
#[derive(Default)]
pub struct Multi {
    /// Shared with the request of EXEC while that runs.
    queue: Arc<Vec<Queued>>,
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
        if let [name, index] = &*queued.argv
            && name.eq_ignore_ascii_case(b"select")
        {
            let index = parse_i64(index).and_then(|index| usize::try_from(index).ok());
            self.selected = index.or(self.selected);
        }
        self.bytes += queued.bytes();
        let queue = Arc::get_mut(&mut self.queue).expect("nothing is queued while EXEC runs");
        queue.push(queued);
    }

    /// The database in which the next queued command will run, if the transaction selects one and that exists.
    pub fn selected(&self) -> Option<usize> {
        self.selected
    }

    pub fn queue(&self) -> &[Queued] {
        &self.queue
    }

    /// The queue, unless a reader still shares it.
    pub fn into_queue(self) -> Vec<Queued> {
        Arc::into_inner(self.queue).unwrap_or_default()
    }

    /// The queue, for a reader that also changes the session.
    pub fn shared_queue(&self) -> Arc<Vec<Queued>> {
        self.queue.clone()
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Memory that the queue holds, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
