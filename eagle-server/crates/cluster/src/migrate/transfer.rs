//! One transfer of MIGRATE: sends AUTH, SELECT and one RESTORE per key without waiting, then reads all replies.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use eagle_core::resp::{Protocol, Writer};
use zeroize::Zeroizing;

use super::socket::{Socket, SocketCache, Target};
use super::version::{fitting, is_about_version, later_version};
use crate::outbound::auth_request;
use eagle_tls::Connector;

/// Send the collected commands once they are this long.
const OUTPUT_BYTES_HIGH: usize = 64 * 1024;

/// The credentials for AUTH.
#[derive(Debug)]
pub struct Credentials {
    /// The user; `None` for the default user.
    pub username: Option<Zeroizing<Vec<u8>>>,
    pub password: Zeroizing<Vec<u8>>,
}

/// One key to send.
#[derive(Debug)]
pub struct Item {
    pub key: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
    /// The value, as DUMP serializes it.
    pub payload: Vec<u8>,
}

/// The keys to send, and how.
#[derive(Debug)]
pub struct Transfer {
    pub target: Target,
    /// Set with `tls-cluster`.
    pub connector: Option<Connector>,
    pub credentials: Option<Credentials>,
    /// The database on the other node. Not checked here, as only that node knows how many it has.
    pub db: i64,
    /// The time limit for each single step: connecting, writing 64 KiB, reading a reply.
    pub step_time_max: Duration,
    /// Replace existing keys.
    pub replace: bool,
    /// The other node is importing the slot, so send ASKING.
    pub asking: bool,
    pub items: Vec<Item>,
}

/// Why a transfer failed. The texts are those of MIGRATE's replies.
#[derive(Debug, PartialEq, Eq)]
pub enum TransferError {
    Connect,
    Write,
    Read,
    /// The other node replied with this error.
    Refused(String),
    /// The target cannot represent a value. Holds the escaped key, and the feature that the target lacks.
    Lacks(String, &'static str),
}

impl TransferError {
    /// The error reply of MIGRATE.
    pub fn text(&self) -> String {
        match self {
            TransferError::Connect => "IOERR error or timeout connecting to the client".into(),
            TransferError::Write => "IOERR error or timeout writing to target instance".into(),
            TransferError::Read => "IOERR error or timeout reading from target instance".into(),
            TransferError::Refused(text) => {
                format!("ERR Target instance replied with error: {text}")
            }
            TransferError::Lacks(key, lack) => {
                format!("ERR Target instance cannot take the key '{key}': it does not have {lack}")
            }
        }
    }
}

/// The result of a transfer.
#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    /// Indices in [`Transfer::items`] of the keys that the other node has accepted.
    pub accepted: Vec<usize>,
    /// The first error.
    pub error: Option<TransferError>,
}

/// The result with one connection.
struct Attempt {
    report: Report,
    /// The connection failed before any reply to a key, and not because of a timeout. It may have been closed while
    /// it was unused, so try again with a new one.
    retry: bool,
}

impl Transfer {
    /// Sends the keys, over a kept connection or a new one. `now_ms` returns the time.
    pub async fn run(
        &self,
        sockets: &Rc<RefCell<SocketCache>>,
        now_ms: impl Fn() -> u64,
    ) -> Report {
        let kept = sockets.borrow_mut().take(&self.target);
        let kept = kept.filter(|socket| socket.is_tls() == self.connector.is_some());
        let first = self.attempt(kept, sockets, &now_ms).await;
        if first.retry {
            self.attempt(None, sockets, &now_ms).await.report
        } else {
            first.report
        }
    }

