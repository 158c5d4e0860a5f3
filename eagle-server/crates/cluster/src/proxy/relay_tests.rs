//! Tests of the [relay](super::relay) with fake nodes.

use super::feed::Feed;
use super::relay::*;
use crate::outbound::Login;
use eagle_core::resp::Reply;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncBufReadExt;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

/// A port on which nothing listens.
const NOBODY: u16 = 1;

/// A node with one client, which subscribes to everything.
struct OneClient {
    owner: RefCell<Owner>,
    heard: RefCell<Vec<String>>,
    listeners: std::cell::Cell<usize>,
    events: RefCell<Option<Vec<Subject>>>,
}

impl Host for OneClient {
    fn owner(&self, _: &[u8]) -> Owner {
        self.owner.borrow().clone()
    }
    fn listeners(&self, _: &[u8]) -> usize {
        self.listeners.get()
    }
    fn deliver(&self, channel: &[u8], payload: &[u8]) {
        let text = [channel, b"=", payload].concat();
        self.heard
            .borrow_mut()
            .push(String::from_utf8(text).unwrap());
    }
    fn lost(&self, channel: &[u8]) {
        let text = [b"lost ", channel].concat();
        self.heard
            .borrow_mut()
            .push(String::from_utf8(text).unwrap());
    }
    fn events(&self) -> Option<Vec<Subject>> {
        self.events.borrow().clone()
    }
    fn deliver_event(&self, channel: &[u8], payload: &[u8]) {
        self.deliver(&[b"event ", channel].concat(), payload);
    }
    fn changed(&self, keys: Option<&[&[u8]]>) {
        let keys = keys.map_or(b"all".to_vec(), |keys| keys.join(&b' '));
        self.deliver(b"changed", &keys);
    }
    fn login(&self) -> Login {
        Login::default()
    }
    fn time_max(&self) -> Duration {
        // Short where the test waits for the timeout.
        match *self.owner.borrow() {
            Owner::At(_, NOBODY) => Duration::from_millis(400),
            _ => Duration::from_secs(10),
        }
    }
}

/// An owner that confirms, publishes one message, and records the requests. With `moves` it then gives the slot
/// away.
async fn owner(asked: Rc<RefCell<Vec<String>>>, moves: bool) -> Owner {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::task::spawn_local(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let asked = asked.clone();
            tokio::task::spawn_local(async move {
                let (reader, mut writer) = stream.into_split();
                let mut lines = tokio::io::BufReader::new(reader).lines();
                let mut words: Vec<String> = Vec::new();
                while let Ok(Some(line)) = lines.next_line().await {
                    if !line.starts_with(['*', '$']) {
                        words.push(line);
                    }
                    let answer = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                        ["HELLO", "3"] => "%0\r\n".to_owned(),
                        ["CLIENT", "ROUTING", "NODE"] | ["CLIENT", "INFO"] => "+OK\r\n".to_owned(),
                        ["PING"] => "+PONG\r\n".to_owned(),
                        ["SSUBSCRIBE", name] => format!(
                            "*3\r\n$10\r\nssubscribe\r\n$1\r\n{name}\r\n:1\r\n*3\r\n$8\r\nsmessage\r\n$1\r\n{name}\r\n$2\r\nhi\r\n{}",
                            if moves {
                                format!("*3\r\n$12\r\nsunsubscribe\r\n$1\r\n{name}\r\n:0\r\n")
                            } else {
                                String::new()
                            }
                        ),
                        ["SUNSUBSCRIBE", name] => {
                            format!("*3\r\n$12\r\nsunsubscribe\r\n$1\r\n{name}\r\n:0\r\n")
                        }
                        _ => continue,
                    };
                    asked.borrow_mut().push(words.join(" "));
                    words.clear();
                    writer.write_all(answer.as_bytes()).await.unwrap();
                }
            });
        }
    });
    Owner::At("127.0.0.1".to_owned(), port)
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, async {
        timeout(Duration::from_secs(20), test)
            .await
            .expect("in time");
    });
}

