//! `ringkeeper members lead`: moves the leadership to a named server.

use super::committed_config::CommittedConfig;
use super::connector::Connector;
use super::survey::Survey;
use super::{Report, errors, fetch_config, retry_while};
use ringkeeper_client::{Client, Error, code};

/// Transfers the leadership to server `id`, and polls until it reports that it leads. Once the transfer is
/// acknowledged, a timeout of that polling is not an error.
pub(super) fn lead(connector: &Connector, id: u8) -> Result<Report, String> {
    let committed: CommittedConfig = fetch_config(&connector.connect_with_diagnosis()?)?;
    let before = Survey::collect(connector, &committed);
    before.check_voter(id)?;
    if let Err(error) = request_transfer(connector, id) {
        // The transfer may have succeeded although its response was lost.
        let survey = Survey::collect(connector, &committed);
        if survey.leader() != Some(id) {
            return Err(errors::describe_transfer_error(&error, id, &survey));
        }
    }
    let survey: Survey =
        retry_while(connector, || Survey::collect(connector, &committed), |survey| survey.leader() != Some(id));
    let former_leader: Option<u8> = before.leader().filter(|leader| *leader != id);
    let undo = former_leader.map(|leader| vec!["lead".to_owned(), leader.to_string()]);
    Ok(Report { survey, undo: undo.into_iter().collect(), ..Report::default() })
}

/// Requests the transfer, and retries after a leader change or a lost connection: a new leader with `leaderServes=no`
/// disconnects its clients. Each attempt opens a new session to learn the current epoch.
fn request_transfer(connector: &Connector, id: u8) -> Result<(), Error> {
    let attempt = || {
        let client: Client = connector.connect()?;
        client.sync("/")?;
        match client.transfer_leadership(id) {
            // A local session writes no transaction, so in an idle ensemble it has seen none of the current epoch.
            Err(Error::Refused { code: code::BAD_VERSION, .. }) => {
                // This transaction changes nothing. If it fails, so does the transfer, with its own error.
                let _ = client.multi(&[ringkeeper_client::Op::Check { path: "/", version: -1 }]);
                client.transfer_leadership(id)
            }
            result => result,
        }
    };
    retry_while(connector, attempt, |result| {
        matches!(result, Err(Error::Refused { code: code::BAD_VERSION, .. } | Error::ConnectionLost { .. }))
    })
}
