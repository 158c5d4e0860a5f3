//! A law: whatever happens amid a transaction or script, it leaves all or nothing, in the pool, the replica and the append-only file.
//!
//! A transfer waits between two of its commands until the event is over. The directives come from CONFIG GET, so a new gate or limit
//! is covered without a new test. `EAGLEDB_ALL=1` changes each directive at each point, not only after the first write.

use eagledb_tests::extremes::{SLOW, run, split_last, words};
use eagledb_tests::replicas::{LONG, assert_same, digest, follow, wait_linked, wait_online};
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use rustix::process::Signal;
use std::time::Duration;

/// The second command needs enough memory for its budget to count.
const TRANSFER: [&str; 3] = ["DECRBY from 10", "JSON.MGET<64| doc> $", "INCRBY to 10"];
const PREPARE: &str = "ACL SETUSER teller reset on nopass ~* &* +@all";

/// An event that takes longer probably waits for the transfer's locks, so the transfer goes on.
const EVENT_PATIENCE: Duration = Duration::from_millis(100);

/// Besides the ports, these would cut off the client that lets the transfer go on.
const UNCHANGED: [&str; 5] = [
    "busy-reply-threshold",
    "lua-time-limit",
    "maxmemory-clients",
    "timeout",
    "socket-mark-id",
];

#[derive(Clone, Copy, Debug)]
enum Way {
    Script,
    Function,
    Transaction,
    /// Each command is a cached script.
    TransactionOfScripts,
    /// With a command that keeps it from running twice.
    SingleUseTransaction,
}

const WAYS: [Way; 5] = [
    Way::Script,
    Way::Function,
    Way::Transaction,
    Way::TransactionOfScripts,
    Way::SingleUseTransaction,
];

#[derive(Clone)]
enum Step {
    Command(&'static str),
    Lua(String),
}

impl Step {
    /// A script goes on after an error, as a transaction does.
    fn lua(&self) -> String {
        match self {
            Step::Command(line) => format!("redis.pcall('{}')", words(line).join("','")),
            Step::Lua(code) => code.clone(),
        }
    }
}

fn launch() -> Launch {
    Launch::eagledb().option("worker-threads", "3")
}

struct Site {
    primary: Server,
    replica: Server,
    transfers: usize,
    balance: i64,
    faults: Vec<String>,
}

impl Site {
    fn start(launch: Launch) -> Site {
        let primary = launch
            .option("busy-reply-threshold", "0")
            .option("appendonly", "yes")
            .option("repl-diskless-sync-delay", "0")
            .start();
        let replica = Launch::eagledb().start();
        follow(&replica, &primary);
        wait_online(&primary);
        run(
            &mut primary.client(),
            r#"MSET from 0 to 0; JSON.SET doc $ "<20000|x>""#,
        )
        .assert_ok();
        Site {
            primary,
            replica,
            transfers: 0,
            balance: 0,
            faults: Vec::new(),
        }
    }

    /// Sends a transfer that has `extra` before its command number `point`.
    fn send(&self, way: Way, point: usize, extra: &[Step]) -> Client {
        let mut steps = TRANSFER.map(Step::Command).to_vec();
        steps.splice(point..point, extra.iter().cloned());
        let body = steps.iter().map(Step::lua).collect::<Vec<_>>().join(" ");
        let script = |verb, name: &str| {
            [verb, name, "3", "from", "to", "doc"]
                .map(str::to_owned)
                .to_vec()
        };
        let mut client = self.primary.client();
        run(&mut client, &format!("{PREPARE}; AUTH teller any")).assert_ok();
        let last = match way {
            Way::Script => script("EVAL", &body),
            Way::Function => {
                let library = format!(
                    "#!lua name=bank\nredis.register_function('transfer', function() {body} end)"
                );
                let _ = client.call(&["FUNCTION", "LOAD", "REPLACE", &library]);
                script("FCALL", "transfer")
            }
            _ => {
                let mut queue = vec![words("MULTI")];
                queue.extend(matches!(way, Way::SingleUseTransaction).then(|| words("CLIENT ID")));
                queue.extend(steps.iter().map(|step| match (step, way) {
                    (_, Way::TransactionOfScripts) => script(
                        "EVALSHA",
                        &client.call(&["SCRIPT", "LOAD", &step.lua()]).text(),
                    ),
                    (Step::Lua(code), _) => script("EVAL", code),
                    (Step::Command(line), _) => words(line),
                }));
                assert_eq!(client.pipeline(&queue).iter().find_map(Reply::error), None);
                words("EXEC")
            }
        };
        client.send(&last).unwrap();
        client.flush().unwrap();
        client
    }

