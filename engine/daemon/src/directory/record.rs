//! Reads and writes the small records that say whose a directory is, and which parts belong together: lines of `key=value`,
//! with the version of the format, and a comment for people.

use super::Diagnosis;
use super::places::{Contents, Part, Places};
use ringkeeper_config::exit::Status;
use ringkeeper_config::key_type::parse_int;
use ringkeeper_config::properties::{self, Entry};
use ringkeeper_config::{Config, UnusablePath, keys};
use ringkeeper_node::OnCorruption;
use ringkeeper_offline::directories::new_identity;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Version of all these formats.
pub(super) const FORMAT: i64 = 1;

pub(super) struct Record<'a> {
    name: &'a str,
    /// Remedy if the record cannot be parsed.
    remedy: &'a str,
    entries: Vec<Entry>,
}

impl<'a> Record<'a> {
    /// Parses the content of the file `name`.
    pub(super) fn parse(name: &'a str, bytes: &[u8], remedy: &'a str) -> Result<Record<'a>, Diagnosis> {
        let mut record = Record { name, remedy, entries: Vec::new() };
        let text = properties::decode(bytes).map_err(|_| record.damaged())?.text;
        record.entries = properties::parse(&text).map_err(|_| record.damaged())?;
        match record.value("format").and_then(parse_int) {
            Some(FORMAT) => Ok(record),
            Some(newer) if newer > FORMAT => {
                let wrong = format!("has a file {name} in format {newer}, but this release reads format {FORMAT}");
                Err((Status::Newer, wrong, "use the release that wrote it, or a newer one".to_owned()))
            }
            _ => Err(record.damaged()),
        }
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
    }

    /// Returns the diagnosis of a record that cannot be parsed.
    pub(super) fn damaged(&self) -> Diagnosis {
        (Status::Damaged, format!("has a file {} that cannot be parsed", self.name), self.remedy.to_owned())
    }
}

/// Replaces a record atomically and durably.
pub(super) fn write(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let tmp = dir.join(format!("{name}.tmp"));
    let mut file = File::create(&tmp)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&tmp, dir.join(name))?;
    File::open(dir)?.sync_all()
}

// Identity that a data directory and its log have in common. Each of the two parts has a record of it, which moves with the
// part. Both records name the last start that used them, so that an older copy of one part is recognised.

/// Record of the data: the epoch record and snapshots.
pub(crate) const DATA: &str = "identity.data";
/// Record of the log.
pub(crate) const LOG: &str = "identity.log";

/// Content of an identity record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    /// Random, and not 0.
    pub(super) id: u64,
    /// Number of the last start that had both parts.
    pub(super) start: u64,
    /// In the log's record: number of the start that is about to have both.
    pub(super) next: Option<u64>,
}

