//! A log file as a stream of transactions.
//!
//! ```text
//!   magic "ZKLG" · int 2 · long dbid                                            header
//!   (long adler of the payload · int length · payload · byte 0x42)*             transactions
//!   zeros, or the end of the file
//! ```
//!
//! A crash may leave the last transaction incomplete, which is normal: it was never acknowledged. ZooKeeper then goes
//! on with the next file. An incomplete transaction in the middle, or one that fails its checksum, is damage, unless a
//! snapshot has the transactions lost there. A transaction may be in a log more than once. Source: `FileTxnLog`.

use crate::data_tree::{DataTree, TreeDigest};
use crate::input::{Input, decompressed};
use crate::load::{DigestCheck, Files, Loaded, Report, open};
use crate::snapshot::FileError;
use ringkeeper_core::acl::Acl;
use ringkeeper_core::jute::Reader;
use std::io::BufRead;

const MAGIC: [u8; 4] = *b"ZKLG";
const VERSION: i32 = 2;
/// Magic, version, and the id of a database, which ZooKeeper does not use.
const FILE_HEADER: usize = 4 + 4 + 8;
const TRAILER: u8 = 0x42;
/// Checksum and length.
const PREFIX: usize = 8 + 4;
/// Bytes of a transaction's header.
const HEADER: usize = 8 + 4 + 8 + 8 + 4;
/// Largest number of payloads checked after a torn one. Only a crafted file has more that look like transactions.
const TRIES: usize = 100_000;

/// A transaction of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Offset in the file.
    pub offset: u64,
    /// Session, request, zxid, time and type.
    pub header: TxnHeader,
    pub txn: Txn,
    /// The digest of the tree after it, if it was written.
    pub digest: Option<TreeDigest>,
}

/// End of a log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogEnd {
    /// After a whole transaction.
    Clean,
    /// In the middle of a transaction, as after a crash during a write.
    Torn {
        offset: u64,
        /// Description of the incomplete part.
        what: String,
    },
}

/// Reads a log file. Takes memory for its largest transaction; after damage, for the rest of the file.
pub struct LogReader<R> {
    input: Input<R>,
    last: i64,
    /// A snapshot has all transactions up to this zxid.
    covered: i64,
    harmless: Vec<String>,
    end: Option<LogEnd>,
    payload: Vec<u8>,
}

impl<R: BufRead> LogReader<R> {
    /// Reads the header. `file` is the name in messages.
    pub fn open(file: &str, from: R) -> Result<LogReader<R>, FileError> {
        let mut input = Input::new(from, file, 0);
        let header = input.up_to(FILE_HEADER as u64)?;
        if !header.starts_with(&MAGIC[..header.len().min(MAGIC.len())]) {
            let what = "not a ZooKeeper transaction log: it does not begin with ZKLG".to_owned();
            return Err(FileError::Foreign { file: file.to_owned(), what });
        }
        // The header is short if the server crashed just after it had created the file.
        let end = match header.len() {
            0 => Some(LogEnd::Clean),
            FILE_HEADER => None,
            len => Some(LogEnd::Torn { offset: 0, what: format!("truncated file header ({len} bytes)") }),
        };
        if let Some(version) = header[MAGIC.len().min(header.len())..].first_chunk().map(|n| i32::from_be_bytes(*n))
            && version != VERSION
        {
            return Err(FileError::Version { file: file.to_owned(), version, known: VERSION });
        }
        Ok(LogReader { input, last: 0, covered: 0, harmless: Vec::new(), end, payload: Vec::new() })
    }

    /// Passes over damage that lost no transaction newer than `covered`: a snapshot has the older ones. `first` is the
    /// transaction that the file begins with, according to its name.
    pub fn behind_snapshot(self, first: i64, covered: i64) -> LogReader<R> {
        LogReader { last: first - 1, covered, ..self }
    }

