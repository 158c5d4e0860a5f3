//! The command table as access control needs it.

use hashbrown::HashMap;

/// One command or subcommand.
#[derive(Debug)]
pub struct CommandRow {
    /// The name as declared: `get`, `config|set`. ACL rules use it even after `rename-command`.
    pub name: &'static str,
    /// A bit for each category, in the order of [`Catalogue::categories`].
    pub categories: u32,
    /// The row of the container command, for a subcommand.
    pub parent: Option<usize>,
    /// Any client may run the command, even before AUTH.
    pub is_open: bool,
}

/// All commands of the server. A command's row index is its number in bitmaps.
#[derive(Debug)]
pub struct Catalogue {
    categories: &'static [&'static str],
    rows: Vec<CommandRow>,
    by_name: HashMap<&'static str, usize>,
    subcommands: Vec<Vec<usize>>,
}

impl Catalogue {
    /// A catalogue of `rows`. Containers must come before their subcommands.
    pub fn new(categories: &'static [&'static str], rows: Vec<CommandRow>) -> Catalogue {
        let by_name = rows
            .iter()
            .enumerate()
            .map(|(id, row)| (row.name, id))
            .collect();
        let mut subcommands = vec![Vec::new(); rows.len()];
        for (id, row) in rows.iter().enumerate() {
            if let Some(parent) = row.parent {
                subcommands[parent].push(id);
            }
        }
        Catalogue {
            categories,
            rows,
            by_name,
            subcommands,
        }
    }

    /// Names of the categories, without the `@`.
    pub fn categories(&self) -> &'static [&'static str] {
        self.categories
    }

    pub fn rows(&self) -> &[CommandRow] {
        &self.rows
    }

    /// The number of the command with this name, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        let name = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.by_name.get(name.as_str()).copied()
    }

    /// The bit of the category with this name, ignoring case.
    pub fn category(&self, name: &[u8]) -> Option<u32> {
        let found = self
            .categories
            .iter()
            .position(|category| category.as_bytes().eq_ignore_ascii_case(name));
        found.map(|bit| 1 << bit)
    }

    /// The subcommands of `container`; empty if it is not a container.
    pub fn subcommands(&self, container: usize) -> &[usize] {
        &self.subcommands[container]
    }

    /// The commands and subcommands in the category of `bit`.
    pub fn in_category(&self, bit: u32) -> impl Iterator<Item = usize> + '_ {
        self.rows
            .iter()
            .enumerate()
            .filter(move |(_, row)| row.categories & bit != 0)
            .map(|(id, _)| id)
    }
}
