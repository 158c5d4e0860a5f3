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
    /// Pairs of a command and a later row that does the same under another name.
    variants: Vec<(usize, usize)>,
    /// Commands, each with the categories that forbid it but do not allow it.
    forbidding: Vec<(usize, u32)>,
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
            variants: Vec::new(),
            forbidding: Vec::new(),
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

    /// The rows that a rule for `command` also covers, besides its subcommands.
    pub(super) fn variants(&self, command: usize) -> impl Iterator<Item = usize> + '_ {
        let pairs = self.variants.iter();
        pairs.filter_map(move |(original, variant)| (*original == command).then_some(*variant))
    }

    /// The rows that a rule for the category of `bit` allows, or forbids.
    pub(super) fn covered_by(&self, bit: u32, allows: bool) -> impl Iterator<Item = usize> + '_ {
        let further = self
            .forbidding
            .iter()
            .filter(move |(_, bits)| !allows && bits & bit != 0);
        self.in_category(bit).chain(further.map(|(id, _)| *id))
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

/// Makes the rules for a command cover its variants. `original_of` gives the command of a variant, by their names.
pub fn with_variants(
    mut catalogue: Catalogue,
    original_of: fn(&str) -> Option<String>,
) -> Catalogue {
    let pair = |(variant, row): (usize, &CommandRow)| {
        let original = catalogue.find(original_of(row.name)?.as_bytes())?;
        assert!(
            original <= variant,
            "rules are described in the order of the rows"
        );
        (original != variant).then_some((original, variant))
    };
    catalogue.variants = catalogue.rows.iter().enumerate().filter_map(pair).collect();
    catalogue
}

/// Lets `-@category` also forbid commands outside the category. Each command comes with the bits of such categories.
pub fn with_forbidding(catalogue: Catalogue, forbidding: Vec<(usize, u32)>) -> Catalogue {
    Catalogue {
        forbidding,
        ..catalogue
    }
}
