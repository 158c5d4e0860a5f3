//! `eagledb standby accept`. The consent is stored in the standby's positions, and holds for one load. An option of `follow` would
//! stay in a service's command line, and consent to the next loss too.

use super::follower::Target;
use super::name_the_standby;
use crate::access::{Access, LongHelp};
use crate::archive::Location;
use crate::outcome::{EXIT_CODES, Failure, say};
use crate::seed::Seed;
use crate::site::Site;
use clap::Args;

/// Let a standby that has stopped REPLACE its data by those of the archive's newest timeline.
///
/// `standby follow` stops where it could lose data, such as when the source has come back empty. After this command it goes on.
#[derive(Args)]
#[command(disable_help_flag = true, mut_args(name_the_standby))]
#[command(after_help = format!("Example: eagledb standby accept --port 8000 s3://backups/shop\n{EXIT_CODES}"))]
pub struct Accept {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    seed: Seed,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

impl Accept {
    pub fn run(&self) -> Result<(), Failure> {
        let state = self.location.log()?.state;
        let timeline = state.catalogue.current.number;
        let site = Site::find(&[self.seed.address()], &self.access)?;
        for mut target in Target::all(&site, &self.access)? {
            target.position.accepted = Some((state.archive.clone(), timeline));
            target.store_position()?;
        }
        say(&format!(
            "`standby follow` will replace the data by those of timeline {timeline}."
        ));
        Ok(())
    }
}
