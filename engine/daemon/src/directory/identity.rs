//! The identity that a data directory and its transaction log share. Each of the two parts has a record of it, which
//! moves with the part. Both records name the last start that used them, so that an older copy of one part is
//! recognised.

use super::Diagnosis;
use super::record::{FORMAT, Record, write};
use ringkeeper_offline::directories::new_identity;
use std::io;
use std::path::Path;

/// Name of the identity record that is stored with the data (the epoch record and the snapshots).
pub(crate) const DATA_FILE: &str = "identity.data";
/// Name of the identity record that is stored with the transaction log.
pub(crate) const LOG_FILE: &str = "identity.log";

/// Content of an identity record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    /// Random, and not 0.
    pub(super) id: u64,
    /// Sequence number of the last start that used the data and the log together.
    pub(super) start: u64,
    /// Number of the start that is being recorded. Only the log's record has it, during an update.
    pub(super) next: Option<u64>,
}

impl Identity {
    /// Formats the record. `part` and `counterpart` appear only in its comment for the operator.
    fn text(self, part: &str, counterpart: &str) -> String {
        let next = self.next.map_or(String::new(), |next| format!("next={next}\n"));
        format!(
            "# Ties {part} of a server to {counterpart}: both have to say the same. If you move the one, \
             move this file with it.\n\
             format={FORMAT}\nidentity={:016x}\nstart={}\n{next}crc={:08x}\n",
            self.id,
            self.start,
            self.crc()
        )
    }

    /// CRC-32C of the numbers.
    fn crc(self) -> u32 {
        let numbers = [self.id, self.start, self.next.unwrap_or_default()];
        numbers.iter().fold(0, |crc, number| crc32c::crc32c_append(crc, &number.to_le_bytes()))
    }
}

/// Durably counts a start in both records. `before` is the data's record if it matches the log's; without it, the pair
/// gets a new identity.
///
/// The log's record is written first, with both the old and the new number. So records that matched still match after
/// a crash at any point.
pub(super) fn record_start(data: &Path, log: &Path, before: Option<Identity>) -> io::Result<()> {
    let id = before.map_or_else(new_identity, |before| before.id);
    let start = before.map_or(0, |before| before.start);
    let write_record = |dir: &Path, name: &str, text: String| {
        write(dir, name, &text)
            .map_err(|error| io::Error::new(error.kind(), format!("{error} (writing {})", dir.join(name).display())))
    };
    let write_log = |identity: Identity| write_record(log, LOG_FILE, identity.text("the log", "its data"));
    write_log(Identity { id, start, next: Some(start + 1) })?;
    let after = Identity { id, start: start + 1, next: None };
    write_record(data, DATA_FILE, after.text("the data", "its log"))?;
    write_log(after)
}

/// Parses an identity record. Fails for bad syntax or a newer format. Returns `None` if its checksum is wrong; records
/// of older releases have none, and are accepted.
pub(super) fn parse(name: &str, record: &[u8]) -> Result<Option<Identity>, Diagnosis> {
    let hint = format!(
        "remove the files {DATA_FILE} and {LOG_FILE} in both directories if they belong to the same server; they will be \
         recreated"
    );
    let record = Record::parse(name, record, &hint)?;
    let number =
        |key: &str| record.value(key).map(|text| text.parse::<u64>().map_err(|_| record.parse_error())).transpose();
    let id = record.value("identity").and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let identity = Identity {
        id: id.ok_or_else(|| record.parse_error())?,
        start: number("start")?.ok_or_else(|| record.parse_error())?,
        next: number("next")?,
    };
    let is_intact = record.value("crc").is_none_or(|crc| crc == format!("{:08x}", identity.crc()));
    Ok(is_intact.then_some(identity))
}

#[cfg(test)]
mod tests {
    use super::super::owner::{Owner, check_owner};
    use super::super::pairing::{PairMismatch, Pairing, compare_identities};
    use super::*;
    use ringkeeper_config::exit::Status;
    use std::fs;

