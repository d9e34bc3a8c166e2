//! Execution of commands on a session.

use crate::failure::{self, Failure, status};
use crate::quotas;
use crate::table::{Command, Membership};
use crate::text::Output;
use ringkeeper_client::{Acl, Change, Client, Error, Stat, code, path};
use ringkeeper_protocol::server_line::{RawLine, id_of};
use std::collections::BTreeMap;

/// Receives the output of a command. Returns an error if the output can no longer be written.
pub type Sink<'t> = &'t mut dyn FnMut(Output) -> Result<(), Failure>;

/// Receives the path of each node of a subtree.
type Visitor<'t> = &'t mut dyn FnMut(&str) -> Result<(), Failure>;

/// Executes a command that needs a session; commands that concern the shell itself do nothing here.
pub fn run(client: &Client, command: &Command, emit: Sink<'_>) -> Result<(), Failure> {
    let explain = |error| failure::for_command(command, error);
    match command {
        Command::AddAuth { scheme, auth } => client.add_auth(scheme, auth.as_bytes()).map_err(explain),
        Command::AddWatch { path, recursive } => client.add_watch(path, *recursive).map_err(explain),
        Command::Config { client: as_connect_string, watch, stat } => {
            let (data, its_stat) = client.config(*watch)?;
            config(data, its_stat, *as_connect_string, *stat, emit)
        }
        Command::Create { path, data, acl, mode } => {
            let open = vec![Acl::open()];
            let path = client.create(path, data.as_deref(), acl.as_ref().unwrap_or(&open), *mode).map_err(explain)?;
            emit(Output::Created { path })
        }
        Command::Delete { path, version } => client.delete(path, *version).map_err(explain),
        Command::DeleteAll { path, batch } => delete_all(client, path, *batch, emit),
        Command::DeleteAtOnce { path, limit } => {
            stat_of(client, path, false)?;
            client.delete_recursive(path, *limit).map_err(explain)
        }
        Command::DelQuota { path, limit } => quotas::delete(client, path, *limit, emit),
        Command::Get { path, watch, stat, form } => {
            let (data, its_stat) = client.get_data(path, *watch)?;
            emit(Output::Data { path: path.clone(), data, form: *form, stat: stat.then_some(its_stat) })
        }
        Command::GetAcl { path, stat } => {
            let (acl, its_stat) = client.acl(path)?;
            emit(Output::Acl { path: path.clone(), acl, stat: stat.then_some(its_stat) })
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
            let (names, its_stat) = client.children(path, *watch)?;
            emit(Output::Children { path: path.clone(), names, stat: stat.then_some(its_stat) })
        }
        Command::LsLong { path } => {
            emit(Output::Listing { path: path.clone(), children: client.children_with_data(path)? })
        }
        Command::Reconfig { change, version, stat } => reconfigure(client, change, *version, *stat, emit),
        Command::RemoveWatches { path, removal, local } => {
            client.remove_watches(path, *removal, *local).map_err(explain)
        }
        Command::Set { path, data, version, stat } => {
            let its_stat = client.set_data(path, data, *version)?;
            if *stat { emit(Output::Stat { path: path.clone(), stat: its_stat }) } else { Ok(()) }
        }
        Command::SetAcl { path, acl, version, recursive: true, .. } => set_acls(client, path, acl, *version),
        Command::SetAcl { path, acl, version, stat, recursive: false } => {
            let its_stat = client.set_acl(path, acl, *version)?;
            if *stat { emit(Output::Stat { path: path.clone(), stat: its_stat }) } else { Ok(()) }
        }
        Command::SetQuota { path, limit, value } => quotas::set(client, path, *limit, *value, emit),
        Command::Stat { path, watch } => {
            emit(Output::Stat { path: path.clone(), stat: stat_of(client, path, *watch)? })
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
fn stat_of(client: &Client, path: &str, watch: bool) -> Result<Stat, Error> {
    client.exists(path, watch)?.ok_or_else(|| Error::refused(code::NO_NODE, Some(path)))
}

fn config(data: Option<Vec<u8>>, stat: Stat, connect: bool, with_stat: bool, emit: Sink<'_>) -> Result<(), Failure> {
    let text = data.map_or_else(|| "null".to_owned(), |data| String::from_utf8_lossy(&data).into_owned());
    let stat = with_stat.then_some(stat);
    if !connect {
        return emit(Output::Config { text, stat, committed: false });
    }
    let (version, servers) = connect_string(&text);
    emit(Output::Connect { version, servers })?;
    // With both flags zkCli.sh prints the stat, too.
    stat.map_or(Ok(()), |stat| emit(Output::Stat { path: "/zookeeper/config".to_owned(), stat }))
}

fn delete_all(client: &Client, path: &str, batch: usize, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let deletion = client.delete_subtree(path, batch)?;
    let Some(error) = deletion.refused else {
        return emit(Output::Deleted { path: path.to_owned(), nodes: deletion.found });
    };
    let why = Failure::from(error);
    let hint =
        format!("{}: a znode was created concurrently or is protected; `ls -R {path}` shows what is left", why.message);
    Err(Failure { message: "Failed to delete some node(s) in the subtree!".to_owned(), hint: Some(hint), ..why })
}

/// Visits a node and everything below it, in the order of zkCli.sh: the children of a node, then everything below each of them.
fn walk(client: &Client, root: &str, watch: bool, visit: Visitor<'_>) -> Result<(), Failure> {
    if watch {
        client.get_data(root, true)?;
    } else {
        stat_of(client, root, false)?;
    }
    visit(root)?;
    let mut left = vec![root.to_owned()];
    while let Some(path) = left.pop() {
        let names = match client.children(&path, watch) {
            // The node was deleted after it was listed.
            Err(Error::Refused { code: code::NO_NODE, .. }) => continue,
            other => other?.0,
        };
        let children: Vec<String> = names.iter().map(|name| path::child(&path, name)).collect();
        children.iter().try_for_each(|child| visit(child))?;
        left.extend(children.into_iter().rev());
    }
    Ok(())
}

fn set_acls(client: &Client, root: &str, acl: &[Acl], version: i32) -> Result<(), Failure> {
    let (mut first, mut refused) = (None, 0);
    walk(client, root, false, &mut |path| {
        match client.set_acl(path, acl, version) {
            Ok(_) | Err(Error::Refused { code: code::NO_NODE, .. }) => {}
            Err(error @ Error::Refused { .. }) => {
                refused += 1;
                first.get_or_insert(error);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    })?;
    let Some(error) = first else { return Ok(()) };
    let mut failure = Failure::from(error);
    failure.message += &format!(" (ACL unchanged on {refused} znodes)");
    Err(failure)
}

fn reconfigure(
    client: &Client,
    change: &Membership,
    version: i64,
    with_stat: bool,
    emit: Sink<'_>,
) -> Result<(), Failure> {
    let change = match change {
        Membership::Step { joining, leaving } => {
            Change { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None }
        }
        Membership::Members(members) => Change { members: Some(members), ..Change::default() },
        Membership::File(file) => {
            let text = std::fs::read_to_string(file).map_err(|error| {
                let hint = Some("the file must contain the server.N entries of all members, as in zoo.cfg");
                Failure::new(status::USAGE, format!("Error processing {file}: {error}"), hint)
            })?;
            return reconfigure(client, &Membership::Members(members(&text)), version, with_stat, emit);
        }
    };
    let (data, stat) = client.reconfigure(&change, version)?;
    let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
    emit(Output::Config { text, stat: with_stat.then_some(stat), committed: true })
}

// The ensemble's configuration as text: read for `config -c`, written for `reconfig -file`.

/// Returns version and client addresses of a configuration, which has lines such as
/// `server.1=host:2888:3888:participant;host:2181`, and `version=…`. Servers without a client address are left out.
pub(crate) fn connect_string(config: &str) -> (String, String) {
    let (mut version, mut clients) = (String::new(), BTreeMap::new());
    for (key, value) in properties(config) {
        if key == "version" {
            version = value.to_owned();
        } else if let Some(id) = id_of::<u64>(key)
            && let Some(client) = RawLine::split(value).client
        {
            // A port alone means every address of that host.
            let client = if client.contains(':') { client.to_owned() } else { format!("0.0.0.0:{client}") };
            clients.insert(id, client);
        }
    }
    (version, clients.into_values().collect::<Vec<_>>().join(","))
}

/// Returns the server lines of a configuration file, separated by commas.
pub(crate) fn members(file: &str) -> String {
    let lines = properties(file)
        .filter(|(key, _)| ["server.", "group.", "weight."].iter().any(|prefix| key.starts_with(prefix)));
    lines.map(|(key, value)| format!("{key}={value}").to_lowercase()).collect::<Vec<_>>().join(",")
}

fn properties(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', '!']))
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim(), value.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "server.10=h10:2888:3888:participant;h10:2181\nserver.2=h2:2888:3888:observer;2182\n\
        server.3=h3:2888:3888\nversion=100000003";

    #[test]
    fn connect_string_is_derived_from_the_config_znode() {
        let expected = ("100000003".to_owned(), "0.0.0.0:2182,h10:2181".to_owned());
        assert_eq!(connect_string(CONFIG), expected);
        assert_eq!(connect_string(""), (String::new(), String::new()));
    }

    #[test]
    fn members_are_taken_from_a_file() {
        let file = "# ours\ntickTime=2000\nserver.1 = H1:2888:3888;2181\nweight.1=1\n";
        assert_eq!(members(file), "server.1=h1:2888:3888;2181,weight.1=1");
    }
}
