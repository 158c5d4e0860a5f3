//! Reading a pool that is only on its disk: a disk that cannot read some of it, and one that takes only small requests.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::number;
use eagledb_tests::{Launch, Server, skip, wait_until};

use crate::write_errors::{LONG, has, launch_on, reclaim, run, value, write};

const KEYS: usize = 800;
const DISK_BYTES: u64 = 128 << 20;

/// A file system on a loop device, and the disk that has its image.
fn disks() -> Option<(Disk, Disk)> {
    let below = Disk::mount("160m")?;
    Some((Disk::mount_ext4_without_journal(&below, DISK_BYTES)?, below))
}

/// The part of a disk from the key in the middle on.
struct SecondHalf<'d> {
    disk: &'d Disk,
    image: File,
    start: usize,
    bytes: Vec<u8>,
}

impl<'d> SecondHalf<'d> {
    /// The disk must be synced.
    fn of(disk: &'d Disk, below: &Disk) -> SecondHalf<'d> {
        let mut bytes = fs::read(below.image()).unwrap();
        let middle = value(KEYS / 2, 0);
        let is_middle = |page: &[u8]| middle.contains(&*String::from_utf8_lossy(&page[..20]));
        let start = 4096 * bytes.chunks(4096).position(is_middle).unwrap();
        SecondHalf {
            disk,
            image: File::options().write(true).open(below.image()).unwrap(),
            start,
            bytes: bytes.split_off(start),
        }
    }

    /// A loop device cannot read beyond its size.
    fn fail(&self) {
        self.resize(self.start as u64);
    }

    fn recover(&self) {
        self.image
            .write_all_at(&self.bytes, self.start as u64)
            .unwrap();
        self.resize(DISK_BYTES);
    }

    fn resize(&self, bytes: u64) {
        self.image.set_len(bytes).unwrap();
        run(&[
            "losetup",
            "--set-capacity",
            &format!("/dev/{}", self.disk.device()),
        ]);
    }
}

/// Finds two keys in the second half that cannot be read. Fixed keys would not do, since any key may still be in memory. A script looks for
/// them, because it reads no page beyond its value.
fn unreadable_keys(server: &Server) -> [usize; 2] {
    let mut client = server.client();
    let mut keys = (KEYS / 2 + 20..KEYS).filter(|key| {
        let reply = client.call(&["EVAL", &format!("return redis.call('GET', '{key}')"), "0"]);
        match reply.error() {
            Some(error) => assert!(error.starts_with("IOERR"), "{error}"),
            None => assert!(reply.text() == value(*key, 0)),
        }
        reply.error().is_some()
    });
    [(); 2].map(|()| keys.next().expect("a key that is only on the disk"))
}

#[test]
fn a_cold_key_that_cannot_be_read_is_an_error() {
    let Some((disk, below)) = disks() else {
        return;
    };
    let mut watched = Watched::start(launch_on(&disk).option("pool-memory", "4mb"));
    let mut client = watched.server.client();
    assert_eq!(write(&mut client, 0..KEYS, 0), KEYS);
    // Reading leaves the tables in memory, and the early keys on the disk.
    has(&watched.server, 0..KEYS, 0);
    let wait_cold = |client: &mut _| {
        wait_until("the pool to be within its bound", LONG, || {
            number(client, "pool_memory_bytes") <= 4 << 20
        });
    };
    wait_cold(&mut client);
    disk.sync();
    let half = SecondHalf::of(&disk, &below);
    half.fail();

    // In a pipeline, a key that cannot be read must not fail its neighbours.
    let [first, second] = unreadable_keys(&watched.server);
    let keys = [10, first, 11, second, 12];
    let gets = keys.map(|key| vec!["GET".to_owned(), key.to_string()]);
    for (key, reply) in keys.into_iter().zip(client.pipeline(&gets)) {
        match key < KEYS / 2 {
            true => assert!(reply.text() == value(key, 0)),
            false => assert!(
                reply
                    .error()
                    .unwrap()
                    .starts_with("IOERR The disk cannot read")
            ),
        }
    }
    client.call(&["MULTI"]).assert_ok();
    client.call(&gets[1]).assert_no_error();
    assert!(client.call(&["EXEC"]).error().unwrap().contains("IOERR"));
    // These do not ask for their pages first.
    let script = format!("return redis.call('GET', '{first}')");
    for request in [
        &["KEYS", "*"][..],
        &["SCAN", "0", "COUNT", "9999"],
        &["EVAL", &script, "0"],
    ] {
        assert!(client.call(request).error().unwrap().starts_with("IOERR"));
    }
    let line = watched.wait_finding("pool_lost", "critical", true);
    assert!(line.contains("cannot read"), "{line}");
    assert!(metric(watched.port(), "eagledb_pool_read_errors_total") > 0.0);
    wait_until("the error to be logged", LONG, || {
        (watched.server.log()).contains("The disk cannot read the page at offset")
    });

    half.recover();
    has(&watched.server, 0..KEYS, 0);

    // A script that writes to a key which it has not declared does not wait for its pages first.
    wait_cold(&mut client);
    half.fail();
    let [key, _] = unreadable_keys(&watched.server);
    let script = format!("return redis.call('APPEND', '{key}', 'x')");
    let reply = client.call(&["EVAL", &script, "0"]);
    assert!(reply.expect_error().starts_with("IOERR"), "{reply:?}");
    half.recover();
    watched.server.kill9();
    watched.server.start();
    has(&watched.server, 0..KEYS, 0);
}

/// Such a server has no file to repair itself from.
fn launch_without_files(disk: &Disk) -> Launch {
    launch_on(disk)
        .option("appendonly", "no")
        .option("save", "")
}

/// Each key has its value or gets IOERR. Returns the number of errors.
fn count_unreadable(server: &Server) -> usize {
    let mut client = server.client();
    let is_unreadable = |key: &usize| {
        let reply = client.call(&["GETRANGE", &key.to_string(), "0", "-1"]);
        match reply.error() {
            Some(error) => assert!(error.starts_with("IOERR"), "{error}"),
            None => assert!(reply.text() == value(*key, 0), "key {key}"),
        }
        reply.error().is_some()
    };
    (0..KEYS).filter(is_unreadable).count()
}

#[test]
fn a_server_starts_and_serves_beside_blocks_that_cannot_be_read() {
    let Some((disk, below)) = disks() else {
        return;
    };
    let mut server = launch_without_files(&disk)
        .option("compression", "no")
        .start();
    assert_eq!(write(&mut server.client(), 0..KEYS, 0), KEYS);
    assert!(server.stop().success());
    disk.sync();
    let half = SecondHalf::of(&disk, &below);
    let pool = File::open(disk.path("pool")).unwrap();
    rustix::fs::fadvise(&pool, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    half.fail();
    server.set_option("compression", "yes");
    // The first time, the thread that compresses finds the damage. The second time, the start knows of it.
    for _ in 0..2 {
        server.start();
        wait_until("the damage to be found", LONG, || {
            server
                .client()
                .call(&["INFO", "health"])
                .text()
                .contains("pool_damaged")
        });
        assert!((KEYS / 4..KEYS * 3 / 4).contains(&count_unreadable(&server)));
        server.kill9();
    }
    half.recover();
    server.start();
    has(&server, 0..KEYS, 0);
    server.client().call(&["SET", "new", "value"]).assert_ok();
}

/// The server has checked these pages, and does not notice that the kernel drops them. So each request is the first to meet the failure.
#[test]
fn no_request_gets_or_stores_the_content_of_a_page_that_cannot_be_read() {
    let Some((disk, below)) = disks() else {
        return;
    };
    let mut server = launch_without_files(&disk)
        .option("compression", "no")
        .start();
    assert_eq!(write(&mut server.client(), 0..KEYS, 0), KEYS);
    let key = &(KEYS * 3 / 4).to_string();
    let script = "return redis.call('SET', 'copy', redis.call('GET', KEYS[1]) or 'none')";
    for request in [
        &["GET", key][..],
        &["EXISTS", key],
        &["DUMP", key],
        &["KEYS", "*"],
        &["DEL", key],
        &["SETNX", key, "other"],
        &["COPY", key, "copy"],
        &["EVAL", script, "1", key],
    ] {
        assert!(server.stop().success());
        server.start();
        let mut client = server.client();
        wait_until("the pool to be checked", LONG, || {
            number(&mut client, "pool_unchecked_bytes") == 0
        });
        has(&server, 0..KEYS, 0);
        assert_eq!(client.call(&["DBSIZE"]).int(), KEYS as i64);
        disk.sync();
        let half = SecondHalf::of(&disk, &below);
        reclaim(&server);
        half.fail();
        let reply = client.call(request);
        assert!(
            reply.error().is_some_and(|it| it.starts_with("IOERR")),
            "{request:?}"
        );
        assert!(count_unreadable(&server) < KEYS * 3 / 4);
        half.recover();
        server.kill9();
        server.start();
    }
    has(&server, 0..KEYS, 0);
    assert_eq!(server.client().call(&["DBSIZE"]).int(), KEYS as i64);
}

#[test]
fn a_server_with_no_options_repairs_itself_after_a_failed_read() {
    let Some((disk, below)) = disks() else {
        return;
    };
    let pool = disk.path("pool").display().to_string();
    let server = Preset::None.launch().option("pool-path", &pool).start();
    assert_eq!(write(&mut server.client(), 0..KEYS, 0), KEYS);
    disk.sync();
    let half = SecondHalf::of(&disk, &below);
    reclaim(&server);
    half.fail();
    let reply = server.client().call(&["KEYS", "*"]);
    half.recover();
    assert!(reply.expect_error().starts_with("IOERR"));
    wait_until("a new pool", LONG, || {
        server.log().contains("pool.damaged-1")
    });
    wait_until("a write", LONG, || {
        (server.client().try_call(&["SET", "new", "value"])).is_ok_and(|it| it.error().is_none())
    });
    has(&server, 0..KEYS, 0);
}

/// A setting of a loop device, which gets its former value back when this is dropped.
struct Setting {
    path: String,
    former: String,
}

impl Setting {
    fn change(disk: &Disk, name: &str, value: &str) -> Option<Setting> {
        let path = format!("/sys/block/{}/queue/{name}", disk.device());
        let former = fs::read_to_string(&path).ok()?;
        fs::write(&path, value).ok()?;
        Some(Setting { path, former })
    }
}

impl Drop for Setting {
    fn drop(&mut self) {
        let _ = fs::write(&self.path, &self.former);
    }
}

#[test]
fn all_of_a_pool_is_read_ahead_from_a_disk_that_takes_small_requests() {
    let Some((disk, _below)) = disks() else {
        return;
    };
    let mut server = launch_on(&disk).start();
    assert_eq!(write(&mut server.client(), 0..KEYS, 0), KEYS);
    for kilobytes in ["128", "32"] {
        assert!(server.stop().success());
        let pool = File::open(disk.path("pool")).unwrap();
        rustix::fs::fadvise(&pool, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        let names = ["max_sectors_kb", "read_ahead_kb"];
        let settings = names.map(|name| Setting::change(&disk, name, kilobytes));
        if settings.iter().any(Option::is_none) {
            return skip("the settings of a loop device cannot be changed here");
        }
        server.start();
        let counters = format!("/proc/{}/io", server.pid().as_raw_pid());
        wait_until("all values to be read", LONG, || {
            let counters = fs::read_to_string(&counters).unwrap();
            let read = counters
                .lines()
                .find_map(|line| line.strip_prefix("read_bytes: "));
            read.unwrap().parse::<usize>().unwrap() >= KEYS * value(0, 0).len()
        });
    }
}