    fn read(dir: &Path, name: &str) -> Identity {
        parse(name, &fs::read(dir.join(name)).unwrap()).unwrap().expect("its checksum is right")
    }

    #[test]
    fn each_start_is_recorded_in_data_and_log_directory() {
        let (data, log) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        record_start(data.path(), log.path(), None).unwrap();
        let first = read(data.path(), DATA_FILE);
        assert_eq!((first, first.start), (read(log.path(), LOG_FILE), 1));
        record_start(data.path(), log.path(), Some(first)).unwrap();
        let second = read(data.path(), DATA_FILE);
        assert_eq!(second, Identity { start: 2, ..first });
        assert_eq!(compare_identities(second, read(log.path(), LOG_FILE)), Ok(Pairing::Matching(second)));
        assert_eq!(compare_identities(first, read(log.path(), LOG_FILE)), Err(PairMismatch::OlderData));
        assert_eq!(compare_identities(second, first), Err(PairMismatch::OlderLog));
        record_start(data.path(), log.path(), None).unwrap();
        assert_eq!(compare_identities(second, read(log.path(), LOG_FILE)), Err(PairMismatch::DifferentServers));
    }

    #[test]
    fn repeatedly_interrupted_starts_leave_matching_records() {
        let (data, log) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        record_start(data.path(), log.path(), None).unwrap();
        for _ in 0..3 {
            // After the first of the three steps.
            let before = read(data.path(), DATA_FILE);
            let started = Identity { next: Some(before.start + 1), ..before };
            write(log.path(), LOG_FILE, &started.text("", "")).unwrap();
            assert_eq!(compare_identities(before, read(log.path(), LOG_FILE)), Ok(Pairing::Matching(before)));
            // After the second.
            let after = Identity { start: before.start + 1, ..before };
            write(data.path(), DATA_FILE, &after.text("", "")).unwrap();
            assert_eq!(compare_identities(after, read(log.path(), LOG_FILE)), Ok(Pairing::Matching(after)));
        }
        record_start(data.path(), log.path(), Some(read(data.path(), DATA_FILE))).unwrap();
        assert_eq!(read(data.path(), DATA_FILE), read(log.path(), LOG_FILE));
    }

    #[test]
    fn record_with_a_bad_checksum_is_ignored() {
        const ID: Identity = Identity { id: 7, start: 3, next: None };
        let text = ID.text("", "");
        assert_eq!(parse(LOG_FILE, text.as_bytes()), Ok(Some(ID)));
        assert_eq!(parse(LOG_FILE, text.replace("start=3", "start=1").as_bytes()), Ok(None));
        let older: String =
            text.lines().filter(|line| !line.starts_with("crc=")).flat_map(|line| [line, "\n"]).collect();
        assert_eq!(parse(LOG_FILE, older.as_bytes()), Ok(Some(ID)), "as an older release wrote it");
    }

    #[test]
    fn malformed_and_newer_records_are_rejected() {
        let status = |record: &[u8]| parse(LOG_FILE, record).map_err(|diagnosis| diagnosis.status);
        assert_eq!(status(b"format=2\nanything"), Err(Status::Newer));
        for bad in [&b""[..], b"\0", b"format=1\nidentity=7", b"format=1\nidentity=x\nstart=1", b"format=1\nstart=1"] {
            assert_eq!(status(bad), Err(Status::Damaged), "{bad:?}");
        }
        let status = |record: &[u8]| {
            check_owner(record, &Owner { ensemble: "a".to_owned(), server: 1 }).map_err(|diagnosis| diagnosis.status)
        };
        for bad in [&b""[..], b"format=1\nserver=1", b"format=1\nensemble=a\nserver=999", b"format=x"] {
            assert_eq!(status(bad), Err(Status::Damaged), "{bad:?}");
        }
    }
}
