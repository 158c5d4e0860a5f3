//! The description of a client in CLIENT LIST, CLIENT INFO and ACL LOG.

use super::table::table;
use crate::session::{CachingFlags, ClientInfo};
use eagle_base::config::Manners;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

/// The letters of the field `flags`.
pub(in crate::command) fn flags(client: &ClientInfo) -> String {
    let caching = client.caching.flags();
    let letters = [
        (client.monitors.load(Relaxed), 'O'),
        (client.is_replica.load(Relaxed), 'S'),
        (client.is_primary.load(Relaxed), 'M'),
        (client.subscriptions.any(), 'P'),
        (client.multi() >= 0, 'x'),
        (client.blocked.load(Relaxed), 'b'),
        (caching.has(CachingFlags::ON), 't'),
        (caching.has(CachingFlags::BROKEN), 'R'),
        (caching.has(CachingFlags::BCAST), 'B'),
        (client.is_killed(), 'A'),
        (client.unix_socket, 'U'),
        (client.readonly.load(Relaxed), 'r'),
        (client.no_evict.load(Relaxed), 'e'),
        (client.no_touch.load(Relaxed), 'T'),
        (client.imports.load(Relaxed), 'I'),
    ];
    let set = letters.into_iter().filter(|(is_set, _)| *is_set);
    let flags: String = set.map(|(_, letter)| letter).collect();
    if flags.is_empty() {
        "N".to_owned()
    } else {
        flags
    }
}

/// The letters of the field `capa`.
pub(in crate::command) fn capabilities(client: &ClientInfo) -> &'static str {
    if client.takes_redirects.load(Relaxed) {
        "r"
    } else {
        ""
    }
}

/// The line of a client, with its line end.
pub(in crate::command) fn describe(
    now_ms: u64,
    client: &ClientInfo,
    manners: &Manners,
    text: &mut String,
) {
    describe_without(0, now_ms, client, manners, text);
}

/// The same, without counting `running_bytes` of the client's read buffer.
pub(in crate::command) fn describe_without(
    running_bytes: usize,
    now_ms: u64,
    client: &ClientInfo,
    manners: &Manners,
    text: &mut String,
) {
    let _ = write!(
        text,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={}",
        client.id,
        client.addr,
        client.laddr,
        client.fd,
        client.name(),
        now_ms.saturating_sub(client.connected_at_ms) / 1000,
        now_ms.saturating_sub(client.last_active_ms()) / 1000,
        flags(client),
    );
    if manners.client_line_has_totals {
        let _ = write!(text, " capa={}", capabilities(client));
    }
    let _ = write!(
        text,
        " db={} sub={} psub={} ssub={} multi={}",
        client.db(),
        client.subscriptions.channels(),
        client.subscriptions.patterns(),
        client.subscriptions.shard_channels(),
        client.multi(),
    );
    if manners.client_line_has_watch_and_library {
        let _ = write!(text, " watch={}", client.watching());
    }
    write_buffers(running_bytes, client, text);
    let command = client
        .last_command()
        .map_or("NULL", |id| &table().entries()[id].full_name);
    let redir = match client.caching.flags().has(CachingFlags::ON) {
        true => client.caching.redirect() as i64,
        false => -1,
    };
    let user = client.user_name();
    let user = String::from_utf8_lossy(&user);
    let _ = write!(
        text,
        " cmd={command} user={user} redir={redir} resp={}",
        client.resp()
    );
    write_later_fields(client, manners, text);
    text.push('\n');
}

fn write_buffers(running_bytes: usize, client: &ClientInfo, text: &mut String) {
    // Redis keeps the start of the output in a fixed buffer, and the rest in a list of blocks.
    const BLOCK_BYTES: usize = 16 * 1024;
    let query = client
        .query_bytes
        .load(Relaxed)
        .saturating_sub(running_bytes);
    let room = client.query_room_bytes.load(Relaxed);
    let listed = client.counted_bytes();
    let blocks = listed.div_ceil(BLOCK_BYTES);
    let output = client.waiting_bytes().saturating_sub(listed);
    // `argv-mem` is 0 because arguments are not copied out of the read buffer.
    let _ = write!(
        text,
        " qbuf={query} qbuf-free={room} argv-mem=0 multi-mem={} rbs=1024 rbp=0 obl={output} oll={blocks} omem={listed} \
         tot-mem={} events={}",
        client.multi_bytes(),
        client.memory_bytes(),
        if output > 0 { "rw" } else { "r" },
    );
}

fn write_later_fields(client: &ClientInfo, manners: &Manners, text: &mut String) {
    // Clients for 7.0 never set these, so they do not see them.
    let (library, version) = client.library();
    if manners.client_line_has_watch_and_library || !library.is_empty() || !version.is_empty() {
        let _ = write!(text, " lib-name={library} lib-ver={version}");
    }
    if manners.client_line_has_thread {
        // As in a Redis without I/O threads: the thread that runs a request has read it.
        text.push_str(" io-thread=0");
    }
    if manners.client_line_has_totals {
        let _ = write!(
            text,
            " tot-net-in={} tot-net-out={} tot-cmds={}",
            client.bytes_in.value(),
            client.bytes_out.value(),
            client.commands.value(),
        );
    }
}
