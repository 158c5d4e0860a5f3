//! Identifies the present boot of the machine, by which a pool tells a crash from a power cut.

/// The ID of this boot of the machine; random if unknown, so that it never counts as the same boot.
pub fn boot_id() -> [u8; 16] {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16)
        .unwrap_or_else(|_| rand::random())
        .to_be_bytes()
}
