//! A log file as a stream of transactions.
//!
//! ```text
//!   magic "ZKLG" · int 2 · long dbid                                            header
//!   (long adler of the payload · int length · payload · byte 0x42)*             transactions
//!   zeros, or the end of the file
//! ```
//!
//! A crash may leave the last transaction incomplete. That is normal, since it was never acknowledged, and ZooKeeper
//! continues with the next file. An incomplete transaction in the middle, or a checksum mismatch, is an error unless a
//! snapshot covers the lost transactions. A transaction may appear more than once. Source: `FileTxnLog`.

use crate::error::FileError;
use crate::input::Input;
use crate::txn::{Entry, read_entry};
use ringkeeper_core::jute::Reader;
use std::io::BufRead;

const MAGIC: [u8; 4] = *b"ZKLG";
const VERSION: i32 = 2;
/// Magic, version, and the id of a database, which ZooKeeper does not use.
const FILE_HEADER_LEN: usize = 4 + 4 + 8;
/// Bytes read at once while skipping the zeros at the end of a file.
const SCAN_BYTES: u64 = 1 << 20;
/// The byte that ends each transaction.
const TRAILER: u8 = 0x42;
const CHECKSUM_LEN: usize = 8;
/// Checksum and length.
const PREFIX_LEN: usize = CHECKSUM_LEN + 4;
/// In a payload, the zxid follows the session ID and the cxid.
const ZXID_OFFSET: usize = 8 + 4;
/// Bytes of a transaction's header.
const TXN_HEADER_LEN: usize = 8 + 4 + 8 + 8 + 4;
/// Largest number of payloads checked after a torn one. Only a crafted file has more that look like transactions. Any
/// after that count as corrupt.
const MAX_RESYNC_ATTEMPTS: usize = 100_000;

/// End of a log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogEnd {
    /// No incomplete transaction was found at the end. The file may be empty, or end in skipped corruption.
    Clean,
    /// In the middle of a transaction, as after a crash during a write.
    Torn {
        offset: u64,
        /// Description of the incomplete part.
        reason: String,
    },
}

/// Reads a log file. Takes memory for its largest transaction; after corruption, for the rest of the file.
pub struct LogReader<R> {
    input: Input<R>,
    /// Newest zxid that was read. Initially 0, or the one before the zxid in the file's name.
    last_zxid: i64,
    /// A snapshot has all transactions up to this zxid.
    snapshot_zxid: i64,
    /// Later files have all transactions after this zxid.
    end_zxid: i64,
    /// Descriptions of the corruption that was skipped.
    skipped_corruption: Vec<String>,
    end: Option<LogEnd>,
    /// Bytes of the transaction that was returned last.
    payload: Vec<u8>,
}

impl<R: BufRead> LogReader<R> {
    /// Reads the header. `file` is the name in messages.
    pub fn open(file: &str, from: R) -> Result<LogReader<R>, FileError> {
        let mut input = Input::new(from, file, 0);
        let header = input.read_up_to(FILE_HEADER_LEN as u64)?;
        if !header.starts_with(&MAGIC[..header.len().min(MAGIC.len())]) {
            let reason = "not a ZooKeeper transaction log: it does not begin with ZKLG".to_owned();
            return Err(FileError::Foreign { file: file.to_owned(), reason });
        }
        // The header is short if the server crashed just after it had created the file.
        let end = match header.len() {
            0 => Some(LogEnd::Clean),
            FILE_HEADER_LEN => None,
            len => Some(LogEnd::Torn { offset: 0, reason: format!("truncated file header ({len} bytes)") }),
        };
        if let Some(version) = header[MAGIC.len().min(header.len())..].first_chunk().map(|n| i32::from_be_bytes(*n))
            && version != VERSION
        {
            return Err(FileError::Version { file: file.to_owned(), version, known: VERSION });
        }
        Ok(LogReader {
            input,
            last_zxid: 0,
            snapshot_zxid: 0,
            end_zxid: i64::MAX,
            skipped_corruption: Vec::new(),
            end,
            payload: Vec::new(),
        })
    }

    /// Makes the reader skip corruption that affects only transactions through `snapshot_zxid`, which a snapshot has.
    /// `first_zxid` is the zxid in the file's name, and `next_log_zxid` that in the next file's.
    pub fn tolerating_covered_corruption(
        self,
        first_zxid: i64,
        next_log_zxid: Option<i64>,
        snapshot_zxid: i64,
    ) -> LogReader<R> {
        let end_zxid = next_log_zxid.map_or(i64::MAX, |zxid| zxid - 1);
        LogReader { last_zxid: first_zxid - 1, snapshot_zxid, end_zxid, ..self }
    }

