//! The three references of the manual are generated from the tables in the code. Each page begins with an introduction
//! that is written by hand; the rest follows [`MARK`], and must be what the code gives.

use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;

use clap::{Arg, Command};
use eagle_base::config::command_line::help_text;
use eagle_base::config::directive::{self, Directive, Flags};
use eagle_base::config::{Config, Dialect, elsewhere};
use eagle_server::reference::{CommandRow, commands};
use regex::Regex;

const MARK: &str = "<!-- The rest is generated: EAGLEDB_WRITE_REFERENCES=1 cargo test --workspace --test linked references:: -->\n";

/// The longest line of a page, except in tables.
const LINE_CHARS_MAX: usize = 140;

/// The commands and containers whose `since` is a version of Valkey, not of Redis.
const FROM_VALKEY: [&str; 12] = [
    "client|capa",
    "client|import-source",
    "cluster|cancelslotmigrations",
    "cluster|flushslot",
    "cluster|getslotmigrations",
    "cluster|migrateslots",
    "cluster|slot-stats",
    "cluster|syncslots",
    "clusterscan",
    "commandlog",
    "delifeq",
    "script|show",
];

/// The commands that only EagleDB has.
const OWN: &[&str] = &[
    "archive",
    "archive|apply",
    "archive|help",
    "archive|read",
    "archive|report",
    "client|lossless",
    "client|namespace",
    "client|routing",
    "cluster|admit-foreign",
    "cluster|hotkeys",
    "cluster|lease",
    "cluster|myslots",
    "cluster|shared",
];

/// The parts of a command's syntax that only COMMAND DOCS needs: names of groups, types, key specifications and versions.
static ANNOTATIONS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern =
        r"[a-z0-9_-]+=|:(string|integer|double|key|pattern|unix-time)|@[0-9]|\{[0-9.,]+\}";
    Regex::new(pattern).expect("the pattern is valid")
});

#[test]
fn the_reference_of_the_command_line_is_current() {
    let mut text = format!("\n## The server\n\n```text\n{}```\n", help_text("eagledb"));
    let mut all = eagle_admin::commands().disable_help_subcommand(true);
    all.build();
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    for option in leaves(&all).into_iter().flat_map(Command::get_arguments) {
        *uses.entry(option_row(option)).or_default() += 1;
    }
    // The default port differs between commands, so the address stays with each.
    let is_common = |option: &Arg| {
        uses[&option_row(option)] >= COMMON_USES_MIN
            && !option.is_required_set()
            && !matches!(option.get_long(), Some("host" | "port" | "help"))
            && shared_heading(option).is_none()
    };
    let mut shared = BTreeMap::new();
    for command in leaves(&all) {
        text += &section(command, is_common);
        for option in command.get_arguments() {
            let common = is_common(option).then_some("Common options");
            if let Some(heading) = shared_heading(option).or(common) {
                let rows: &mut Vec<String> = shared.entry(heading).or_default();
                let row = option_row(option);
                if !rows.contains(&row) {
                    rows.push(row);
                }
            }
        }
    }
    for (heading, rows) in shared {
        text += &format!("\n## {heading}\n");
        text += &table_of(&OPTION_COLUMNS, rows);
    }
    check("command-line.md", &text);
}

#[test]
fn the_reference_of_the_commands_is_current() {
    let mut groups: BTreeMap<&str, Vec<CommandRow>> = BTreeMap::new();
    for command in commands() {
        groups.entry(command.group).or_default().push(command);
    }
    let links = groups.keys().map(|group| format!("[{group}](#{group})"));
    let mut text = paragraph(&format!(
        "Groups: {}.",
        links.collect::<Vec<_>>().join(", ")
    ));
    for (group, mut rows) in groups {
        rows.sort_by_key(|command| command.name.replace('|', " "));
        text += &format!("\n## {group}\n");
        let columns = ["command", "arguments", "arity", "flags", "since"];
        text += &table_of(&columns, rows.iter().map(command_row));
    }
    check("commands.md", &text);
}

