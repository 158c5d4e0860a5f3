//! The description of a client in CLIENT LIST, CLIENT INFO and ACL LOG.

use super::table::table;
use crate::session::{CachingFlags, ClientInfo};
use eagle_base::clock::steady_ms;
use eagle_base::config::Differences;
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
        (client.brings_slots.load(Relaxed), 'i'),
        (client.sends_slots.load(Relaxed), 'E'),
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
pub(in crate::command) fn describe(client: &ClientInfo, dialect: &Differences, text: &mut String) {
    describe_without(0, client, dialect, text);
}

/// The same, without counting `running_bytes` of the client's read buffer.
pub(in crate::command) fn describe_without(
    running_bytes: usize,
    client: &ClientInfo,
    dialect: &Differences,
    text: &mut String,
) {
    number(text, "id=", client.id);
    word(text, " addr=", &client.addr);
    word(text, " laddr=", &client.laddr);
    number(text, " fd=", client.fd);
    word(text, " name=", &client.name());
    let now_ms = steady_ms();
    let seconds_since = |then_ms: u64| now_ms.saturating_sub(then_ms) / 1000;
    number(text, " age=", seconds_since(client.connected_at_ms));
    number(text, " idle=", seconds_since(client.last_active_ms()));
    word(text, " flags=", &flags(client));
    if dialect.client_line_has_totals {
        word(text, " capa=", capabilities(client));
    }
    number(text, " db=", client.db());
    number(text, " sub=", client.subscriptions.channels());
    number(text, " psub=", client.subscriptions.patterns());
    number(text, " ssub=", client.subscriptions.shard_channels());
    number(text, " multi=", client.multi());
    if dialect.client_line_has_watch_and_library {
        number(text, " watch=", client.watching());
    }
    write_buffers(running_bytes, client, text);
    let command = client
        .last_command()
        .map_or("NULL", |id| &table().entries()[id].full_name);
    let redir = match client.caching.flags().has(CachingFlags::ON) {
        true => client.caching.redirect() as i64,
        false => -1,
    };
    word(text, " cmd=", command);
    word(
        text,
        " user=",
        &String::from_utf8_lossy(&client.user_name()),
    );
    number(text, " redir=", redir);
    number(text, " resp=", client.resp());
    write_later_fields(client, dialect, text);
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
    number(text, " qbuf=", query);
    number(text, " qbuf-free=", room);
    // `argv-mem` is 0 because arguments are not copied out of the read buffer.
    number(text, " argv-mem=0 multi-mem=", client.multi_bytes());
    number(text, " rbs=1024 rbp=0 obl=", output);
    number(text, " oll=", blocks);
    number(text, " omem=", listed);
    number(text, " tot-mem=", client.memory_bytes());
    word(text, " events=", if output > 0 { "rw" } else { "r" });
}

fn write_later_fields(client: &ClientInfo, dialect: &Differences, text: &mut String) {
    // Clients for 7.0 never set these, so they do not see them.
    let (library, version) = client.library();
    if dialect.client_line_has_watch_and_library || !library.is_empty() || !version.is_empty() {
        word(text, " lib-name=", &library);
        word(text, " lib-ver=", &version);
    }
    if dialect.client_line_has_thread {
        // As in a Redis without I/O threads: the thread that runs a request has read it.
        text.push_str(" io-thread=0");
    }
    if dialect.client_line_has_totals || dialect.reports_as_redis_8_8 {
        number(text, " tot-net-in=", client.bytes_in.value());
        number(text, " tot-net-out=", client.bytes_out.value());
        // Only with Valkey's dialect does `tot-cmds` include the commands inside scripts and transactions. The other dialects leave them
        // out, because counting them would slow down every command.
        let commands = match dialect.client_line_has_totals {
            true => &client.commands,
            false => &client.requests,
        };
        number(text, " tot-cmds=", commands.value());
    }
}

/// Appends a label and a value. With `write!`, a list of many clients takes twice as long.
#[inline(always)]
fn word(text: &mut String, label: &str, value: &str) {
    text.push_str(label);
    text.push_str(value);
}

#[inline(always)]
fn number(text: &mut String, label: &str, value: impl itoa::Integer) {
    word(text, label, itoa::Buffer::new().format(value));
}