impl Identity {
    fn text(self, of: &str, other: &str) -> String {
        let next = self.next.map_or(String::new(), |next| format!("next={next}\n"));
        format!(
            "# Ties {of} of a server to {other}: both have to say the same. If you move the one, move this file with it.\n\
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

/// Records durably that a start has both parts. `before` is the record of the data if both belonged to one server before.
///
/// The log's record is written first and names the next start. So an interruption leaves two records that fit, or none of the
/// data.
pub(super) fn record_start(data: &Path, log: &Path, before: Option<Identity>) -> io::Result<()> {
    let id = before.map_or_else(new_identity, |before| before.id);
    let start = before.map_or(0, |before| before.start);
    let write_log = |identity: Identity| write(log, LOG, &identity.text("the log", "its data"));
    write_log(Identity { id, start, next: Some(start + 1) })?;
    let now = Identity { id, start: start + 1, next: None };
    write(data, DATA, &now.text("the data", "its log"))?;
    write_log(now)
}

/// Parses an identity record. Returns `None` if its checksum is wrong; records of older releases have none, and are accepted.
pub(super) fn parse(name: &str, record: &[u8]) -> Result<Option<Identity>, Diagnosis> {
    let remedy = format!(
        "remove the files {DATA} and {LOG} in both directories if they belong to the same server; they will be \
         recreated"
    );
    let record = Record::parse(name, record, &remedy)?;
    let number =
        |key: &str| record.value(key).map(|text| text.parse::<u64>().map_err(|_| record.damaged())).transpose();
    let id = record.value("identity").and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let identity = Identity {
        id: id.ok_or_else(|| record.damaged())?,
        start: number("start")?.ok_or_else(|| record.damaged())?,
        next: number("next")?,
    };
    let is_whole = record.value("crc").is_none_or(|crc| crc == format!("{:08x}", identity.crc()));
    Ok(is_whole.then_some(identity))
}

// Owner of a directory: a server's place in its ensemble. A directory that was copied to, or mounted at, the wrong server is
// refused: two servers with one history would both vote for it.

pub(super) const FILE: &str = "owner";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// `ensemble.name`
    pub ensemble: String,
    pub server: u8,
}

impl Owner {
    /// Returns the server of this configuration; `None` if it is standalone.
    pub fn of(config: &Config) -> Option<Owner> {
        config.ensemble.as_ref().map(|own| Owner { ensemble: own.name.clone(), server: own.id })
    }

    /// Writes the record, durably, if there is none. The caller must have locked the directory.
    pub fn record(&self, dir: &Path) -> io::Result<()> {
        if dir.join(FILE).exists() {
            return Ok(());
        }
        let text = format!(
            "# Whose data this directory holds. Another server does not start with it.\nformat={FORMAT}\nensemble={}\nserver={}\n",
            self.ensemble, self.server
        );
        write(dir, FILE, &text)
    }
}

/// Checks that the record allows `claim` to take the directory.
pub(super) fn check_owner(record: &[u8], claim: &Owner) -> Result<(), Diagnosis> {
    let remedy = format!("if the data is this server's, remove the file {FILE}; it will be recreated");
    let record = Record::parse(FILE, record, &remedy)?;
    let server = record.value("server").and_then(parse_int).and_then(|id| u8::try_from(id).ok());
    let server = server.ok_or_else(|| record.damaged())?;
    let owner = Owner { ensemble: record.value("ensemble").ok_or_else(|| record.damaged())?.to_owned(), server };
    if owner == *claim {
        return Ok(());
    }
    let wrong = format!(
        "holds the data of server {} of ensemble {}, but this is server {} of ensemble {}",
        owner.server, owner.ensemble, claim.server, claim.ensemble
    );
    let remedy = if owner.ensemble == claim.ensemble {
        format!("correct the directory, myid or --id; if the data was moved here on purpose, remove the file {FILE}")
    } else {
        format!("correct the directory or ensemble.name; if the ensemble was renamed, remove the file {FILE}")
    };
    Err((Status::Foreign, wrong, remedy))
}

// Decides whether the data directory and the log's directory hold the two parts of one server. Changes nothing.
//
// Parts that a release without identity records has left are recognised by their files; recovery decides whether these fit.

/// Content from which a server can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// Nothing in either place: a first start, or a server whose disks are all new.
    Nothing,
    /// Both parts, as one server left them, with the record of the data.
    Tied(Identity),
    /// Files without records that tie them.
    Untied,
}

/// Reason why the two parts must not be used together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PairMismatch {
    /// There is data of a server that has had a log, and no log.
    LogMissing,
    /// There is a log, and no data.
    DataMissing,
    /// Both places are empty, and the disk for this mount point is not mounted.
    NotMounted(String),
    /// The two parts belong to two servers.
    Strangers,
    /// The log is an older copy.
    OlderLog,
    /// The data is an older copy.
    OlderData,
    /// Files without identity records do not fit; recovery gives this reason.
    Unfit(String),
    /// Data and log have changed places; one of them may be missing.
    Exchanged,
    /// The log is in the data directory, although a directory of its own is configured.
    LogWithData,
    /// Log and data are both in the log's directory.
    DataWithLog,
    /// One directory is configured, and the log is in another one.
    LogElsewhere,
    /// One directory is configured, and it has only a log.
    DataElsewhere,
}

impl PairMismatch {
    /// Returns true if mounting a disk can solve it while the server waits. The others are mostly mistakes in a configuration.
    pub(super) fn may_pass(&self) -> bool {
        use PairMismatch::{DataMissing, LogMissing, NotMounted, OlderData, OlderLog, Strangers, Unfit};
        matches!(self, LogMissing | DataMissing | NotMounted(_) | Strangers | OlderLog | OlderData | Unfit(_))
    }

