//! Commands on the ensemble's configuration.

use super::Sink;
use crate::command::MembershipChange;
use crate::ensemble_config::{ClientConfig, client_config, member_list};
use crate::failure::Failure;
use crate::output::Output;
use crate::settings::ReadFile;
use crate::status;
use ringkeeper_client::{Change, Client, Stat};

/// Emits the data of `/zookeeper/config`, followed by `stat` if there is one.
pub(super) fn emit_config(
    data: Option<Vec<u8>>,
    stat: Option<Stat>,
    as_connect_string: bool,
    emit: Sink<'_>,
) -> Result<(), Failure> {
    let text = data.map_or_else(|| "null".to_owned(), |data| String::from_utf8_lossy(&data).into_owned());
    if !as_connect_string {
        return emit(Output::Config { text, stat, committed: false });
    }
    let ClientConfig { version, servers } = client_config(&text);
    emit(Output::Connect { version, servers })?;
    // With both flags zkCli.sh prints the stat, too.
    stat.map_or(Ok(()), |stat| emit(Output::Stat { path: "/zookeeper/config".to_owned(), stat }))
}

pub(super) fn reconfigure(
    client: &Client,
    change: &MembershipChange,
    version: i64,
    with_stat: bool,
    read_file: ReadFile,
    emit: Sink<'_>,
) -> Result<(), Failure> {
    let change = match change {
        MembershipChange::Incremental { joining, leaving } => {
            Change { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None }
        }
        MembershipChange::Members(members) => Change { members: Some(members), ..Change::default() },
        MembershipChange::File(file) => {
            let text = read_file(file).map_err(|error| {
                let hint = Some("the file must contain the server.N entries of all members, as in zoo.cfg");
                Failure::new(status::USAGE, format!("Error processing {file}: {error}"), hint)
            })?;
            let members = MembershipChange::Members(member_list(&text));
            return reconfigure(client, &members, version, with_stat, read_file, emit);
        }
    };
    let (data, stat) = client.reconfigure(&change, version)?;
    let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
    emit(Output::Config { text, stat: with_stat.then_some(stat), committed: true })
}