#[test]
fn the_reference_of_the_directives_is_current() {
    let mut all: Vec<&Directive> = directive::all().collect();
    all.sort_by_key(|directive| directive.name);
    let (own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.flags.has(Flags::OWN));
    let (inert, others): (Vec<_>, Vec<_>) = others
        .into_iter()
        .partition(|it| it.flags.has(Flags::INERT));
    let mut text = String::new();
    for (heading, introduction, directives) in [
        (
            "Directives of EagleDB",
            "Redis 7.0 does not have these directives. [Configuration](configuration.md) names the page of each.",
            own,
        ),
        (
            "Directives of Redis and Valkey",
            "These directives have the names that they have in Redis or Valkey.",
            others,
        ),
    ] {
        text += &format!("\n## {heading}\n{}", paragraph(introduction));
        let columns = ["directive", "default", "CONFIG SET", "notes"];
        text += &table_of(&columns, directives.into_iter().map(directive_row));
    }
    let names = inert.iter().flat_map(|it| {
        let aliases = it.aliases.iter().copied();
        (std::iter::once(it.name).chain(aliases)).chain(elsewhere::later_names(it.name))
    });
    text += "\n## Directives without effect\n";
    text += &paragraph(&format!(
        "These directives are accepted, checked and shown by CONFIG GET, but they do nothing: {}. Payloads are always \
         validated, whatever `sanitize-dump-payload` says.",
        listed(names)
    ));
    text += &paragraph(&format!(
        "These directives of later versions also do nothing. They are accepted only at the start, and CONFIG does not \
         know them: {}.",
        listed(elsewhere::ignored_directives())
    ));
    check("directives.md", &text);
}

/// Compares the generated part of a page with `wanted`, or replaces it if the environment asks for that.
fn check(name: &'static str, wanted: &str) {
    let path = eagledb_tests::pages::Page(name).path();
    let page = eagledb_tests::pages::Page(name).text();
    let (introduction, found) = page.split_once(MARK).expect("the page has the mark");
    if std::env::var_os("EAGLEDB_WRITE_REFERENCES").is_some() {
        fs::write(&path, [introduction, MARK, wanted].concat()).expect("the page is writable");
        return;
    }
    let mut pairs = found
        .lines()
        .chain(["(end)"])
        .zip(wanted.lines().chain(["(end)"]));
    let (in_page, in_code) = pairs.find(|(a, b)| a != b).unwrap_or_default();
    assert!(
        found == wanted,
        "{name} is outdated.\npage: {in_page}\ncode: {in_code}\nRegenerate it as its mark says:\n{MARK}"
    );
}

const OPTION_COLUMNS: [&str; 3] = ["argument", "default", "meaning"];
const SHARED_HEADINGS: [&str; 2] = ["Authentication", "TLS"];

/// An option that so many commands have is described once.
const COMMON_USES_MIN: usize = 4;

/// The introduction of the page states these.
const USUAL_EXIT_CODES: &str =
    "Exit code: 0 done, 1 failed, 2 wrong command line, 130 interrupted.";

/// The commands below `command` that have no subcommands themselves.
fn leaves(command: &Command) -> Vec<&Command> {
    match command.has_subcommands() {
        true => command.get_subcommands().flat_map(leaves).collect(),
        false => vec![command],
    }
}

/// The heading of an option that all commands have which connect to a server. Only `move` has options for further servers.
fn shared_heading(option: &Arg) -> Option<&str> {
    let id = option.get_id().as_str();
    let is_own = id.starts_with("to_") || id.starts_with("sentinel_");
    (option.get_help_heading()).filter(|heading| !is_own && SHARED_HEADINGS.contains(heading))
}

/// The section about one administrative command.
fn section(command: &Command, is_common: impl Fn(&Arg) -> bool) -> String {
    let name = command.get_bin_name().expect("the command is built");
    let usage = command.clone().render_usage().to_string();
    let mut text = format!("\n## {name}\n\n```text\n{usage}\n");
    if let Some(examples) = command.get_after_help() {
        let examples = examples.to_string();
        let lines = examples.lines().filter(|line| *line != USUAL_EXIT_CODES);
        text.extend(lines.map(|line| format!("{line}\n")));
    }
    text += "```\n";
    let about = command.get_long_about().or(command.get_about());
    for part in about.expect("it has a help text").to_string().split("\n\n") {
        text += &paragraph(&sentence(part));
    }
    let arguments = || command.get_arguments().filter(|it| it.get_id() != "help");
    let own = arguments().filter(|it| shared_heading(it).is_none() && !is_common(it));
    text += &table_of(&OPTION_COLUMNS, own.map(option_row));
    let common = arguments().filter(|it| is_common(it));
    let common = Vec::from_iter(common.map(|it| code(&it.to_string())));
    let mut also = Vec::new();
    if !common.is_empty() {
        also.push(format!("{} ([common](#common-options))", common.join(", ")));
    }
    if arguments().any(|it| shared_heading(it).is_some()) {
        also.push("the options for [authentication](#authentication) and [TLS](#tls)".to_owned());
    }
    if !also.is_empty() {
        text += &paragraph(&format!("It also takes {}.", also.join(", and ")));
    }
    text
}

fn option_row(option: &Arg) -> String {
    let short = option.get_short().map(|letter| format!("-{letter}, "));
    let end_of_options = if option.is_last_set() { "-- " } else { "" };
    let name = format!("{}{end_of_options}{option}", short.unwrap_or_default());
    let default = match option.get_default_values() {
        [value] if option.get_action().takes_values() => code(&value.to_string_lossy()),
        _ => String::new(),
    };
    let help = option.get_help().expect("it has a help text").to_string();
    row(&[&code(&name), &default, &sentence(&help)])
}

