//! The connection of a replica: sends the output of its [`Feed`], and reads the offsets that the replica reports.

use crate::command::table;
use crate::net::connection::state::{Connection, Progress, poll_read};
use crate::repl::Feed;
use crate::session::Alert;
use eagle_base::clock::{steady_ms, steady_s};
use socket2::SockRef;
use std::future::{Future, poll_fn};
use std::os::fd::AsFd;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};

/// How often the output limit is checked while data waits.
const LOOK: Duration = Duration::from_millis(50);
const TICK: Duration = Duration::from_secs(1);

/// How often lossless failover is told that this task still runs.
const ATTENDANCE: Duration = Duration::from_millis(50);

/// What ended a wait.
enum Event {
    Sent(usize),
    Read(usize),
    Time,
    Ended,
}

impl Connection {
    /// Serves the replica until the connection ends.
    pub(in crate::net) async fn feed<S: AsyncRead + AsyncWrite + AsFd + Unpin>(
        &mut self,
        stream: &mut S,
        mut feed: Box<Feed>,
    ) {
        let info = self.session.info.clone();
        let replication = &self.thread.node.config.snapshot().replication;
        if replication.repl_disable_tcp_nodelay {
            let _ = SockRef::from(&*stream).set_tcp_nodelay(false);
        }
        info.blocked.store(false, Ordering::Relaxed);
        let _hangup = info.hang_up_when_killed(stream.as_fd());
        if let Ok(second) = SockRef::from(&*stream).try_clone() {
            feed.lend(second);
            feed.encrypt_by(self.tls.clone());
        }
        let sent_bytes = &self.thread.stats.clone().net_repl_output_bytes;
        let mut timer = pin!(tokio::time::sleep(LOOK));
        let mut ticked = Instant::now();
        let mut attended = ticked;
        loop {
            if !self.obey(&feed) {
                break;
            }
            let (backlog, config) = (&info.backlog_bytes, self.thread.config());
            backlog.store(config.replication.repl_backlog_size, Ordering::Relaxed);
            drop(config);
            if self.is_over_output_limit() {
                break;
            }
            if ticked.elapsed() >= TICK {
                ticked = Instant::now();
                feed.tick();
            }
            let mut pause = if feed.is_pressed() { LOOK } else { TICK };
            if self.session.replica_term.is_some() {
                pause = pause.min(ATTENDANCE);
                if attended.elapsed() >= ATTENDANCE {
                    attended = Instant::now();
                    let now_ms = steady_ms();
                    self.thread.lossless.attend(info.id, now_ms);
                    self.thread.lossless.note_sent(info.id, feed.sent_offset());
                }
            }
            timer.as_mut().reset(tokio::time::Instant::now() + pause);
            let event = poll_fn(|cx| {
                if let Poll::Ready(Alert::Killed) = info.poll_alert(cx) {
                    return Poll::Ready(Event::Ended);
                }
                // Messages of other clients must not get into the replication stream.
                info.outbox.take_any();
                match feed.fill(cx) {
                    Ok(sent) => sent_bytes.add(sent as u64),
                    Err(error) => {
                        let name = feed.replica().name();
                        tracing::info!("Connection with replica {name} ends: {error}");
                        return Poll::Ready(Event::Ended);
                    }
                }
                // Reads first, so that the replica's requests are read even if there is always something to send.
                if let Poll::Ready(read) = poll_read::<_, ()>(stream, &mut self.input, cx) {
                    return Poll::Ready(read.read_bytes().map_or(Event::Ended, Event::Read));
                }
                if !feed.out().is_empty()
                    && let Poll::Ready(sent) = Pin::new(&mut *stream).poll_write(cx, feed.out())
                {
                    return Poll::Ready(match sent {
                        Ok(count @ 1..) => Event::Sent(count),
                        Ok(0) | Err(_) => Event::Ended,
                    });
                }
                timer.as_mut().poll(cx).map(|()| Event::Time)
            })
            .await;
            match event {
                Event::Sent(count) => {
                    feed.advance(count);
                    sent_bytes.add(count as u64);
                }
                Event::Read(count) => {
                    self.count_read(count);
                    feed.replica().note_heard(steady_s());
                }
                Event::Time => {}
                Event::Ended => break,
            }
        }
        self.thread.lossless.unlink(info.id);
        tracing::info!("Connection with replica {} lost.", feed.replica().name());
    }

    /// Runs the commands that the replica has sent. Returns whether it may stay connected.
    fn obey(&mut self, feed: &Feed) -> bool {
        loop {
            let progress = self.process(None);
            if !self.out.is_empty() {
                let command = self.session.info.last_command();
                let command = command.map_or("<unknown>", |id| &table().entries()[id].full_name);
                tracing::warn!(
                    "Replica generated a reply to command '{command}', disconnecting it: {}",
                    feed.replica().name()
                );
                let errors = &self.thread.node.stats.errors;
                errors.note_unexpected(("master", "replica"), self.out.as_bytes(), command);
                return false;
            }
            match progress {
                Progress::Drained { room } => {
                    self.make_room(room);
                    let unread = self.input.len();
                    let info = &self.session.info;
                    info.query_bytes.store(unread, Ordering::Relaxed);
                    let room = self.input.capacity() - unread;
                    info.query_room_bytes.store(room, Ordering::Relaxed);
                    return true;
                }
                Progress::Yield => {}
                // No command of a replica may wait.
                _ => return false,
            }
        }
    }
}
