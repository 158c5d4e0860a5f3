//! Tests of a server whose pool is damaged: which requests it still serves, how it keeps the damage out of copies, and how it repairs
//! itself.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use eagledb_tests::cluster::Cluster;
use eagledb_tests::damage::{PoolImage, flip, flip_text};
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::replicas::{assert_same, digest, follow, number, wait_online};
use eagledb_tests::routed::key_slot;
use eagledb_tests::server::{Kind, Launch, Server, check_pool};
use eagledb_tests::{Client, admin, moves, wait_until};

const LONG: Duration = Duration::from_secs(120);

/// The value of the key `{a}balance`, which gets damaged.
const BALANCE: &str = "the-balance-is-100";

fn pool_of(server: &Server) -> PathBuf {
    server.dir().join("eagle.pool")
}

/// Writes the balance, and keys of another size, which lie elsewhere.
fn write(server: &Server) {
    let mut client = server.client();
    client.call(&["SET", "{a}balance", BALANCE]).assert_ok();
    for_each(&mut client, 0..100, "SET {a}# #");
}

/// Damages the balance while the server is stopped. Its copy in the log ring stays.
fn damage(server: &mut Server) {
    assert!(server.stop().success());
    let pool = pool_of(server);
    let places = PoolImage::read(&pool).places_of(&format!("balance{BALANCE}"));
    assert_eq!(places.len(), 1);
    flip(&pool, places[0] + 20);
}

fn wait_checked(client: &mut Client) {
    wait_until("the pool to be checked", LONG, || {
        number(client, "pool_unchecked_bytes") == 0
    });
}

/// Waits until the server serves the balance from a new pool. It closes all connections meanwhile.
fn wait_mended(server: &Server, password: Option<&str>) {
    wait_until("the server to repair itself", LONG, || {
        let Ok(mut client) = Client::connect(server.port()) else {
            return false;
        };
        let _ = password.map(|password| client.try_call(&["AUTH", password]));
        let _ = client.try_call(&["READONLY"]);
        let mut has = |request: &[&str], text: &str| {
            let reply = client.try_call(request);
            reply.is_ok_and(|it| it.error().is_none() && !it.is_nil() && it.text().contains(text))
        };
        has(&["INFO", "pool"], "pool_replaced:1") && has(&["GET", "{a}balance"], BALANCE)
    });
    assert!(server.dir().join("eagle.pool.damaged-1").exists());
}

#[test]
fn damaged_keys_fail_the_others_are_served_and_no_copy_is_made() {
    let mut watched = Watched::start(Launch::eagledb());
    let server = &mut watched.server;
    write(server);
    call(&mut server.client(), "SAVE").assert_ok();
    call(&mut server.client(), "SET later 1").assert_ok();
    damage(server);
    let (pool, snapshot) = (pool_of(server), server.dir().join("dump.rdb"));
    let saved = fs::read(&snapshot).unwrap();
    let check = admin::run(&["pool", "check", pool.to_str().unwrap()]).failure();
    assert!(check.contains("4096 bytes do not match"), "{check}");

    server.set_option("save", "3600 1");
    server.start();
    let mut client = server.client();
    let gets = ["{a}1", "{a}balance", "later"].map(|key| vec!["GET", key]);
    let replies = client.pipeline(&gets);
    assert_eq!([replies[0].text(), replies[2].text()], ["1", "1"]);
    assert!(replies[1].expect_error().starts_with("IOERR"));
    let refusal = call(&mut client, "SET more 1").expect_error();
    assert!(refusal.starts_with("MISCONF") && refusal.contains("damaged"));
    call(&mut client, "SAVE").expect_error();
    let (port, folder) = (server.port().to_string(), server.dir().join("backup"));
    let said = admin::run(&["backup", "--port", &port, folder.to_str().unwrap()]).failure();
    assert!(said.contains("is damaged"), "{said}");
    watched.wait_finding("pool_damaged", "critical", false);
    assert_eq!(metric(watched.port(), "eagledb_pool_damaged_bytes"), 4096.0);
    let server = &mut watched.server;
    assert!(server.stop().success());
    assert!(fs::read(&snapshot).unwrap() == saved);

    let paths = [&pool, &snapshot].map(|path| path.to_str().unwrap());
    admin::run(&["pool", "salvage", paths[0], paths[1]]).failure();
    fs::remove_file(&snapshot).unwrap();
    let report = admin::run(&["pool", "salvage", paths[0], paths[1]]).success();
    assert!(report.contains("has 101 keys. 1 key is lost."), "{report}");
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 101);
    watched.wait_well();
}

