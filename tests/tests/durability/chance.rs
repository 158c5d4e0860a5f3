//! What chance has decided at a primary is the same at its replicas.

use eagledb_tests::replicas::{assert_same, follow, wait_online};
use eagledb_tests::{Kind, Launch};

#[test]
fn a_replica_loses_the_members_that_its_primary_has_popped() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let (primary, replica) = (launch.start(), Launch::of(Kind::Redis).start());
    follow(&replica, &primary);
    wait_online(&primary);
    let mut client = primary.client();
    let script = "return redis.call('spop', KEYS[1])";
    let pops: [&[&str]; 4] = [
        &["SPOP", "set"],
        &["SPOP", "set", "3"],
        &["EVAL", script, "1", "set"],
        // Pop so many members that the server builds a new set from the remaining ones.
        &["SPOP", "set", "950"],
    ];
    let members = (0..1000).map(|number| format!("member {number}"));
    let words = ["SADD", "set"].map(str::to_owned).into_iter();
    client
        .call(&words.chain(members).collect::<Vec<_>>())
        .assert_no_error();
    for pop in pops {
        client.call(pop).assert_no_error();
        assert_same(&primary, &replica);
    }
}