    /// The next transaction; `None` at the end, see [`LogReader::end`].
    pub fn next_entry(&mut self) -> Result<Option<Entry>, FileError> {
        while self.end.is_none() {
            let offset = self.input.at();
            let prefix = self.input.up_to(PREFIX as u64)?;
            let Some((adler, len)) = stated(&prefix) else {
                self.broken(offset, prefix, 0)?;
                continue;
            };
            let mut payload = self.input.up_to(len as u64 + 1)?;
            if payload.len() != len + 1 || payload[len] != TRAILER {
                self.broken(offset, [prefix, payload].concat(), len)?;
                continue;
            }
            let found = i64::from(simd_adler32::adler32(&&payload[..len]));
            if adler != found {
                let what = format!("transaction checksum mismatch: stored {adler:x}, computed {found:x}");
                self.damaged(offset, [prefix, payload].concat(), what)?;
                continue;
            }
            match read(self.input.file(), offset + PREFIX as u64, &payload[..len]) {
                Ok(entry) => {
                    self.last = self.last.max(entry.header.zxid);
                    payload.truncate(len);
                    self.payload = payload;
                    return Ok(Some(Entry { offset, ..entry }));
                }
                Err(error) => match zxid_of(&payload).filter(|zxid| *zxid <= self.covered) {
                    Some(zxid) => {
                        self.last = self.last.max(zxid);
                        self.harmless.push(error.to_string());
                    }
                    None => return Err(error),
                },
            }
        }
        Ok(None)
    }

    /// Returns the bytes of the last transaction that was returned.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// Returns the kind of end, once the end was reached.
    pub fn end(&self) -> Option<&LogEnd> {
        self.end.as_ref()
    }

    /// Returns the damage that was passed over, since a snapshot has the lost transactions.
    pub fn harmless(&self) -> &[String] {
        &self.harmless
    }

    /// Handles an incomplete transaction at `offset`, of which `taken` was read. It is the end of the log, unless a
    /// whole transaction follows.
    fn broken(&mut self, offset: u64, taken: Vec<u8>, len: usize) -> Result<(), FileError> {
        let what = match (taken.len(), len) {
            (0, _) => None,
            (_, 0) if taken.iter().all(|byte| *byte == 0) => None,
            (_, 0) => Some("incomplete transaction header".to_owned()),
            (there, _) => Some(format!("incomplete transaction of {len} bytes ({there} bytes were read)")),
        };
        let Some(next) = self.found_behind(offset, taken)? else {
            self.end = Some(what.map_or(LogEnd::Clean, |what| LogEnd::Torn { offset, what }));
            return Ok(());
        };
        let what = what.unwrap_or_else(|| "zeros".to_owned());
        let what = format!("{what}, but transaction 0x{:x} follows at offset {}", next.zxid, next.at);
        self.go_on(offset, what, next)
    }

    /// Handles a whole transaction at `offset` that fails its checksum; `taken` is all of it.
    fn damaged(&mut self, offset: u64, taken: Vec<u8>, what: String) -> Result<(), FileError> {
        match self.found_behind(offset, taken)? {
            Some(next) => self.go_on(offset, what, next),
            // The damaged transaction was the last one of the file, and the snapshot has it.
            None if self.last < self.covered => {
                self.harmless.push(format!("{} at offset {offset}: {what}", self.input.file()));
                self.end = Some(LogEnd::Clean);
                Ok(())
            }
            None => Err(self.input.damaged_at(offset, what)),
        }
    }

    /// Continues with the next whole transaction, if a snapshot has all the lost ones before it.
    fn go_on(&mut self, offset: u64, what: String, next: Found) -> Result<(), FileError> {
        if next.zxid - 1 > self.covered {
            return Err(self.input.damaged_at(offset, what));
        }
        self.harmless.push(format!("{} at offset {offset}: {what}", self.input.file()));
        self.input.unread(next.bytes);
        Ok(())
    }

    /// Returns the first whole transaction after `offset` that is newer than the last one. `bytes` were read from `offset` on.
    fn found_behind(&mut self, offset: u64, mut bytes: Vec<u8>) -> Result<Option<Found>, FileError> {
        let mut start = offset;
        // Usually only zeros follow, which are dropped. The last 8 stay, since a checksum begins with zeros.
        while bytes.iter().all(|byte| *byte == 0) {
            let next = self.input.up_to(1 << 20)?;
            if next.is_empty() {
                return Ok(None);
            }
            let kept = bytes.len().min(8);
            start += (bytes.len() - kept) as u64;
            bytes.truncate(kept);
            bytes.extend(next);
        }
        bytes.extend(self.input.up_to(u64::MAX)?);
        let mut tries = 0;
        for at in 0..bytes.len().saturating_sub(PREFIX + HEADER) {
            let Some(zxid) = transaction_at(&bytes[at..], &mut tries) else { continue };
            if zxid > self.last && (at > 0 || start > offset) {
                return Ok(Some(Found { at: start + at as u64, zxid, bytes: bytes.split_off(at) }));
            }
        }
        Ok(None)
    }
}

/// A whole transaction behind damage.
struct Found {
    at: u64,
    zxid: i64,
    /// Bytes read from `at` on.
    bytes: Vec<u8>,
}

