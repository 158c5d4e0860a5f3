//! Finds out why a port cannot be bound. A closed outgoing connection from that port holds it for another minute.

/// Whether the only sockets on this port are connections that are ending, which belong to no program any more.
pub fn is_only_ending(port: u16) -> bool {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    is_only_ending_in(&(read("/proc/net/tcp") + &read("/proc/net/tcp6")), port)
}

/// Like `is_only_ending`, given the text of the kernel's socket table.
fn is_only_ending_in(table: &str, port: u16) -> bool {
    /// `FIN_WAIT1`, `FIN_WAIT2`, `TIME_WAIT`, `LAST_ACK` and `CLOSING`.
    const ENDING: [&str; 5] = ["04", "05", "06", "09", "0B"];
    let own = format!(":{port:04X}");
    let state_of = |line| match str::split_ascii_whitespace(line).collect::<Vec<_>>()[..] {
        [_, local, _, state, ..] if local.ends_with(&own) => Some(state),
        _ => None,
    };
    let mut states = table.lines().filter_map(state_of).peekable();
    states.peek().is_some() && states.all(|state| ENDING.contains(&state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ending_connections_are_told_from_sockets_in_use() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n\
                     0: 0100007F:9C40 0100007F:1B58 06 00000000:00000000\n\
                     1: 0100007F:1B58 0100007F:9C40 06 00000000:00000000\n\
                     2: 00000000:1B58 00000000:0000 0A 00000000:00000000\n";
        assert!(is_only_ending_in(table, 40_000));
        assert!(!is_only_ending_in(table, 7000), "somebody listens there");
        assert!(!is_only_ending_in(table, 7001), "nothing is known of it");
    }
}
