//! The states that a kill during a move leaves. Any file can stand for the pool here.

use super::*;
use std::os::unix::fs::{FileExt, PermissionsExt};
use tempfile::TempDir;

/// A home with a file that is mostly a hole.
fn home() -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("eagle.pool");
    let file = File::create_new(&home).unwrap();
    file.write_all_at(b"first", 0).unwrap();
    file.set_len(64 << 20).unwrap();
    fs::set_permissions(&home, fs::Permissions::from_mode(0o640)).unwrap();
    (folder, home)
}

fn head(path: &Path) -> [u8; 5] {
    let mut head = [0; 5];
    let file = File::open(path).unwrap();
    file.read_exact_at(&mut head, 0).unwrap();
    head
}

fn changed_in_memory(home: &Path) -> ShmPool {
    let pool = bring_in(home).unwrap().commit().unwrap();
    let file = File::options().write(true).open(pool.file()).unwrap();
    file.write_all_at(b"later", 0).unwrap();
    pool
}

fn names(folder: &TempDir) -> usize {
    folder.path().read_dir().unwrap().count()
}

#[test]
fn a_kill_on_the_way_in_leaves_the_pool_at_home() {
    let (folder, home) = home();
    let mut arriving = bring_in(&home).unwrap();
    let copy = arriving.file();
    assert_eq!(tidy(&home).unwrap_err().kind(), ErrorKind::WouldBlock);
    drop(arriving.pool.take());
    drop(arriving);
    assert!(copy.exists());
    tidy(&home).unwrap();
    assert!(matches!(find(&home), Ok(Found::NoMarker)));
    assert_eq!((head(&home), names(&folder)), (*b"first", 1));
    assert!(!copy.parent().unwrap().exists());
}

#[test]
fn a_kill_on_the_way_out_leaves_the_later_pool() {
    for is_renamed in [false, true] {
        let (folder, home) = home();
        let pool = changed_in_memory(&home);
        let (file, draft) = (pool.file(), home.with_added_extension("new"));
        assert_eq!(find(&home).unwrap_err().kind(), ErrorKind::WouldBlock);
        pool.copy_out(&file, &draft).unwrap();
        fs::hard_link(&home, spare_name(&home)).unwrap();
        if is_renamed {
            fs::rename(&draft, &home).unwrap();
        }
        drop(pool);
        tidy(&home).unwrap();
        match find(&home).unwrap() {
            Found::Pool(pool) if !is_renamed => {
                assert_eq!(pool.move_home().unwrap().as_ref(), Some(&home));
            }
            found => assert!(is_renamed && matches!(found, Found::NoMarker)),
        }
        assert_eq!((head(&home), names(&folder)), (*b"later", 1));
        let found = home.metadata().unwrap();
        assert_eq!((found.len(), found.mode() & 0o777), (64 << 20, 0o640));
        assert!(found.blocks() * 512 < 8 << 20, "the hole is filled");
        assert!(!file.parent().unwrap().exists());
    }
}

#[test]
fn a_directory_that_is_not_the_markers_own_is_neither_served_nor_removed() {
    let (folder, home) = home();
    let pool = changed_in_memory(&home);
    let directory = pool.marker.directory();
    assert_eq!(directory.metadata().unwrap().mode() & 0o777, 0o700);
    let text = fs::read_to_string(&home).unwrap();
    drop(pool);
    let is_lost = |home: &Path| match find(home).unwrap() {
        Found::Lost(lost) => lost.set_aside().is_ok(),
        _ => false,
    };
    let copy = folder.path().join("copy.pool");
    // Files that are made within one tick of the kernel's clock have the same time.
    let born = |path: &Path| path.metadata().unwrap().created().ok();
    while !copy.exists() || born(&copy).is_some() && born(&copy) == born(&home) {
        let _ = fs::remove_file(&copy);
        fs::write(&copy, &text).unwrap();
    }
    assert!(is_lost(&copy));
    let user = directory.metadata().unwrap().uid();
    fs::write(
        &home,
        text.replace(&format!("user {user}"), &format!("user {}", user ^ 1)),
    )
    .unwrap();
    assert!(is_lost(&home));
    assert_eq!(head(&directory.join(POOL_NAME)), *b"later");
    fs::remove_dir_all(directory).unwrap();
}

#[test]
fn a_file_that_has_replaced_the_marker_is_not_overwritten() {
    let (_folder, home) = home();
    let pool = changed_in_memory(&home);
    fs::remove_file(&home).unwrap();
    fs::write(&home, "other").unwrap();
    assert_eq!(pool.move_home().unwrap(), None);
    assert_eq!(head(&home), *b"other");
    assert!(!pool.marker.directory().exists());
}