async fn until(what: &str, done: impl Fn() -> bool) {
    for _ in 0..500 {
        if done() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("{what} did not happen");
}

fn one_client(owner: Owner) -> Rc<OneClient> {
    Rc::new(OneClient {
        owner: RefCell::new(owner),
        heard: RefCell::default(),
        listeners: std::cell::Cell::new(1),
        events: RefCell::default(),
    })
}

fn start(owner: Owner) -> (Arc<Relay>, Rc<OneClient>) {
    let host = one_client(owner);
    let relay = Arc::<Relay>::default();
    tokio::task::spawn_local(relay.clone().serve(host.clone()));
    (relay, host)
}

#[test]
fn messages_come_once_subscribed_and_end_with_the_last_client() {
    run(async {
        let asked = Rc::<RefCell<Vec<String>>>::default();
        let (relay, host) = start(owner(asked.clone(), false).await);
        let held = relay
            .listen(vec![Subject::Shard(b"c"[..].into())])
            .await
            .expect("confirmed");
        // A second client needs no second subscription at the owner.
        drop(
            relay
                .listen(vec![Subject::Shard(b"c"[..].into())])
                .await
                .expect("settled"),
        );
        until("the message", || *host.heard.borrow() == ["c=hi"]).await;
        drop(held);
        host.listeners.set(0);
        let count = |line: &str| asked.borrow().iter().filter(|asked| *asked == line).count();
        until("the end", || count("SUNSUBSCRIBE c") == 1).await;
        assert_eq!(count("SSUBSCRIBE c"), 1);
    });
}

/// A client may subscribe after the last one has left, but before the feed has noticed. It must get its
/// confirmation.
#[test]
fn a_channel_given_up_and_wanted_again_between_two_looks_is_confirmed_again() {
    let address = ("127.0.0.1".to_owned(), NOBODY);
    let host = one_client(Owner::At(address.0.clone(), address.1));
    let relay = Arc::<Relay>::default();
    let mut feed = Feed::new(relay.clone(), host.clone(), address);
    let channel = Channel::from(&b"c"[..]);
    for _ in 0..2 {
        host.listeners.set(1);
        relay.adopt([channel.clone()]);
        relay.look_at_all(&*host);
        feed.follow();
        feed.follow();
        assert_eq!(feed.pending, [(Subject::Shard(channel.clone()), true)]);
        let words = [&b"ssubscribe"[..], b"c"].map(|word| Reply::Bulk(word.to_vec()));
        feed.hear(Reply::Array(words.into())).expect("it was asked");
        let is_settled = |entry: &RelayedSubject| matches!(entry.state, SubjectState::Settled(_));
        assert!(relay.channels.lock().values().all(is_settled));
        host.listeners.set(0);
        relay.look_at_all(&*host);
        assert!(relay.channels.lock().is_empty());
    }
}

/// A node's events must be relayed while any client wants them, and stop when the last such client leaves.
#[test]
fn events_of_other_nodes_are_heard_while_they_are_wanted() {
    let address = ("127.0.0.1".to_owned(), NOBODY);
    let host = one_client(Owner::Nobody);
    let relay = Arc::<Relay>::default();
    let mut feed = Feed::new(relay.clone(), host.clone(), address.clone());
    let subject = Subject::Events(address, "__keyspace@*");
    let hear = |feed: &mut Feed, words: &[&str]| {
        let words = words
            .iter()
            .map(|word| Reply::Bulk(word.as_bytes().to_vec()));
        feed.hear(Reply::Array(words.collect()))
    };
    *host.events.borrow_mut() = Some(vec![subject.clone()]);
    assert!(relay.look_at_all(&*host).is_empty());
    feed.follow();
    assert_eq!(&feed.output[..], &subject.request(true)[..]);
    hear(&mut feed, &["psubscribe", "__keyspace@*"]).expect("it was asked");
    let event = ["pmessage", "__keyspace@*", "__keyspace@0__:k", "set"];
    hear(&mut feed, &event).expect("it was asked");
    assert_eq!(*host.heard.borrow(), ["event __keyspace@0__:k=set"]);
    // Tracking is confirmed by a plain reply, and invalidations come as push messages.
    let changes = Subject::Changes(feed.address.clone());
    *host.events.borrow_mut() = Some(vec![subject.clone(), changes.clone()]);
    relay.look_at_all(&*host);
    feed.follow();
    assert!(!relay.is_settled(&changes));
    feed.hear(Reply::Simple(b"OK".to_vec()))
        .expect("it was asked");
    assert!(relay.is_settled(&changes));
    let key = |key: &[u8]| Reply::Bulk(key.to_vec());
    for keys in [Reply::Array(vec![key(b"a"), key(b"b")]), Reply::Null] {
        let message = vec![key(b"invalidate"), keys];
        feed.hear(Reply::Push(message)).expect("it was asked");
    }
    assert_eq!(
        host.heard.borrow()[1..],
        ["changed=all", "changed=a b", "changed=all"]
    );
    host.heard.borrow_mut().truncate(1);
    *host.events.borrow_mut() = None;
    relay.look_at_all(&*host);
    feed.follow();
    hear(&mut feed, &event).expect("it was asked");
    hear(&mut feed, &["punsubscribe", "__keyspace@*"]).expect("it was asked");
    feed.hear(Reply::Simple(b"OK".to_vec()))
        .expect("it was asked");
    assert!(feed.pending.is_empty() && relay.channels.lock().is_empty());
    assert_eq!(
        host.heard.borrow()[1..],
        ["changed=all"],
        "the end flushes, and nobody wanted the second event"
    );
}

/// Dropping an old hold must not release a newer one of the same channel.
#[test]
fn a_channel_is_held_whoever_held_it_before() {
    run(async {
        let (relay, host) = (Relay::default(), one_client(Owner::Here));
        host.listeners.set(0);
        let listen = || relay.listen(vec![Subject::Shard(b"c"[..].into())]);
        let look = || async { relay.look_at_all(&*host) };
        let (first, _) = tokio::join!(listen(), look());
        let (second, ..) = tokio::join!(listen(), async { drop(first) }, look());
        assert!(second.is_ok());
    });
}

#[test]
fn a_slot_that_moves_is_followed() {
    run(async {
        let first = owner(Rc::default(), true).await;
        let second = owner(Rc::default(), false).await;
        let (relay, host) = start(first);
        let _held = relay
            .listen(vec![Subject::Shard(b"c"[..].into())])
            .await
            .expect("confirmed");
        *host.owner.borrow_mut() = second;
        until("the message of the new owner", || {
            host.heard.borrow().len() >= 2
        })
        .await;
        assert!(host.heard.borrow().iter().all(|text| text == "c=hi"));
        // Once this node owns the slot, the relay is not needed.
        *host.owner.borrow_mut() = Owner::Here;
        until("the relay's end", || relay.channels.lock().is_empty()).await;
    });
}

#[test]
fn without_an_owner_the_clients_are_told() {
    run(async {
        let (relay, host) = start(Owner::At("127.0.0.1".to_owned(), NOBODY));
        let refused = relay.listen(vec![Subject::Shard(b"c"[..].into())]).await;
        assert!(refused.is_err_and(|why| !why.is_empty()));
        until("the end", || *host.heard.borrow() == ["lost c"]).await;
        relay.adopt([Channel::from(&b"d"[..])]);
        until("the end", || *host.heard.borrow() == ["lost c", "lost d"]).await;
    });
}
