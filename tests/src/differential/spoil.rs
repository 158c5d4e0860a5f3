//! Commands that are almost valid.

use rand::RngExt;

use super::generate::Generator;
use super::pools::JUNK;

impl Generator {
    /// Spoils a command: removes, replaces or adds a word. Avoids known differences between the servers.
    pub(super) fn spoil(&mut self, args: &mut Vec<Vec<u8>>) {
        /// Commands that accept more arguments than in 7.0.15, and how many words they have there.
        const EXTENDED: &[(&[u8], usize)] = &[(b"move", 3), (b"zrank", 3), (b"zrevrank", 3)];
        // Without its count, it would return a random member.
        if args[0].eq_ignore_ascii_case(b"spop") {
            return;
        }
        // With another number, it could sleep for minutes or years.
        let sleeps = |word: &Vec<u8>| word.eq_ignore_ascii_case(b"sleep");
        if args[0].eq_ignore_ascii_case(b"debug") && args.get(1).is_some_and(sleeps) {
            return;
        }
        // If only one of two exclusive conditions remained, the result would depend on the servers' clocks.
        let name = args[0].to_ascii_lowercase();
        let expires = [b"expire".as_slice(), b"pexpire"].contains(&&name[..]);
        let excludes = expires && args.len() > 4;
        // Without `*`, a pattern leaves a set in the server's own order.
        let sorts = name.starts_with(b"sort");
        let is_pattern = |before: &Vec<u8>| sorts && before.eq_ignore_ascii_case(b"by");
        let at = self.rng.random_range(0..args.len());
        // With another host or port, MIGRATE would connect to an address that is not the test's.
        let at = if name == b"migrate" { at.max(3) } else { at };
        let junk = self.pick(JUNK).to_vec();
        match self.rng.random_range(0..4) {
            0 if args.len() > 1 && !excludes => drop(args.pop()),
            1 => args.insert(at.max(1), junk),
            2 if at > 0 && !is_pattern(&args[at - 1]) => args[at] = junk,
            _ => args.push(junk),
        }
        // Without a source, no keys are found in it, and Redis does not check the permission for the destination.
        let merges = |arg: &Vec<u8>| arg.eq_ignore_ascii_case(b"pfmerge");
        if let Some(at) = args.iter().position(merges) {
            args.resize_with(args.len().max(at + 3), || b"k1".to_vec());
        }
        for (name, words) in EXTENDED {
            // Also in a command that asks for the keys of another one.
            let at = args.iter().position(|arg| arg.eq_ignore_ascii_case(name));
            if let Some(at) = at {
                args.truncate(at + *words);
            }
        }
    }
}
