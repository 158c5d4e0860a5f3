//! Where channels stand among the words of a request, as permissions and namespaces need to know.

use super::table::Entry;
use std::ops::Range;

/// The channels that a command names. They follow its name.
#[derive(Clone, Copy, Debug)]
pub struct ChannelWords {
    are_several: bool,
    pub are_patterns: bool,
    /// Unsubscribing and asking about channels need no permission.
    pub need_permission: bool,
}

impl ChannelWords {
    /// The first argument is a channel.
    pub const FIRST: ChannelWords = ChannelWords {
        are_several: false,
        are_patterns: false,
        need_permission: true,
    };
    /// All arguments are channels.
    pub const ALL: ChannelWords = ChannelWords {
        are_several: true,
        ..ChannelWords::FIRST
    };
    /// All arguments are patterns.
    pub const PATTERNS: ChannelWords = ChannelWords {
        are_patterns: true,
        ..ChannelWords::ALL
    };

    /// The same, for a command that needs no permission for them.
    pub const fn open(mut self) -> ChannelWords {
        self.need_permission = false;
        self
    }
}

/// The positions of the channels in `argv`, which names `entry`, and what they are for. `None` if the command has none.
pub(super) fn find(entry: &Entry, argv: &[&[u8]]) -> Option<(ChannelWords, Range<usize>)> {
    let (words, first) = (entry.command.channels?, entry.name_words());
    let end = match words.are_several {
        true => argv.len(),
        false => argv.len().min(first + 1),
    };
    Some((words, first..end))
}
