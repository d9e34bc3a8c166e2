//! A server's durable state in a takeover.

use super::ids::{hash64, random};
use super::sync_dir;
use ringkeeper_core::takeover::{Acceptor, Ballot, FenceId, Fences};
use ringkeeper_offline::files::write_atomically;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use tracing::warn;

const FILE: &str = "takeover";
const FORMAT: u32 = 1;

/// The part of a [`Record`] that all formats have.
#[derive(Deserialize)]
struct Header {
    format: u32,
}

/// The serialized form of [`Acceptor`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Acceptor")]
struct AcceptorFields {
    promised: Ballot,
    completion: Option<(Ballot, Fences)>,
    undone: BTreeMap<FenceId, Ballot>,
    decided: Option<Fences>,
}

/// The file `takeover`. It is created when the server first starts to copy ZooKeeper, and is kept for a rollback.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    pub(super) format: u32,
    /// Random identity of this directory.
    pub disk: u64,
    /// This server's Paxos state in the decision to complete or undo the takeover.
    #[serde(with = "AcceptorFields")]
    pub votes: Acceptor,
    /// The ZooKeeper ensemble's members, as its leader has sent them; empty before 3.5.
    pub membership: String,
    /// Client ports that a ZooKeeper server on this machine uses, too.
    pub(crate) shared_ports: BTreeSet<u16>,
    /// Hash of the paths whose ACL was missing in the copied snapshot, if there were any. ZooKeeper's digest omits
    /// ACLs, so only this shows that two copies differ in them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_acls: Option<u64>,
}

impl Record {
    #[expect(clippy::new_without_default, reason = "two new records differ")]
    pub fn new() -> Record {
        Record {
            format: FORMAT,
            disk: random(),
            votes: Acceptor::default(),
            membership: String::new(),
            shared_ports: BTreeSet::new(),
            lost_acls: None,
        }
    }

    /// Returns the record in `dir`, if there is one. A corrupt record is logged, and treated like a lost disk, which
    /// the vote tolerates: its replacement gets another `disk` ID, so the lost votes cannot be cast again.
    ///
    /// # Errors
    /// The file cannot be read, or has a newer format. Its votes may be intact, so it must not be replaced.
    pub fn read(dir: &Path) -> io::Result<Option<Record>> {
        let path = dir.join(FILE);
        let unreadable = |cause: io::Error| {
            io::Error::new(cause.kind(), format!("cannot read the takeover record {}: {cause}", path.display()))
        };
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            result => result.map_err(unreadable)?,
        };
        if let Ok(Header { format }) = serde_json::from_slice(&bytes)
            && format > FORMAT
        {
            let cause = format!("it has format {format}, but this release reads {FORMAT}");
            return Err(unreadable(io::Error::new(io::ErrorKind::Unsupported, cause)));
        }
        match Record::parse(&bytes) {
            Ok(record) => Ok(Some(record)),
            Err(error) => {
                warn!(file = %path.display(), %error, "cannot read the takeover record: ignoring it");
                Ok(None)
            }
        }
    }

    fn parse(bytes: &[u8]) -> anyhow::Result<Record> {
        let record: Record = serde_json::from_slice(bytes)?;
        anyhow::ensure!(record.format == FORMAT, "it has the invalid format {}", record.format);
        Ok(record)
    }

    /// Replaces the record in `dir`, atomically and durably.
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        write_atomically(&dir.join(FILE), |file| Ok(serde_json::to_writer(file, self)?))?;
        sync_dir(dir)
    }
}

/// Returns the value for [`Record::lost_acls`]; `None` without any paths.
pub(super) fn hash_paths(paths: &[String]) -> Option<u64> {
    (!paths.is_empty()).then(|| hash64(paths.join("\0").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::takeover::decision::{DecisionState, Progress};
    use ringkeeper_core::takeover::Proposal;

    #[test]
    fn votes_survive_the_file_and_the_admin_command() {
        let (dir, mut record) = (tempfile::tempdir().unwrap(), Record::new());
        record.votes.accept(1, &Proposal::Undo(u64::MAX));
        record.votes.accept(2, &Proposal::Complete([1, u64::MAX - 1].into()));
        assert_eq!(Record::read(dir.path()).unwrap(), None);
        record.write(dir.path()).unwrap();
        assert_eq!(Record::read(dir.path()).unwrap().as_ref(), Some(&record));
        let state = DecisionState { server: 1, voters: [1].into(), progress: Progress::default(), record };
        let sent: DecisionState = serde_json::from_value(serde_json::json!(state)).unwrap();
        assert_eq!(sent.reply(), state.reply());
        std::fs::write(dir.path().join(FILE), "{").unwrap();
        assert_eq!(Record::read(dir.path()).unwrap(), None);
    }

    #[test]
    fn a_newer_or_unreadable_record_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        fs::write(&path, r#"{"format": 2}"#).unwrap();
        assert_eq!(Record::read(dir.path()).unwrap_err().kind(), io::ErrorKind::Unsupported);
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        assert_eq!(Record::read(dir.path()).unwrap_err().kind(), io::ErrorKind::IsADirectory);
    }
}
