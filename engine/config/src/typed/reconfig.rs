//! Checks a configuration for an ensemble whose members can change while it works (`reconfigEnabled`).

use super::membership::{Member, written_id};
use crate::address_record;
use crate::settings::key_type::parse_int;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, Source, keys};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::server_line::ServerLine;
use std::path::{Path, PathBuf};

/// Settings of `reconfig`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconfig {
    /// Clients may change the members, and servers that are no members may follow.
    pub enabled: bool,
    /// An ensemble must have at least two voters.
    pub standalone: bool,
}

impl Reconfig {
    pub fn of(settings: &Settings) -> Reconfig {
        Reconfig { enabled: settings.is_on(&keys::RECONFIG), standalone: settings.is_on(&keys::STANDALONE) }
    }

    /// Returns the advice for a server without a line of its own. The server needs one for its addresses, even before it is a
    /// member.
    pub(crate) fn own_line_remedy(self, id: u8) -> String {
        match self.enabled {
            true => format!(
                "use the ID of this server's entry; a joining server needs its own entry in addition to those of the \
                 members: add server.{id}=HOST:2888:3888;2181 to its configuration"
            ),
            false => format!("use the ID of this server's entry, or add server.{id} on every server"),
        }
    }
}

/// Returns the entry that this server last ran with, if its dynamic file has others but none for it: it was removed, and can follow
/// at its former address.
pub(crate) fn entry_of_removed_server(settings: &Settings, data: &Path, given: &[Setting]) -> Option<Setting> {
    settings.given(&keys::DYNAMIC_CONFIG_FILE).filter(|_| !given.is_empty())?;
    let configured = settings.given(&keys::SERVER_ID).and_then(|id| u8::try_from(parse_int(&id.value)?).ok());
    let id: u8 = configured.or_else(|| written_id(data))?;
    if given.iter().any(|line| Member::parse(&line.name, &line.value).is_ok_and(|member| member.id == id)) {
        return None;
    }
    let value = address_record::recorded(data)?.get(ServerId(id))?.to_string();
    let source = Source::Derived(data.join(address_record::FILE).display().to_string());
    Some(Setting { name: format!("{}{id}", keys::SERVER.name), value, source })
}

/// Refuses a server line that the replicated list of members cannot have: the first leader puts the lines there.
pub(crate) fn check_line(line: &Setting, member: &Member, problems: &mut Problems) {
    let (wrong, remedy) = if ServerLine::parse(&line.value).is_ok_and(|line| line.has_mixed_roles) {
        ("is both a participant and an observer", "use the same role for all of its addresses")
    } else if Membership::read(&member.zookeeper_line()).is_none() {
        ("has invalid characters in its host name", "use only letters, digits and -_.:%")
    } else {
        return;
    };
    problems.refuse(Problem::new(line, format!("{wrong}, which is not allowed with reconfigEnabled=true"), remedy));
}

/// Rejects a start if there is ZooKeeper's record of a change that it has not completed.
pub(crate) fn check_leftover(settings: &Settings, problems: &mut Problems) {
    let Some(path) = settings.inputs().file.as_ref().map(|(path, _)| dynamic_file_path(path, "next")) else { return };
    if path.exists() {
        let wrong = "ZooKeeper started a membership change, and may not have completed it";
        let remedy = "restart the ZooKeeper servers, wait until this file is gone, and then import their data; or \
                      delete the file if the current server.N entries are correct without that change";
        problems.refuse(Problem::at(Source::File { path, line: 1 }, "", wrong, remedy));
    }
}

/// Returns the path of a file with members beside the configuration file, as ZooKeeper names it: `zoo.cfg.dynamic.100000003`.
pub fn dynamic_file_path(config: &Path, version: &str) -> PathBuf {
    let mut path = config.as_os_str().to_owned();
    path.push(format!(".dynamic.{version}"));
    path.into()
}
