//! The commands with which the page on TLS begins.

use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::port::Port;

const PAGE: Page = Page("tls.md");

#[test]
fn a_server_and_a_client_speak_tls_with_the_certificates_of_the_page() {
    eagledb_tests::binary::require_openssl();
    let (reader, port) = (Reader::new(&[], &[]), Port::claim());
    reader.run(&PAGE.block("make certificates").join("\n"));
    let placed = |line: &String| line.replace("6380", &port.number().to_string());
    let lines: Vec<String> = PAGE.block("serve TLS").iter().map(placed).collect();
    let [server, client] = &lines[..] else {
        panic!("{lines:?}");
    };
    let said = reader.run(&format!(
        "{server} >log & trap 'kill $!; wait' EXIT\n\
         until grep -qs 'Ready to accept' log; do kill -0 $!; sleep 0.05; done\n\
         {client}"
    ));
    assert_eq!(said, "PONG\n");
}
