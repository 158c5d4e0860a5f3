//! A right that is taken away counts from then on, also for what a client has queued.

use eagledb_tests::{Kind, Launch};

#[test]
fn a_queued_command_does_not_run_if_its_right_is_gone_at_exec() {
    let outcomes = [Kind::Redis, Kind::EagleDb].map(|kind| {
        let server = Launch::of(kind).start();
        let (mut admin, mut client) = (server.client(), server.client());
        let rights = ["ACL", "SETUSER", "clerk", "on", "nopass", "~*", "+@all"];
        admin.call(&rights).assert_ok();
        client.call(&["AUTH", "clerk", "any"]).assert_ok();
        client.call(&["MULTI"]).assert_ok();
        client.call(&["INCR", "kept"]).assert_no_error();
        client.call(&["SET", "kept", "5"]).assert_no_error();
        client.call(&["INCR", "other"]).assert_no_error();
        let fewer = ["ACL", "SETUSER", "clerk", "-set", "resetkeys", "~kept"];
        admin.call(&fewer).assert_ok();
        let replies = client.call(&["EXEC"]);
        assert_eq!(admin.call(&["GET", "kept"]).text(), "1", "{kind:?}");
        assert_eq!(admin.call(&["EXISTS", "other"]).int(), 0, "{kind:?}");
        replies
    });
    assert_eq!(outcomes[0], outcomes[1]);
}