    /// Returns true if the operator may give up the missing part, and have the server get everything from the others.
    pub(super) fn may_be_given_up(&self) -> bool {
        self.may_pass() || *self == PairMismatch::LogElsewhere
    }
}

/// Compares the contents of the two directories. `log` is `None` if the log is in the data directory.
pub(super) fn check_pair(data: &Contents, log: Option<&Contents>) -> Result<Found, PairMismatch> {
    if data.damaged_record || log.is_some_and(|log| log.damaged_record) {
        // One record proves nothing without the other.
        return check_pair(&data.without_records(), log.map(Contents::without_records).as_ref());
    }
    log.map_or_else(|| together(data), |log| apart(data, log))
}

fn together(both: &Contents) -> Result<Found, PairMismatch> {
    let (data, log) = (both.data, both.log);
    match (data.identity, log.identity) {
        (Some(data), Some(log)) => tied(data, log),
        // The data's record is here, and the log's has gone with the log.
        (Some(_), None) => Err(PairMismatch::LogElsewhere),
        _ if log.files && !data.files => Err(PairMismatch::DataElsewhere),
        _ if both.history && !log.files => Err(PairMismatch::LogElsewhere),
        _ => Ok(untied(data.files || log.files)),
    }
}

fn apart(data: &Contents, log: &Contents) -> Result<Found, PairMismatch> {
    let there = |part: Part| part.files || part.identity.is_some();
    match (data.data.identity, log.log.identity) {
        (Some(data), Some(log)) => tied(data, log),
        (Some(_), None) if there(data.log) => Err(PairMismatch::LogWithData),
        (Some(_), None) if log.log.files => Err(PairMismatch::Strangers),
        (Some(_), None) => Err(PairMismatch::LogMissing),
        // The first start with records was interrupted between the two; the log's is written before any segment.
        (None, Some(_)) if data.data.files || !log.log.files => Ok(untied(data.data.files)),
        (None, Some(_)) if log.data.identity.is_some() => Err(PairMismatch::DataWithLog),
        (None, Some(_)) => Err(PairMismatch::DataMissing),
        (None, None) if data.log.identity.is_some() || log.data.identity.is_some() => Err(PairMismatch::Exchanged),
        (None, None) => by_files(data, log),
    }
}

fn by_files(data: &Contents, log: &Contents) -> Result<Found, PairMismatch> {
    match (data.data.files, log.log.files) {
        (true, true) => Ok(Found::Untied),
        (true, false) if data.history && data.log.files => Err(PairMismatch::LogWithData),
        (true, false) if data.history => Err(PairMismatch::LogMissing),
        // The server has begun, and has no log yet, or no longer.
        (true, false) => Ok(Found::Untied),
        (false, true) if log.data.files => Err(PairMismatch::DataWithLog),
        (false, true) => Err(PairMismatch::DataMissing),
        (false, false) if data.log.files || log.data.files => Err(PairMismatch::Exchanged),
        (false, false) => Ok(Found::Nothing),
    }
}

/// Compares the identity records of the two parts.
fn tied(data: Identity, log: Identity) -> Result<Found, PairMismatch> {
    if data.id != log.id {
        Err(PairMismatch::Strangers)
    } else if data.start == log.start || Some(data.start) == log.next {
        Ok(Found::Tied(data))
    } else if data.start < log.start {
        Err(PairMismatch::OlderData)
    } else {
        Err(PairMismatch::OlderLog)
    }
}

fn untied(files: bool) -> Found {
    if files { Found::Untied } else { Found::Nothing }
}

// Messages about directories that do not belong together: which one, why, and a remedy that costs no data.

