//! The law for files: the server deletes or overwrites only its own files, and only if a better copy exists. It is tested on generated
//! histories of power cuts, failed starts, full disks, changed settings, and files that a person adds or removes.
//!
//! After each start, every file that the person has added must still exist under some name, unless the server has loaded it. And every key
//! must be served or be in some file, unless the settings have allowed its loss.
//!
//! `EAGLEDB_FILES_SECONDS` asks for a long run, `EAGLEDB_FILES_SEED` is the first seed. A failure prints its seed and its steps.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use eagledb_tests::archives::text;
use eagledb_tests::damage::{flip, reboot};
use eagledb_tests::disk::Disk;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Seeds, Server, tool, wait_until};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::brought_files::dump;

const STARTS: usize = 10;

/// Names that look like those of the server's own files.
const NAMES: [&str; 13] = [
    "dump.rdb",
    "dump.rdb",
    "dump.rdb",
    "dump.rdb.unused-1",
    "eagle.pool.unclean-1",
    "eagle.pool.unclean-2",
    "eagle.pool.unclean-1.rdb",
    "eagle.pool.new",
    "dump.rdb.keeping",
    "temp-4200001.rdb",
    "appendonlydir/temp-mine.rdb",
    "appendonlydir/appendonly.aof.2.base.rdb",
    "appendonlydir/appendonly.aof.3.base.rdb",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Setting {
    Durable,
    Cache,
    NoOptions,
    Snapshots,
    NoFiles,
}

type Keys = BTreeSet<String>;

struct World {
    server: Server,
    disk: Disk,
    random: SmallRng,
    setting: Setting,
    count: u32,
    served: Keys,
    /// The keys that must be served, or be in a file.
    owed: Keys,
    /// The content of the person's files.
    added: Vec<Vec<u8>>,
    /// Copies of the server's earlier snapshots.
    backups: Vec<Vec<u8>>,
    /// There was a power cut since the server last served.
    is_cut: bool,
}

impl World {
    fn new(seed: u64) -> Option<World> {
        let disk = Disk::mount("600m")?;
        let launch = (Preset::Durable.launch().option("dir", text(disk.dir())))
            .option("appendfsync", "always")
            .option("compression", "no")
            .option("string-compression", "no")
            .option("rdbcompression", "no");
        let mut world = World {
            server: launch.settle(),
            disk,
            random: SmallRng::seed_from_u64(seed),
            setting: Setting::Durable,
            count: 0,
            served: Keys::new(),
            owed: Keys::new(),
            added: Vec::new(),
            backups: Vec::new(),
            is_cut: false,
        };
        world.choose_setting();
        Some(world)
    }

    fn happens(&mut self, percent: u32, step: &str) -> bool {
        let happens = self.random.random_ratio(percent, 100);
        if happens {
            println!("  {step}");
        }
        happens
    }

    fn new_key(&mut self) -> String {
        self.count += 1;
        format!("key-of-law-{:04}", self.count)
    }

    fn choose_setting(&mut self) {
        use Setting::{Cache, Durable, NoFiles, NoOptions, Snapshots};
        let all = [Durable, NoOptions, Cache, Snapshots, NoFiles];
        self.setting = *all.choose(&mut self.random).unwrap();
        println!("  {:?}", self.setting);
        let (preset, save) = match self.setting {
            Durable => ("durable", "3600 1"),
            Cache => ("cache", ""),
            NoOptions | Snapshots => ("none", "3600 1"),
            NoFiles => ("none", ""),
        };
        self.server.set_option("preset", preset);
        self.server.set_option("save", save);
        match self.setting {
            Snapshots => self.server.set_option("appendonly", "no"),
            _ => self.server.unset_option("appendonly"),
        }
    }

    fn keys_in_files(&self) -> Keys {
        let line = ["-rzaohE", "key-of-law-[0-9]{4}", text(self.disk.dir())];
        let found = tool::run("grep", &line, "", LONG).in_time().text;
        found.split('\0').map(str::to_owned).collect()
    }

    /// Lets the person overwrite or remove a file. What only that file had is no longer owed.
    fn destroy(&mut self, change: impl FnOnce(&Disk)) {
        change(&self.disk);
        let found = self.keys_in_files();
        self.owed.retain(|key| found.contains(key));
        // The server's own snapshot may equal a copy that the person has just removed.
        let snapshot = fs::read(self.disk.path("dump.rdb")).ok();
        let own = snapshot.filter(|content| self.backups.contains(content));
        self.added.retain(|content| {
            copies(self.disk.dir(), content) > usize::from(own.as_ref() == Some(content))
        });
    }

    fn add_file(&mut self) {
        let name = *NAMES.choose(&mut self.random).unwrap();
        let path = self.disk.path(name);
        // The person overwrites the snapshot in place, as cp(1) does, but nothing else.
        if name != "dump.rdb" && path.exists() || !path.parent().unwrap().exists() {
            return;
        }
        let present = fs::read(&path).ok();
        let backup = self.backups.choose(&mut self.random).cloned();
        let content = match backup.filter(|it| Some(it) != present.as_ref()) {
            Some(backup) if self.happens(50, "of an earlier snapshot") => backup,
            _ => {
                let key = self.new_key();
                let record = [&[0xfe, 0, 0, key.len() as u8], key.as_bytes(), b"\x01v"];
                dump("REDIS0009", &record)
            }
        };
        println!("  {name}");
        let kept = fs::read(self.disk.path("dump.rdb.unused-1")).ok();
        self.destroy(|_| fs::write(&path, &content).unwrap());
        if kept.is_some() {
            assert!(kept == fs::read(self.disk.path("dump.rdb.unused-1")).ok());
        }
        let long_ago = SystemTime::now() - Duration::from_secs(3600);
        File::open(&path).unwrap().set_modified(long_ago).unwrap();
        // The server cannot tell a copy of the snapshot that it has last written or loaded from the original, and need not.
        if name != "dump.rdb" || !self.backups.contains(&content) {
            self.added.push(content);
        }
    }

    fn serve(&mut self) {
        let mut client = self.server.client();
        for _ in 0..2 {
            let key = self.new_key();
            client.call(&["SET", &key, "v"]).assert_ok();
            self.owed.insert(key.clone());
            self.served.insert(key);
            if self.happens(20, "a person adds a file") {
                self.add_file();
            }
            if self.happens(30, "SAVE") {
                client.call(&["SAVE"]).assert_ok();
                let saved = fs::read(self.disk.path("dump.rdb")).unwrap();
                self.backups.push(saved);
            }
            if self.happens(20, "BGREWRITEAOF") {
                client.call(&["BGREWRITEAOF"]).assert_no_error();
                wait_until("the rewrite", LONG, || {
                    client.info("aof_rewrite_in_progress") == "0"
                });
            }
        }
    }

    fn end(&mut self) {
        if self.happens(65, "power cut") {
            self.server.kill9();
            reboot(&self.disk.path("eagle.pool"));
            self.is_cut = true;
        } else if self.happens(50, "kill -9") {
            self.server.kill9();
        } else {
            assert!(self.server.stop().success());
        }
    }

    fn meddle(&mut self) {
        if self.happens(40, "a person adds a file") {
            self.add_file();
        }
        if self.happens(10, "a person removes the append-only files") {
            self.destroy(|disk| drop(fs::remove_dir_all(disk.path("appendonlydir"))));
        }
        if self.happens(5, "a person removes the pool") {
            self.destroy(|disk| drop(fs::remove_file(disk.path("eagle.pool"))));
        }
        if self.happens(25, "other settings") {
            self.choose_setting();
        }
    }

    /// Returns false if the server has refused to start.
    fn try_start(&mut self) -> bool {
        let snapshot = fs::read(self.disk.path("dump.rdb")).ok();
        self.server.spawn();
        let is_up = self.server.wait_ready_or_end().is_ok();
        let log = self.server.log_since_start();
        if log.contains("DB loaded from disk") {
            // Only the copy under this name was loaded.
            let loaded = self
                .added
                .iter()
                .position(|it| Some(it) == snapshot.as_ref());
            loaded.map(|at| self.added.remove(at));
        }
        is_up
    }

    /// Starts the server, perhaps on a full disk or with a damaged file at first. Returns false if that start has failed.
    fn start(&mut self) -> bool {
        let is_full = self.happens(30, "the disk is full");
        if is_full {
            let left = *[0, 1 << 20, 24 << 20].choose(&mut self.random).unwrap();
            self.disk.reserve_all_but(left);
        }
        let listed = fs::read_to_string(self.disk.path("appendonlydir/appendonly.aof.manifest"));
        let base = listed
            .ok()
            .and_then(|it| Some(format!("appendonlydir/{}", it.split(' ').nth(1)?)));
        let damaged = base.filter(|_| self.is_cut && self.happens(20, "the base is damaged"));
        let damaged = damaged.map(|name| self.disk.path(&name));
        damaged.iter().for_each(|path| flip(path, 20));
        let is_up = self.try_start();
        if is_full {
            self.disk.empty();
        }
        damaged
            .iter()
            .filter(|path| path.exists())
            .for_each(|path| flip(path, 20));
        if !is_up {
            println!("  the start has failed");
            assert!(
                is_full || damaged.is_some(),
                "{}",
                self.server.log_since_start()
            );
            assert!(self.try_start(), "{}", self.server.log_since_start());
        }
        self.judge();
        is_up
    }

    fn judge(&mut self) {
        let keys = self.server.client().call(&["KEYS", "*"]);
        let served = Keys::from_iter(keys.items().iter().map(|key| key.text()));
        if self.is_cut && self.setting == Setting::Cache {
            for key in self.served.difference(&served) {
                self.owed.remove(key);
            }
        }
        let found = &self.keys_in_files() | &served;
        let lost = Vec::from_iter(self.owed.iter().filter(|key| !found.contains(*key)));
        assert!(
            lost.is_empty(),
            "{lost:?} are nowhere:\n{}",
            self.server.log()
        );
        for content in &self.added {
            let (shown, log) = (content.escape_ascii(), self.server.log());
            assert!(
                copies(self.disk.dir(), content) > 0,
                "a person's file is gone: {shown}\n{log}"
            );
        }
        self.owed.extend(served.iter().cloned());
        (self.served, self.is_cut) = (served, false);
    }
}

/// The number of files below `folder` that have this content.
fn copies(folder: &Path, content: &[u8]) -> usize {
    let is_same = |path: &PathBuf| {
        path.metadata()
            .is_ok_and(|file| file.len() == content.len() as u64)
            && fs::read(path).is_ok_and(|found| found == content)
    };
    let paths = folder.read_dir().unwrap().flatten().map(|it| it.path());
    let count = |path: PathBuf| match path.is_dir() {
        true => copies(&path, content),
        false => is_same(&path).into(),
    };
    paths.map(count).sum()
}

#[test]
fn no_only_copy_and_no_file_of_a_person_is_lost() {
    let (mut failed_starts, mut deleted_pools) = (0, 0);
    for seed in Seeds::new("EAGLEDB_FILES_SECONDS", "EAGLEDB_FILES_SEED", 1, 8) {
        println!("EAGLEDB_FILES_SEED={seed}");
        let Some(mut world) = World::new(seed) else {
            return;
        };
        world.server.start();
        for _ in 0..STARTS {
            world.serve();
            world.end();
            world.meddle();
            failed_starts += u32::from(!world.start());
        }
        deleted_pools += world.server.log().matches("Deleted ").count();
    }
    println!("{failed_starts} starts have failed, and {deleted_pools} pools were deleted");
    assert!(
        failed_starts > 0 && deleted_pools > 0,
        "the histories are too tame"
    );
}
