//! Blocked clients: an element belongs to them from the moment of the push, unless they have disconnected.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::site::wait_blocked;
use super::{Found, Site, words};
use crate::{Client, Reply};

/// Each row: how a client blocks, how another one adds an element, and how that one checks that the element is still
/// there (reply 1).
const WAITS: [[&str; 3]; 4] = [
    ["BLPOP {foo}l 0", "RPUSH {foo}l job", "LLEN {foo}l"],
    [
        "BLMOVE {foo}l {foo}m LEFT RIGHT 0",
        "RPUSH {foo}l job",
        "LLEN {foo}l",
    ],
    ["BZPOPMIN {foo}z 0", "ZADD {foo}z 1 job", "ZCARD {foo}z"],
    [
        "XREADGROUP GROUP group consumer BLOCK 0 STREAMS {foo}x >",
        "XADD {foo}x * field job",
        "EVAL return(#redis.call('XREADGROUP','GROUP','group','other','STREAMS',KEYS[1],'>')[1][2]) 1 {foo}x",
    ],
];

/// A client blocks and disconnects; an element added afterwards must stay. The client is connected to the node with
/// the keys, because only its own node can know that it has disconnected.
pub fn closed_waiters(site: &Site, tries: usize) -> Found {
    let (mut owner, mut pusher) = (site.owner(), site.client());
    let mut found = Found::default();
    for number in 0..tries {
        let [wait, push, look] = WAITS[number % WAITS.len()];
        for line in [
            "DEL {foo}l {foo}m {foo}z {foo}x",
            "XGROUP CREATE {foo}x group $ MKSTREAM",
        ] {
            assert_eq!(pusher.call(&words(line)).error(), None);
        }
        wait_blocked(&mut owner, 0);
        let mut waiter = site.owner();
        start(&mut waiter, &words(wait));
        wait_blocked(&mut owner, 1);
        waiter.close();
        site.hear_ends(&mut owner);
        assert_eq!(pusher.call(&words(push)).error(), None);
        let left = pusher.call(&words(look));
        found.note(left == Reply::Int(1), || {
            format!("{wait}, closed | {push} | {look} -> {left:?}")
        });
    }
    found
}

/// A client is blocked on two lists. Another client that sees an element in the first list may push to the second
/// one. The blocked client must still get the element of the first.
pub fn pushes_seen(site: &Site, tries: usize) -> Found {
    /// Requests that each of the two other clients sends while the element is added.
    const LOOKS: usize = 64;
    let mut owner = site.owner();
    let mut waiters = [site.client(), site.client(), site.client()];
    let mut others: Vec<Client> = (0..5).map(|_| site.client()).collect();
    let mut found = Found::default();
    for number in 0..tries {
        owner.call(&["DEL", "{foo}a", "{foo}b"]).assert_no_error();
        let waiter = &mut waiters[number % 3];
        start(waiter, &["BLPOP", "{foo}a", "{foo}b", "0"]);
        wait_blocked(&mut owner, 1);
        others.rotate_left(1);
        let [before, pusher, after, ..] = &mut others[..] else {
            unreachable!("there are five")
        };
        for client in [&mut *before, &mut *after] {
            for _ in 0..LOOKS {
                client.send(&["LLEN", "{foo}a"]).expect("the server reads");
            }
        }
        after
            .send(&["RPUSH", "{foo}b", "b"])
            .expect("the server reads");
        before.flush().expect("the server reads");
        start(pusher, &["RPUSH", "{foo}a", "a"]);
        after.flush().expect("the server reads");
        pusher.receive().expect("a reply").assert_no_error();
        let mut is_seen = false;
        for client in [&mut *before, &mut *after] {
            for _ in 0..LOOKS {
                is_seen |= client.receive().expect("a reply") != Reply::Int(0);
            }
        }
        after.receive().expect("a reply").assert_no_error();
        let given = waiter.receive().expect("an element");
        // The pushes are sent at the same time. If the one to the other list came first, this element serves nobody
        // and may be seen.
        let other = Reply::Bulk(b"{foo}b".to_vec());
        let is_of_other = matches!(&given, Reply::Array(words) if words.first() == Some(&other));
        found.note(!is_seen || is_of_other, || {
            format!("BLPOP a b waits | RPUSH a a | LLEN a -> 1, RPUSH b b; it got {given:?}")
        });
    }
    found
}

/// A client is always blocked on a list when something is pushed to it. Other clients that pop all the time must get
/// nothing.
pub fn pushes_taken(site: &Site, tries: usize) -> Found {
    const WAIT: Duration = Duration::from_millis(1);
    // An element left by another scenario would be given to the first client at once.
    site.clear();
    let mut owner = site.owner();
    let mut pushers = [site.client(), site.client(), site.client()];
    let mut waiters = [site.client(), site.client()];
    let is_over = AtomicBool::new(false);
    let taken = AtomicUsize::new(0);
    let mut found = Found::default();
    thread::scope(|scope| {
        for _ in 0..2 {
            let (mut client, is_over, taken) = (site.client(), &is_over, &taken);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    // The other clients notice a lost connection too.
                    let popped = client.try_call(&["LPOP", "{foo}a"]);
                    if popped.is_ok_and(|element| !element.is_nil()) {
                        taken.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
        let _ends = Ends(&is_over);
        for number in 0..tries {
            let waiter = &mut waiters[number % 2];
            start(waiter, &["BLPOP", "{foo}a", "0"]);
            wait_blocked(&mut owner, 1);
            let before = taken.load(Ordering::Relaxed);
            pushers[number % 3]
                .call(&["RPUSH", "{foo}a", "a"])
                .assert_no_error();
            let mut pushed = 1;
            while !waiter.has_reply_within(WAIT).expect("the server runs") {
                // Another client has taken the element, so this one is still blocked.
                if taken.load(Ordering::Relaxed) - before == pushed {
                    owner.call(&["RPUSH", "{foo}a", "a"]).assert_no_error();
                    pushed += 1;
                }
            }
            waiter.receive().expect("an element").assert_no_error();
            found.note(pushed == 1, || {
                "BLPOP a waits | RPUSH a a | LPOP a -> a".to_owned()
            });
        }
    });
    found
}

/// Tells the other threads to stop, even after a panic.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn start(client: &mut Client, words: &[&str]) {
    client.send(words).expect("the server reads");
    client.flush().expect("the server reads");
}
