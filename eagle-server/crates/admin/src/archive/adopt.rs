//! `eagledb archive adopt`, and the check with which each archiver begins: whose archive is this, and is it all there?

use super::Location;
use super::source::Survey;
use crate::access::{Access, LongHelp};
use crate::outcome::{EXIT_CODES, Failure, fail, say, warn};
use crate::seed::Seed;
use clap::Args;
use eagle_archive::log::Archive;
use eagle_archive::recorder::{Lineage, Recorder};
use eagle_archive::segment::State;
use eagle_base::clock::unix_ms;

/// Give an archive to a server or cluster that has replaced its source.
///
/// A new timeline begins, and `archive run` accepts the new source. The old timeline can still be restored.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb archive adopt --port 7000 s3://backups/shop\n{EXIT_CODES}"))]
pub struct Adopt {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    seed: Seed,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

impl Adopt {
    pub fn run(&self) -> Result<(), Failure> {
        let seed = self.seed.address();
        let survey = Survey::at_start(&seed, &self.access)?;
        let log = self.location.log()?;
        let archive = &log.archive;
        if !survey.is_source_of(&log.state.catalogue)
            && let Some(segment) =
                recorder_for(archive, Some(&log.state), &survey, true)?.take_segment()
            && !archive.append(segment.header.number, &archive.seal(&segment)?)?
        {
            return fail(format!("another archiver is writing to {}", archive.store));
        }
        say(&format!("{} is the archive of {seed} now.", archive.store));
        Ok(())
    }
}

/// A recorder that continues the archive with this source, or begins it. The survey must be older than the state.
pub(super) fn recorder_for(
    archive: &Archive,
    state: Option<&State>,
    survey: &Survey,
    may_adopt: bool,
) -> Result<Recorder, Failure> {
    let mut recorder = Recorder::new(state.cloned());
    if let Some(state) = state {
        let is_own = survey.is_source_of(&state.catalogue);
        if !is_own && !may_adopt {
            return fail(format!(
                "{} is the archive of another server or cluster. Name a new place; or give --adopt, if this one has replaced it",
                archive.store
            ));
        }
        let unreadable = state.unreadable.as_ref().map(|(last, cause)| {
            warn(cause);
            *last
        });
        let last = unreadable.max(survey.last_segment_of(state));
        if let Some(last) = last.filter(|last| *last > state.head) {
            recorder.skip_lost_segments(last, unix_ms());
        }
        if !is_own {
            let cause = "another server or cluster has adopted the archive".to_owned();
            recorder.fork(Lineage::OtherData, cause, unix_ms());
        }
    } else {
        check_empty(archive)?;
    }
    recorder.edit().is_cluster = survey.is_cluster();
    recorder.edit().is_standby = survey.is_standby;
    recorder.edit().members = survey.identity();
    Ok(recorder)
}

fn check_empty(archive: &Archive) -> Result<(), Failure> {
    let names = archive.store.list("")?;
    let is_harmless = |name: &String| ["log", "snapshots", "lost+found"].contains(&name.as_str());
    match names.iter().find(|name| !is_harmless(name)) {
        None => Ok(()),
        Some(name) => fail(format!(
            "{} is no archive, and has {name:?}; name a new place",
            archive.store
        )),
    }
}
