//! A wall clock that a test can step, for the processes that it starts. The machine's clock does not change.

use std::fs::File;
use std::os::unix::fs::FileExt;

use tempfile::TempDir;

use crate::archives::text;
use crate::replicas::LONG;
use crate::{Launch, tool};

pub struct Clock {
    shift: File,
    folder: TempDir,
}

impl Clock {
    /// A clock that is so many seconds ahead.
    pub fn ahead(seconds: i64) -> Clock {
        let folder = TempDir::new().expect("the temporary directory is writable");
        let library = folder.path().join("clock.so");
        let line = ["-shared", "-fPIC", "-o", text(&library), "-x", "c", "-"];
        tool::run("cc", &line, include_str!("clock.c"), LONG).success();
        let shift = File::create(folder.path().join("shift")).expect("own folder");
        let clock = Clock { shift, folder };
        clock.set_ahead(seconds);
        clock
    }

    pub fn set_ahead(&self, seconds: i64) {
        self.shift
            .write_all_at(&seconds.to_ne_bytes(), 0)
            .expect("own file");
    }

    /// The variables of a process that has this clock.
    pub fn variables(&self) -> [String; 2] {
        let folder = text(self.folder.path());
        [
            format!("LD_PRELOAD={folder}/clock.so"),
            format!("EAGLEDB_TEST_CLOCK={folder}/shift"),
        ]
    }

    pub fn give_to(&self, launch: Launch) -> Launch {
        let [library, shift] = self.variables();
        launch.under(&["env", &library, &shift])
    }
}