/// Checksum and length of a payload, if there is one.
fn stated(prefix: &[u8]) -> Option<(i64, usize)> {
    let mut from = Reader::new(prefix);
    Some((from.i64().ok()?, usize::try_from(from.i32().ok()?).ok().filter(|len| *len > 0)?))
}

/// Returns the zxid of the transaction that `bytes` begin with, if it is whole.
fn transaction_at(bytes: &[u8], tries: &mut usize) -> Option<i64> {
    let mut from = Reader::new(bytes);
    let (adler, payload) = (u32::try_from(from.i64().ok()?).ok()?, from.buffer().ok()??);
    if payload.len() < HEADER || from.byte() != Ok(TRAILER) || *tries == TRIES {
        return None;
    }
    *tries += 1;
    (simd_adler32::adler32(&payload) == adler).then(|| zxid_of(payload))?
}

/// Returns the zxid, which follows the session and the client's number of the request.
fn zxid_of(payload: &[u8]) -> Option<i64> {
    Reader::new(payload.get(12..)?).i64().ok()
}

/// Replays the logs over a snapshot: every transaction after it, in order, and none missing.
///
/// ZooKeeper applies all that it finds. Here a missing transaction is an error: within an epoch zxids have no gaps,
/// since refused requests have one, too. Source: `FileTxnSnapLog.fastForwardFromEdits`.
pub(crate) struct Replay {
    tree: DataTree,
    report: Report,
    /// Zxid of the snapshot; `seen` is the newest transaction of which it has a trace.
    base: i64,
    seen: i64,
    through: i64,
    /// Newest transaction in the logs that were read, also if the snapshot has it.
    log_end: Option<i64>,
    /// ZooKeeper's digest after the last transaction that was not refused, if the log has one.
    digest: Option<TreeDigest>,
}

impl Replay {
    /// Begins with a snapshot that has traces of transactions through `seen`, or with an empty tree and no name. Ends with the
    /// transaction `through`, if there is one.
    pub(crate) fn new(tree: DataTree, snapshot: &str, seen: i64, passed_over: Vec<String>, through: i64) -> Replay {
        let report = Report { snapshot: snapshot.to_owned(), passed_over, ..Report::default() };
        let base = tree.last_zxid();
        Replay { tree, report, base, seen, through, log_end: None, digest: None }
    }

