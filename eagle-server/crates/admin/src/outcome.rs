//! The output of an administrative command: its results on standard output, its progress and failures on standard
//! error, and its exit code.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// For the end of `--help`.
pub const EXIT_CODES: &str = "Exit code: 0 done, 1 failed, 2 wrong command line, 130 interrupted.";

/// Why a command has not done its job.
#[derive(Debug)]
pub struct Failure {
    cause: Cause,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Error,
    /// A server has refused the connection.
    Down,
    Declined,
    Interrupted,
}

impl Failure {
    /// The operator was asked, and did not agree.
    pub fn declined(text: &str) -> Failure {
        Failure {
            cause: Cause::Declined,
            text: text.to_owned(),
        }
    }

    pub fn interrupted() -> Failure {
        Failure {
            cause: Cause::Interrupted,
            text: "interrupted".to_owned(),
        }
    }

    /// The failure of a connection to a server.
    pub(crate) fn of_connection(server: impl fmt::Display, error: &io::Error) -> Failure {
        let is_down = error.kind() == io::ErrorKind::ConnectionRefused;
        Failure {
            cause: if is_down { Cause::Down } else { Cause::Error },
            text: format!("{server}: {error}"),
        }
    }

    pub(crate) fn is_down(&self) -> bool {
        self.cause == Cause::Down
    }

    pub fn is_interrupted(&self) -> bool {
        self.cause == Cause::Interrupted
    }

    /// Adds a line that describes the resulting state, or the next step.
    pub fn and(mut self, line: impl fmt::Display) -> Failure {
        self.text = format!("{}\n{line}", self.text);
        self
    }

    /// Prints the failure.
    pub fn report(&self) {
        let _ = writeln!(io::stderr(), "eagledb: {}", self.text);
    }

    /// The exit code of a command that ends with this failure.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.cause {
            Cause::Error | Cause::Down => 1,
            Cause::Declined => 3,
            Cause::Interrupted => 130,
        })
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Failure {
        Failure {
            cause: Cause::Error,
            text,
        }
    }
}

/// The error's text must say which file or object it is about.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let interrupted = crate::waiting::go_on().err();
        interrupted.unwrap_or_else(|| error.to_string().into())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Fails with this text.
pub fn fail<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(text.into().into())
}

/// Why a cluster is not ready for a job.
pub(crate) enum Obstacle {
    /// The cluster may overcome it by itself.
    Passing(Failure),
    Lasting(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Obstacle {
        Obstacle::Passing(failure)
    }
}

impl Obstacle {
    pub fn into_failure(self) -> Failure {
        let (Obstacle::Passing(failure) | Obstacle::Lasting(failure)) = self;
        failure
    }
}

pub(crate) fn passing<T>(text: String) -> Result<T, Obstacle> {
    Err(Obstacle::Passing(text.into()))
}

pub(crate) fn lasting<T>(text: String) -> Result<T, Obstacle> {
    Err(Obstacle::Lasting(text.into()))
}

/// Prints to standard output. Errors do not matter: the terminal may be closed.
pub fn say(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Prints a warning, which does not stop the command, to standard error.
pub fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "Warning: {text}");
}

/// The name of this program as it was typed, because it may not be in the PATH. The first call must come before the
/// command line is hidden.
pub fn program() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| {
        let typed = std::env::args_os().next().unwrap_or_default();
        shell_word(&typed.to_string_lossy())
    })
}

/// `word` as it has to be typed in a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-:,@+=".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// `1 key`, `2 keys`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A line of progress. A terminal shows it in one place; a log gets a new one every few seconds.
pub struct Progress {
    is_terminal: bool,
    is_shown: bool,
    shown_at: Instant,
}

impl Progress {
    pub fn begin() -> Progress {
        Progress {
            is_terminal: io::stderr().is_terminal(),
            is_shown: false,
            shown_at: Instant::now(),
        }
    }

    pub fn show(&mut self, line: impl FnOnce() -> String) {
        let interval = Duration::from_millis(if self.is_terminal { 200 } else { 3000 });
        if self.shown_at.elapsed() < interval {
            return;
        }
        (self.is_shown, self.shown_at) = (true, Instant::now());
        let _ = match self.is_terminal {
            // Line wrapping is turned off: the next update would not erase the first part of a wrapped line.
            true => write!(io::stderr(), "\r\x1b[K\x1b[?7l{}\x1b[?7h", line()),
            false => writeln!(io::stderr(), "{}", line()),
        };
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal && self.is_shown {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// `done` as a part of `total`, which may be an estimate.
pub fn percent(done: u64, total: u64) -> String {
    let part = (u128::from(done) * 100).checked_div(total.into());
    format!("{} %", part.unwrap_or(0).min(99))
}
