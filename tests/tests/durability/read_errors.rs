//! Reading a pool that is only on its disk: a disk that cannot read some of it, and one that takes only small requests.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::replicas::number;
use eagledb_tests::{Server, skip, wait_until};
use rustix::process::Signal;

use crate::write_errors::{LONG, has, launch_on, run, value, write};

const KEYS: usize = 800;
const DISK_BYTES: u64 = 64 << 20;

/// Gives a loop device another size. It cannot read beyond that.
fn resize(disk: &Disk, image: &File, bytes: u64) {
    image.set_len(bytes).unwrap();
    run(&[
        "losetup",
        "--set-capacity",
        &format!("/dev/{}", disk.device()),
    ]);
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
    let Some(below) = Disk::mount("96m") else {
        return;
    };
    let Some(disk) = Disk::mount_ext4(&below, DISK_BYTES) else {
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
    // The disk ends at a key in the middle.
    let bytes = fs::read(below.image()).unwrap();
    let middle = value(KEYS / 2, 0);
    let is_middle = |page: &[u8]| middle.contains(&*String::from_utf8_lossy(&page[..20]));
    let end = 4096 * bytes.chunks(4096).position(is_middle).unwrap();
    let image = File::options().write(true).open(below.image()).unwrap();
    resize(&disk, &image, end as u64);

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

    image.write_all_at(&bytes[end..], end as u64).unwrap();
    resize(&disk, &image, DISK_BYTES);
    has(&watched.server, 0..KEYS, 0);

    // A script that writes to a key which it has not declared cannot be stopped.
    wait_cold(&mut client);
    resize(&disk, &image, end as u64);
    let [key, _] = unreadable_keys(&watched.server);
    let script = format!("return redis.call('APPEND', '{key}', 'x')");
    assert!(client.try_call(&["EVAL", &script, "0"]).is_err());
    watched.server.wait_killed_by(Signal::BUS);
    let log = watched.server.log();
    let pool = disk.path("pool");
    let cause = format!(
        "of {}. The likely cause: the disk cannot read it",
        pool.display()
    );
    assert!(log.contains(&cause), "{log}");
    image.write_all_at(&bytes[end..], end as u64).unwrap();
    resize(&disk, &image, DISK_BYTES);
    watched.server.start();
    has(&watched.server, 0..KEYS, 0);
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
    let Some(below) = Disk::mount("96m") else {
        return;
    };
    let Some(disk) = Disk::mount_ext4(&below, DISK_BYTES) else {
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
