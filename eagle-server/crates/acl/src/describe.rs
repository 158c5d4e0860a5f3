//! Writing permissions as rules that recreate them.
//!
//! Later dialects show the rules about commands as they were given. The Redis 7.0 dialect reconstructs them from the
//! bits: start with all commands or none, add the categories that fit best, then single commands for the rest. The
//! choice of categories is the same as in Redis, because people and tools compare these lines.

use super::catalogue::Catalogue;
use super::selector::Selector;
use eagle_base::config::Differences;

impl Selector {
    /// The command rules as a dialect shows them.
    pub fn command_rules_in(&self, catalogue: &Catalogue, dialect: &Differences) -> Vec<u8> {
        if !dialect.shows_rules_as_given {
            return self.command_rules(catalogue);
        }
        let mut rules: Vec<&[u8]> = vec![if self.has_future_commands() {
            b"+@all"
        } else {
            b"-@all"
        }];
        rules.extend(self.given_rules().iter().map(|rule| &**rule));
        rules.join(&b' ')
    }

    /// The command rules: `+@all` or `-@all`, then the differences.
    pub fn command_rules(&self, catalogue: &Catalogue) -> Vec<u8> {
        let adds = !self.has_future_commands();
        let sign = if adds { '+' } else { '-' };
        let mut rules = vec![if adds { "-@all" } else { "+@all" }.to_owned()];
        let mut reached = Selector::new(catalogue, false);
        let start = reached.apply(catalogue, rules[0].as_bytes());
        debug_assert!(start.is_ok(), "both rules exist");

        // `left` holds the commands that must still be expressed. A category's commands are removed from it once the
        // category is used.
        let mut left = self.clone();
        let mut used = 0;
        while let Some(bit) = best_category(&left, catalogue, adds, used) {
            let name = catalogue.categories()[bit.trailing_zeros() as usize];
            rules.push(format!("{sign}@{name}"));
            for id in catalogue.covered_by(bit, adds) {
                reached.set_command(catalogue, id, adds);
                left.set_command(catalogue, id, !adds);
            }
            used |= bit;
        }
        let mut rules: Vec<Vec<u8>> = rules.into_iter().map(String::into_bytes).collect();
        for (id, row) in catalogue.rows().iter().enumerate() {
            let allowed = self.has_command(id);
            if allowed != reached.has_command(id) {
                let sign = if allowed { b"+" } else { b"-" };
                rules.push([sign, row.name.as_bytes()].concat());
                reached.set_command(catalogue, id, allowed);
            }
            if !allowed {
                let arguments = self.first_arguments(id).iter();
                rules
                    .extend(arguments.map(|word| [b"+", row.name.as_bytes(), b"|", word].concat()));
            }
        }
        rules.join(&b' ')
    }

    /// All rules as a dialect shows them.
    pub(super) fn rules_in(&self, catalogue: &Catalogue, dialect: &Differences) -> Vec<u8> {
        let mut rules = self.key_rules();
        if !rules.is_empty() {
            rules.push(b' ');
        }
        if !self.has_all_channels() {
            rules.extend_from_slice(b"resetchannels ");
        }
        let channels = self.channel_rules();
        if !channels.is_empty() {
            rules.extend_from_slice(&channels);
            rules.push(b' ');
        }
        // Omit `alldbs`, the default, so that servers without database rules can read the line.
        if !self.databases().are_all() {
            let rule = self.databases().rule();
            rules.extend(if rule.is_empty() { "resetdbs" } else { &rule }.bytes());
            rules.push(b' ');
        }
        rules.extend(self.command_rules_in(catalogue, dialect));
        rules
    }
}

/// The unused category with the fewest wrong commands, and of those the one with the most right ones. `None` if every
/// category has at least as many wrong ones as right ones.
fn best_category(left: &Selector, catalogue: &Catalogue, adds: bool, used: u32) -> Option<u32> {
    let mut best: Option<(u32, usize, usize)> = None;
    let bits = (0..catalogue.categories().len()).map(|position| 1 << position);
    for bit in bits.filter(|bit| used & bit == 0) {
        let (mut right, mut wrong) = (0, 0);
        for id in catalogue.in_category(bit) {
            if left.has_command(id) == adds {
                right += 1;
            } else {
                wrong += 1;
            }
        }
        let is_better = best.is_none_or(|(_, best_wrong, best_right)| {
            wrong < best_wrong || (wrong == best_wrong && right > best_right)
        });
        if right > wrong && is_better {
            best = Some((bit, wrong, right));
        }
    }
    best.map(|(bit, ..)| bit)
}
