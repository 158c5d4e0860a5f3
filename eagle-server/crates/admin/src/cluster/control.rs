//! Control commands for a running `cluster start`. They go through a Unix socket in the cluster's directory, which only
//! its owner may use. The request is one line. The reply is `+` or `-` and a text for the user, up to the end of the
//! connection.

use super::DEFAULT_DIR;
use crate::outcome::{Failure, fail, program, say, shell_word};
use crate::waiting::{self, POLL};
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

const LINE_BYTES_MAX: u64 = 64;
const ANSWER_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Copy)]
pub enum Order {
    StopAll,
    Stop(u16),
    Kill(u16),
    Restart(u16),
}

impl Order {
    fn line(self) -> String {
        match self {
            Order::StopAll => "stop\n".to_owned(),
            Order::Stop(port) => format!("stop {port}\n"),
            Order::Kill(port) => format!("kill {port}\n"),
            Order::Restart(port) => format!("restart {port}\n"),
        }
    }

    fn parse(line: &str) -> Option<Order> {
        match line.strip_suffix('\n')?.split(' ').collect::<Vec<_>>()[..] {
            ["stop"] => Some(Order::StopAll),
            ["stop", port] => port.parse().ok().map(Order::Stop),
            ["kill", port] => port.parse().ok().map(Order::Kill),
            ["restart", port] => port.parse().ok().map(Order::Restart),
            _ => None,
        }
    }
}

/// The path of the socket. It goes through the open directory's descriptor, because a socket path may have only 107
/// bytes.
fn socket_in(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}/control.sock", folder.as_raw_fd()).into()
}

fn connect(dir: &Path) -> io::Result<UnixStream> {
    let folder = File::open(dir)?;
    UnixStream::connect(socket_in(&folder))
}

/// The command line that gives an order to the cluster in `dir`.
pub fn command_line(order: &str, dir: &Path) -> String {
    match dir == Path::new(DEFAULT_DIR) {
        true => format!("{} cluster {order}", program()),
        false => format!(
            "{} cluster {order} --dir {}",
            program(),
            shell_word(&dir.to_string_lossy())
        ),
    }
}

/// Gives an order, and waits until it is carried out.
pub fn give(dir: &Path, order: Order) -> Result<(), Failure> {
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => format!(
            "no `cluster start` is running for {}; --dir names another directory",
            dir.display()
        ),
        _ => format!(
            "can't reach the `cluster start` of {}: {error}",
            dir.display()
        ),
    };
    let mut stream = connect(dir).map_err(failed)?;
    stream.set_read_timeout(Some(POLL)).map_err(failed)?;
    stream.write_all(order.line().as_bytes()).map_err(failed)?;
    let (mut input, mut answer) = (stream.take(ANSWER_BYTES_MAX), Vec::new());
    while let Err(error) = input.read_to_end(&mut answer) {
        if error.kind() != ErrorKind::WouldBlock {
            return fail(failed(error));
        }
        waiting::go_on()
            .map_err(|failure| failure.and("The request is still being carried out."))?;
    }
    match String::from_utf8_lossy(&answer).split_at_checked(1) {
        Some(("+", text)) => {
            say(text);
            Ok(())
        }
        Some((_, text)) => fail(text),
        None => fail("`cluster start` has ended before it answered"),
    }
}

/// Fails if a `cluster start` runs for this folder.
pub fn check_unused(dir: &Path) -> Result<(), Failure> {
    match connect(dir) {
        Ok(_) => fail(running_already(dir)),
        Err(_) => Ok(()),
    }
}

fn running_already(dir: &Path) -> String {
    let stop = command_line("stop", dir);
    format!(
        "the cluster in {} is running already; `{stop}` stops it",
        dir.display()
    )
}

/// The listening end of the control socket.
pub struct Control {
    /// The directory, locked so that only one `cluster start` runs for it.
    folder: File,
    listener: UnixListener,
}

impl Control {
    /// Locks the directory and listens. `None` if its file system does not support sockets.
    pub fn open(dir: &Path) -> Result<Option<Control>, Failure> {
        let folder = File::open(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        if let Err(TryLockError::WouldBlock) = folder.try_lock() {
            return fail(running_already(dir));
        }
        let path = socket_in(&folder);
        // A `cluster start` that was killed leaves its socket file behind.
        let _ = fs::remove_file(&path);
        let listen = || {
            let listener = UnixListener::bind(&path)?;
            fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            listener.set_nonblocking(true)?;
            Ok::<_, io::Error>(listener)
        };
        Ok(listen().ok().map(|listener| Control { folder, listener }))
    }

    /// The next pending order, if any.
    pub fn next(&self) -> Option<(Order, Caller)> {
        let (stream, _) = self.listener.accept().ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
        let mut line = String::new();
        BufReader::new(&stream)
            .take(LINE_BYTES_MAX)
            .read_line(&mut line)
            .ok()?;
        Some((Order::parse(&line)?, Caller(stream)))
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        let _ = fs::remove_file(socket_in(&self.folder));
    }
}

/// The connection of the `eagledb` process that has sent an order.
pub struct Caller(UnixStream);

impl Caller {
    pub fn answer(mut self, outcome: &Result<String, Failure>) {
        // Errors are ignored: the caller may have been interrupted.
        let _ = match outcome {
            Ok(text) => write!(self.0, "+{text}"),
            Err(failure) => write!(self.0, "-{failure}"),
        };
    }
}
