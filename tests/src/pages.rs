//! Running the commands of the manual as they are written there, except that ports and folders are replaced.
//!
//! A comment before each block of commands says what becomes of it: `<!-- run as: NAME -->` if a test runs it by that
//! name, or `<!-- not run: WHY -->`. `tests/tests/code/documents.rs` holds the pages to that.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::inputs::input;
use crate::port::Port;
use crate::replicas::LONG;
use crate::{Client, binary, preset, tool};

/// An indented block that calls none of these is taken for a part of a file.
const PROGRAMS: [&str; 6] = ["eagledb ", "redis-", "docker ", "cargo ", "sudo ", "curl "];

/// A page of the manual, by its path from `eagle-server/docs`.
pub struct Page(pub &'static str);

/// Commands in a page: fenced as `sh`, or indented.
pub struct Block {
    pub mark: Mark,
    pub lines: Vec<String>,
}

/// The comment before a block.
#[derive(PartialEq, Eq)]
pub enum Mark {
    RunAs(String),
    NotRun,
    None,
}

impl Page {
    /// Returns the full path of the page, and declares the page as an input of the test.
    pub fn path(&self) -> PathBuf {
        input(Path::new("eagle-server/docs").join(self.0))
    }

    /// Reads the Markdown text of the page.
    pub fn text(&self) -> String {
        fs::read_to_string(self.path()).expect("the page is there")
    }

    /// All its blocks of commands.
    pub fn blocks(&self) -> Vec<Block> {
        let text = self.text();
        let (mut lines, mut blocks, mut before) = (text.lines().peekable(), Vec::new(), "");
        while let Some(line) = lines.next() {
            let mut block = Vec::new();
            if let Some(language) = line.strip_prefix("```") {
                block.extend(lines.by_ref().take_while(|line| *line != "```"));
                block.retain(|_| language == "sh");
            } else if line.starts_with("    ") {
                block.push(line);
                block.extend(std::iter::from_fn(|| {
                    lines.next_if(|line| line.starts_with("    "))
                }));
                let is_command =
                    |line: &&str| PROGRAMS.iter().any(|name| line.trim().starts_with(name));
                if !block.iter().any(is_command) {
                    block.clear();
                }
            }
            if !block.is_empty() {
                blocks.push(Block {
                    mark: Mark::of(before),
                    lines: block.iter().map(|line| line.trim().to_owned()).collect(),
                });
            }
            if !line.is_empty() {
                before = line;
            }
        }
        blocks
    }

    /// The lines of the block with this name.
    #[track_caller]
    pub fn block(&self, name: &str) -> Vec<String> {
        let mark = Mark::RunAs(name.to_owned());
        let found = self.blocks().into_iter().find(|block| block.mark == mark);
        found.expect("the page has this block").lines
    }
}

impl Mark {
    fn of(line: &str) -> Mark {
        let comment = line
            .strip_prefix("<!-- ")
            .and_then(|rest| rest.strip_suffix(" -->"));
        match comment.and_then(|comment| comment.split_once(": ")) {
            Some(("run as", name)) => Mark::RunAs(name.to_owned()),
            Some(("not run", _)) => Mark::NotRun,
            _ => Mark::None,
        }
    }
}

/// Simulates a user who runs the commands of a manual page and answers every question with yes. The page's ports and folders are replaced
/// by those of the test. The servers that the commands start get the test's [preset].
pub struct Reader {
    dir: TempDir,
    /// Ports and folders in the page, each with its replacement.
    places: Vec<(&'static str, String)>,
    /// The ports that were claimed for it. Servers there are stopped when it is dropped.
    pub ports: Vec<Port>,
}

impl Reader {
    /// Gives each of the ports and folders of a page a replacement.
    pub fn new(ports: &[&'static str], folders: &[&'static str]) -> Reader {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let (program, server) = (dir.path().join("bin/eagledb"), binary::eagledb().display());
        let preset = preset::chosen().name();
        let text = format!(
            "#!/bin/sh\ncase $1 in cluster | backup | restore | archive | standby | move | pool) exec {server} \"$@\" ;; esac\n\
             exec {server} \"$@\" --enable-debug-command yes --bind 127.0.0.1 --preset {preset}\n"
        );
        fs::create_dir(dir.path().join("bin")).expect("own folder");
        fs::write(&program, text).expect("own folder");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("own file");
        let mut reader = Reader {
            dir,
            places: Vec::new(),
            ports: Vec::new(),
        };
        for there in ports {
            let port = Port::claim();
            reader.replace(there, port.number());
            reader.ports.push(port);
        }
        for there in folders {
            let own = reader
                .path()
                .join(there.rsplit('/').next().unwrap_or(there));
            fs::create_dir(&own).expect("own folder");
            reader.replace(there, own.display());
        }
        reader
    }

    /// Adds a replacement.
    pub fn replace(&mut self, there: &'static str, here: impl Display) {
        self.places.push((there, here.to_string()));
        // Longer ones first, because one may be the beginning of another.
        self.places
            .sort_by_key(|(there, _)| std::cmp::Reverse(there.len()));
    }

    /// The folder that it works in.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Runs the lines of a block, and returns what the last has said. A line with `# until it says ...` is repeated
    /// until its output has these words. A line with `# says ...` must print exactly these words.
    pub fn follow(&self, block: &[String]) -> String {
        let mut said = String::new();
        for line in block {
            let line = self.placed(line);
            let Some((_, words)) = line.split_once("# until it says ") else {
                said = self.run(&line);
                if let Some((_, words)) = line.split_once("# says ") {
                    assert_eq!(said.trim_end(), words, "{line}");
                }
                continue;
            };
            let deadline = Instant::now() + LONG;
            loop {
                said = self.attempt(&line).text;
                if said.contains(words) {
                    break;
                }
                crate::check_deadline(deadline, format_args!("{line}\n{said}"));
                std::thread::sleep(Duration::from_millis(100));
            }
        }
        said
    }

    /// The line with all ports and folders replaced.
    fn placed(&self, mut line: &str) -> String {
        let mut placed = String::new();
        while let Some(next) = line.chars().next() {
            let place = self.places.iter().find(|place| line.starts_with(place.0));
            match place {
                Some((there, here)) => {
                    placed.push_str(here);
                    line = &line[there.len()..];
                }
                None => {
                    placed.push(next);
                    line = &line[next.len_utf8()..];
                }
            }
        }
        placed
    }

    /// Runs a line as it is, which must succeed.
    pub fn run(&self, line: &str) -> String {
        let finished = self.attempt(line);
        assert_eq!(finished.code, 0, "{line}\n{}", finished.text);
        finished.text
    }

    fn attempt(&self, line: &str) -> tool::Finished {
        let script = format!("cd {}; PATH=$PWD/bin:$PATH; {line}", self.path().display());
        tool::run("bash", &["-euc", &script], "yes\n", 5 * LONG)
    }
}

/// Stops the servers that were started in the background.
impl Drop for Reader {
    fn drop(&mut self) {
        for port in &self.ports {
            if let Ok(mut client) = Client::connect(port.number()) {
                let _ = client.try_call(&["SHUTDOWN", "NOSAVE", "FORCE"]);
            }
        }
    }
}
