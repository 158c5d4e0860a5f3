//! Subscribers: all receive messages in the same order, and disconnected ones do not count.

use super::{Found, Site, words};
use crate::{Client, Reply};

/// A subscriber disconnects. After that, no client may find a subscriber.
pub fn closed_subscribers(site: &Site, tries: usize) -> Found {
    let (mut other, mut owner) = (site.client(), site.owner());
    let mut found = Found::default();
    for _ in 0..tries {
        let mut listener = site.client();
        let id = listener.call(&["CLIENT", "ID"]).int().to_string();
        listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
        listener.close();
        site.hear_ends(&mut owner);
        let count = other.call(&["PUBLISH", "news", "text"]);
        found.note(count == Reply::Int(0), || {
            format!("SUBSCRIBE news, closed | PUBLISH news text -> {count:?}")
        });
        let mut listener = site.client();
        let next = listener.call(&["CLIENT", "ID"]).int().to_string();
        listener.close();
        site.hear_ends(&mut owner);
        let list = other.call(&["CLIENT", "LIST", "ID", &id, &next]).text();
        found.note(list.is_empty(), || {
            format!("closed | CLIENT LIST -> {list}")
        });
    }
    found
}

/// Two clients publish to one channel each. All clients that subscribe to both must receive the same order.
pub fn orders_heard(site: &Site, tries: usize) -> Found {
    const MESSAGES: usize = 100;
    let mut listeners: Vec<Client> = (0..4).map(|_| site.client()).collect();
    for (index, listener) in listeners.iter_mut().enumerate() {
        // The same order must hold for patterns.
        let lines = match index % 2 {
            0 => ["SUBSCRIBE one", "SUBSCRIBE two"],
            _ => ["PSUBSCRIBE on*", "PSUBSCRIBE tw*"],
        };
        for line in lines {
            listener.call(&words(line)).assert_no_error();
        }
    }
    let mut publishers = [("one", site.client()), ("two", site.client())];
    let mut found = Found::default();
    for _ in 0..tries.div_ceil(MESSAGES) {
        for (channel, publisher) in &mut publishers {
            for number in 0..MESSAGES {
                publisher
                    .send(&["PUBLISH", *channel, &number.to_string()])
                    .expect("the server reads");
            }
            publisher.flush().expect("the server reads");
        }
        for (_, publisher) in &mut publishers {
            for _ in 0..MESSAGES {
                assert_eq!(publisher.receive().expect("a reply"), Reply::Int(4));
            }
        }
        let heard: Vec<Vec<String>> = listeners
            .iter_mut()
            .map(|listener| {
                let heard = (0..2 * MESSAGES).map(|_| {
                    let message = listener.message();
                    message[message.len() - 2..].join(" ")
                });
                heard.collect()
            })
            .collect();
        for other in &heard[1..] {
            let at = heard[0].iter().zip(other).position(|(a, b)| a != b);
            found.note(at.is_none(), || {
                let at = at.unwrap_or_default();
                let part =
                    |heard: &[String]| heard[at..].iter().take(3).cloned().collect::<Vec<_>>();
                format!("one heard {:?}, one {:?}", part(&heard[0]), part(other))
            });
        }
    }
    found
}
