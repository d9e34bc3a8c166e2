//! Execution of commands on a session.

mod config;
mod subtree;

use crate::command::Command;
use crate::failure::{self, Failure};
use crate::output::Output;
use crate::quotas;
use crate::settings::ReadFile;
use config::{emit_config, reconfigure};
use ringkeeper_client::{Acl, Client, Error, Stat, code};
use subtree::{delete_all, set_acls, walk};

/// Receives the output of a command. Returns an error if the output can no longer be written.
pub type Sink<'t> = &'t mut dyn FnMut(Output) -> Result<(), Failure>;

/// Executes a command that needs a session; commands that concern the shell itself do nothing here.
pub fn run(client: &Client, command: &Command, read_file: ReadFile, emit: Sink<'_>) -> Result<(), Failure> {
    let to_failure = |error| failure::for_command(command, error);
    match command {
        Command::AddAuth { scheme, auth } => client.add_auth(scheme, auth.as_bytes()).map_err(to_failure),
        Command::AddWatch { path, recursive } => client.add_watch(path, *recursive).map_err(to_failure),
        Command::Config { client: as_connect_string, watch, stat } => {
            let (data, node_stat) = client.config(*watch)?;
            emit_config(data, stat.then_some(node_stat), *as_connect_string, emit)
        }
        Command::Create { path, data, acl, mode } => {
            let open = vec![Acl::open()];
            let path =
                client.create(path, data.as_deref(), acl.as_ref().unwrap_or(&open), *mode).map_err(to_failure)?;
            emit(Output::Created { path })
        }
        Command::Delete { path, version } => client.delete(path, *version).map_err(to_failure),
        Command::DeleteAll { path, batch } => delete_all(client, path, *batch, emit),
        Command::DeleteAtomically { path, limit } => {
            require_stat(client, path, false)?;
            client.delete_recursive(path, *limit).map_err(to_failure)
        }
        Command::DelQuota { path, limit } => quotas::delete(client, path, *limit, emit),
        Command::Get { path, watch, stat, format } => {
            let (data, node_stat) = client.get_data(path, *watch)?;
            emit(Output::Data { path: path.clone(), data, format: *format, stat: stat.then_some(node_stat) })
        }
        Command::GetAcl { path, stat } => {
            let (acl, node_stat) = client.acl(path)?;
            emit(Output::Acl { path: path.clone(), acl, stat: stat.then_some(node_stat) })
        }
        Command::GetAllChildrenNumber { path } => {
            let count = client.all_children_number(path)?;
            emit(Output::Count { path: path.clone(), count })
        }
        Command::GetEphemerals { path } => emit(Output::Ephemerals { paths: client.ephemerals(path)? }),
        Command::ListQuota { path } => quotas::list(client, path, emit),
        Command::Ls { path, watch, recursive: true, .. } => {
            walk(client, path, *watch, &mut |path| emit(Output::Node { path: path.to_owned() }))
        }
        Command::Ls { path, watch, stat, recursive: false } => {
            let (names, node_stat) =
                client.children(path, *watch).map_err(|error| failure::for_listing(path, error))?;
            emit(Output::Children { path: path.clone(), names, stat: stat.then_some(node_stat) })
        }
        Command::LsLong { path } => {
            let children = client.children_with_data(path).map_err(|error| failure::for_listing(path, error))?;
            emit(Output::Listing { path: path.clone(), children })
        }
        Command::Reconfig { change, version, stat } => reconfigure(client, change, *version, *stat, read_file, emit),
        Command::RemoveWatches { path, removal, local } => {
            client.remove_watches(path, *removal, *local).map_err(to_failure)
        }
        Command::Set { path, data, version, stat } => {
            let node_stat = client.set_data(path, data, *version)?;
            if *stat { emit(Output::Stat { path: path.clone(), stat: node_stat }) } else { Ok(()) }
        }
        Command::SetAcl { path, acl, version, recursive: true, .. } => set_acls(client, path, acl, *version),
        Command::SetAcl { path, acl, version, stat, recursive: false } => {
            let node_stat = client.set_acl(path, acl, *version)?;
            if *stat { emit(Output::Stat { path: path.clone(), stat: node_stat }) } else { Ok(()) }
        }
        Command::SetQuota { path, limit, value } => quotas::set(client, path, *limit, *value, emit),
        Command::Stat { path, watch } => {
            emit(Output::Stat { path: path.clone(), stat: require_stat(client, path, *watch)? })
        }
        Command::Sync { path } => {
            client.sync(path)?;
            emit(Output::Synced { path: path.clone() })
        }
        Command::WhoAmI => emit(Output::Identities { identities: client.who_am_i()? }),
        Command::Close
        | Command::Connect { .. }
        | Command::Help { .. }
        | Command::History
        | Command::PrintWatches { .. }
        | Command::Quit
        | Command::Redo { .. }
        | Command::Version => Ok(()),
    }
}

/// Returns the stat of a node that must exist.
fn require_stat(client: &Client, path: &str, watch: bool) -> Result<Stat, Error> {
    client.exists(path, watch)?.ok_or_else(|| Error::refused(code::NO_NODE, Some(path)))
}