    /// Reports these transactions as missing if the replay does not meet them. The logs alone do not show that the end of
    /// an epoch is missing.
    pub(crate) fn expecting<'a>(mut self, named: impl Iterator<Item = (i64, &'a String)>) -> Replay {
        let replayed = named.filter(|(zxid, _)| self.base < *zxid && *zxid <= self.through);
        self.report.missing = replayed.map(|(zxid, name)| (zxid, name.clone())).collect();
        self
    }

    /// Reads the logs. `of_snapshot` is the digest in the snapshot, with its zxid.
    pub(crate) fn run(
        mut self,
        files: &impl Files,
        logs: &[(i64, &str)],
        progress: &mut dyn FnMut(),
        of_snapshot: Option<(i64, TreeDigest)>,
    ) -> Result<Loaded, FileError> {
        // The last file that begins before the wanted transactions may contain some of them.
        let first = logs.partition_point(|(zxid, _)| *zxid <= self.base).saturating_sub(1);
        for (zxid, name) in &logs[first..] {
            if self.tree.last_zxid() >= self.through {
                break;
            }
            self.read(files, name, *zxid, progress).map_err(|error| self.explained(error))?;
        }
        Ok(self.end(of_snapshot))
    }

    /// Replays one log, which begins with the transaction `first` according to its name.
    fn read(
        &mut self,
        files: &impl Files,
        name: &str,
        first: i64,
        progress: &mut dyn FnMut(),
    ) -> Result<(), FileError> {
        let mut reader = LogReader::open(name, decompressed("", open(files, name)?))?.behind_snapshot(first, self.base);
        self.report.logs += 1;
        self.log_end = self.log_end.max(Some(first - 1));
        // Stops at `through`: damage after it does not matter.
        while self.tree.last_zxid() < self.through
            && let Some(entry) = reader.next_entry()?
        {
            let (zxid, last) = (entry.header.zxid, self.tree.last_zxid());
            self.log_end = self.log_end.max(Some(zxid));
            if self.report.transactions == 0 && zxid <= self.base {
                continue;
            }
            if zxid > self.through {
                break;
            }
            if zxid <= last {
                self.report.repeated += 1;
            } else if !follows(last, zxid) {
                let what = match last {
                    0 => format!(
                        "the logs begin with transaction 0x{zxid:x}, and there is no snapshot of the earlier state"
                    ),
                    _ => format!(
                        "transaction 0x{zxid:x} follows 0x{last:x}: the transactions in between are missing or out of \
                         order"
                    ),
                };
                return Err(FileError::Damaged { file: name.to_owned(), offset: entry.offset, what });
            }
            self.tree.apply(&entry.header, &entry.txn);
            if let Some(path) = self.tree.take_missing().filter(|_| self.report.snapshot.is_empty() && zxid > last) {
                let what = format!(
                    "transaction 0x{zxid:x} refers to {path}, which does not exist: a snapshot of the earlier \
                     state is missing"
                );
                return Err(FileError::Damaged { file: name.to_owned(), offset: entry.offset, what });
            }
            if !entry.txn.is_refused() {
                self.digest = entry.digest;
            }
            self.report.transactions += 1;
            self.report.missing.remove(&zxid);
            self.report.last_change = Some(entry.header.time);
            progress();
        }
        if let Some(LogEnd::Torn { offset, what }) = reader.end() {
            self.report.torn.push(format!("{name} at offset {offset}: {what}"));
        }
        self.report.harmless.extend_from_slice(reader.harmless());
        Ok(())
    }

    /// Adds to an error the last transaction that can be loaded, and the reasons why newer snapshots are of no use.
    fn explained(&self, error: FileError) -> FileError {
        let FileError::Damaged { file, offset, mut what } = error else { return error };
        if let last @ 1.. = self.tree.last_zxid() {
            what += &format!("; the data is complete through 0x{last:x}");
        }
        if !self.report.passed_over.is_empty() {
            what += &format!("; newer snapshots are unusable: {}", self.report.passed_over.join("; "));
        }
        FileError::Damaged { file, offset, what }
    }

    fn end(self, of_snapshot: Option<(i64, TreeDigest)>) -> Loaded {
        let Replay { tree, mut report, base, seen, through, log_end, digest } = self;
        if report.transactions == 0 {
            report.last_change = tree.newest_mtime();
            report.snapshot_only = base < through && log_end < Some(tree.newest_trace().min(base));
        }
        let of_snapshot = of_snapshot.filter(|(zxid, _)| *zxid == base && report.transactions == 0);
        let stated = digest.or(of_snapshot.map(|(_, digest)| digest)).filter(|digest| digest.is_known());
        report.digest = stated.map_or(DigestCheck::Absent, |stated| {
            let found = tree.digest();
            if found == stated { DigestCheck::Agrees(found) } else { DigestCheck::Differs { stated, found } }
        });
        report.beyond_the_log = Some(seen).filter(|seen| *seen > tree.last_zxid());
        Loaded { tree, report }
    }
}

/// Returns true if no transaction is missing between `last` and `zxid`. The last zxid of an epoch is not known, so the
/// first one of any later epoch may follow.
pub fn follows(last: i64, zxid: i64) -> bool {
    zxid == last + 1 || (zxid >> 32 > last >> 32 && zxid & 0xFFFF_FFFF == 1)
}

// Transactions as ZooKeeper's log has them.
//
// Source: `SerializeUtils.deserializeTxn`, `DataTree.processTxn`.

/// High byte of the owner marker of TTL nodes; the rest is the TTL.
const TTL: i64 = 0xFF << 56;
const TTL_MAX: i64 = (1 << 40) - 1;
/// Owner marker of containers.
const CONTAINER: i64 = i64::MIN;
/// Length of the digest after a transaction: version and value.
const DIGEST_LEN: usize = 4 + 8;

/// Header of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnHeader {
    pub session: i64,
    /// Number that the client gave to the request.
    pub cxid: i32,
    pub zxid: i64,
    /// Milliseconds since 1970.
    pub time: i64,
    /// ZooKeeper's opcode.
    pub kind: i32,
}

/// A transaction. Versions are the new ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Txn {
    // `owner` is the stored marker. A `parent_cversion` of -1 stands for one more than the parent has.
    Create { path: String, data: Option<Vec<u8>>, acl: Option<Vec<Acl>>, owner: i64, parent_cversion: i32 },
    // Also of containers and TTL nodes, by the server.
    Delete { path: String },
    // Also a reconfiguration.
    SetData { path: String, data: Option<Vec<u8>>, version: i32 },
    SetAcl { path: String, acl: Option<Vec<Acl>>, aversion: i32 },
    // A check within a multi, which leaves no trace.
    Check { path: String, version: i32 },
    CreateSession { timeout_ms: i32 },
    // The ephemeral nodes that went with it; older versions do not write them.
    CloseSession { paths: Option<Vec<String>> },
    // A request that was refused, with the code; it has a zxid all the same.
    Error(i32),
    // All with one zxid; a refused multi consists of errors.
    Multi(Vec<Txn>),
}