    async fn attempt(
        &self,
        kept: Option<Socket>,
        sockets: &Rc<RefCell<SocketCache>>,
        now_ms: &impl Fn() -> u64,
    ) -> Attempt {
        let connected = match kept {
            Some(socket) => Ok(socket),
            None => {
                Socket::connect(&self.target, self.connector.as_ref(), self.step_time_max).await
            }
        };
        let mut socket = match connected {
            Ok(socket) => socket,
            Err(cause) => {
                self.log_failure_of_tls(&cause);
                return Attempt {
                    report: Report {
                        accepted: Vec::new(),
                        error: Some(self.connect_error(&cause)),
                    },
                    retry: false,
                };
            }
        };
        let mut exchange = Exchange {
            transfer: self,
            socket: &mut socket,
            accepted: Vec::new(),
            answered: 0,
            refused: None,
        };
        let outcome = exchange.run(now_ms).await;
        if let Err((_, cause)) = &outcome
            && cause.kind() == io::ErrorKind::InvalidData
        {
            self.log_failure_of_tls(cause);
        }
        let Exchange {
            accepted,
            answered,
            refused,
            ..
        } = exchange;
        match outcome {
            Ok(()) => {
                // After an error, it is not certain which database is selected.
                socket.db = refused.is_none().then_some(self.db);
                SocketCache::keep(sockets, &self.target, socket);
                Attempt {
                    report: Report {
                        accepted,
                        error: refused,
                    },
                    retry: false,
                }
            }
            Err((error, cause)) => Attempt {
                retry: answered == 0 && cause.kind() != io::ErrorKind::TimedOut,
                report: Report {
                    accepted,
                    error: Some(refused.unwrap_or(error)),
                },
            },
        }
    }

    /// Without TLS, Redis notices a refused connection only when it writes, so clients expect that error text.
    fn connect_error(&self, cause: &io::Error) -> TransferError {
        match cause.kind() {
            _ if self.connector.is_some() => TransferError::Connect,
            io::ErrorKind::ConnectionRefused | io::ErrorKind::HostUnreachable => {
                TransferError::Write
            }
            _ => TransferError::Connect,
        }
    }

    /// Logs the cause, because MIGRATE's error reply has Redis's text, which gives none.
    fn log_failure_of_tls(&self, cause: &io::Error) {
        if self.connector.is_some() {
            let (host, port) = (
                self.target.host.escape_debug(),
                self.target.port.unwrap_or(0),
            );
            tracing::warn!("MIGRATE to {host}:{port} with TLS (tls-cluster) has failed: {cause}");
        }
    }
}

/// A transfer over one connection.
struct Exchange<'t> {
    transfer: &'t Transfer,
    socket: &'t mut Socket,
    accepted: Vec<usize>,
    /// How many keys have a reply, success or error.
    answered: usize,
    refused: Option<TransferError>,
}

type Failure = (TransferError, io::Error);

