//! The trial type: a sequence of records. It exists only in unit tests, as the pattern for a new type and as the proof
//! that a type needs nothing outside its folder and its line in the table.

mod entry;

pub(super) use entry::TYPE;

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::spec::{Command, Docs, Family, Flags, KeyFlags, KeySpec, Scope};

const FAMILY: Family = Family {
    name: "trial",
    commands: &[&GET, &PUSH],
};

const GET_DOCS: Docs = Docs::new("trial", "1.0.0", "Get a record").syntax("key position");
const GET: Command = Command::new("trial.get", 3, get, GET_DOCS)
    .flags(&[Flags::READONLY])
    .scope(Scope::Keys)
    .keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn get(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, position) = (args.word()?, args.integer()? as u64);
    let records = cx.noted(cx.view.trial_records(cx.db(), key, position))?;
    match records.and_then(|mut records| records.next()) {
        Some(record) => cx.reply_bulk(record),
        None => cx.reply_null(),
    }
}

const PUSH_DOCS: Docs = Docs::new("trial", "1.0.0", "Add records").syntax("key item [item ...]");
const PUSH: Command = Command::new("trial.push", -3, push, PUSH_DOCS)
    .flags(&[Flags::WRITE, Flags::DENYOOM])
    .keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::INSERT])]);

fn push(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    cx.view.trial_push(db, key, args.rest())?;
    cx.notify(TYPE.events, "trial.push", key);
    cx.reply_ok()
}
