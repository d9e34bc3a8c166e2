//! Decides whether the data directory and the log directory hold the two parts of one server. Changes nothing.
//!
//! Directories of a release without identity records are recognised by their files; recovery decides whether these
//! match.

use super::contents::{Contents, Part};
use super::identity::Identity;

/// How the data and the log relate, if a server can start from them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pairing {
    /// Neither directory has data or log files: this is the first start, or all disks are new.
    Empty,
    /// The identity records of both parts match. This is the record of the data.
    Matching(Identity),
    /// There are files, but no pair of identity records.
    Unverified,
}

/// Reason why the two parts must not be used together.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum PairMismatch {
    #[error("the data has had a transaction log, which is missing")]
    LogMissing,
    #[error("there is a transaction log, but no data")]
    DataMissing,
    #[error("both directories are empty, and {0} is not mounted")]
    NotMounted(String),
    #[error("the data and the transaction log belong to different servers")]
    DifferentServers,
    #[error("the transaction log is an outdated copy")]
    OlderLog,
    #[error("the data is an outdated copy")]
    OlderData,
    /// There is no usable pair of identity records, and a trial recovery finds missing data, as described here.
    #[error("the transaction log does not match the data ({0})")]
    Inconsistent(String),
    /// One of the two may also be missing.
    #[error("the data and the transaction log are swapped")]
    Swapped,
    #[error("the transaction log is in dataDir instead of dataLogDir")]
    LogWithData,
    #[error("the data is in dataLogDir instead of dataDir")]
    DataWithLog,
    #[error("the only configured directory has data, but no transaction log")]
    LogElsewhere,
    #[error("the only configured directory has a transaction log, but no data")]
    DataElsewhere,
}

impl PairMismatch {
    /// Returns true if mounting a disk can solve it while the server waits. The others are mostly mistakes in a
    /// configuration.
    pub(super) fn is_transient(&self) -> bool {
        use PairMismatch::{DataMissing, DifferentServers, Inconsistent, LogMissing, NotMounted, OlderData, OlderLog};
        matches!(
            self,
            LogMissing | DataMissing | NotMounted(_) | DifferentServers | OlderLog | OlderData | Inconsistent(_)
        )
    }

    /// Returns true if the operator may discard the remaining part, and have the server replicate everything.
    pub(super) fn allows_fresh_start(&self) -> bool {
        self.is_transient() || *self == PairMismatch::LogElsewhere
    }
}

/// Compares the contents of the two directories. `log` is `None` if the log is in the data directory.
pub(super) fn check_pair(data: &Contents, log: Option<&Contents>) -> Result<Pairing, PairMismatch> {
    if data.has_corrupt_record || log.is_some_and(|log| log.has_corrupt_record) {
        // One record proves nothing without the other.
        return check_pair(&data.without_identity_records(), log.map(Contents::without_identity_records).as_ref());
    }
    log.map_or_else(|| check_single_directory(data), |log| check_separate_directories(data, log))
}

fn check_single_directory(both: &Contents) -> Result<Pairing, PairMismatch> {
    let (data, log) = (both.data, both.log);
    match (data.identity, log.identity) {
        (Some(data), Some(log)) => compare_identities(data, log),
        // The data's record is here, and the log's has gone with the log.
        (Some(_), None) => Err(PairMismatch::LogElsewhere),
        _ if log.has_files && !data.has_files => Err(PairMismatch::DataElsewhere),
        _ if both.has_history && !log.has_files => Err(PairMismatch::LogElsewhere),
        _ => Ok(without_identities(data.has_files || log.has_files)),
    }
}

fn check_separate_directories(data_dir: &Contents, log_dir: &Contents) -> Result<Pairing, PairMismatch> {
    let exists = |part: Part| part.has_files || part.identity.is_some();
    match (data_dir.data.identity, log_dir.log.identity) {
        (Some(data), Some(log)) => compare_identities(data, log),
        (Some(_), None) if exists(data_dir.log) => Err(PairMismatch::LogWithData),
        (Some(_), None) if log_dir.log.has_files => Err(PairMismatch::DifferentServers),
        (Some(_), None) => Err(PairMismatch::LogMissing),
        // A crash came between the first writes of the two records. The log's is written first, before any segment.
        (None, Some(_)) if data_dir.data.has_files || !log_dir.log.has_files => {
            Ok(without_identities(data_dir.data.has_files))
        }
        (None, Some(_)) if log_dir.data.identity.is_some() => Err(PairMismatch::DataWithLog),
        (None, Some(_)) => Err(PairMismatch::DataMissing),
        (None, None) if data_dir.log.identity.is_some() || log_dir.data.identity.is_some() => {
            Err(PairMismatch::Swapped)
        }
        (None, None) => check_by_files(data_dir, log_dir),
    }
}

fn check_by_files(data_dir: &Contents, log_dir: &Contents) -> Result<Pairing, PairMismatch> {
    match (data_dir.data.has_files, log_dir.log.has_files) {
        (true, true) => Ok(Pairing::Unverified),
        (true, false) if data_dir.has_history && data_dir.log.has_files => Err(PairMismatch::LogWithData),
        (true, false) if data_dir.has_history => Err(PairMismatch::LogMissing),
        // The server has started before, but has no history that would need a log.
        (true, false) => Ok(Pairing::Unverified),
        (false, true) if log_dir.data.has_files => Err(PairMismatch::DataWithLog),
        (false, true) => Err(PairMismatch::DataMissing),
        (false, false) if data_dir.log.has_files || log_dir.data.has_files => Err(PairMismatch::Swapped),
        (false, false) => Ok(Pairing::Empty),
    }
}

