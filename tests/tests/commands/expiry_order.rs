//! Tests which time a request uses to decide whether a key has expired, while slow requests are running. `linearizable_faults` tests the
//! same cases against the model.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use eagledb_tests::clock::Clock;
use eagledb_tests::filling::call;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Reply, wait_until};

/// Lua code that runs until the clock has advanced by `ARGV[1]` seconds.
const SPIN: &str = "local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end \
                    local last = now() + ARGV[1] redis.log(redis.LOG_WARNING, 'spinning') repeat until now() > last";

fn launch() -> Launch {
    let launch = Launch::eagledb().option("worker-threads", "8");
    launch
        .option("busy-reply-threshold", "600000")
        .on_all_threads()
}

/// This test shows a documented difference from Redis, where the second client would have to wait until the script has ended.
#[test]
fn a_slow_script_finds_a_key_after_requests_that_were_sent_past_its_expiry() {
    let clock = Clock::ahead(0);
    let server = clock.give_to(launch()).start();
    let [mut slow, mut fast, mut subscriber] = [(); 3].map(|()| server.client());
    call(&mut subscriber, "SUBSCRIBE news").assert_no_error();
    call(&mut fast, "SET {a}lease held EX 1000").assert_ok();
    let script = format!(
        "{SPIN} redis.call('SET', KEYS[2], 1) redis.call('PUBLISH', 'news', 'slow') \
         return redis.call('MGET', KEYS[1], 'undeclared')"
    );
    slow.send(&["EVAL", &script, "2", "{a}lease", "{a}result", "3000"])
        .unwrap();
    slow.flush().unwrap();
    wait_until("the script", LONG, || server.log().contains("spinning"));

    clock.set_ahead(2000);
    assert_eq!(call(&mut fast, "GET {a}result"), Reply::NilBulk);
    call(&mut fast, "SET undeclared late").assert_ok();
    call(&mut fast, "PUBLISH news fast").int();
    // This request would see that the key has expired, so it must run after the script.
    fast.send(&["MGET", "{a}lease", "{a}result"]).unwrap();
    fast.flush().unwrap();

    clock.set_ahead(4000);
    let bulk = |text: &str| Reply::Bulk(text.into());
    assert_eq!(
        slow.receive().unwrap().items(),
        [bulk("held"), bulk("late")]
    );
    assert_eq!(fast.receive().unwrap().items(), [Reply::NilBulk, bulk("1")]);
    for text in ["fast", "slow"] {
        assert_eq!(subscriber.receive().unwrap().items()[2], bulk(text));
    }
}

#[test]
fn the_rest_of_a_pipeline_does_not_keep_the_time_of_a_slow_script() {
    let script = vec!["EVAL", SPIN, "1", "key", "0.1"];
    let transaction = [vec!["MULTI"], script.clone(), vec!["EXEC"]];
    for launch in [launch(), Launch::redis()] {
        let server = launch.start();
        let mut client = server.client();
        call(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0").assert_ok();
        for slow in [std::slice::from_ref(&script), &transaction] {
            let (set, get) = (vec!["SET", "key", "v", "PX", "50"], vec!["GET", "key"]);
            let mut replies = client.pipeline(&[&[set], slow, &[get]].concat());
            assert_eq!(replies.pop(), Some(Reply::NilBulk));

            // A key that is set after the slow script must get its full TTL, counted from the time of the SET.
            let set = [
                vec!["SET", "key", "v", "EX", "1000"],
                vec!["PEXPIRETIME", "key"],
            ];
            let replies = client.pipeline(&[&set, slow, &set].concat());
            assert!(
                replies.last().unwrap().int() - replies[1].int() >= 99,
                "{replies:?}"
            );
        }
    }
}

/// KEYS hides an expired key, but does not delete it. This test checks that a read which began before the expiry does not see both that key
/// and a write that was made after KEYS.
#[test]
fn a_long_read_does_not_find_a_key_beside_a_write_that_followed_its_expiry() {
    let server = launch().start();
    let [mut reader, mut writer] = [(); 2].map(|()| server.client());
    call(&mut writer, "DEBUG SET-ACTIVE-EXPIRE 0").assert_ok();
    let read = [
        vec!["EXISTS"],
        vec!["missing"; 100_000],
        vec!["after", "{a}lease"],
    ]
    .concat();
    let reads = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for _ in 0..100 {
                call(&mut writer, "DEL after").int();
                call(&mut writer, "SET {a}lease held PX 20").assert_ok();
                while !call(&mut writer, "KEYS {a}*").items().is_empty() {}
                call(&mut writer, "SET after 1").assert_ok();
                // Wait for the read that is in progress. It must see the current state of both keys.
                let before = reads.load(Relaxed);
                wait_until("a read", LONG, || reads.load(Relaxed) != before);
            }
        });
        let mut most = 0;
        while !writing.is_finished() {
            most = most.max(reader.call(&read).int());
            reads.fetch_add(1, Relaxed);
        }
        assert!(most < 2);
    });
}