/// Returns the message for the operator.
pub(super) fn on(apart: &PairMismatch, config: &Config, places: &Places) -> UnusablePath {
    let (data, log) = (places.data.display(), places.log.display());
    let lost = match places.on_corruption != OnCorruption::Alone {
        true => format!(
            "run `touch {data}/initialize` to start this server empty and have it replicate everything from the others"
        ),
        false => "keep the remaining files, and restore a backup into new directories".to_owned(),
    };
    let ask = |which: &str| format!("is the {which} mounted? If the missing data is permanently lost, {lost}");
    let wrong = match apart {
        PairMismatch::LogMissing => format!("has no transaction log, but {data} has the data of a server that had one"),
        PairMismatch::DataMissing => format!("has no data, but {log} has the transaction log of a server"),
        PairMismatch::NotMounted(at) => {
            format!("has no data, and the disk that /etc/fstab lists for {at} is not mounted")
        }
        PairMismatch::Strangers => format!("has a transaction log that does not belong to the data in {data}"),
        PairMismatch::OlderLog => {
            format!("has an outdated copy of the transaction log: the data in {data} has since been used without it")
        }
        PairMismatch::OlderData => {
            format!("has an outdated copy of the data: the transaction log in {log} has since been used without it")
        }
        PairMismatch::Unfit(why) => format!("has a transaction log that does not match the data in {data} ({why})"),
        PairMismatch::Exchanged => format!(
            "is swapped with dataLogDir={log}: the data or the transaction log is in the directory meant for the other"
        ),
        PairMismatch::LogWithData => format!("does not contain the transaction log, which is in {data} with the data"),
        PairMismatch::DataWithLog => format!("does not contain the data, which is in {log} with the transaction log"),
        PairMismatch::LogElsewhere => "has the data of a server but not its transaction log".to_owned(),
        PairMismatch::DataElsewhere => "has a transaction log but no data".to_owned(),
    };
    let remedy = match apart {
        PairMismatch::LogMissing | PairMismatch::DataMissing => ask("disk"),
        PairMismatch::Strangers | PairMismatch::OlderLog | PairMismatch::OlderData | PairMismatch::Unfit(_) => {
            ask("right disk")
        }
        PairMismatch::NotMounted(_) => {
            format!("is the disk mounted? To start without data anyway, create the file {data}/initialize")
        }
        PairMismatch::Exchanged => "swap the two settings, or the mounts; nothing was written".to_owned(),
        PairMismatch::LogWithData => {
            format!("remove the dataLogDir setting, or first move segment.* and {LOG} from there to {log}")
        }
        PairMismatch::DataWithLog => format!("set dataDir={log} and remove the dataLogDir setting"),
        PairMismatch::LogElsewhere => format!(
            "is dataLogDir missing? Set it, or move segment.* and {LOG} from there to {data}; if the transaction log \
             is permanently lost, {lost}"
        ),
        PairMismatch::DataElsewhere => format!(
            "is it a server's dataLogDir? If so, set it as dataLogDir, and set dataDir to the directory that \
             contains {DATA} or epochs"
        ),
    };
    use PairMismatch::{LogMissing, LogWithData, OlderLog, Strangers, Unfit};
    let is_the_log = matches!(apart, LogMissing | Strangers | OlderLog | Unfit(_) | LogWithData);
    let setting = config.settings.named(if is_the_log { &keys::DATA_LOG_DIR } else { &keys::DATA_DIR });
    UnusablePath { setting, reason: wrong, remedy, status: Status::Mismatch }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(dir: &Path, name: &str) -> Identity {
        parse(name, &fs::read(dir.join(name)).unwrap()).unwrap().expect("its checksum is right")
    }

    #[test]
    fn each_start_is_recorded_in_data_and_log_directory() {
        let (data, log) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        record_start(data.path(), log.path(), None).unwrap();
        let first = read(data.path(), DATA);
        assert_eq!((first, first.start), (read(log.path(), LOG), 1));
        record_start(data.path(), log.path(), Some(first)).unwrap();
        let second = read(data.path(), DATA);
        assert_eq!(second, Identity { start: 2, ..first });
        assert_eq!(tied(second, read(log.path(), LOG)), Ok(Found::Tied(second)));
        assert_eq!(tied(first, read(log.path(), LOG)), Err(PairMismatch::OlderData));
        assert_eq!(tied(second, first), Err(PairMismatch::OlderLog));
        record_start(data.path(), log.path(), None).unwrap();
        assert_eq!(tied(second, read(log.path(), LOG)), Err(PairMismatch::Strangers));
    }

    #[test]
    fn repeatedly_interrupted_starts_leave_matching_records() {
        let (data, log) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        record_start(data.path(), log.path(), None).unwrap();
        for _ in 0..3 {
            // After the first of the three steps.
            let before = read(data.path(), DATA);
            let begun = Identity { next: Some(before.start + 1), ..before };
            write(log.path(), LOG, &begun.text("", "")).unwrap();
            assert_eq!(tied(before, read(log.path(), LOG)), Ok(Found::Tied(before)));
            // After the second.
            let now = Identity { start: before.start + 1, ..before };
            write(data.path(), DATA, &now.text("", "")).unwrap();
            assert_eq!(tied(now, read(log.path(), LOG)), Ok(Found::Tied(now)));
        }
        record_start(data.path(), log.path(), Some(read(data.path(), DATA))).unwrap();
        assert_eq!(read(data.path(), DATA), read(log.path(), LOG));
    }

    #[test]
    fn record_with_a_bad_checksum_is_ignored() {
        let text = ID.text("", "");
        assert_eq!(parse(LOG, text.as_bytes()), Ok(Some(ID)));
        assert_eq!(parse(LOG, text.replace("start=3", "start=1").as_bytes()), Ok(None));
        let older: String =
            text.lines().filter(|line| !line.starts_with("crc=")).flat_map(|line| [line, "\n"]).collect();
        assert_eq!(parse(LOG, older.as_bytes()), Ok(Some(ID)), "as an older release wrote it");
        let damaged = Contents { damaged_record: true, ..log(None) };
        assert_eq!(check_pair(&data(Some(ID)), Some(&damaged)), Ok(Found::Untied), "the files have to fit");
    }

    #[test]
    fn malformed_and_newer_records_are_rejected() {
        let status = |record: &[u8]| parse(LOG, record).map_err(|(status, ..)| status);
        assert_eq!(status(b"format=2\nanything"), Err(Status::Newer));
        for bad in [&b""[..], b"\0", b"format=1\nidentity=7", b"format=1\nidentity=x\nstart=1", b"format=1\nstart=1"] {
            assert_eq!(status(bad), Err(Status::Damaged), "{bad:?}");
        }
        let status = |record: &[u8]| check_owner(record, &owner("a", 1)).map_err(|(status, ..)| status);
        for bad in [&b""[..], b"format=1\nserver=1", b"format=1\nensemble=a\nserver=999", b"format=x"] {
            assert_eq!(status(bad), Err(Status::Damaged), "{bad:?}");
        }
    }

    const ID: Identity = Identity { id: 7, start: 3, next: None };
    const OTHER: Identity = Identity { id: 8, ..ID };

    /// The data of a server that has run, with or without its record.
    fn data(identity: Option<Identity>) -> Contents {
        Contents { data: Part { files: true, identity }, history: true, ..Contents::default() }
    }

    fn log(identity: Option<Identity>) -> Contents {
        Contents { log: Part { files: true, identity }, ..Contents::default() }
    }

    fn both(identity: Option<Identity>) -> Contents {
        Contents { log: log(identity).log, ..data(identity) }
    }

    #[test]
    fn directory_pairs_with_identity_records_are_validated() {
        let (id, nothing) = (Some(ID), Contents::default());
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        assert_eq!(check_pair(&data(id), &log(id)), Ok(Found::Tied(ID)));
        assert_eq!(check_pair(&data(id), &nothing), Err(PairMismatch::LogMissing));
        assert_eq!(check_pair(&nothing, &log(id)), Err(PairMismatch::DataMissing));
        assert_eq!(check_pair(&log(id), &data(id)), Err(PairMismatch::Exchanged));
        assert_eq!(check_pair(&log(id), &nothing), Err(PairMismatch::Exchanged), "with the log's disk not there");
        assert_eq!(check_pair(&nothing, &data(id)), Err(PairMismatch::Exchanged));
        assert_eq!(check_pair(&both(id), &nothing), Err(PairMismatch::LogWithData));
        assert_eq!(check_pair(&nothing, &both(id)), Err(PairMismatch::DataWithLog));
        assert_eq!(check_pair(&data(id), &log(Some(OTHER))), Err(PairMismatch::Strangers));
        assert_eq!(check_pair(&data(id), &log(None)), Err(PairMismatch::Strangers), "a log that says nothing");
        assert_eq!(check_pair(&data(id), &log(Some(Identity { start: 2, ..ID }))), Err(PairMismatch::OlderLog));
        assert_eq!(check_pair(&data(Some(Identity { start: 2, ..ID })), &log(id)), Err(PairMismatch::OlderData));
    }

    #[test]
    fn single_directory_for_data_and_log_is_validated() {
        let (id, nothing) = (Some(ID), Contents::default());
        assert_eq!(check_pair(&both(id), None), Ok(Found::Tied(ID)));
        assert_eq!(check_pair(&nothing, None), Ok(Found::Nothing));
        for identity in [id, None] {
            assert_eq!(check_pair(&data(identity), None), Err(PairMismatch::LogElsewhere));
            assert_eq!(check_pair(&log(identity), None), Err(PairMismatch::DataElsewhere));
        }
        assert_eq!(check_pair(&both(None), None), Ok(Found::Untied));
        let stale = Contents { log: log(Some(Identity { start: 1, ..ID })).log, ..data(id) };
        assert_eq!(check_pair(&stale, None), Err(PairMismatch::OlderLog), "the log was copied away, and used there");
    }

    #[test]
    fn directory_pairs_without_identity_records_are_validated() {
        let nothing = Contents::default();
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        assert_eq!(check_pair(&data(None), &log(None)), Ok(Found::Untied));
        assert_eq!(check_pair(&data(None), &nothing), Err(PairMismatch::LogMissing));
        assert_eq!(check_pair(&nothing, &log(None)), Err(PairMismatch::DataMissing));
        assert_eq!(check_pair(&log(None), &data(None)), Err(PairMismatch::Exchanged));
        assert_eq!(check_pair(&both(None), &nothing), Err(PairMismatch::LogWithData));
        assert_eq!(check_pair(&nothing, &both(None)), Err(PairMismatch::DataWithLog));
        // Such a release had served an empty tree from exchanged directories: now they are right again.
        assert_eq!(check_pair(&both(None), &both(None)), Ok(Found::Untied));
    }

    #[test]
    fn interrupted_first_start_is_not_reported_as_data_loss() {
        let check_pair = |data: &Contents, log: &Contents| check_pair(data, Some(log));
        let mark = |identity| Part { files: false, identity: Some(identity) };
        let log_marked = Contents { log: mark(ID), ..Contents::default() };
        let data_marked = Contents { data: mark(ID), ..Contents::default() };
        assert_eq!(check_pair(&Contents::default(), &log_marked), Ok(Found::Nothing));
        assert_eq!(check_pair(&data_marked, &log_marked), Ok(Found::Tied(ID)));
        assert_eq!(check_pair(&data(None), &Contents { log: mark(ID), ..log(None) }), Ok(Found::Untied), "taken up");
        let begun = Contents { history: false, ..data(None) };
        assert_eq!(check_pair(&begun, &Contents::default()), Ok(Found::Untied), "by a release without records");
        let one = Contents { log: mark(ID), ..Contents::default() };
        assert_eq!(super::check_pair(&one, None), Ok(Found::Nothing));
    }

    fn owner(ensemble: &str, server: u8) -> Owner {
        Owner { ensemble: ensemble.to_owned(), server }
    }

    #[test]
    fn owner_record_is_verified_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        owner("blue", 2).record(dir.path()).unwrap();
        owner("red", 3).record(dir.path()).unwrap();
        let record = std::fs::read(dir.path().join(FILE)).unwrap();
        assert_eq!(check_owner(&record, &owner("blue", 2)), Ok(()));
        let (status, wrong, remedy) = check_owner(&record, &owner("blue", 1)).unwrap_err();
        assert_eq!(status, Status::Foreign);
        assert_eq!(wrong, "holds the data of server 2 of ensemble blue, but this is server 1 of ensemble blue");
        assert!(remedy.contains("myid"), "{remedy}");
        assert!(check_owner(&record, &owner("red", 2)).unwrap_err().2.contains("ensemble.name"));
    }
}
