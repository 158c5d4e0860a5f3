//! The description of a client in CLIENT LIST, CLIENT INFO and ACL LOG.

use super::table::table;
use crate::session::{CachingFlags, ClientInfo};
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

/// One line of CLIENT LIST. Only here is a client marked as one of TLS: there are libraries that parse CLIENT INFO and
/// ACL LOG, and refuse a field that they do not know.
pub(in crate::command) fn describe_listed(now_ms: u64, client: &ClientInfo, text: &mut String) {
    describe(now_ms, client, text);
    if client.is_tls {
        text.insert_str(text.len() - 1, " tls=yes");
    }
}

/// The line of a client, with its line end.
pub(in crate::command) fn describe(now_ms: u64, client: &ClientInfo, text: &mut String) {
    let mut flags = String::new();
    let mut flag = |set: bool, letter: char| {
        if set {
            flags.push(letter);
        }
    };
    let caching = client.caching.flags();
    flag(client.monitors.load(Relaxed), 'O');
    flag(client.is_replica.load(Relaxed), 'S');
    flag(client.is_primary.load(Relaxed), 'M');
    flag(client.subscriptions.any(), 'P');
    flag(client.multi() >= 0, 'x');
    flag(client.blocked.load(Relaxed), 'b');
    flag(caching.has(CachingFlags::ON), 't');
    flag(caching.has(CachingFlags::BROKEN), 'R');
    flag(caching.has(CachingFlags::BCAST), 'B');
    flag(client.is_killed(), 'A');
    flag(client.unix_socket, 'U');
    flag(client.readonly.load(Relaxed), 'r');
    flag(client.no_evict.load(Relaxed), 'e');
    flag(client.no_touch.load(Relaxed), 'T');
    if flags.is_empty() {
        flags.push('N');
    }
    // Always 0, as for the client that asks, which is in the middle of its request.
    let argv_bytes = 0;
    let (query, room) = (
        client.query_bytes.load(Relaxed),
        client.query_room_bytes.load(Relaxed),
    );
    // Redis keeps the start of the output in a fixed buffer, and the rest in a list of blocks.
    const BLOCK_BYTES: usize = 16 * 1024;
    let listed = client.counted_bytes();
    let blocks = listed.div_ceil(BLOCK_BYTES);
    let output = client.waiting_bytes() - listed;
    let total = client.memory_bytes() + argv_bytes;
    let command = client
        .last_command()
        .map_or("NULL", |id| &table().entries()[id].full_name);
    let redir = if caching.has(CachingFlags::ON) {
        client.caching.redirect() as i64
    } else {
        -1
    };
    let _ = write!(
        text,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub={} multi={} \
         qbuf={query} qbuf-free={room} argv-mem={argv_bytes} multi-mem={} rbs=1024 rbp=0 obl={output} oll={blocks} omem={listed} \
         tot-mem={total} events={} cmd={command} user={} redir={redir} resp={}",
        client.id,
        client.addr,
        client.laddr,
        client.fd,
        client.name(),
        now_ms.saturating_sub(client.connected_at_ms) / 1000,
        now_ms.saturating_sub(client.last_active_ms()) / 1000,
        client.db(),
        client.subscriptions.channels(),
        client.subscriptions.patterns(),
        client.subscriptions.shard_channels(),
        client.multi(),
        client.multi_bytes(),
        if output > 0 { "rw" } else { "r" },
        String::from_utf8_lossy(&client.user_name()),
        client.resp(),
    );
    // Fields of Redis 7.2. Clients for 7.0 never set them, so they do not see them.
    let (library, version) = client.library();
    if !library.is_empty() || !version.is_empty() {
        let _ = write!(text, " lib-name={library} lib-ver={version}");
    }
    text.push('\n');
}
