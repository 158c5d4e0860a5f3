//! Filling a server until it refuses, or with so many bytes.

use crate::{Client, Reply};

/// A request.
pub type Words = Vec<String>;

/// How a value is written: the requests for a key.
pub type Write = fn(&str) -> Vec<Words>;

/// A request of these words.
pub fn words(words: &[&str]) -> Words {
    words.iter().map(|&word| word.to_owned()).collect()
}

/// Writes a string of `BYTES` bytes.
pub fn string<const BYTES: usize>(key: &str) -> Vec<Words> {
    vec![words(&["SET", key, &value_of(key, BYTES)])]
}

/// What [`string`] writes.
pub fn value_of(key: &str, bytes: usize) -> String {
    let mut value = key.repeat(bytes / key.len() + 1);
    value.truncate(bytes);
    value
}

/// Writes a hash of about 20 KB that is not packed: each field has a block of its own.
pub fn large_hash(key: &str) -> Vec<Words> {
    let fields = (0..100).flat_map(|field| [field.to_string(), value_of(key, 180)]);
    vec![words(&["HSET", key]).into_iter().chain(fields).collect()]
}

/// Writes the keys `name:0` and so on, until the requests have had `bytes` bytes or one is refused. Returns how many
/// were written before that, and the error.
pub fn write(client: &mut Client, name: &str, how: Write, bytes: usize) -> (usize, Option<String>) {
    const BATCH_BYTES: usize = 64 << 10;
    let size = |requests: &[Words]| requests.iter().flatten().map(String::len).sum::<usize>();
    let (mut keys, mut sent) = (0, 0);
    while sent < bytes {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        while batch_bytes < BATCH_BYTES {
            let requests = how(&format!("{name}:{}", keys + batch.len()));
            batch_bytes += size(&requests);
            batch.push(requests);
        }
        sent += batch_bytes;
        let replies = client.pipeline(&batch.concat());
        for of_key in replies.chunks(batch[0].len()) {
            if let Some(error) = of_key.iter().find_map(error_in) {
                return (keys, Some(error));
            }
            keys += 1;
        }
    }
    (keys, None)
}

/// The same where nothing may be refused.
#[track_caller]
pub fn write_all(client: &mut Client, name: &str, how: Write, bytes: usize) -> usize {
    let (keys, error) = write(client, name, how, bytes);
    assert_eq!(error, None, "after {keys} keys of {name}");
    keys
}

/// Writes until a request is refused. Returns how many keys were written, and the error.
#[track_caller]
pub fn fill_up(client: &mut Client, name: &str, how: Write) -> (usize, String) {
    let (keys, error) = write(client, name, how, 1 << 30);
    (keys, error.expect("the server is never full"))
}

fn error_in(reply: &Reply) -> Option<String> {
    match reply {
        Reply::Array(replies) => replies.iter().find_map(error_in),
        reply => reply.error(),
    }
}

/// Sends a request whose words have spaces between them.
pub fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&Vec::from_iter(line.split(' ')))
}

/// Sends `line` for each of the `numbers`, with the number in place of `#`. None may be refused.
#[track_caller]
pub fn for_each(client: &mut Client, numbers: std::ops::Range<usize>, line: &str) {
    let request = |number: usize| {
        Vec::from_iter(
            line.split(' ')
                .map(|word| word.replace('#', &number.to_string())),
        )
    };
    for requests in Vec::from_iter(numbers.map(request)).chunks(500) {
        for reply in client.pipeline(requests) {
            assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        }
    }
}
