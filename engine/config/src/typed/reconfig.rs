//! Settings and checks for dynamic reconfiguration (`reconfigEnabled`).

use super::membership::Member;
use super::server_id::{parse_server_id, try_read_myid};
use crate::address_record;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, Source, keys};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::server_line::ServerLine;
use std::path::{Path, PathBuf};

/// Settings of `reconfig`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconfig {
    /// Clients may change the membership, and non-members may follow the leader.
    pub enabled: bool,
    /// `standaloneEnabled`: a single server runs standalone, so an ensemble needs at least two voters.
    pub standalone: bool,
}

impl Reconfig {
    pub fn from_settings(settings: &Settings) -> Reconfig {
        Reconfig { enabled: settings.is_on(&keys::RECONFIG), standalone: settings.is_on(&keys::STANDALONE) }
    }

    /// Returns the advice for a server without an entry of its own. It needs one for its addresses, even before
    /// it is a member.
    pub(crate) fn missing_entry_hint(self, id: u8) -> String {
        if self.enabled {
            format!(
                "use the ID of this server's entry; a joining server needs its own entry in addition to those of the \
                 members: add server.{id}=HOST:2888:3888;2181 to its configuration"
            )
        } else {
            format!("use the ID of this server's entry, or add server.{id} on every server")
        }
    }
}

/// Returns the entry that this server last ran with, if its dynamic file lists only other servers. It was then removed
/// from the ensemble, and can follow as a non-member at its former address.
pub(crate) fn read_entry_of_removed_server(
    settings: &Settings,
    data: &Path,
    given: &[Setting],
    problems: &mut Problems,
) -> Option<Setting> {
    if given.is_empty() || settings.given(&keys::DYNAMIC_CONFIG_FILE).is_none() {
        return None;
    }
    let configured = settings.given(&keys::SERVER_ID).and_then(|id| parse_server_id(&id.value));
    let id: u8 = configured.or_else(|| try_read_myid(data))?;
    if given.iter().any(|line| Member::parse(&line.name, &line.value).is_ok_and(|member| member.id == id)) {
        return None;
    }
    let recorded = match address_record::read(data) {
        Ok(recorded) => recorded?,
        Err(error) => {
            // The caller reports the missing entry. This adds the cause.
            let reason = format!("is not available: {error}");
            problems.warn(Problem::at(Source::Default, "this server's former entry", reason, ""));
            return None;
        }
    };
    let value = recorded.get(ServerId(id))?.to_string();
    let source = Source::Derived(data.join(address_record::FILE).display().to_string());
    Some(Setting { name: format!("{}{id}", keys::SERVER.name), value, source })
}

/// Rejects an entry that cannot be stored in the replicated membership, which the first leader creates from the
/// entries.
pub(crate) fn check_line(line: &Setting, member: &Member, problems: &mut Problems) {
    let (reason, hint) = if ServerLine::parse(&line.value).is_ok_and(|line| line.has_mixed_roles) {
        ("is both a participant and an observer", "use the same role for all of its addresses")
    } else if Membership::read(&member.zookeeper_line()).is_none() {
        ("has invalid characters in its host name", "use only letters, digits and -_.:%")
    } else {
        return;
    };
    problems.reject(Problem::new(line, format!("{reason}, which is not allowed with reconfigEnabled=true"), hint));
}

/// Reports an error if ZooKeeper has left a `.dynamic.next` file, which marks an incomplete reconfiguration.
pub(crate) fn check_unfinished_reconfig(settings: &Settings, problems: &mut Problems) {
    let Some(path) = settings.inputs().file.as_ref().map(|(path, _)| dynamic_file_path(path, "next")) else { return };
    if path.exists() {
        let reason = "ZooKeeper started a membership change, and may not have completed it";
        let hint = "restart the ZooKeeper servers, wait until this file is gone, and then import their data; or \
                      delete the file if the current server.N entries are correct without that change";
        problems.reject(Problem::at(Source::File { path, line: 1 }, "", reason, hint));
    }
}

/// Returns the path of a dynamic configuration file, as ZooKeeper names it: `zoo.cfg.dynamic.100000003`.
pub fn dynamic_file_path(config: &Path, version: &str) -> PathBuf {
    let mut path = config.as_os_str().to_owned();
    path.push(format!(".dynamic.{version}"));
    path.into()
}
