//! Copies the ACL users to the replicas of a new server too. Replication does not carry users, and a failover may promote any replica.

use super::checks::Findings;
use super::users;
use crate::address::Address;
use crate::outcome::{Failure, fail, warn};
use crate::peer::Peer;
use crate::site::replicas_in;

/// The replicas of the new server. They are remembered, because they lose their links for a while when it loads the old server's data.
#[derive(Default)]
pub struct Replicas {
    /// The servers that have been seen to replicate from the new server.
    confirmed: Vec<Address>,
    /// The other addresses that were named as those of replicas.
    unconfirmed: Vec<Address>,
}

impl Replicas {
    /// Begins with the replicas that the cluster of the new server names.
    pub fn of_shard(confirmed: Vec<Address>) -> Replicas {
        Replicas {
            confirmed,
            unconfirmed: Vec::new(),
        }
    }

    /// Adds the replicas that the single server `new` lists. Returns a warning for each that cannot get the users.
    fn find(&mut self, new: &mut Peer<'_>) -> Result<Vec<String>, Failure> {
        if new.info()?.is_cluster() {
            return Ok(Vec::new());
        }
        let (info, mut warnings) = (new.section("replication")?, Vec::new());
        let mut named = std::mem::take(&mut self.unconfirmed);
        named.extend(replicas_in(&info));
        for address in named {
            if self.confirmed.contains(&address) || self.unconfirmed.contains(&address) {
                continue;
            }
            // From this machine, the address that a replica announces may lead to another server.
            let own = Peer::node(&address, new.access).section("replication");
            let confirmed = own.and_then(|own| {
                match !own.is_primary() && own.text("master_replid") == info.text("master_replid") {
                    true => Ok(()),
                    false => fail(format!(
                        "the server at that address is not in sync with {}",
                        new.address
                    )),
                }
            });
            match confirmed {
                Ok(()) => self.confirmed.push(address),
                Err(failure) => {
                    warnings.push(left_out(&address, failure)?);
                    self.unconfirmed.push(address);
                }
            }
        }
        Ok(warnings)
    }

    /// Adds the reasons why the users of `old` cannot be copied to the replicas of `new`. A replica that does not answer is no obstacle.
    pub fn check_copy(
        &mut self,
        findings: &mut Findings,
        old: &mut Peer<'_>,
        new: &mut Peer<'_>,
    ) -> Result<(), Failure> {
        for warning in self.find(new)? {
            findings.warning(warning);
        }
        for address in &self.confirmed {
            let mut replica = Peer::node(address, new.access);
            match replica.call(&["ACL", "LIST"]) {
                Ok(_) => users::check_copy(findings, old, &mut replica)?,
                Err(failure) => findings.warning(left_out(address, failure)?),
            }
        }
        Ok(())
    }

    /// Copies the users of `old` to the replicas of `new`, and warns of each replica for which that fails.
    pub fn copy(&mut self, old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
        self.find(new)?.iter().for_each(|warning| warn(warning));
        for address in &self.confirmed {
            if let Err(failure) = users::copy(old, &mut Peer::node(address, new.access)) {
                warn(&left_out(address, failure)?);
            }
        }
        Ok(())
    }
}

/// The warning for a replica that does not get the users. Fails if the operator has interrupted the command.
fn left_out(replica: &Address, failure: Failure) -> Result<String, Failure> {
    match failure.is_interrupted() {
        true => Err(failure),
        false => Ok(format!(
            "users are not copied to the replica {replica}: {failure}. Create them there, or it rejects their clients after a failover."
        )),
    }
}
