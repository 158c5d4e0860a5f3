//! Finding out whether the other side of a socket has hung up.

use smallvec::SmallVec;
use std::os::fd::RawFd;

/// Which of these sockets the other side has closed, by their index in `sockets`. A number that is not an open socket,
/// such as a negative one, counts as open. If the system returns an error, all count as open.
pub fn hung_up(sockets: &[RawFd]) -> Vec<usize> {
    with_events(sockets, HUNG_UP)
}

/// Like [`hung_up`], and also the sockets that this process has closed.
pub fn hung_up_or_closed(sockets: &[RawFd]) -> Vec<usize> {
    with_events(sockets, HUNG_UP | libc::POLLNVAL)
}

const HUNG_UP: libc::c_short = libc::POLLRDHUP | libc::POLLHUP | libc::POLLERR;

fn with_events(sockets: &[RawFd], gone: libc::c_short) -> Vec<usize> {
    let look = |fd: &RawFd| libc::pollfd {
        fd: *fd,
        events: libc::POLLRDHUP,
        revents: 0,
    };
    let mut looks: SmallVec<libc::pollfd, 8> = sockets.iter().map(look).collect();
    // SAFETY: the pointer and the length are those of the vector, which outlives the call. The call reads nothing else, writes
    // to `revents` only, and returns at once; a number that is no open file is told in `revents`.
    let ready = unsafe { libc::poll(looks.as_mut_ptr(), looks.len() as libc::nfds_t, 0) };
    if ready <= 0 {
        return Vec::new();
    }
    let is_gone = |(_, look): &(usize, &libc::pollfd)| look.revents & gone != 0;
    let looks = looks.iter().enumerate();
    looks.filter(is_gone).map(|(place, _)| place).collect()
}

/// Whether bytes have arrived at this socket that nobody has read. If the system returns an error, there are none.
pub fn has_unread(socket: RawFd) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: FIONREAD writes one `c_int` through the pointer, which outlives the call. A number that is no open file is an error.
    let status = unsafe { libc::ioctl(socket, libc::FIONREAD, &raw mut bytes) };
    status == 0 && bytes > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    #[test]
    fn who_has_closed_is_found_whatever_is_left_to_read() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (mut near, mut far) = (Vec::new(), Vec::new());
        for _ in 0..5 {
            near.push(TcpStream::connect(address).unwrap());
            far.push(listener.accept().unwrap().0);
        }
        let mut sockets: Vec<RawFd> = far.iter().map(|socket| socket.as_raw_fd()).collect();
        sockets.push(-1);
        assert!(hung_up(&sockets).is_empty());
        near[2].write_all(b"PING").unwrap();
        near[3].write_all(b"PING").unwrap();
        near[4].shutdown(Shutdown::Write).unwrap();
        drop(near.remove(3));
        drop(near.remove(0));
        assert_eq!(hung_up(&sockets), [0, 3, 4]);
        assert!(hung_up(&[]).is_empty());
    }
}
