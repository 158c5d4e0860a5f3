//! The stricter rules for a cluster with lossless failover, in whose history all reads are from primaries.
//!
//! Every reply, of a push or of a read, shows a beginning of the final list. It shows no less than a reply that had arrived
//! before its request was sent.

use super::history::{History, Micros, Outcome};

/// A reply, and the length of the list that it shows.
struct Shown {
    start: Micros,
    end: Micros,
    length: usize,
    is_kept: bool,
}

/// The violations of these rules, at most one for each list.
pub fn check_lossless(history: &History) -> Vec<String> {
    let mut faults = Vec::new();
    for last in &history.last {
        let pushes = history.pushes.iter().filter(|push| push.list == last.list);
        let pushes = pushes.filter_map(|push| match push.outcome {
            Outcome::Accepted { length, .. } => Some(Shown {
                start: push.start,
                end: push.end,
                length,
                is_kept: last.elements.get(length - 1) == Some(&push.element),
            }),
            Outcome::Refused | Outcome::Unknown => None,
        });
        let reads = history.reads.iter().filter(|read| read.list == last.list);
        let reads = reads.map(|read| Shown {
            start: read.start,
            end: read.end,
            length: read.elements.len(),
            is_kept: last.elements.starts_with(&read.elements),
        });
        let mut replies: Vec<Shown> = pushes.chain(reads).collect();
        replies.sort_by_key(|reply| reply.end);
        let longest = replies.iter().scan(0, |longest, reply| {
            *longest = reply.length.max(*longest);
            Some(*longest)
        });
        let longest: Vec<usize> = [0].into_iter().chain(longest).collect();
        faults.extend(replies.iter().find_map(|reply| {
            let before = longest[replies.partition_point(|other| other.end < reply.start)];
            let fault = match reply.is_kept {
                false => "was undone".to_owned(),
                true if reply.length < before => {
                    format!("is out of date: {before} were shown before")
                }
                true => return None,
            };
            Some(format!(
                "list {}: the reply with {} elements at {} {fault}",
                last.list, reply.length, reply.end
            ))
        }));
    }
    faults.dedup();
    faults
}