#[test]
fn a_server_loads_its_files_if_they_have_all_writes() {
    for (name, value) in [("save", "3600 1"), ("appendonly", "yes")] {
        for pool_path in ["eagle.pool", "shm:eagle.pool"] {
            let launch = Launch::eagledb().option("pool-path", pool_path);
            let mut server = launch.option(name, value).start();
            write(&server);
            assert!(server.stop().success());
            flip_text(&pool_of(&server), &format!("balance{BALANCE}"));
            server.start();
            wait_mended(&server, None);
            call(&mut server.client(), "SET more 1").assert_ok();
            assert_eq!(call(&mut server.client(), "DBSIZE").int(), 102);
            assert!(server.stop().success());
            check_pool(&pool_of(&server));
        }
    }
}

#[test]
fn damaged_files_do_not_replace_a_damaged_pool() {
    let mut server = Launch::eagledb()
        .option("save", "3600 1")
        .option("appendonly", "no")
        .start();
    write(&server);
    damage(&mut server);
    flip(&server.dir().join("dump.rdb"), 400);
    server.start();
    wait_until("the files to be read", LONG, || {
        server.log().contains("they are damaged too")
    });
    assert_eq!(call(&mut server.client(), "GET {a}7").text(), "7");
}

#[test]
fn a_cut_pool_is_replaced_only_by_files_that_have_all_writes() {
    let launch = Launch::eagledb().option("save", "3600 1");
    let mut server = launch.option("appendonly", "no").start();
    let pool = pool_of(&server);
    let cut = || {
        let at = PoolImage::read(&pool).places_of(BALANCE)[0];
        let file = fs::File::options().write(true).open(&pool).unwrap();
        file.set_len(at).unwrap();
    };
    write(&server);
    assert!(server.stop().success());
    cut();
    server.start();
    wait_mended(&server, None);
    call(&mut server.client(), "SET later 1").assert_ok();
    let _ = server.client().try_call(&["SHUTDOWN", "NOSAVE"]);
    assert!(server.wait_exit().success());
    cut();
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    assert!(server.log_since_start().contains("pool salvage") && pool.exists());
}

/// Fills a paged pool until the balance is only on the disk, and damages it there.
fn damage_while_cold(server: &Server) {
    let mut client = server.client();
    let pool = pool_of(server);
    let at = PoolImage::read(&pool).places_of(&format!("balance{BALANCE}"))[0];
    let line = format!("SET {{a}}wide:# {}", "x".repeat(3000));
    let mut round = 0;
    wait_until("the balance to be sealed and dropped", LONG, || {
        for_each(&mut client, 1000 * round..1000 * (round + 1), &line);
        round += 1;
        if round < 6 {
            return false;
        }
        // A page that leaves while a thread is held up gets no seal. Then this read brings it back, for another try.
        let dropped = number(&mut client, "pool_pages_dropped");
        if dropped < 1000 * (round as u64 - 3) / 2 {
            return false;
        }
        flip(&pool, at + 20);
        let reply = client.try_call(&["GET", "{a}balance"]);
        let is_found = !reply.is_ok_and(|reply| reply.error().is_none());
        if !is_found {
            flip(&pool, at + 20);
            round = 0;
        }
        is_found
    });
}

#[test]
fn a_replica_synchronises_anew_and_keeps_its_settings_and_users() {
    let primary = Launch::eagledb().start();
    let mut replica = Launch::eagledb().start();
    write(&primary);
    follow(&replica, &primary);
    damage(&mut replica);
    // The role and the password exist only in the running process.
    replica.start();
    let mut client = replica.client();
    wait_checked(&mut client);
    call(&mut client, "ACL SETUSER reader on nopass +get ~*").assert_ok();
    call(&mut client, "CONFIG SET requirepass secret").assert_ok();
    let _ = client.try_call(&["REPLICAOF", "127.0.0.1", &primary.port().to_string()]);
    wait_mended(&replica, Some("secret"));
    let mut client = replica.client();
    assert!(
        call(&mut client, "GET {a}1")
            .expect_error()
            .starts_with("NOAUTH")
    );
    call(&mut client, "AUTH secret").assert_ok();
    assert_eq!(call(&mut client, "ACL USERS").items().len(), 2);
    client
        .call(&["CONFIG", "SET", "requirepass", ""])
        .assert_ok();
    call(&mut primary.client(), "SET more 1").assert_ok();
    assert_same(&primary, &replica);
    assert!(replica.stop().success());
}

