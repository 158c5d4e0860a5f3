//! Disks that lose what was written, and people who delete it.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use super::node::Node;
use super::world::PATIENCE;
use crate::damage::reboot;
use crate::{Launch, skip, tool, wait_for};

/// A file system on a disk that has less room than it says, as a thin volume. What does not fit is lost when the kernel
/// writes it, and that the kernel tells once.
struct ThinDisk {
    /// The file system. It is unmounted before the disk goes.
    files: Option<Mount>,
    /// What the disk really has.
    room: Mount,
}

/// A mounted file system, which is unmounted when dropped.
struct Mount(TempDir);

impl Mount {
    fn new(options: &[&str]) -> Option<Mount> {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let path = dir.path().display().to_string();
        run("mount", &[options, &[&path]].concat()).then_some(Mount(dir))
    }

    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        run("umount", &[&self.path().display().to_string()]);
    }
}

fn run(program: &str, line: &[&str]) -> bool {
    tool::run(program, line, "", Duration::from_secs(60)).code == 0
}

impl ThinDisk {
    /// `None` without the rights or the tools to mount it.
    fn mount() -> Option<ThinDisk> {
        let room = Mount::new(&["-t", "tmpfs", "-o", "size=40m", "tmpfs"])?;
        let image = room.path().join("image");
        let bytes = 400 << 20;
        File::create(&image)
            .and_then(|file| file.set_len(bytes))
            .ok()?;
        // All that the file system needs for itself is written now, so it loses only what is in files.
        let whole = "nodiscard,lazy_itable_init=0";
        let image = image.display().to_string();
        let is_made = run(
            "mkfs.ext4",
            &["-q", "-O", "^has_journal", "-E", whole, &image],
        );
        let mut disk = ThinDisk { files: None, room };
        (is_made && disk.restart()).then_some(disk)
    }

    /// Mounts the file system again, as after a restart of the machine: what was only in memory is gone.
    fn restart(&mut self) -> bool {
        self.files = None;
        let image = self.room.path().join("image").display().to_string();
        self.files = Mount::new(&["-o", "loop,errors=continue", &image]);
        self.files.is_some()
    }

    fn path(&self) -> PathBuf {
        let files = self.files.as_ref().expect("mounted");
        files.path().to_owned()
    }

    /// Writes everything to the disk. Returns whether it has arrived there.
    fn sync(&self) -> bool {
        run("sync", &["-f", &self.path().display().to_string()])
    }

    /// Has the kernel write everything while the disk has no room.
    fn lose(&self) {
        let path = self.room.path().join("filling");
        let mut filling = File::create(&path).expect("room for a name");
        while filling.write_all(&[0; 4096]).is_ok() {}
        assert!(!self.sync(), "nothing was lost");
        fs::remove_file(path).expect("it is there");
    }
}

/// A pool of which the kernel has lost a part is not served after a restart of the machine.
pub fn the_disk_loses_a_part_of_the_pool() {
    let Some(mut disk) = ThinDisk::mount() else {
        skip("no file system can be mounted here");
        return;
    };
    let pool = |disk: &ThinDisk| disk.path().join("pool");
    let launch = Launch::eagledb()
        .option("pool-path", &pool(&disk).display().to_string())
        .option("pool-size", "300mb");
    let mut node = Node::alone(launch, 3);
    node.write(500);
    assert!(disk.sync(), "there is room");
    node.write(3000);
    let mut client = node.server.client();
    disk.lose();
    // Whether this succeeds is up to the server: the last snapshot must.
    let _ = client.try_call(&["SAVE"]);
    // It may end with an error, as it cannot close the pool.
    node.server.stop();
    assert!(disk.restart(), "it was mounted before");
    reboot(&pool(&disk));
    let path = pool(&disk).display().to_string();
    node.server.set_option("pool-path", &path);
    // If the kernel reclaims a page before the server has locked it, the server exits at once.
    if node.server.log().contains("may have lost pages")
        && !node.server.dir().join("dump.rdb").exists()
    {
        node.start(None);
        assert_eq!(node.server.client().call(&["DBSIZE"]).int(), 0);
    } else {
        node.start(Some(1));
    }
    node.server.client().call(&["SAVE"]).assert_ok();
    node.server.kill9();
}

/// Somebody deletes the pool, or the whole folder, of a running server. When it is told to end, it either leaves
/// everything in files, or goes on and says why. Then its data can be saved elsewhere.
pub fn somebody_deletes_files_in_use() {
    for (save, is_folder) in [("", true), ("", false), ("3600 1", true), ("3600 1", false)] {
        println!("save '{save}', the whole folder: {is_folder}");
        let [folder, other] = [(); 2].map(|()| TempDir::new().expect("a folder"));
        let [first, second] = [&folder, &other].map(|dir| dir.path().display().to_string());
        let launch = Launch::eagledb()
            .option("dir", &first)
            .option("enable-protected-configs", "yes");
        let mut node = Node::alone(launch, 5);
        node.server
            .client()
            .call(&["CONFIG", "SET", "save", save])
            .assert_ok();
        node.write(500);
        if is_folder {
            fs::remove_dir_all(folder.path()).expect("it is there");
        } else {
            fs::remove_file(folder.path().join("eagle.pool")).expect("it is there");
        }
        node.server.signal(Signal::TERM);
        let has_ended = wait_for("the server to end, or to say why not", PATIENCE, || {
            let why_not = "Errors trying to shut down the server";
            match node.server.exit_status() {
                Some(_) => Some(true),
                None => node.server.log().contains(why_not).then_some(false),
            }
        });
        if !has_ended {
            let mut client = node.server.client();
            client.call(&["CONFIG", "SET", "dir", &second]).assert_ok();
            // It never replies if it ends.
            let _ = client.try_call(&["SHUTDOWN", "SAVE"]);
            node.server.wait_exit();
            node.server.set_option("dir", &second);
        }
        fs::create_dir_all(folder.path()).expect("a folder");
        node.start(Some(1));
    }
}
