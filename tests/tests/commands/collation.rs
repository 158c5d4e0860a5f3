//! `locale-collate`: the order of strings in SORT ALPHA and in scripts.

use std::path::Path;
use std::time::Duration;

use eagledb_tests::extremes::run;
use eagledb_tests::skip::skip_rest;
use eagledb_tests::{Client, Launch, Reply, Server, admin, tool};
use tempfile::TempDir;

const LOCALE: &str = "en_US.UTF-8";

/// A folder with the compiled [`LOCALE`], which the machine itself may lack.
fn locales() -> TempDir {
    if !Path::new("/usr/share/i18n/locales/en_US").exists() {
        skip_rest("the package `locales` is not installed");
    }
    let folder = TempDir::new().expect("the temporary directory is writable");
    let target = folder.path().join(LOCALE).display().to_string();
    let line = ["--inputfile=en_US", "--charmap=UTF-8", &target];
    tool::run("localedef", &line, "", Duration::from_secs(300)).success();
    folder
}

/// Starts a server whose environment names the locale.
fn start_in(locales: &TempDir, launch: Launch) -> Server {
    let path = format!("LOCPATH={}", locales.path().display());
    let launch = launch.under(&["env", &path, &format!("LC_ALL={LOCALE}")]);
    launch.option("repl-diskless-sync-delay", "0").start()
}

/// The results of all requests that order strings.
fn orders(client: &mut Client) -> Vec<Reply> {
    let words = [
        "Zoe", "adam", "Änne", "Bob", "bob", "_x", "10", "9", "b\0z", "éa",
    ];
    client.call(&["FLUSHALL"]).assert_ok();
    for (id, word) in words.into_iter().enumerate() {
        client.call(&["RPUSH", "words", word]).assert_no_error();
        client.call(&["SADD", "set", word]).assert_no_error();
        // The weights are short, longer than one part of a comparison, and stored in chunks.
        let length = [0, 20_000, 300_000][id % 3];
        run(
            client,
            &format!("RPUSH ids {id}; SET w{id} {word}<{length}|.>"),
        )
        .assert_ok();
    }
    let sort = "table.sort(ARGV) return ARGV";
    let library = "#!lua name=l\nredis.register_function('less', function(_, a) return tostring(a[1] < a[2]) end)";
    client
        .call(&["FUNCTION", "LOAD", "REPLACE", library])
        .assert_no_error();
    let mut orders = Vec::from(
        [
            "SORT words ALPHA",
            "SORT_RO words ALPHA DESC LIMIT 1 5",
            "SORT ids BY w* ALPHA",
            "SORT words ALPHA STORE stored; LRANGE stored 0 -1",
            "SORT ids BY w* ALPHA STORE stored; LRANGE stored 0 -1",
            "FCALL less 0 adam Bob",
        ]
        .map(|line| run(client, line)),
    );
    orders.push(client.call(&[&["EVAL", sort, "0"][..], &words].concat()));
    for script in [
        "return {tostring('a' <= 'B'), tostring('x\\0a' < 'x\\0B'), tostring(1.5), ('\\195\\132'):lower()}",
        "return redis.call('SORT', KEYS[1], 'BY', 'nosort')",
    ] {
        orders.push(client.call(&["EVAL", script, "1", "set"]));
    }
    orders
}

#[test]
fn strings_are_ordered_by_the_locale_only_if_the_directive_names_it() {
    let locales = locales();
    let in_locale = orders(&mut start_in(&locales, Launch::redis()).client());
    let by_bytes = orders(&mut Launch::redis().under(&["env", "LC_ALL=C"]).start().client());
    assert_ne!(in_locale, by_bytes);

    let server = start_in(&locales, Launch::eagledb());
    let mut client = server.client();
    assert_eq!(orders(&mut client), by_bytes);
    for (name, expected) in [
        (LOCALE, &in_locale),
        ("C", &by_bytes),
        (LOCALE, &in_locale),
        ("", &by_bytes),
    ] {
        client
            .call(&["CONFIG", "SET", "locale-collate", name])
            .assert_ok();
        assert_eq!(&orders(&mut client), expected, "{name}");
    }

    let server = start_in(&locales, Launch::eagledb().option("locale-collate", LOCALE));
    let mut client = server.client();
    let refusal = run(&mut client, "CONFIG SET locale-collate xx_XX").expect_error();
    assert!(refusal.ends_with("Invalid locale name"), "{refusal}");
    assert_eq!(orders(&mut client), in_locale);
}

#[test]
fn a_server_starts_without_its_locale_and_says_so() {
    let server = Launch::eagledb().option("locale-collate", "xx_XX").start();
    assert!(server.log().contains("lacks the locale 'xx_XX'"));
    let sorted = run(
        &mut server.client(),
        "RPUSH words adam Bob; SORT words ALPHA",
    );
    assert_eq!(sorted.items()[0].text(), "Bob");
}

#[test]
fn the_check_of_a_move_names_another_order() {
    let locales = locales();
    let [old, new] = [Launch::redis(), Launch::eagledb()].map(|launch| start_in(&locales, launch));
    let (from, to) = (old.address(), new.address());
    let check = || admin::run(&["move", "--from", &from, "--to", &to, "--check"]).success();
    let said = check();
    assert!(
        said.contains("the old server sorts \"adam, ") && said.contains("`locale-collate`"),
        "{said}"
    );

    new.client()
        .call(&["CONFIG", "SET", "locale-collate", LOCALE])
        .assert_ok();
    let said = check();
    assert!(!said.contains("locale-collate"), "{said}");
}
