//! The archive of a site. An archiver runs on a client's host through all faults, and in the end its archive must have the site's data.

use tempfile::TempDir;

use super::settings::Setting;
use super::site::Site;
use crate::admin::{self, Running};
use crate::archives::{assert_same, facts, restore, text, wait_archived};
use crate::{Launch, binary};

#[derive(Debug)]
pub struct Archive {
    /// It ends before the folder is deleted.
    _archiver: Running,
    folder: TempDir,
}

impl Site {
    pub(super) fn start_archive(&self) -> Archive {
        let folder = TempDir::new().expect("the temporary directory is writable");
        let seed = self.addresses.of(0);
        let arguments = format!(
            "archive run {} -h {} -p {} --snapshot-every 20s",
            text(folder.path()),
            seed.ip(),
            seed.port()
        );
        let mut archiver = Running::of(&self.tool_line(text(binary::eagledb()), &arguments));
        archiver.wait_said("The archive begins at");
        Archive {
            _archiver: archiver,
            folder,
        }
    }

    /// If the site has an archive: checks that it is whole, and that its latest instant has exactly the primaries' data. Nothing may be
    /// written meanwhile.
    pub fn check_archive(&mut self) {
        let shards = self.settle();
        let Some(archive) = &self.archive else {
            return;
        };
        let visit = |node| self.addresses.visit(node).expect("the node runs");
        wait_archived(&mut visit(shards[0][0]));
        let expected = facts(shards.iter().map(|shard| visit(shard[0])));
        let dialect = self.settings.value(Setting::Dialect);
        let target = Launch::eagledb().option("dialect", dialect).start();
        let location = text(archive.folder.path());
        restore(&target, location, "latest", &[]).success();
        assert_same(&expected, &facts([target.client()]));
        admin::run(&["archive", "verify", location]).success();
    }
}