#[test]
fn a_primary_hands_over_and_returns_as_a_replica() {
    for lossless in ["no", "yes"] {
        let launch = Launch::eagledb().option("cluster-lossless", lossless);
        let mut cluster = Cluster::create(vec![launch.clone(); 3]);
        // The last primary has the slot of the tag.
        assert!(key_slot(b"a") > 11_000);
        let heir = cluster.add_replica(launch, 2);
        let (primary, heir) = (&cluster.nodes[2], &cluster.nodes[heir]);
        wait_online(primary);
        call(&mut primary.client(), "CONFIG SET pool-memory 4mb").assert_ok();
        write(primary);
        damage_while_cold(primary);
        wait_mended(primary, None);
        assert_eq!(heir.client().info("role"), "master");
        assert_eq!(call(&mut heir.client(), "GET {a}balance").text(), BALANCE);
        assert_eq!(digest(heir), digest(primary));
    }
}

#[test]
fn neither_a_slot_nor_a_new_replica_gets_damaged_data() {
    let mut cluster = Cluster::of(&[Kind::EagleDb; 3]);
    write(&cluster.nodes[2]);
    damage(&mut cluster.nodes[2]);
    cluster.nodes[2].start();
    cluster.wait_agreed();
    let (source, slot) = (&cluster.nodes[2], key_slot(b"a"));
    moves::begin(&mut source.client(), (slot, slot), &cluster.id(0)).assert_ok();
    moves::wait_state(source, "failed");
    assert!(moves::field(source, "message").contains("damaged"));
    assert_eq!(call(&mut source.client(), "GET {a}7").text(), "7");
    let replica = Launch::eagledb().start();
    let request = ["REPLICAOF", "127.0.0.1", &source.port().to_string()];
    let failures = || source.log().matches("the pool is damaged").count();
    let before = failures();
    replica.client().call(&request).assert_ok();
    wait_until("the synchronisation to fail", LONG, || failures() > before);
    assert_eq!(replica.client().info("master_link_status"), "down");
}

#[test]
fn kills_of_a_paging_server_raise_no_alarm() {
    let launch = Launch::eagledb().option("pool-memory", "4mb");
    let mut server = launch.option("pool-log", "yes").on_all_threads().start();
    let line = format!("SET # {}", "x".repeat(2000));
    for round in 0..6 {
        std::thread::scope(|scope| {
            scope.spawn(|| for_each(&mut server.client(), 0..4000, &line));
            for_each(&mut server.client(), 0..20_000, "HINCRBY hash:# field 1");
        });
        let mut client = server.client();
        wait_checked(&mut client);
        assert_eq!(number(&mut client, "pool_damaged_bytes"), 0);
        assert!(number(&mut client, "pool_pages_dropped") > 0);
        // Every other kill comes while the pool is being closed.
        if round % 2 == 1 {
            client.send(&["SHUTDOWN", "NOSAVE"]).unwrap();
            client.flush().unwrap();
            while Client::connect(server.port()).is_ok() {}
        }
        server.kill9();
        check_pool(&pool_of(&server));
        server.start();
    }
}

#[test]
fn without_checksums_a_pool_has_the_format_of_the_last_release() {
    let mut server = Launch::eagledb().start();
    let pool = pool_of(&server);
    write(&server);
    for (setting, format) in [("no", 6), ("yes", 7)] {
        assert!(server.stop().success());
        server.set_option("pool-checksums", setting);
        server.start();
        assert_eq!(call(&mut server.client(), "DBSIZE").int(), 101);
        assert!(server.stop().success());
        let frames = PoolImage::read(&pool).frames;
        assert_eq!([frames[&0][8], frames[&4096][8]], [format; 2]);
        check_pool(&pool);
        server.start();
    }
    damage(&mut server);
    admin::run(&["pool", "check", pool.to_str().unwrap()]).failure();
}

#[test]
fn compare_names_the_slots_in_which_a_replica_differs() {
    let [primary, replica] = [(); 2].map(|()| Launch::eagledb().start());
    let compare = || admin::run(&["compare", &format!("127.0.0.1:{}", primary.port())]);
    assert!(compare().failure().contains("nothing was compared"));
    write(&primary);
    for_each(&mut primary.client(), 0..40, "HSET hash:# field 1");
    follow(&replica, &primary);
    assert!(compare().success().contains("Compared 141 keys"));

    let mut client = replica.client();
    call(&mut client, "CONFIG SET replica-read-only no").assert_ok();
    for_each(&mut client, 0..30, "HSET hash:# field 2");
    call(&mut client, "DEL {a}7").int();
    call(&mut client, "SET extra 1").assert_ok();
    let keys = (0..30).map(|number| format!("hash:{number}"));
    let keys = keys.chain(["{a}7", "extra"].map(String::from));
    let slots: BTreeSet<u16> = keys.map(|key| key_slot(key.as_bytes())).collect();
    let list: Vec<String> = slots.iter().map(u16::to_string).collect();
    let report = compare().failure();
    let expected = format!("in 32 slots: {}\n", list.join(","));
    assert!(report.contains(&expected), "{report}");
}
