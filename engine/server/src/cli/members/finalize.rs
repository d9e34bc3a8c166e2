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
            note_result(connector);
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

/// Prints the level that was reached, to standard error because scripts parse the report. The request succeeds with an
/// older leader, too, but leaves the level where that release has it.
fn note_result(connector: &Connector) {
    let is_this_release = |version: &String| version.contains(env!("CARGO_PKG_VERSION"));
    let is_done = |sample: &Sample| !sample.is_upgrade_pending && sample.version.as_ref().is_some_and(is_this_release);
    let result = if poll_any_server(connector, is_done) {
        format!("the format level is {FORMAT_LEVEL}, which `restore --path` can use, and releases before 0.4.0 reject")
    } else if poll_any_server(connector, |_| true) {
        "the leader runs another release than this command, so only the formats of both are enabled".to_owned()
    } else {
        "the formats that both the leader and this command know are enabled".to_owned()
    };
    eprintln!("note: finalized: {result}");
}

/// Polls the servers of the command line. Returns true if one is serving and satisfies `predicate`.
fn poll_any_server(connector: &Connector, predicate: impl Fn(&Sample) -> bool) -> bool {
    connector.servers.names().iter().any(|name| connector.poll(name).sample().is_some_and(&predicate))
}
