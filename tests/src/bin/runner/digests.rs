//! Computes digests of the inputs that a job can depend on: the server, and the files and folders of the checkout.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use eagledb_tests::inputs::{CHECKOUT, PROCESSES, SERVER};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// The digests of all inputs, taken at the start of a run.
pub struct Digests {
    settings: String,
    /// A name that no other checkout has.
    checkout: String,
    server: Vec<u128>,
    /// The digest of each file that git does not ignore. The key is the file's path from the root of the checkout.
    files: BTreeMap<PathBuf, u128>,
}

impl Digests {
    /// Computes the digests of the checkout's files, which it lists with git. Without git the list is empty. In that case `tests/run.sh`
    /// passes different `settings` to each run, so that no earlier result is reused.
    pub fn of_checkout(settings: &str, checkout: &str, server_files: &[PathBuf]) -> Digests {
        let listed = Command::new("git")
            .args([
                "ls-files",
                "-z",
                "--cached",
                "--others",
                "--exclude-standard",
            ])
            .output();
        let listed = listed.map(|output| output.stdout).unwrap_or_default();
        let listed = String::from_utf8_lossy(&listed);
        let files = listed.split_terminator('\0').filter_map(|path| {
            // Skip a file that cannot be read: git also lists files that have been deleted from the working tree.
            Some((path.into(), xxh3_128(&fs::read(path).ok()?)))
        });
        let server = server_files.iter().map(|path| of_file(path));
        Digests::new(settings, checkout, server.collect(), files.collect())
    }

    pub fn new(
        settings: &str,
        checkout: &str,
        server: Vec<u128>,
        files: BTreeMap<PathBuf, u128>,
    ) -> Digests {
        Digests {
            settings: settings.to_owned(),
            checkout: checkout.to_owned(),
            server,
            files,
        }
    }

    /// Returns one digest that covers the settings, the job's own program, and all the job's inputs.
    pub fn of_job<'a>(&self, program: u128, inputs: impl Iterator<Item = &'a str>) -> u128 {
        let mut digest = Xxh3::new();
        digest.update(self.settings.as_bytes());
        digest.update(&program.to_le_bytes());
        for input in inputs {
            if [SERVER, PROCESSES].contains(&input) {
                digest.update(self.checkout.as_bytes());
            }
            if input == SERVER {
                (self.server.iter()).for_each(|file| digest.update(&file.to_le_bytes()));
            }
            for (path, file) in self.files_of(input) {
                digest.update(path.as_os_str().as_encoded_bytes());
                digest.update(&file.to_le_bytes());
            }
        }
        digest.digest128()
    }

    fn files_of(&self, input: &str) -> impl Iterator<Item = (&PathBuf, &u128)> {
        let is_all = input == CHECKOUT;
        let named = Path::new(if is_all { "" } else { input });
        let from_named = self.files.range(named.to_owned()..);
        let inside = from_named.take_while(move |(path, _)| path.starts_with(named));
        let is_page = |path: &Path| path.extension().is_some_and(|ending| ending == "md");
        inside.filter(move |(path, _)| is_all || *path == named || !is_page(path))
    }
}

pub fn of_file(path: &Path) -> u128 {
    let bytes = fs::read(path);
    xxh3_128(&bytes.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
}
