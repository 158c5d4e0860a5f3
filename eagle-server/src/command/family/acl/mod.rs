//! ACL: users and what they may do.

mod inquire;
mod manage;
mod roles;

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::spec::{Command, Docs, Family, Flags, Handler, help_row};

pub const FAMILY: Family = Family {
    name: "acl",
    commands: &[&ACL],
};

/// ACL -- container.
const ACL: Command = Command::new(
    "acl",
    -2,
    help,
    Docs::new("server", "6.0.0", "Manage users and their rights")
        .complexity("Each subcommand has its own cost"),
)
.subcommands(&[
    &inquire::CAT,
    &roles::DELROLE,
    &manage::DELUSER,
    &inquire::DRYRUN,
    &inquire::GENPASS,
    &roles::GETROLE,
    &inquire::GETUSER,
    &HELP,
    &inquire::LIST,
    &manage::LOAD,
    &inquire::LOG,
    &roles::ROLES,
    &manage::SAVE,
    &roles::SETROLE,
    &manage::SETUSER,
    &inquire::USERS,
    &inquire::WHOAMI,
]);

/// A subcommand for administrators.
pub(super) const fn admin(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs).flags(&[
        Flags::ADMIN,
        Flags::NOSCRIPT,
        Flags::LOADING,
        Flags::STALE,
    ])
}

/// A subcommand for everybody.
const fn open(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs).flags(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE])
}

/// Keeps the arguments, which are names of users, out of the logs of commands if the dialect does.
fn hide_user_names(cx: &mut Context<'_>, args: &Args<'_>) {
    if cx.config.dialect().hides_user_names {
        (args.position()..args.argv().len()).for_each(|position| cx.session.redact(position));
    }
}

const HELP: Command = help_row("server", "6.0.0", help);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "CAT [<category>]",
        "    Name all categories, or the commands that belong to one.",
        "DELUSER <username> [<username> ...]",
        "    Delete users, and close their connections.",
        "DRYRUN <username> <command> [<arg> ...]",
        "    Check a request against a user's rights, and do not run it.",
        "GETUSER <username>",
        "    Show the flags, password hashes and rights of one user.",
        "GENPASS [<bits>]",
        "    Make a password of random hexadecimal digits, by default with 256 bits.",
        "LIST",
        "    Show each user as a line of an ACL file.",
        "LOAD",
        "    Replace all users with those in the file that aclfile names.",
        "LOG [<count> | RESET]",
        "    Show recent refusals of logins and commands, or forget them.",
        "SAVE",
        "    Write all users to the file that aclfile names.",
        "SETUSER <username> <attribute> [<attribute> ...]",
        "    Apply rules to a user, which is created if it is missing.",
        "USERS",
        "    List all users by name.",
        "WHOAMI",
        "    Name the user that this connection is logged in as.",
    ])
}
