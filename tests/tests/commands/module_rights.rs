//! ACL rules for the commands that Redis has in modules.

use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch};

/// Whether `rules` allow a request. The rules that the server shows for them must decide alike.
fn allows(client: &mut Client, rules: &str, line: &str) -> bool {
    must_run(client, &format!("ACL SETUSER given reset {rules}"));
    let users = must(client, "ACL LIST");
    let shown = users.items()[1]
        .text()
        .replace("user given", "ACL SETUSER shown reset");
    must_run(client, &shown);
    let [given, shown] = ["given", "shown"]
        .map(|user| must(client, &format!("ACL DRYRUN {user} {line}")).text() == "OK");
    assert_eq!(given, shown, "{rules}: {line}");
    given
}

#[test]
fn a_rule_for_a_search_command_covers_its_other_forms() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    for (command, line) in [
        ("ft.dropindex", "_FT._DROPINDEXIFX i DD"),
        ("ft.dropindex", "FT._DROPINDEXIFX i DD"),
        ("ft.drop", "FT._DROPIFX i"),
        ("ft.create", "FT._CREATEIFNX i SCHEMA t TEXT"),
        ("ft.alter", "_FT._ALTERIFNX i SCHEMA ADD t TEXT"),
        ("ft.aliasadd", "FT._ALIASADDIFNX a i"),
        ("ft.aliasdel", "FT._ALIASDELIFX a"),
        ("ft.aliasupdate", "_FT.ALIASUPDATE a i"),
        ("ft.synupdate", "_FT.SYNUPDATE i g t"),
    ] {
        assert!(
            !allows(client, &format!("+@all -{command}"), line),
            "{line}"
        );
        assert!(allows(client, &format!("+{command}"), line), "{line}");
    }
}

#[test]
fn categories_of_data_forbid_the_commands_of_nodes_but_do_not_allow_them() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    for line in [
        "FT._SHARD 1 m",
        "FT._SHARDDEL 1 m",
        "TS.SHARD TS.QUERYINDEX a=b",
        "TS.PIECE k 1 p",
    ] {
        for rules in [
            "~* +@read +@write +@search +@timeseries",
            "~* +@all -@read -@write",
        ] {
            assert!(!allows(client, rules, line), "{rules}: {line}");
        }
        let name = line.split(' ').next().unwrap();
        assert!(allows(
            client,
            &format!("~* +@all -@read -@write +{name}"),
            line
        ));
    }
}

#[test]
fn a_write_whose_reply_shows_stored_data_needs_the_right_to_read() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    for line in [
        "TOPK.ADD k a",
        "TOPK.INCRBY k a 1",
        "CMS.INCRBY k a 0",
        "JSON.SET k $[?(@.pin>5)].x 1",
        "JSON.DEL k $[?(@>5)]",
    ] {
        assert!(!allows(client, "%W~k +@all", line), "{line}");
        assert!(allows(client, "~k +@all", line), "{line}");
    }
    assert!(allows(client, "%W~k +@all", "TS.ADD k 1 1"));
}