    /// The next transaction; `None` at the end, see [`LogReader::end`].
    pub fn next_entry(&mut self) -> Result<Option<Entry>, FileError> {
        while self.end.is_none() {
            let offset = self.input.offset();
            let prefix = self.input.read_up_to(PREFIX_LEN as u64)?;
            let Some((adler, len)) = parse_prefix(&prefix) else {
                self.handle_incomplete(offset, prefix, None)?;
                continue;
            };
            let mut payload = self.input.read_up_to(len as u64 + 1)?;
            if payload.len() != len + 1 || payload[len] != TRAILER {
                self.handle_incomplete(offset, [prefix, payload].concat(), Some(len))?;
                continue;
            }
            let computed = i64::from(simd_adler32::adler32(&&payload[..len]));
            if adler != computed {
                let reason = format!("transaction checksum mismatch: stored {adler:x}, computed {computed:x}");
                self.handle_bad_checksum(offset, [prefix, payload].concat(), reason)?;
                continue;
            }
            match read_entry(self.input.file(), offset + PREFIX_LEN as u64, &payload[..len]) {
                Ok(entry) => {
                    self.last_zxid = self.last_zxid.max(entry.header.zxid);
                    payload.truncate(len);
                    self.payload = payload;
                    return Ok(Some(Entry { offset, ..entry }));
                }
                // A transaction that cannot be decoded is skipped if the snapshot includes it.
                Err(error) => match zxid_of(&payload).filter(|zxid| *zxid <= self.snapshot_zxid) {
                    Some(zxid) => {
                        self.last_zxid = self.last_zxid.max(zxid);
                        self.skipped_corruption.push(error.to_string());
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

    /// Describes the corruption that was skipped, because a snapshot has the lost transactions.
    pub fn skipped_corruption(&self) -> &[String] {
        &self.skipped_corruption
    }

    /// Handles an incomplete transaction at `offset`, of which `consumed` was read. It is the end of the log, unless a
    /// complete transaction follows. `len` is the length that it states, if that can be parsed.
    fn handle_incomplete(&mut self, offset: u64, mut consumed: Vec<u8>, len: Option<usize>) -> Result<(), FileError> {
        let reason = match (consumed.len(), len) {
            (0, _) => None,
            (_, None) if consumed.iter().all(|byte| *byte == 0) => None,
            (_, None) => Some("incomplete transaction header".to_owned()),
            (read_len, Some(len)) => {
                Some(format!("incomplete transaction of {len} bytes ({read_len} bytes were read)"))
            }
        };
        // A crash leaves the zeros of the preallocated file, or nothing, where the trailer and the next transaction were
        // to go.
        let is_overwritten = |bytes: &[u8]| {
            let end = len.and_then(|len| bytes.get(PREFIX_LEN + len..)?.first_chunk::<2>());
            end.is_some_and(|end| !end.contains(&0))
        };
        let Some(next) = self.find_next_intact(offset, &mut consumed)? else {
            if is_overwritten(&consumed) && self.end_zxid > self.snapshot_zxid {
                return Err(self.input.corrupt_at(offset, "the end of the log is overwritten".to_owned()));
            }
            self.end = Some(reason.map_or(LogEnd::Clean, |reason| LogEnd::Torn { offset, reason }));
            return Ok(());
        };
        let reason = reason.unwrap_or_else(|| "zeros".to_owned());
        let reason = format!("{reason}, but transaction 0x{:x} follows at offset {}", next.zxid, next.offset);
        self.resume_at(offset, reason, next)
    }

    /// Handles a complete transaction at `offset` that fails its checksum; `consumed` is all of it.
    fn handle_bad_checksum(&mut self, offset: u64, mut consumed: Vec<u8>, reason: String) -> Result<(), FileError> {
        match self.find_next_intact(offset, &mut consumed)? {
            Some(next) => self.resume_at(offset, reason, next),
            None if self.end_zxid <= self.snapshot_zxid || self.snapshot_covers(&consumed) => {
                self.skipped_corruption.push(format!("{} at offset {offset}: {reason}", self.input.file()));
                self.end = Some(LogEnd::Clean);
                Ok(())
            }
            None => Err(self.input.corrupt_at(offset, reason)),
        }
    }

    /// Returns true if each transaction in `rest`, the corrupt end of the file, can be identified as one that the
    /// snapshot has. Counting them would not do: zxids jump at a new epoch, and after a snapshot from the leader.
    fn snapshot_covers(&self, rest: &[u8]) -> bool {
        let mut rest = without_padding(rest);
        let mut last = self.last_zxid;
        while rest.len() > PREFIX_LEN {
            let Some((adler, len)) = parse_prefix(rest) else { return false };
            let Some((payload, [trailer, after @ ..])) = rest[PREFIX_LEN..].split_at_checked(len) else {
                // A torn transaction was never acknowledged. Unlike garbage, it begins with a checksum of 32 bits,
                // and unlike complete ones behind a corrupt length, it lacks its trailer.
                return u32::try_from(adler).is_ok() && rest.last() != Some(&TRAILER);
            };
            match identify(payload, adler, last.saturating_add(1)) {
                Some(zxid) if *trailer == TRAILER && last < zxid && zxid <= self.snapshot_zxid => last = zxid,
                _ => return false,
            }
            rest = after;
        }
        true
    }

    /// Continues with the next complete transaction, if a snapshot has all the lost ones before it.
    fn resume_at(&mut self, offset: u64, reason: String, next: IntactTxn) -> Result<(), FileError> {
        if next.zxid - 1 > self.snapshot_zxid {
            return Err(self.input.corrupt_at(offset, reason));
        }
        self.skipped_corruption.push(format!("{} at offset {offset}: {reason}", self.input.file()));
        self.input.put_back(next.bytes);
        Ok(())
    }

    /// Returns the first complete transaction after `offset` that is newer than the last one. `bytes` were read from
    /// `offset` on. If there is none, and they are not all zeros, they are extended to the end of the file.
    fn find_next_intact(&mut self, offset: u64, bytes: &mut Vec<u8>) -> Result<Option<IntactTxn>, FileError> {
        let mut start = offset;
        // Usually only zeros follow, which are dropped. The last few stay, since a checksum begins with zeros.
        while without_padding(bytes).is_empty() {
            let chunk = self.input.read_up_to(SCAN_BYTES)?;
            if chunk.is_empty() {
                return Ok(None);
            }
            let kept = bytes.len().min(CHECKSUM_LEN);
            start += (bytes.len() - kept) as u64;
            bytes.truncate(kept);
            bytes.extend(chunk);
        }
        bytes.extend(self.input.read_up_to(u64::MAX)?);
        let mut attempts = 0;
        // A transaction ends with its trailer, so none begins in the padding.
        for index in 0..without_padding(bytes).len().saturating_sub(PREFIX_LEN + TXN_HEADER_LEN) {
            let Some(zxid) = transaction_at(&bytes[index..], &mut attempts) else { continue };
            let is_after_offset = index > 0 || start > offset;
            if zxid > self.last_zxid && is_after_offset {
                return Ok(Some(IntactTxn { offset: start + index as u64, zxid, bytes: bytes.split_off(index) }));
            }
        }
        Ok(None)
    }
}

/// The first intact transaction after corrupt bytes.
struct IntactTxn {
    offset: u64,
    zxid: i64,
    /// Bytes read from `offset` on.
    bytes: Vec<u8>,
}

/// Removes the zeros at the end. ZooKeeper preallocates 64 MiB, and a takeover reads them while clients wait, so they
/// are compared in blocks.
fn without_padding(mut bytes: &[u8]) -> &[u8] {
    while let Some(rest) = bytes.strip_suffix(&[0; 4096]) {
        bytes = rest;
    }
    &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |index| index + 1)]
}

/// Parses the checksum and length of a payload; `None` if they are truncated, or the length is not positive.
fn parse_prefix(prefix: &[u8]) -> Option<(i64, usize)> {
    let mut from = Reader::new(prefix);
    Some((from.i64().ok()?, usize::try_from(from.i32().ok()?).ok().filter(|len| *len > 0)?))
}

/// Returns the zxid of the transaction that `bytes` begin with, if it is intact. Counts the checksums in `attempts`.
fn transaction_at(bytes: &[u8], attempts: &mut usize) -> Option<i64> {
    let mut from = Reader::new(bytes);
    let (adler, payload) = (u32::try_from(from.i64().ok()?).ok()?, from.buffer().ok()??);
    if payload.len() < TXN_HEADER_LEN || from.byte() != Ok(TRAILER) || *attempts == MAX_RESYNC_ATTEMPTS {
        return None;
    }
    *attempts += 1;
    (simd_adler32::adler32(&payload) == adler).then(|| zxid_of(payload))?
}

/// Returns the zxid of a corrupt payload: `expected` if that repairs its checksum, and otherwise the one that it states.
fn identify(payload: &[u8], adler: i64, expected: i64) -> Option<i64> {
    let mut repaired = payload.to_vec();
    *repaired.get_mut(ZXID_OFFSET..)?.first_chunk_mut()? = expected.to_be_bytes();
    if i64::from(simd_adler32::adler32(&&repaired[..])) == adler { Some(expected) } else { zxid_of(payload) }
}

fn zxid_of(payload: &[u8]) -> Option<i64> {
    Reader::new(payload.get(ZXID_OFFSET..)?).i64().ok()
}
