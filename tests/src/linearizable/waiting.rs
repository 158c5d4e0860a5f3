//! Blocked clients in the model: which keys they block on, and who is served first.

use super::model::Model;
use super::value::{Id, Value, entries, lowest, text, texts};
use crate::Reply;

/// A blocked client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiting {
    pub(super) client: usize,
    wish: Wish,
}

/// What it is blocked on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Wish {
    /// BLPOP: the first element of one of the lists.
    Pop(Vec<String>),
    /// BLMOVE: the first element of one list, moved to the end of the other.
    Move(String, String),
    /// BZPOPMIN.
    Lowest(Vec<String>),
    /// XREAD: entries after this ID.
    Entries(String, Id),
}

impl Wish {
    /// The request of a blocking command, given the present model.
    fn of(words: &[String], model: &Model) -> Wish {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let owned = |keys: &[&str]| keys.iter().map(|&key| key.to_owned()).collect();
        match words[..] {
            ["BLPOP", ref keys @ .., _] => Wish::Pop(owned(keys)),
            ["BZPOPMIN", ref keys @ .., _] => Wish::Lowest(owned(keys)),
            ["BLMOVE", from, to, "LEFT", "RIGHT", _] => Wish::Move(from.to_owned(), to.to_owned()),
            ["XREAD", "BLOCK", _, "STREAMS", key, "$"] => {
                let last = match model.keys.get(key).map(|entry| &entry.value) {
                    Some(Value::Stream(stream)) => stream.last().map(|(id, _)| *id),
                    _ => None,
                };
                Wish::Entries(key.to_owned(), last.unwrap_or_default())
            }
            _ => panic!("the model has no {words:?}"),
        }
    }

    fn keys(&self) -> &[String] {
        match self {
            Wish::Pop(keys) | Wish::Lowest(keys) => keys,
            Wish::Move(key, _) | Wish::Entries(key, _) => std::slice::from_ref(key),
        }
    }

    /// Takes the element for this client from `key`.
    fn take(&self, model: &mut Model, key: &str) -> Option<Reply> {
        let value = &model.keys.get(key)?.value;
        match (self, value) {
            (Wish::Pop(_), Value::List(_)) => {
                let element = model.on_key("LPOP", key, &[], None)?;
                Some(Reply::Array(vec![text(key), element]))
            }
            (Wish::Move(from, to), Value::List(_)) => Some(model.rotate(from, to)),
            (Wish::Lowest(_), Value::Zset(zset)) => {
                let (member, score) = lowest(zset)?;
                model.on_key("ZREM", key, &[&member], None);
                Some(texts(&[key.to_owned(), member, score.to_string()]))
            }
            (Wish::Entries(_, above), Value::Stream(stream)) => {
                let first = stream.partition_point(|(id, _)| id <= above);
                let new = &stream[first..];
                let told = || Reply::Array(vec![text(key), entries(new)]);
                (!new.is_empty()).then(|| Reply::Array(vec![told()]))
            }
            _ => None,
        }
    }
}

impl Model {
    pub(super) fn is_waiting(&self, client: usize) -> bool {
        let mut waiting = self.waiting.iter();
        waiting.any(|waiting| waiting.client == client)
    }

    /// Runs a blocking command. Returns the reply if there is one at once; otherwise the client is blocked.
    pub(super) fn block(&mut self, client: usize, words: &[String]) -> Option<Reply> {
        let wish = Wish::of(words, self);
        let reply = wish.keys().iter().find_map(|key| wish.take(self, key));
        if reply.is_none() {
            self.waiting.push(Waiting { client, wish });
        }
        reply
    }

    /// Whether a client is blocked on a key that has got something.
    pub(super) fn may_serve(&self) -> bool {
        let mut awaited = self.waiting.iter().flat_map(|waiting| waiting.wish.keys());
        awaited.any(|key| self.round.contains(key) || self.ready.contains(key))
    }

    /// Serves the next such client. Returns it with its reply.
    pub(super) fn serve_next(&mut self) -> Option<(usize, Reply)> {
        loop {
            if self.round.is_empty() {
                self.round = std::mem::take(&mut self.ready);
            }
            let key = self.round.first()?.clone();
            for at in 0..self.waiting.len() {
                let wish = self.waiting[at].wish.clone();
                if wish.keys().contains(&key)
                    && let Some(reply) = wish.take(self, &key)
                {
                    return Some((self.waiting.remove(at).client, reply));
                }
            }
            self.round.remove(0);
        }
    }
}
