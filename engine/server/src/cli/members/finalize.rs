//! `ringkeeper members finalize`: ends the time in which an upgrade can be rolled back.

use super::access::Access;
use super::survey::Survey;
use super::{Report, current, refusal};
use ringkeeper_client::{Client, Error, code};

pub(super) fn finalize(access: &Access) -> Result<Report, String> {
    let client: Client = access.session().map_err(|error| refusal::words(&error))?;
    let now = current(&client)?;
    match client.finalize_upgrade() {
        Ok(()) => Ok(Report { survey: Survey::of(access, &now), undo: Vec::new(), others: None, connections: None }),
        Err(Error::Refused { code: code::NO_NODE, .. }) => Err(format!(
            "every member must run this release and be connected to the leader: upgrade, start or remove those that \
             do not\n{}",
            Survey::of(access, &now).text().trim_end()
        )),
        Err(error) => Err(refusal::words_for_operator(&error)),
    }
}
