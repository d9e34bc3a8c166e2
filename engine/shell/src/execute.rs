//! Execution of commands on a session.

use crate::command::{Command, MembershipChange};
use crate::ensemble_config::{ClientConfig, client_config, member_list};
use crate::failure::{self, Failure};
use crate::output::Output;
use crate::settings::ReadFile;
use crate::{quotas, status};
use ringkeeper_client::{Acl, Change, Client, Error, Stat, code, path};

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

/// Emits the data of `/zookeeper/config`, followed by `stat` if there is one.
fn emit_config(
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

fn reconfigure(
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

/// Receives the path of each node of a subtree.
type Visitor<'t> = &'t mut dyn FnMut(&str) -> Result<(), Failure>;

/// Deletes a subtree in transactions of at most `batch` znodes, so a failure can leave it partly deleted.
fn delete_all(client: &Client, path: &str, batch: usize, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let deletion = client.delete_subtree(path, batch)?;
    let Some(error) = deletion.refused else {
        return emit(Output::Deleted { path: path.to_owned(), nodes: deletion.found });
    };
    let cause = Failure::from(error);
    let hint = format!(
        "{}: a znode was created concurrently or is protected; `ls -R {path}` shows what is left",
        cause.message
    );
    Err(Failure { message: "Failed to delete some node(s) in the subtree!".to_owned(), hint: Some(hint), ..cause })
}

/// Visits a node and everything below it, in the order of zkCli.sh: the children of a node, then everything below each
/// of them. `watch` sets a data watch on the root, and a child watch on every node.
fn walk(client: &Client, root: &str, watch: bool, visit: Visitor<'_>) -> Result<(), Failure> {
    if watch {
        client.get_data(root, true)?;
    } else {
        require_stat(client, root, false)?;
    }
    visit(root)?;
    let mut stack = vec![root.to_owned()];
    while let Some(path) = stack.pop() {
        let names = match client.children(&path, watch) {
            // The node was deleted after it was listed.
            Err(Error::Refused { code: code::NO_NODE, .. }) => continue,
            other => other.map_err(|error| failure::for_listing(&path, error))?.0,
        };
        let children: Vec<String> = names.iter().map(|name| path::child(&path, name)).collect();
        children.iter().try_for_each(|child| visit(child))?;
        stack.extend(children.into_iter().rev());
    }
    Ok(())
}

/// Sets the ACL of each znode of a subtree, parents first. Continues after a rejected change, and reports the first one
/// at the end. Stops at a znode that cannot be listed, as when the new ACL denies this session READ.
fn set_acls(client: &Client, root: &str, acl: &[Acl], version: i32) -> Result<(), Failure> {
    let (mut first_error, mut rejected) = (None, 0);
    walk(client, root, false, &mut |path| {
        match client.set_acl(path, acl, version) {
            Ok(_) | Err(Error::Refused { code: code::NO_NODE, .. }) => {}
            Err(error @ Error::Refused { .. }) => {
                rejected += 1;
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    })?;
    let Some(error) = first_error else { return Ok(()) };
    let mut failure = Failure::from(error);
    failure.message += &format!(" (ACL unchanged on {rejected} znodes)");
    Err(failure)
}
