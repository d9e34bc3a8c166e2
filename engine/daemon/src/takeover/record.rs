//! The stored record of a takeover, and the messages with which the `takeover` commands reach a decision.

use ringkeeper_core::takeover::{Acceptor, Ballot, FenceId, Fences, Reply, successor_id};
use ringkeeper_offline::directories::write_atomically;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

const FILE: &str = "takeover";
const FORMAT: u32 = 1;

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
        let (votes, membership, shared_ports) = Default::default();
        Record { format: FORMAT, disk: random(), votes, membership, shared_ports, lost_acls: None }
    }

    /// Returns `None` if there is no readable record. A new record gets another `disk` ID, so lost votes cannot be cast
    /// again.
    pub fn read(dir: &Path) -> Option<Record> {
        let record: Record = serde_json::from_slice(&std::fs::read(dir.join(FILE)).ok()?).ok()?;
        (record.format == FORMAT).then_some(record)
    }

    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        write_atomically(&dir.join(FILE), |file| Ok(serde_json::to_writer(file, self)?))?;
        Ok(File::open(dir)?.sync_all()?)
    }
}

/// A point in the copied history, by which a fenced server's log is recognized.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mark {
    Transaction { zxid: i64, time: i64, cxid: i32 },
    Snapshot { zxid: i64, digest: u64 },
}

/// The field `decision` of the admin command `takeover`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DecisionState {
    pub server: u8,
    /// Voters of the new ensemble.
    pub voters: BTreeSet<u8>,
    pub progress: Progress,
    pub record: Record,
}

/// The part of a [`DecisionState`] that is not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    pub held: Fences,
    pub ready: Option<Fences>,
    pub marks: Vec<Mark>,
}

impl DecisionState {
    /// Returns `None` for an observer.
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
    Prepare(Ballot),
    Complete(Ballot, Fences),
    Undo(Ballot, FenceId),
    Learn(Fences),
}

/// Returns the ID of the ensemble that continues after these fences.
pub fn ensemble_id(fences: &Fences) -> u64 {
    successor_id(hash_of(fences))
}

/// Returns true if the ensemble with this ID has continued after these fences. Earlier builds used the whole hash as
/// the ID.
pub fn is_successor(ensemble: u64, fences: &Fences) -> bool {
    [ensemble_id(fences), hash_of(fences)].contains(&ensemble)
}

fn hash_of(fences: &Fences) -> u64 {
    let mut hash = Sha256::new();
    fences.iter().for_each(|fence| hash.update(fence.to_be_bytes()));
    u64::from_be_bytes(*hash.finalize().first_chunk().expect("a hash has 32 bytes")) | 1
}

/// Returns the value for [`Record::lost_acls`].
pub(super) fn hash_paths(paths: &[String]) -> Option<u64> {
    let hash = Sha256::digest(paths.join("\0"));
    hash.first_chunk().copied().map(u64::from_be_bytes).filter(|_| !paths.is_empty())
}

pub fn random() -> u64 {
    getrandom::u64().expect("the system has random numbers")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::takeover::Proposal;

    #[test]
    fn a_successor_is_recognized_by_its_id_and_by_that_of_earlier_builds() {
        let (fences, others) = ([7].into(), [8].into());
        assert!(ringkeeper_core::takeover::is_successor_id(ensemble_id(&fences)));
        for id in [ensemble_id(&fences), 0xa3eb_8db8_9fc5_123d] {
            assert!(is_successor(id, &fences) && !is_successor(id, &others));
        }
    }

    #[test]
    fn votes_survive_the_file_and_the_admin_command() {
        let (dir, mut record) = (tempfile::tempdir().unwrap(), Record::new());
        record.votes.accept(1, &Proposal::Undo(u64::MAX));
        record.votes.accept(2, &Proposal::Complete([1, u64::MAX - 1].into()));
        record.write(dir.path()).unwrap();
        assert_eq!(Record::read(dir.path()).as_ref(), Some(&record));
        let standing = DecisionState { server: 1, voters: [1].into(), progress: Progress::default(), record };
        let sent: DecisionState = serde_json::from_value(serde_json::json!(standing)).unwrap();
        assert_eq!(sent.reply(), standing.reply());
        std::fs::write(dir.path().join(FILE), "{").unwrap();
        assert_eq!(Record::read(dir.path()), None);
    }
}
