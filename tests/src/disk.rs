//! Small file systems that a test mounts, to fill them or to have them fail. That needs root; otherwise there is none,
//! and the test is skipped with a message.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use crate::{skip, tool};

/// The file that fills a disk.
const FILLING: &str = "filling";
/// The file that holds a file system.
const IMAGE: &str = "image";
/// XFS is no smaller than this.
const XFS_BYTES: u64 = 300 << 20;

/// A mounted file system of a given size, which is unmounted when dropped.
pub struct Disk {
    dir: TempDir,
    /// The folder of the image file, if it is on one.
    _image: Option<TempDir>,
}

impl Disk {
    /// A disk in memory; `size` as mount(8) has it.
    pub fn mount(size: &str) -> Option<Disk> {
        let options = format!("size={size}");
        Disk::mount_by(&["-t", "tmpfs", "-o", &options, "tmpfs"], None)
    }

    /// A file system that copies on write: it stores changed data at a new place, unless a file turns that off.
    pub fn mount_btrfs(bytes: u64) -> Option<Disk> {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let image = make_image(&dir.path().join(IMAGE), bytes, "mkfs.btrfs -q -m single")?;
        Disk::mount_by(&["-o", "loop", &image], Some(dir))
    }

    /// An ext4 file system in a file with holes on the disk `below`. Once that one is full, what is written here is lost:
    /// the system notices when it stores the pages, long after the write.
    pub fn mount_ext4(below: &Disk, bytes: u64) -> Option<Disk> {
        let format = "mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        make_image(&below.path(IMAGE), bytes, format)?;
        Disk::mount_again(below)
    }

    /// The same without a journal, so that it goes on working if the end of its device fails.
    pub fn mount_ext4_without_journal(below: &Disk, bytes: u64) -> Option<Disk> {
        let format = "mkfs.ext4 -q -b 4096 -O ^has_journal -E lazy_itable_init=0,nodiscard";
        make_image(&below.path(IMAGE), bytes, format)?;
        Disk::mount_again(below)
    }

    /// The same, but its journal and other metadata have their space on `below`, so that only the data of files are lost, and the
    /// file system does not turn read-only. It must fit on `below` at first.
    pub fn mount_ext4_with_safe_metadata(below: &Disk, bytes: u64) -> Option<Disk> {
        let format = "mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        let image = make_image(&below.path(IMAGE), bytes, format)?;
        let run = |name, line: &[&str]| tool::run(name, line, "", Duration::from_secs(60));
        run("fallocate", &["-l", &bytes.to_string(), &image]).success();
        let disk = Disk::mount_again(below)?;
        run("fstrim", &[&disk.dir().display().to_string()]).success();
        Some(disk)
    }

    /// The same with XFS, whose files can share blocks. Its log takes 64 MB of `below`, and about 200 MB are free.
    pub fn mount_xfs(below: &Disk) -> Option<Disk> {
        make_image(&below.path(IMAGE), XFS_BYTES, "mkfs.xfs -q -K -m reflink=1")?;
        Disk::mount_again(below)
    }

    /// An overlayfs that writes to `below`, as in a container.
    pub fn mount_overlay(below: &Disk) -> Option<Disk> {
        let options = ["lowerdir", "upperdir", "workdir"].map(|name| {
            fs::create_dir_all(below.path(name)).expect("room for a name");
            format!("{name}={}", below.path(name).display())
        });
        Disk::mount_by(
            &["-t", "overlay", "-o", &options.join(","), "overlay"],
            None,
        )
    }

    /// The file on this disk that holds another file system.
    pub fn image(&self) -> PathBuf {
        self.path(IMAGE)
    }

    /// The name of its loop device, such as `loop3`.
    pub fn device(&self) -> String {
        let line = ["-n", "-o", "SOURCE", &self.dir().display().to_string()];
        let source = tool::run("findmnt", &line, "", Duration::from_secs(20)).success();
        let name = source.trim().strip_prefix("/dev/");
        let name = name.filter(|name| name.starts_with("loop"));
        name.expect("it is on a loop device").to_owned()
    }

    /// The same file system, as it is after [`Disk::unmount`].
    pub fn mount_again(below: &Disk) -> Option<Disk> {
        let image = below.path(IMAGE).display().to_string();
        Disk::mount_by(&["-o", "loop", &image], None)
    }

    fn mount_by(what: &[&str], image: Option<TempDir>) -> Option<Disk> {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let path = dir.path().display().to_string();
        let line = [what, &[&path]].concat();
        let mounted = tool::run("mount", &line, "", Duration::from_secs(60)).in_time();
        if mounted.code != 0 {
            skip(format_args!("mount fails: {}", mounted.text));
            return None;
        }
        Some(Disk { dir, _image: image })
    }

    /// Unmounts it, and with that takes it out of memory. Nobody may use it.
    pub fn unmount(self) {
        let path = self.dir().display().to_string();
        tool::run("umount", &[&path], "", Duration::from_secs(60)).success();
    }

    /// Where it is mounted.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The path of a file on it.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    /// Fills all free space.
    pub fn fill(&self) {
        File::create(self.path(FILLING)).expect("room for a name");
        self.fill_rest();
    }

    /// Takes all free space but about `left` bytes, without writing it.
    pub fn reserve_all_but(&self, left: u64) {
        let file = File::create(self.path(FILLING)).expect("room for a name");
        let mut len = 0;
        let free = || {
            let disk = rustix::fs::fstatvfs(&file).expect("mounted");
            disk.f_bavail * disk.f_frsize
        };
        for piece in [16 << 20, 1 << 20, 4096] {
            let how = rustix::fs::FallocateFlags::empty();
            while free() >= left + piece && rustix::fs::fallocate(&file, how, len, piece).is_ok() {
                len += piece;
            }
        }
    }

    /// Fills what [`Disk::reserve_all_but`] has left.
    pub fn fill_rest(&self) {
        let file = File::options().append(true).open(self.path(FILLING));
        let mut file = file.expect("space was reserved");
        for piece in [1 << 20, 512] {
            while file.write_all(&vec![b'x'; piece]).is_ok() {}
        }
    }

    /// Waits until everything written is on the disk.
    pub fn sync(&self) {
        let path = self.dir().display().to_string();
        tool::run("sync", &["-f", &path], "", Duration::from_secs(60)).success();
    }

    /// Removes what fills the space.
    pub fn empty(&self) {
        fs::remove_file(self.path(FILLING)).expect("filled");
    }

    /// Names of all files except the one that fills the disk.
    pub fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir()).expect("mounted");
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = names.filter(|name| name != FILLING).collect();
        names.sort_unstable();
        names
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let path = self.dir().display().to_string();
        let _ = tool::run("umount", &["-l", &path], "", Duration::from_secs(20));
    }
}

/// Makes a file with holes, and a file system in it. Returns its path.
fn make_image(path: &Path, bytes: u64, format: &str) -> Option<String> {
    let file = File::create(path).expect("the folder is writable");
    file.set_len(bytes).expect("a file with a hole");
    let image = path.display().to_string();
    let line = format!("{format} {image}");
    let made = tool::run("sh", &["-c", &line], "", Duration::from_secs(60)).in_time();
    if made.code != 0 {
        skip(format_args!("{format} fails: {}", made.text));
        return None;
    }
    Some(image)
}