impl Txn {
    /// Returns true if the request was refused: the transaction changes nothing.
    pub fn is_refused(&self) -> bool {
        match self {
            Txn::Error(_) => true,
            Txn::Multi(steps) => steps.iter().any(|step| matches!(step, Txn::Error(_))),
            _ => false,
        }
    }
}

impl Entry {
    /// Reads a transaction as ZooKeeper's servers send and log it. `source` is its name in messages.
    pub fn read(source: &str, payload: &[u8]) -> Result<Entry, FileError> {
        read(source, 0, payload)
    }
}

/// Reads a whole payload: header, transaction, digest if there is one.
fn read(file: &str, at: u64, payload: &[u8]) -> Result<Entry, FileError> {
    let mut input = Input::new(payload, file, at);
    let header = TxnHeader {
        session: input.long()?,
        cxid: input.int()?,
        zxid: input.long()?,
        time: input.long()?,
        kind: input.int()?,
    };
    let txn = record(&mut input, header.kind, header.session)?;
    let rest = input.rest().len();
    let digest = match rest {
        0 => None,
        DIGEST_LEN => Some(TreeDigest { version: input.int()?, value: input.long()? as u64 }),
        _ => return Err(input.damaged(format!("{rest} unexpected bytes after a transaction of type {}", header.kind))),
    };
    Ok(Entry { offset: at, header, txn, digest })
}

/// Reads the end of a session. There may be no body at all, and a body may look like a digest; but a digest begins with
/// its version, and no list of two paths is so short.
fn close_session(input: &mut Input<&[u8]>) -> Result<Txn, FileError> {
    let body = input.rest();
    let is_digest = body.len() == DIGEST_LEN && body[..4] == [0, 0, 0, 2];
    Ok(Txn::CloseSession { paths: if body.is_empty() || is_digest { None } else { input.vector(Input::string)? } })
}

fn record(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Result<Txn, FileError> {
    Ok(match kind {
        1 | 15 | 19 | 21 => create(input, kind, session)?,
        2 | 20 => Txn::Delete { path: input.string()? },
        5 | 16 => Txn::SetData { path: input.string()?, data: input.buffer()?, version: input.int()? },
        7 => Txn::SetAcl { path: input.string()?, acl: input.acl()?, aversion: input.int()? },
        13 => Txn::Check { path: input.string()?, version: input.int()? },
        14 => Txn::Multi(steps(input, session)?),
        -1 => Txn::Error(input.int()?),
        -10 => Txn::CreateSession { timeout_ms: input.int()? },
        -11 => close_session(input)?,
        _ => {
            return Err(
                input.damaged(format!("unknown transaction type {kind}, possibly from a newer ZooKeeper version"))
            );
        }
    })
}

/// Reads the create of a container (19), a TTL node (21) or any other node.
/// In 3.3 it lacks the parent's count: the body ends before that field.
fn create(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Result<Txn, FileError> {
    let (path, data, acl) = (input.string()?, input.buffer()?, input.acl()?);
    let (owner, parent_cversion) = match kind {
        19 => (CONTAINER, input.int()?),
        21 => match (input.int()?, input.long()?) {
            (parent_cversion, ttl @ 1..=TTL_MAX) => (TTL | ttl, parent_cversion),
            (_, ttl) => return Err(input.damaged(format!("invalid TTL of {ttl} ms"))),
        },
        _ => {
            let owner = if input.bool()? { session } else { 0 };
            let is_old = kind == 1 && input.rest().is_empty();
            (owner, if is_old { -1 } else { input.int()? })
        }
    };
    Ok(Txn::Create { path, data, acl, owner, parent_cversion })
}

fn steps(input: &mut Input<&[u8]>, session: i64) -> Result<Vec<Txn>, FileError> {
    let steps = input.vector(|input| {
        let (kind, at) = (input.int()?, input.at());
        let bytes = input.buffer()?.unwrap_or_default();
        if matches!(kind, 14 | -10 | -11 | 7 | 16) {
            return Err(input.damaged_at(at, format!("transaction type {kind} is not allowed within a multi")));
        }
        // Its own length stands before it.
        record(&mut Input::new(&bytes[..], input.file(), at + 4), kind, session)
    })?;
    Ok(steps.unwrap_or_default())
}
