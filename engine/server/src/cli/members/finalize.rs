//! `ringkeeper members finalize`: finalizes an upgrade or a takeover. Afterwards a downgrade is impossible, and a
//! rollback to ZooKeeper expires sessions.

use super::connector::Connector;
use super::report::format_table;
use super::survey::Survey;
use super::{Report, errors, fetch_config};
use ringkeeper_client::{Client, Error, code};
use ringkeeper_core::frame::FORMAT_LEVEL;
use ringkeeper_top::sample::Sample;

pub(super) fn finalize(connector: &Connector) -> Result<Report, String> {
    let client: Client = connector.connect_with_diagnosis()?;
    let is_standalone = |sample: &Sample| sample.is_takeover_pending || sample.role.as_deref() == Some("standalone");
    let committed = match fetch_config(&client) {
        // A standalone server has no members.
        Err(_) if poll_any_server(connector, is_standalone) => None,
        committed => Some(committed?),
    };
    let survey = || committed.as_ref().map_or_else(Survey::default, |committed| Survey::collect(connector, committed));
    match client.finalize_upgrade() {
        Ok(()) => {
            // Not on standard output, because scripts parse the report.
            eprintln!("note: finalized: the format level is {FORMAT_LEVEL}");
            Ok(Report { survey: survey(), ..Report::default() })
        }
        Err(Error::Refused { code: code::NO_NODE, .. }) => Err(format!(
            "every member must run this release and be connected to the leader: upgrade, start or remove those that \
             do not\n{}",
            format_table(&survey()).trim_end()
        )),
        Err(error) => Err(errors::describe_admin_error(&error)),
    }
}

/// Polls the servers of the command line. Returns true if one is serving and satisfies `predicate`.
fn poll_any_server(connector: &Connector, predicate: impl Fn(&Sample) -> bool) -> bool {
    connector.servers.names().iter().any(|name| connector.poll(name).sample().is_some_and(&predicate))
}