/// Compares the identity records of the two parts.
pub(super) fn compare_identities(data: Identity, log: Identity) -> Result<Pairing, PairMismatch> {
    if data.id != log.id {
        Err(PairMismatch::DifferentServers)
    } else if data.start == log.start || Some(data.start) == log.next {
        Ok(Pairing::Matching(data))
    } else if data.start < log.start {
        Err(PairMismatch::OlderData)
    } else {
        Err(PairMismatch::OlderLog)
    }
}

fn without_identities(has_files: bool) -> Pairing {
    if has_files { Pairing::Unverified } else { Pairing::Empty }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Identity = Identity { id: 7, start: 3, next: None };
    const OTHER: Identity = Identity { id: 8, ..ID };

    /// The data of a server that has run, with or without its record.
    fn data(identity: Option<Identity>) -> Contents {
        Contents { data: Part { has_files: true, identity }, has_history: true, ..Contents::default() }
    }

    fn log(identity: Option<Identity>) -> Contents {
        Contents { log: Part { has_files: true, identity }, ..Contents::default() }
    }

    fn both(identity: Option<Identity>) -> Contents {
        Contents { log: log(identity).log, ..data(identity) }
    }

    #[test]
    fn corrupt_record_leaves_the_pair_unverified() {
        let damaged = Contents { has_corrupt_record: true, ..log(None) };
        assert_eq!(check_pair(&data(Some(ID)), Some(&damaged)), Ok(Pairing::Unverified), "the files have to fit");
    }

    #[test]
    fn directory_pairs_with_identity_records_are_validated() {
        let (id, nothing) = (Some(ID), Contents::default());
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        assert_eq!(check_pair(&data(id), &log(id)), Ok(Pairing::Matching(ID)));
        assert_eq!(check_pair(&data(id), &nothing), Err(PairMismatch::LogMissing));
        assert_eq!(check_pair(&nothing, &log(id)), Err(PairMismatch::DataMissing));
        assert_eq!(check_pair(&log(id), &data(id)), Err(PairMismatch::Swapped));
        assert_eq!(check_pair(&log(id), &nothing), Err(PairMismatch::Swapped), "with the log's disk not there");
        assert_eq!(check_pair(&nothing, &data(id)), Err(PairMismatch::Swapped));
        assert_eq!(check_pair(&both(id), &nothing), Err(PairMismatch::LogWithData));
        assert_eq!(check_pair(&nothing, &both(id)), Err(PairMismatch::DataWithLog));
        assert_eq!(check_pair(&data(id), &log(Some(OTHER))), Err(PairMismatch::DifferentServers));
        assert_eq!(check_pair(&data(id), &log(None)), Err(PairMismatch::DifferentServers), "a log without a record");
        assert_eq!(check_pair(&data(id), &log(Some(Identity { start: 2, ..ID }))), Err(PairMismatch::OlderLog));
        assert_eq!(check_pair(&data(Some(Identity { start: 2, ..ID })), &log(id)), Err(PairMismatch::OlderData));
    }

    #[test]
    fn single_directory_for_data_and_log_is_validated() {
        let (id, nothing) = (Some(ID), Contents::default());
        assert_eq!(check_pair(&both(id), None), Ok(Pairing::Matching(ID)));
        assert_eq!(check_pair(&nothing, None), Ok(Pairing::Empty));
        for identity in [id, None] {
            assert_eq!(check_pair(&data(identity), None), Err(PairMismatch::LogElsewhere));
            assert_eq!(check_pair(&log(identity), None), Err(PairMismatch::DataElsewhere));
        }
        assert_eq!(check_pair(&both(None), None), Ok(Pairing::Unverified));
        let stale = Contents { log: log(Some(Identity { start: 1, ..ID })).log, ..data(id) };
        assert_eq!(check_pair(&stale, None), Err(PairMismatch::OlderLog), "the log was copied away, and used there");
    }

    #[test]
    fn directory_pairs_without_identity_records_are_validated() {
        let nothing = Contents::default();
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        assert_eq!(check_pair(&data(None), &log(None)), Ok(Pairing::Unverified));
        assert_eq!(check_pair(&data(None), &nothing), Err(PairMismatch::LogMissing));
        assert_eq!(check_pair(&nothing, &log(None)), Err(PairMismatch::DataMissing));
        assert_eq!(check_pair(&log(None), &data(None)), Err(PairMismatch::Swapped));
        assert_eq!(check_pair(&both(None), &nothing), Err(PairMismatch::LogWithData));
        assert_eq!(check_pair(&nothing, &both(None)), Err(PairMismatch::DataWithLog));
        // A release without records once ran with the directories swapped, and left both parts in each.
        assert_eq!(check_pair(&both(None), &both(None)), Ok(Pairing::Unverified));
    }

    #[test]
    fn interrupted_first_start_is_not_reported_as_data_loss() {
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        let mark = |identity| Part { has_files: false, identity: Some(identity) };
        let log_marked = Contents { log: mark(ID), ..Contents::default() };
        let data_marked = Contents { data: mark(ID), ..Contents::default() };
        assert_eq!(check_pair(&Contents::default(), &log_marked), Ok(Pairing::Empty));
        assert_eq!(check_pair(&data_marked, &log_marked), Ok(Pairing::Matching(ID)));
        assert_eq!(
            check_pair(&data(None), &Contents { log: mark(ID), ..log(None) }),
            Ok(Pairing::Unverified),
            "interrupted while adding records to existing files"
        );
        let started = Contents { has_history: false, ..data(None) };
        assert_eq!(check_pair(&started, &Contents::default()), Ok(Pairing::Unverified), "by a release without records");
        let one = Contents { log: mark(ID), ..Contents::default() };
        assert_eq!(super::check_pair(&one, None), Ok(Pairing::Empty));
    }
}
