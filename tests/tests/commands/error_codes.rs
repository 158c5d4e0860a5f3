//! Scripts can return any error. INFO must count it under the same code as redis-server 7.0.15, in a single line.

use eagledb_tests::{Kind, Launch};

/// The names of error codes that INFO lists after `script` has run.
fn codes(client: &mut eagledb_tests::Client, script: &str) -> Vec<u8> {
    client.call(&["CONFIG", "RESETSTAT"]).assert_ok();
    let _ = client.call(&["EVAL", script, "0"]);
    let info = client.call(&["INFO", "errorstats"]);
    info.bytes().expect("a text").to_vec()
}

#[test]
fn error_codes_are_counted_as_in_redis() {
    let mut clients = [Kind::Redis, Kind::EagleDb].map(|kind| {
        let server = Launch::of(kind).start();
        (server.client(), server)
    });
    let errors = [
        "X\\r\\nrole:slave\\r\\nmaster_host:1.2.3.4 x",
        "X\\nrole:slave",
        "A:B x",
        "A#B x",
        "ONEWORD",
        "",
        " x",
        "-",
        "lower x",
        "tab\\tx y",
        "zero\\0x y",
        "end x\\n",
        "\\255\\254 x",
        "\\195\\188ber x",
        "a=b,c x",
    ];
    let long = [29, 30, 31, 32, 100_000].map(|len| format!("{} x", "L".repeat(len)));
    for error in errors
        .iter()
        .copied()
        .chain(long.iter().map(String::as_str))
    {
        for script in [
            format!("return {{err='{error}'}}"),
            format!("return redis.error_reply('{error}')"),
            format!("return {{1, {{err='{error}'}}}}"),
            format!("error({{err='{error}'}})"),
        ] {
            let [theirs, ours] = clients.each_mut().map(|(client, _)| codes(client, &script));
            assert_eq!(ours, theirs, "{}", &script[..script.len().min(80)]);
        }
    }
}
