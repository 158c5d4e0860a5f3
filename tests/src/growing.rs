//! Reads `tests/cases/growth`: commands whose amount of work can be increased. That file describes its format.

use std::str::FromStr;

use crate::{Client, Reply};

/// The most commands to send before reading their replies.
const PIPELINE_MAX: usize = 500;

/// A line of the file.
#[derive(Debug)]
pub struct Case {
    /// The line itself.
    pub text: String,
    before: Vec<String>,
    command: String,
    /// Whether the command itself gets more work.
    pub grows: bool,
    /// Whether the command is also run repeatedly.
    pub is_repeated: bool,
}

/// All cases, and the commands that are not run.
pub fn cases() -> (Vec<Case>, Vec<String>) {
    let path = crate::inputs::input("tests/cases/growth");
    let text = std::fs::read_to_string(path).expect("the cases are there");
    let (mut cases, mut left_out) = (Vec::new(), Vec::new());
    for line in text.lines().filter(|line| !line.is_empty()) {
        match line.as_bytes()[0] {
            b'#' => {}
            b'!' => left_out.extend(line.split_whitespace().skip(1).map(str::to_lowercase)),
            _ => cases.push(line.parse().expect("a case")),
        }
    }
    (cases, left_out)
}

impl FromStr for Case {
    type Err = String;

    fn from_str(line: &str) -> Result<Case, String> {
        let marks = ["=>", "~>", "|"];
        let mark = marks.into_iter().find(|mark| line.contains(mark));
        let mark = mark.ok_or(line)?;
        let (before, command) = line.split_once(mark).ok_or(line)?;
        Ok(Case {
            text: line.to_owned(),
            before: before
                .split(';')
                .map(|command| command.trim().to_owned())
                .filter(|command| !command.is_empty())
                .collect(),
            command: command.trim().to_owned(),
            grows: mark != "|",
            is_repeated: mark != "~>",
        })
    }
}

impl Case {
    /// The command's name and, if it has subcommands, the full name as in COMMAND LIST.
    pub fn names(&self) -> [String; 2] {
        let mut words = self.command.split_whitespace().map(str::to_lowercase);
        let name = words.next().unwrap_or_default();
        let sub = format!("{name}|{}", words.next().unwrap_or_default());
        [name, sub]
    }

    /// Runs the preparing commands, with size `n`.
    pub fn prepare(&self, client: &mut Client, n: usize) {
        for command in &self.before {
            let Some(each) = command.strip_prefix('*') else {
                let words = words(client, command, n, None);
                client.send(&words).expect("the server reads");
                // SUBSCRIBE sends one reply per channel.
                let is_subscribe = words[0].to_ascii_uppercase().ends_with(b"SUBSCRIBE");
                for _ in 0..if is_subscribe { words.len() - 1 } else { 1 } {
                    client
                        .receive()
                        .expect("the server answers")
                        .assert_no_error();
                }
                continue;
            };
            let (is_refused, each) = (each.starts_with('?'), each.trim_start_matches('?'));
            let commands: Vec<_> = (0..n)
                .map(|number| words(client, each, n, Some(number)))
                .collect();
            for some in commands.chunks(PIPELINE_MAX) {
                for reply in client.pipeline(some) {
                    assert_eq!(reply.error().is_some(), is_refused, "{each}: {reply:?}");
                }
            }
        }
    }

    /// The command with an amount of work of `n`.
    pub fn command(&self, client: &mut Client, n: usize) -> Vec<Vec<u8>> {
        words(client, &self.command, n, None)
    }
}

/// The arguments of a command of size `n`. `number` is the index, if there are many such commands.
fn words(client: &mut Client, text: &str, n: usize, number: Option<usize>) -> Vec<Vec<u8>> {
    let fill = |word: &str, number: Option<usize>| {
        let word = word.replace("<@>", &"x".repeat(n));
        let word = word.replace('@', &n.to_string());
        match number {
            Some(number) => word.replace('#', &number.to_string()).into_bytes(),
            None => word.into_bytes(),
        }
    };
    let mut found = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (part, behind) = match rest.as_bytes()[0] {
            b'"' => rest[1..].split_once('"').expect("a closing quote"),
            b'{' => rest[1..].split_once('}').expect("a closing brace"),
            b'(' => rest[1..].split_once(")*").expect("a closing parenthesis"),
            _ => rest.split_once(' ').unwrap_or((rest, "")),
        };
        match rest.as_bytes()[0] {
            b'{' => {
                let asked: Vec<&str> = part.split(' ').collect();
                match client.call(&asked) {
                    Reply::Bulk(bytes) => found.push(bytes),
                    other => panic!("{part} replies {other:?}"),
                }
            }
            b'(' => {
                let group: Vec<&str> = part.split(' ').collect();
                for number in 0..n {
                    found.extend(group.iter().map(|word| fill(word, Some(number))));
                }
            }
            _ => found.push(fill(part, number)),
        }
        rest = behind.trim_start();
    }
    found
}