    /// Returns when the transfer has reached `point`. It then runs `slow`, or waits for a subscriber of [`Site::channel`].
    fn begin(&mut self, way: Way, point: usize, slow: Option<&'static str>) -> Client {
        self.transfers += 1;
        let channel = self.channel();
        let wait = format!("while redis.pcall('PUBSUB', 'NUMSUB', '{channel}')[2] == 0 do end");
        let log = Step::Lua(format!("redis.log(redis.LOG_WARNING, '{channel}')"));
        let client = self.send(
            way,
            point,
            &[log, slow.map_or(Step::Lua(wait), Step::Command)],
        );
        wait_until(&format!("{way:?} to begin"), LONG, || {
            self.primary.log().contains(&channel)
        });
        client
    }

    fn channel(&self) -> String {
        format!("transfer-{}.", self.transfers)
    }

    /// Runs the command `event` amid a transfer, and the commands of `revert` after it. Returns whether the event has succeeded.
    fn interrupt(&mut self, way: Way, point: usize, event: &str, revert: &str) -> bool {
        let [mut admin, mut subscriber] = [(); 2].map(|()| self.primary.client());
        for client in [&mut admin, &mut subscriber] {
            client.call(&["PING"]).assert_no_error();
        }
        let mut teller = self.begin(way, point, None);
        admin.send(&words(event)).unwrap();
        admin.flush().unwrap();
        admin.has_reply_within(EVENT_PATIENCE).unwrap();
        subscriber.call(&["SUBSCRIBE", &self.channel()]).items();
        let reply = teller.receive().ok();
        let has_happened = admin.receive().unwrap().error().is_none();
        if has_happened {
            assert_eq!(run(&mut admin, revert).error(), None, "{revert}");
        }
        self.audit(reply, &format!("{event} at point {point} of {way:?}"));
        has_happened
    }

    /// The transfer must be whole after a reply, and absent after an error.
    fn audit(&mut self, reply: Option<Reply>, case: &str) {
        let mut client = self.primary.client();
        // A transaction waits for the locks of a transfer whose client is gone.
        let both = run(&mut client, "MULTI; GET from; GET to; EXEC");
        let [from, to] = [0, 1].map(|at| both.items()[at].text().parse::<i64>().unwrap());
        let error = reply.as_ref().map(Reply::error);
        let moved = to - std::mem::replace(&mut self.balance, to);
        if from + to != 0
            || error
                .as_ref()
                .is_some_and(|error| error.is_none() != (moved == 10))
        {
            self.faults.push(format!(
                "{case}: {moved} have arrived, the sum is {}, the error {error:?}",
                from + to
            ));
            run(&mut client, &format!("SET from {}", -to)).assert_no_error();
        }
    }

