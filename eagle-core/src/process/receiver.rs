//! Receiving from sockets straight into read buffers: from one by a system call, or from many by one call of io_uring.

use bytes::BytesMut;
use io_uring::{IoUring, opcode, types::Fd};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

use super::sender::{MESSAGES_MAX, new_ring, wait_for_all};

/// Appends to `buffer` what has arrived at a socket, without waiting: at most `bytes_max` bytes, and no more than the
/// buffer has capacity for. Returns their number, which is zero at the end of the stream.
pub fn receive(
    socket: BorrowedFd<'_>,
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> io::Result<usize> {
    let room = buffer.spare_capacity_mut();
    let (at, len) = (room.as_mut_ptr().cast(), room.len().min(bytes_max));
    // SAFETY: the kernel writes at most `len` bytes at `at`, which the buffer has to spare.
    let count = unsafe { libc::recv(socket.as_raw_fd(), at, len, libc::MSG_DONTWAIT) };
    let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has initialised these bytes.
    unsafe { buffer.set_len(buffer.len() + count) };
    Ok(count)
}

/// Receives from many sockets at once. Only the thread that created it may use it.
pub struct Receiver {
    ring: IoUring,
    /// The buffers are owned while the kernel may write to them. Each has its socket, and the most bytes to receive.
    buffers: Vec<(RawFd, BytesMut, usize)>,
}

impl Receiver {
    /// Fails if the kernel is older than 6.1, or forbids io_uring as it does in many containers.
    pub fn new() -> io::Result<Receiver> {
        Ok(Receiver {
            ring: new_ring()?,
            buffers: Vec::with_capacity(MESSAGES_MAX),
        })
    }

    /// Adds a socket to those of the next [`Receiver::receive`]. There must not be [`MESSAGES_MAX`] yet.
    pub fn add(&mut self, socket: RawFd, buffer: BytesMut, bytes_max: usize) {
        assert!(self.buffers.len() < MESSAGES_MAX, "too many sockets");
        self.buffers.push((socket, buffer, bytes_max));
    }

    /// Does for each socket what [`receive`] does, and returns the buffers in their order. A buffer is unchanged if its
    /// socket has nothing, has ended or has failed.
    ///
    /// After an error the buffers are lost, and the receiver must not be used any more.
    pub fn receive(&mut self) -> io::Result<impl Iterator<Item = BytesMut>> {
        if let Err(error) = self.queue().and_then(|()| self.finish()) {
            // The kernel may still write to them.
            std::mem::forget(std::mem::take(&mut self.buffers));
            return Err(error);
        }
        Ok(self.buffers.drain(..).map(|(_, buffer, _)| buffer))
    }

    fn queue(&mut self) -> io::Result<()> {
        let mut queue = self.ring.submission();
        for (index, (socket, buffer, bytes_max)) in self.buffers.iter_mut().enumerate() {
            let room = buffer.spare_capacity_mut();
            let len = room.len().min(*bytes_max).min(i32::MAX as usize) as u32;
            let receive = opcode::Recv::new(Fd(*socket), room.as_mut_ptr().cast(), len)
                .flags(libc::MSG_DONTWAIT)
                .build()
                .user_data(index as u64);
            // SAFETY: the room is spare capacity of a buffer that `receive` keeps until `finish` has seen the end of all
            // operations, and never frees if there was an error.
            unsafe { queue.push(&receive) }.map_err(io::Error::other)?;
        }
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        wait_for_all(&mut self.ring, self.buffers.len(), |index, count| {
            let (_, buffer, _) = &mut self.buffers[index];
            // SAFETY: the kernel has initialised `count` bytes of the room that it was given, and ends each operation once.
            unsafe { buffer.set_len(buffer.len() + count) };
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    fn buffer_with(bytes: &[u8]) -> BytesMut {
        let mut buffer = BytesMut::with_capacity(64);
        buffer.extend_from_slice(bytes);
        buffer
    }

    #[test]
    fn bytes_are_appended_up_to_the_limit_and_the_capacity() {
        let (near, mut far) = UnixStream::pair().unwrap();
        let mut buffer = buffer_with(b"old ");
        let nothing = receive(near.as_fd(), &mut buffer, 8).unwrap_err();
        assert_eq!(nothing.kind(), io::ErrorKind::WouldBlock);
        far.write_all(&[b'x'; 100]).unwrap();
        assert_eq!(receive(near.as_fd(), &mut buffer, 3).unwrap(), 3);
        assert_eq!(buffer, &b"old xxx"[..]);
        assert_eq!(receive(near.as_fd(), &mut buffer, 1000).unwrap(), 57);
        buffer.clear();
        drop(far);
        assert_eq!(receive(near.as_fd(), &mut buffer, 1000).unwrap(), 40);
        assert_eq!(receive(near.as_fd(), &mut buffer, 1000).unwrap(), 0);
    }

    #[test]
    fn each_buffer_gets_the_bytes_of_its_socket() {
        let Ok(mut receiver) = Receiver::new() else {
            return eagledb_tests::skip("io_uring is forbidden here");
        };
        for round in 0..3 {
            let mut pairs: Vec<_> = (0..MESSAGES_MAX)
                .map(|_| UnixStream::pair().unwrap())
                .collect();
            let mut due = Vec::new();
            for (index, (near, far)) in pairs.iter_mut().enumerate() {
                let sent = match index {
                    // One is silent, one has closed, and one sends more than the limit.
                    5 | 7 => String::new(),
                    9 => "x".repeat(100),
                    _ => format!("{round}: {index}"),
                };
                far.write_all(sent.as_bytes()).unwrap();
                if index == 7 {
                    *far = UnixStream::pair().unwrap().0;
                }
                receiver.add(near.as_raw_fd(), buffer_with(b"old "), 10);
                due.push(format!("old {sent:.10}").into_bytes());
            }
            let buffers: Vec<BytesMut> = receiver.receive().unwrap().collect();
            assert_eq!(buffers, due);
        }
        assert_eq!(receiver.receive().unwrap().count(), 0);
    }
}
