//! The stored record of a takeover, and the messages with which the `takeover` commands reach a decision.

pub use super::ids::{ensemble_id, is_successor, random};

use super::ids::hash64;
use ringkeeper_core::takeover::{Acceptor, Ballot, FenceId, Fences, Reply};
use ringkeeper_offline::directories::write_atomically;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::Path;

const FILE: &str = "takeover";
const FORMAT: u32 = 1;

/// The serialized form of [`Acceptor`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Acceptor")]
struct AcceptorFields {
    promised: Ballot,
    completion: Option<(Ballot, Fences)>,
    undone: BTreeMap<FenceId, Ballot>,
    decided: Option<Fences>,
}

/// The file `takeover`. It exists from the first start as a copy on, and stays after the takeover, for the rollback.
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

    /// Returns the record in `dir`, if there is one. An unreadable or corrupt record is logged, and counts as missing:
    /// its replacement gets another `disk` ID, so the lost votes cannot be cast again.
    pub fn read(dir: &Path) -> Option<Record> {
        let path = dir.join(FILE);
        Record::try_read(&path).unwrap_or_else(|error| {
            warn!(file = %path.display(), %error, "cannot read the takeover record: ignoring it");
            None
        })
    }

    fn try_read(path: &Path) -> anyhow::Result<Option<Record>> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            result => result?,
        };
        let record: Record = serde_json::from_slice(&bytes)?;
        anyhow::ensure!(record.format == FORMAT, "it has format {}, but this release reads {FORMAT}", record.format);
        Ok(Some(record))
    }

    /// Replaces the record in `dir`, atomically and durably.
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        write_atomically(&dir.join(FILE), |file| Ok(serde_json::to_writer(file, self)?))?;
        Ok(File::open(dir)?.sync_all()?)
    }
}

/// A point in the copied history, by which a fenced server's log is recognized.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mark {
    /// A transaction, by the fields of its header. `time` is in milliseconds since 1970.
    Transaction { zxid: i64, time: i64, cxid: i32 },
    /// A snapshot, with ZooKeeper's digest of its tree.
    Snapshot { zxid: i64, digest: u64 },
}

/// The field `decision` of the admin command `takeover`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DecisionState {
    /// ID of the server that reports this state.
    pub server: u8,
    /// Voters of the new ensemble.
    pub voters: BTreeSet<u8>,
    pub progress: Progress,
    pub record: Record,
}

/// The part of a [`DecisionState`] that is not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Fences whose receipts the server has stored.
    pub held: Fences,
    /// Fences with which the server has completed and verified its copy; `None` until it could take over.
    pub ready: Option<Fences>,
    /// The most recent points of the copied history, oldest first.
    pub marks: Vec<Mark>,
}

impl DecisionState {
    /// Converts the state to a voter's reply; `None` for an observer, which has no vote.
    pub fn reply(&self) -> Option<Reply> {
        self.voters.contains(&self.server).then(|| Reply {
            server: self.server,
            disk: self.record.disk,
            votes: self.record.votes.clone(),
            held: self.progress.held.clone(),
            ready: self.progress.ready.clone(),
        })
    }
}

/// A request in the vote on completing or undoing a takeover, sent by a `takeover` command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Vote {
    /// Paxos phase 1: requests a promise to accept no lower ballot.
    Prepare(Ballot),
    /// Paxos phase 2: proposes to take over with these fences.
    Complete(Ballot, Fences),
    /// Paxos phase 2: proposes to remove this fence.
    Undo(Ballot, FenceId),
    /// Announces that a majority has accepted the takeover with these fences.
    Learn(Fences),
}

/// Returns the value for [`Record::lost_acls`]; `None` without any paths.
pub(super) fn hash_paths(paths: &[String]) -> Option<u64> {
    (!paths.is_empty()).then(|| hash64(paths.join("\0").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::takeover::Proposal;

    #[test]
    fn votes_survive_the_file_and_the_admin_command() {
        let (dir, mut record) = (tempfile::tempdir().unwrap(), Record::new());
        record.votes.accept(1, &Proposal::Undo(u64::MAX));
        record.votes.accept(2, &Proposal::Complete([1, u64::MAX - 1].into()));
        assert_eq!(Record::try_read(&dir.path().join(FILE)).unwrap(), None);
        record.write(dir.path()).unwrap();
        assert_eq!(Record::read(dir.path()).as_ref(), Some(&record));
        let state = DecisionState { server: 1, voters: [1].into(), progress: Progress::default(), record };
        let sent: DecisionState = serde_json::from_value(serde_json::json!(state)).unwrap();
        assert_eq!(sent.reply(), state.reply());
        std::fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(Record::try_read(&dir.path().join(FILE)).is_err());
        assert_eq!(Record::read(dir.path()), None);
    }
}