fn command_row(command: &CommandRow) -> String {
    let name = command.name;
    let container = name.split('|').next().unwrap_or(name);
    let version = command.since.strip_suffix(".0").unwrap_or(command.since);
    let mut since = if OWN.contains(&name) {
        "EagleDB".to_owned()
    } else if FROM_VALKEY.contains(&name) || FROM_VALKEY.contains(&container) {
        format!("Valkey {version}")
    } else {
        version.to_owned()
    };
    if command.is_deprecated {
        since += ", deprecated";
    }
    if command.is_internal {
        since += ", internal";
    }
    row(&[
        &name.replace('|', " ").to_uppercase(),
        &code(&ANNOTATIONS.replace_all(command.syntax, "")),
        &command.arity.to_string(),
        &command.flags.join(" "),
        &since,
    ])
}

fn directive_row(directive: &Directive) -> String {
    let default_in = |dialect| {
        let mut given = Config::default();
        given.process.dialect = dialect;
        let shown = given.implied().show(directive);
        code(&String::from_utf8(shown).expect("defaults are text"))
    };
    let has = |flag| directive.flags.has(flag);
    let default = default_in(Dialect::Redis70);
    let mut notes = Vec::new();
    notes.extend(choices(directive).map(|choices| format!("one of {choices}")));
    for (dialect, name) in [
        (Dialect::Redis80, "redis-8.0"),
        (Dialect::Valkey91, "valkey-9.1"),
    ] {
        if default_in(dialect) != default {
            notes.push(format!(
                "default {} in the dialect `{name}`",
                default_in(dialect)
            ));
        }
    }
    let aliases = directive.aliases.iter().copied();
    let aliases = listed(aliases.chain(elsewhere::later_names(directive.name)));
    notes.extend((!aliases.is_empty()).then(|| format!("also named {aliases}")));
    let marks = [(Flags::LATER, "later"), (Flags::HIDDEN, "hidden")];
    let marks = marks.into_iter().filter(|(flag, _)| has(*flag));
    notes.extend(marks.map(|(_, mark)| mark.to_owned()));
    let mut notes = notes.join("; ");
    if has(Flags::OWN) {
        let meaning = directive.meaning();
        assert!(meaning.ends_with('.'), "{} needs a comment", directive.name);
        notes = match notes.split_at_checked(1) {
            Some((first, rest)) => format!("{meaning} {}{rest}.", first.to_uppercase()),
            None => meaning.to_owned(),
        };
    }
    let is_settable = match (has(Flags::IMMUTABLE), has(Flags::PROTECTED)) {
        (true, _) => "no",
        (false, true) => "protected",
        (false, false) => "yes",
    };
    row(&[&code(directive.name), &default, is_settable, &notes])
}

/// The words that a directive takes, if its error for another word lists them.
fn choices(directive: &Directive) -> Option<String> {
    let refusal = Config::default().assign(directive, &[b"?"]).err()?;
    let refusal = refusal.to_string();
    let (_, words) = refusal.split_once("must be one of the following: ")?;
    // The error is that of Redis 7.0, which lacks these.
    let later = [
        "volatile-lrm",
        "allkeys-lrm",
        "volatile-density",
        "allkeys-density",
        "flushdb",
        "flush-before-load",
        "nothing",
    ]
    .into_iter();
    let later = later.filter(|word| {
        let taken = Config::default().assign(directive, &[word.as_bytes()]);
        taken.is_ok() && !words.contains(word)
    });
    (!directive.is_many()).then(|| listed(words.split(", ").chain(later)))
}

fn table_of(columns: &[&str], rows: impl IntoIterator<Item = String>) -> String {
    let head = format!("\n{}{}|\n", row(columns), "|---".repeat(columns.len()));
    std::iter::once(head).chain(rows).collect()
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | ")).replace("  |", " |")
}

fn code(text: &str) -> String {
    match text {
        "" => String::new(),
        _ => format!("`{text}`"),
    }
}

fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(code).collect::<Vec<_>>().join(", ")
}

/// A help text as Markdown: with the final period that clap removes, and with options as code, so that their two dashes
/// are not typeset as one.
fn sentence(help: &str) -> String {
    let mut is_code = false;
    let words = help.trim_end_matches('.').split(' ').map(|word| {
        is_code ^= word.matches('`').count() % 2 == 1;
        let name = word.trim_end_matches(['.', ',', ';']);
        match !is_code && !word.contains('`') && word.starts_with(['-', '$']) {
            true => code(name) + &word[name.len()..],
            false => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ") + "."
}

/// `text` in lines, after an empty one.
fn paragraph(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= LINE_CHARS_MAX => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    format!("\n{}\n", lines.join("\n"))
}