    fn check_copies(&self) {
        assert!(self.faults.is_empty(), "\n{}", self.faults.join("\n"));
        wait_linked(&self.replica);
        assert_same(&self.primary, &self.replica);
        let mut client = self.primary.client();
        wait_until("the base file", LONG, || {
            ["aof_rewrite_scheduled", "aof_rewrite_in_progress"]
                .iter()
                .all(|field| client.info(field) == "0")
        });
        let in_pool = digest(&self.primary);
        run(&mut client, "DEBUG LOADAOF").assert_ok();
        assert_eq!(digest(&self.primary), in_pool, "the append-only file");
    }
}

fn all_places() -> impl Iterator<Item = (Way, usize)> {
    WAYS.into_iter()
        .flat_map(|way| (0..=TRANSFER.len()).map(move |point| (way, point)))
}

#[test]
fn no_directive_halves_a_transfer() {
    let mut site = Site::start(launch());
    let all = run(&mut site.primary.client(), "CONFIG GET *");
    let mut all: Vec<_> = all
        .items()
        .chunks(2)
        .map(|pair| (pair[0].text(), pair[1].text()))
        .collect();
    // This one rewrites the file, which would hide the earlier transfers.
    all.sort_by_key(|(name, _)| name != "appendonly");
    let is_thorough = std::env::var_os("EAGLEDB_ALL").is_some();
    let mut changed = 0;
    for (name, old) in all {
        let new = match old.as_str() {
            _ if UNCHANGED.contains(&name.as_str()) || name.ends_with("port") => continue,
            "yes" => "no",
            "no" => "yes",
            // Too little as a limit, and more replicas than there are.
            number if number.parse::<i64>().is_ok() => "2",
            _ => continue,
        };
        let [event, revert] = [new, &old].map(|value| format!("CONFIG SET {name} {value}"));
        let mut places = all_places().filter(|(_, point)| is_thorough || *point == 1);
        changed +=
            usize::from(places.all(|(way, point)| site.interrupt(way, point, &event, &revert)));
    }
    assert!(changed > 100, "only {changed} directives were changed");
    site.check_copies();
}

#[test]
fn no_change_of_users_scripts_or_roles_halves_a_transfer() {
    let mut site = Site::start(launch());
    let absent = Launch::eagledb().settle();
    for (event, revert) in [
        (
            &*format!("REPLICAOF 127.0.0.1 {}", absent.port()),
            "REPLICAOF NO ONE",
        ),
        ("ACL SETUSER teller -@write", "PING"),
        ("ACL SETUSER teller resetkeys", "PING"),
        ("ACL DELUSER teller", "PING"),
        ("CLIENT KILL USER teller", "PING"),
        ("CLIENT PAUSE 600000 WRITE", "CLIENT UNPAUSE"),
        ("SCRIPT FLUSH", "PING"),
        ("FUNCTION FLUSH", "PING"),
    ] {
        for (way, point) in all_places() {
            assert!(site.interrupt(way, point, event, revert), "{event}");
        }
    }
    site.check_copies();
}

#[test]
fn the_loss_of_a_needed_replica_does_not_halve_a_transfer() {
    // Each of the last connections has its own thread, so the transfer does not hold up that of the replica.
    let launch = Launch::eagledb()
        .option("worker-threads", "8")
        .option("worker-assignment", "fixed");
    let mut site = Site::start(
        launch
            .option("min-replicas-to-write", "1")
            .option("min-replicas-max-lag", "600"),
    );
    for way in WAYS {
        let mut admin = site.primary.client();
        let mut teller = site.begin(way, 1, None);
        site.replica.kill9();
        wait_until("the replica to be missed", LONG, || {
            admin.info_number("replication", "connected_slaves") == Some(0)
        });
        admin
            .call(&["SUBSCRIBE", &site.channel()])
            .assert_no_error();
        let reply = teller.receive().ok();
        site.replica.start();
        follow(&site.replica, &site.primary);
        wait_online(&site.primary);
        site.audit(reply, &format!("{way:?}"));
    }
    site.check_copies();
}

#[test]
fn no_signal_halves_a_transfer() {
    let mut site = Site::start(
        launch()
            .option("command-timeout", "0")
            .option("save", "3600 1"),
    );
    let (setup, _) = split_last(SLOW);
    run(&mut site.primary.client(), setup).assert_ok();
    for way in WAYS {
        for (signal, slow) in [
            (Signal::TERM, Some(SLOW_WRITE)),
            (Signal::INT, None),
            (Signal::KILL, None),
        ] {
            let mut teller = site.begin(way, 1, slow);
            if signal == Signal::KILL {
                site.primary.kill9();
            } else {
                let mut subscriber = site.primary.client();
                site.primary.signal(signal);
                wait_until("the shutdown to begin", LONG, || {
                    site.primary
                        .log_since_start()
                        .contains("requested shutdown")
                });
                // The last snapshot waits for a script. After a slow command, the server may be gone already.
                let _ = subscriber.try_call(&["SUBSCRIBE", &site.channel()]);
                assert!(site.primary.wait_exit().success());
            }
            site.primary.start();
            let before = site.balance;
            site.audit(teller.receive().ok(), &format!("{signal:?} in {way:?}"));
            if slow.is_some() {
                assert_eq!(site.balance, before, "{way:?} lacks its slow write");
            }
        }
    }
    site.check_copies();
}

/// It takes minutes, and has few enough words for a call in Lua.
const SLOW_WRITE: &str = "TOPK.INCRBY t a 100000<100| b 100000>";

/// Runs a transfer in each way, with a step that must be refused for `cause`.
fn assert_undone(site: &mut Site, step: &Step, cause: &str) {
    for (way, point) in all_places().filter(|(_, point)| *point > 0) {
        let reply = site
            .send(way, point, std::slice::from_ref(step))
            .receive()
            .unwrap();
        let case = format!("{cause} at point {point} of {way:?}");
        assert!(
            reply.error().is_some_and(|error| error.contains(cause)),
            "{case}: {:?}",
            reply.error()
        );
        site.audit(Some(reply), &case);
    }
}

#[test]
fn a_limit_that_redis_lacks_undoes_the_whole_transfer() {
    let mut site = Site::start(launch().option("pool-size", "64mb"));
    let mut admin = site.primary.client();
    run(&mut admin, split_last(SLOW).0).assert_ok();
    run(&mut admin, r#"JSON.SET wide $ "<100000|x>""#).assert_ok();
    for (limit, command, cause) in [
        ("command-timeout 20", SLOW_WRITE, "command-timeout"),
        (
            "command-max-memory 8mb",
            "JSON.MGET<200| wide> $",
            "command-max-memory",
        ),
        (
            "maxmemory 50mb",
            "BF.INSERT x CAPACITY 100 ERROR 1e-40 EXPANSION 32768 ITEMS<150| #>",
            "beyond 'maxmemory'",
        ),
    ] {
        run(
            &mut admin,
            &format!("CONFIG SET command-timeout 0 command-max-memory 0; CONFIG SET {limit}"),
        )
        .assert_ok();
        assert_undone(&mut site, &Step::Command(command), cause);
    }
    run(&mut admin, "CONFIG SET maxmemory 0").assert_ok();
    let fill =
        "local text = string.rep('x', 1e5) for key = 1, 1000 do redis.pcall('SET', key, text) end";
    assert_undone(&mut site, &Step::Lua(fill.into()), "the pool cannot grow");
    site.check_copies();
}

#[test]
fn a_script_that_fills_its_interpreter_is_undone() {
    let mut site = Site::start(launch());
    let parts = ["text"; 100].join(" .. ");
    let greedy = Step::Lua(format!(
        "local text = 'x' for _ = 1, 24 do text = text .. text end text = {parts}"
    ));
    let reply = site.send(Way::Transaction, 1, &[greedy]).receive().unwrap();
    assert!(
        reply
            .error()
            .is_some_and(|error| error.contains("not enough memory"))
    );
    site.audit(Some(reply), "Lua's memory");
    site.check_copies();
}

#[test]
fn a_transaction_that_cannot_be_undone_has_no_budget() {
    let mut site = Site::start(launch().option("command-max-memory", "1"));
    let reply = site
        .send(Way::Transaction, 1, &[Step::Command("FUNCTION FLUSH")])
        .receive()
        .unwrap();
    assert_eq!(reply.items().iter().find_map(Reply::error), None);
    site.audit(Some(reply), "FUNCTION FLUSH");
    site.check_copies();
}

#[test]
fn a_write_for_the_append_only_file_alone_reaches_it() {
    let site = Site::start(launch());
    let script = "redis.set_repl(redis.REPL_AOF) return redis.call('SET', 'k', 'v')";
    site.primary
        .client()
        .call(&["EVAL", script, "0"])
        .assert_ok();
    site.check_copies();
}