impl Exchange<'_> {
    /// Sends everything, then reads all replies. Fails if the connection does.
    async fn run(&mut self, now_ms: &impl Fn() -> u64) -> Result<(), Failure> {
        let prologue = self.send_prologue().await?;
        let all = (0..self.transfer.items.len()).collect();
        let mut sent = self.send_items(all, now_ms).await?;
        // If AUTH or SELECT failed, the keys were not stored, or in the wrong place. So none counts as accepted.
        let mut prepared = true;
        for _ in 0..prologue {
            let error = self.read_error().await?;
            prepared &= self.note(error);
        }
        // Each round but the last discovers a payload version that the target rejects. There are few, so the loop ends.
        while !sent.is_empty() {
            let mut again = Vec::new();
            for (item, version) in sent {
                let error = self.read_error().await?;
                self.answered += 1;
                if let Some(version) = version
                    && prepared
                    && error.as_deref().is_some_and(is_about_version)
                {
                    if !self.socket.refused_versions.contains(&version) {
                        self.socket.refused_versions.push(version);
                    }
                    again.push(item);
                } else if self.note(error) && prepared {
                    self.accepted.push(item);
                }
            }
            sent = self.send_items(again, now_ms).await?;
        }
        Ok(())
    }

    /// Sends AUTH and SELECT if needed. Returns how many replies will come.
    async fn send_prologue(&mut self) -> Result<usize, Failure> {
        let mut commands = 0;
        if let Some(credentials) = &self.transfer.credentials {
            let user = credentials.username.as_ref().map(|name| &name[..]);
            let request = auth_request(user, &credentials.password);
            self.write(&request).await?;
            commands += 1;
        }
        if self.socket.db != Some(self.transfer.db) {
            let mut out = Writer::new(Protocol::Resp2);
            out.array(2);
            out.bulk("SELECT");
            out.bulk_integer(self.transfer.db);
            self.write(out.as_bytes()).await?;
            commands += 1;
        }
        Ok(commands)
    }

    /// Sends a RESTORE for each of the `chosen` items that has not expired. Returns the items sent, each with its
    /// payload's version if the target might reject that version.
    async fn send_items(
        &mut self,
        chosen: Vec<usize>,
        now_ms: &impl Fn() -> u64,
    ) -> Result<Vec<(usize, Option<u16>)>, Failure> {
        /// An error shows at most this many bytes of a key.
        const SHOWN_BYTES_MAX: usize = 128;
        let Transfer {
            items,
            asking,
            replace,
            ..
        } = self.transfer;
        let mut out = Writer::new(Protocol::Resp2);
        let mut sent = Vec::with_capacity(chosen.len());
        for index in chosen {
            let item = &items[index];
            let payload = match fitting(&item.payload, &self.socket.refused_versions).await {
                Ok(payload) => payload,
                Err(lack) => {
                    let key = item.key[..item.key.len().min(SHOWN_BYTES_MAX)].escape_ascii();
                    self.refused
                        .get_or_insert(TransferError::Lacks(key.to_string(), lack.name()));
                    continue;
                }
            };
            // RESTORE takes the remaining time; zero would mean no expiry.
            let ttl_ms = match item.expires_at_ms {
                None => 0,
                Some(at_ms) => match at_ms.checked_sub(now_ms()) {
                    Some(left_ms) => left_ms.max(1),
                    None => continue,
                },
            };
            out.array(4 + usize::from(*replace));
            out.bulk(if *asking { "RESTORE-ASKING" } else { "RESTORE" });
            out.bulk(&item.key);
            out.bulk_display(ttl_ms);
            if payload.len() < OUTPUT_BYTES_HIGH {
                out.bulk(&payload[..]);
            } else {
                // A long payload is sent without copying it.
                let head = format!("${}\r\n", payload.len());
                out.raw(head.as_bytes());
                self.write(out.as_bytes()).await?;
                out.clear();
                self.write(&payload).await?;
                out.raw(b"\r\n");
            }
            if *replace {
                out.bulk("REPLACE");
            }
            sent.push((index, later_version(&payload)));
            if out.len() >= OUTPUT_BYTES_HIGH {
                self.write(out.as_bytes()).await?;
                out.clear();
            }
        }
        self.write(out.as_bytes()).await?;
        Ok(sent)
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = self.socket.write(bytes, self.transfer.step_time_max).await;
        written.map_err(|cause| (TransferError::Write, cause))
    }

    /// Reads one reply; returns its text if it is an error.
    async fn read_error(&mut self) -> Result<Option<String>, Failure> {
        let line = self.socket.read_line(self.transfer.step_time_max).await;
        let line = line.map_err(|cause| (TransferError::Read, cause))?;
        let text = line.strip_prefix(b"-");
        Ok(text.map(|text| String::from_utf8_lossy(text).into_owned()))
    }

    /// Keeps the first error. Returns whether the reply was a success.
    fn note(&mut self, error: Option<String>) -> bool {
        let Some(text) = error else {
            return true;
        };
        self.refused.get_or_insert(TransferError::Refused(text));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::LocalSet;

    const NOW_MS: u64 = 1_000_000;
    /// Long enough for a busy machine, in tests that must not time out.
    const STEP_TIME_MAX: Duration = Duration::from_secs(20);
    /// Means that the peer sends no reply, and waits until the connection is closed.
    const SILENCE: &[u8] = b"silence";

    /// One step of a peer: wait for this many commands, then send this reply.
    type Step = (usize, &'static [u8]);

    /// Runs `transfers` one after another against a peer that accepts the connections in `script` in order, and
    /// closes each after its last step. Returns the reports and what the peer received.
    fn meet(transfers: Vec<Transfer>, script: Vec<Vec<Step>>) -> (Vec<Report>, Vec<String>) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        LocalSet::new().block_on(&runtime, async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let peer = tokio::task::spawn_local(async move {
                let mut heard = Vec::new();
                for steps in script {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    let mut said = String::new();
                    for (commands, answer) in steps {
                        if answer == SILENCE {
                            // The peer gets a reset if the other side gave up with a reply unread.
                            assert_eq!(stream.read(&mut [0]).await.unwrap_or(0), 0);
                            continue;
                        }
                        said.push_str(&hear(&mut stream, commands).await);
                        stream.write_all(answer).await.unwrap();
                    }
                    heard.push(said);
                }
                heard
            });
            let sockets = Rc::default();
            let mut reports = Vec::new();
            for mut transfer in transfers {
                transfer.target.port = Some(port);
                reports.push(transfer.run(&sockets, || NOW_MS).await);
            }
            (reports, peer.await.unwrap())
        })
    }

    /// Reads `count` complete commands. Returns their arguments, with commands separated by `;`.
    async fn hear(stream: &mut TcpStream, count: usize) -> String {
        let mut text = String::new();
        for _ in 0..count {
            let words = header(stream).await;
            for _ in 0..words {
                let mut word = vec![0; header(stream).await + 2];
                stream.read_exact(&mut word).await.unwrap();
                text.push_str(std::str::from_utf8(&word[..word.len() - 2]).unwrap());
                text.push(' ');
            }
            text.push(';');
        }
        text
    }

    async fn header(stream: &mut TcpStream) -> usize {
        let mut line = String::new();
        while !line.ends_with("\r\n") {
            line.push(stream.read_u8().await.unwrap().into());
        }
        line[1..].trim().parse().unwrap()
    }

    fn transfer(keys: &[(&str, Option<u64>)]) -> Transfer {
        let item = |(key, expires_at_ms): &(&str, Option<u64>)| Item {
            key: key.as_bytes().to_vec(),
            expires_at_ms: *expires_at_ms,
            payload: b"blob".to_vec(),
        };
        Transfer {
            target: Target {
                host: "127.0.0.1".into(),
                port: Some(0),
                with_auth: false,
            },
            connector: None,
            credentials: None,
            db: 0,
            step_time_max: STEP_TIME_MAX,
            replace: false,
            asking: false,
            items: keys.iter().map(item).collect(),
        }
    }

    fn accepted(positions: &[usize]) -> Report {
        Report {
            accepted: positions.to_vec(),
            error: None,
        }
    }

    fn failed(positions: &[usize], error: TransferError) -> Report {
        Report {
            accepted: positions.to_vec(),
            error: Some(error),
        }
    }

    #[test]
    fn a_connection_is_used_again_and_the_database_selected_once() {
        let mut second = transfer(&[("b", None)]);
        (second.replace, second.asking) = (true, true);
        let script = vec![vec![(2, &b"+OK\r\n+OK\r\n"[..]), (1, b"+OK\r\n")]];
        let (reports, heard) = meet(vec![transfer(&[("a", None)]), second], script);
        assert_eq!(reports, [accepted(&[0]), accepted(&[0])]);
        let expected = "SELECT 0 ;RESTORE a 0 blob ;RESTORE-ASKING b 0 blob REPLACE ;";
        assert_eq!(heard, [expected]);
    }

    #[test]
    fn time_left_is_sent_and_what_has_none_is_not() {
        let keys = [
            ("gone", Some(NOW_MS - 1)),
            ("now", Some(NOW_MS)),
            ("later", Some(NOW_MS + 50)),
        ];
        let script = vec![vec![(3, &b"+OK\r\n+OK\r\n+OK\r\n"[..])]];
        let (reports, heard) = meet(vec![transfer(&keys)], script);
        assert_eq!(reports, [accepted(&[1, 2])]);
        assert_eq!(
            heard,
            ["SELECT 0 ;RESTORE now 1 blob ;RESTORE later 50 blob ;"]
        );
    }

    #[test]
    fn a_refused_key_does_not_hold_up_the_others_and_the_first_error_counts() {
        let script = vec![vec![(
            5,
            &b"+OK\r\n+OK\r\n-BUSYKEY first\r\n+OK\r\n-ERR second\r\n"[..],
        )]];
        let keys = [("a", None), ("b", None), ("c", None), ("d", None)];
        let (reports, _) = meet(vec![transfer(&keys)], script);
        let error = TransferError::Refused("BUSYKEY first".into());
        assert_eq!(
            error.text(),
            "ERR Target instance replied with error: BUSYKEY first"
        );
        assert_eq!(reports, [failed(&[0, 2], error)]);
    }

    #[test]
    fn without_authentication_or_database_no_key_counts_as_taken() {
        let mut wanting = transfer(&[("a", None)]);
        wanting.target.with_auth = true;
        wanting.credentials = Some(Credentials {
            username: Some(Zeroizing::new(b"user".to_vec())),
            password: Zeroizing::new(b"secret".to_vec()),
        });
        let script = vec![vec![(3, &b"-WRONGPASS no\r\n+OK\r\n+OK\r\n"[..])]];
        let (reports, heard) = meet(vec![wanting], script);
        let error = TransferError::Refused("WRONGPASS no".into());
        assert_eq!(reports, [failed(&[], error)]);
        assert_eq!(heard, ["AUTH user secret ;SELECT 0 ;RESTORE a 0 blob ;"]);
    }

    #[test]
    fn a_kept_connection_that_was_closed_is_replaced_once() {
        let script = vec![
            vec![(2, &b"+OK\r\n+OK\r\n"[..])],
            vec![(2, &b"+OK\r\n+OK\r\n"[..])],
        ];
        let transfers = vec![transfer(&[("a", None)]), transfer(&[("b", None)])];
        let (reports, _) = meet(transfers, script);
        assert_eq!(reports, [accepted(&[0]), accepted(&[0])]);

        let closing: Vec<Vec<Step>> = vec![vec![(0, b"")], vec![(0, b"")]];
        let (reports, _) = meet(vec![transfer(&[("a", None)])], closing);
        let error = reports.into_iter().next().unwrap().error;
        assert!(matches!(
            error,
            Some(TransferError::Read | TransferError::Write)
        ));
    }

    #[test]
    fn keys_answered_for_before_a_break_are_taken_and_nothing_is_sent_twice() {
        let script = vec![vec![(4, &b"+OK\r\n+OK\r\n"[..])]];
        let keys = [("a", None), ("b", None), ("c", None)];
        let (reports, _) = meet(vec![transfer(&keys)], script);
        assert_eq!(reports, [failed(&[0], TransferError::Read)]);
    }

    #[test]
    fn silence_is_a_read_error_after_the_time_limit_and_not_tried_again() {
        // The peer keeps the first connection open, but the second transfer must not use it.
        let script = vec![
            vec![(2, &b"+OK\r\n"[..]), (0, SILENCE)],
            vec![(2, b"+OK\r\n+OK\r\n")],
        ];
        let mut transfers = vec![transfer(&[("a", None)]), transfer(&[("b", None)])];
        transfers[0].step_time_max = Duration::from_secs(1);
        let (reports, heard) = meet(transfers, script);
        assert_eq!(reports, [failed(&[], TransferError::Read), accepted(&[0])]);
        assert_eq!(heard[1], "SELECT 0 ;RESTORE b 0 blob ;");
    }

    #[test]
    fn nobody_listening_shows_in_writing() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let mut nowhere = transfer(&[("a", None)]);
        // Nothing ever listens on this port.
        nowhere.target.port = Some(1);
        let report = runtime.block_on(nowhere.run(&Rc::default(), || NOW_MS));
        assert_eq!(report, failed(&[], TransferError::Write));
        nowhere.target.host = "no such host".into();
        let report = runtime.block_on(nowhere.run(&Rc::default(), || NOW_MS));
        assert_eq!(report, failed(&[], TransferError::Connect));
    }
}
