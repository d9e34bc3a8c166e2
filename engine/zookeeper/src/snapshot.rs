//! A snapshot as a stream of sessions, access control lists and nodes.
//!
//! ```text
//!   magic "ZKSN" · int 2 · long dbid                      header
//!   int count · (long id · int timeout)*                  sessions
//!   int count · (long number · vector of entries)*        lists
//!   (string path · node)* · string "/"                    nodes, parents first; the root's path is ""
//!   long adler · string "/"                               seal: checksum of all bytes before it
//!   long zxid · int version · long digest · seal          from 3.6 on, unless digest.enabled=false
//!   long last zxid · seal                                 from 3.9 on, unless serializeLastProcessedZxid.enabled=false
//!   anything · seal                                       in future versions
//! ```
//!
//! A snapshot is fuzzy: it is written while transactions are applied, and is consistent only after the log is replayed
//! over it. Source: `FileSnap`, `SnapStream`, `DataTree`.

use crate::digest::TreeDigest;
use crate::error::FileError;
use crate::input::Input;
use ringkeeper_core::acl::Acl;
use ringkeeper_core::jute::Reader;
pub use ringkeeper_core::tree::zookeeper_digest::StoredStat as Stat;
use simd_adler32::Adler32;
use std::io::BufRead;

pub(crate) const MAGIC: [u8; 4] = *b"ZKSN";
pub(crate) const VERSION: i32 = 2;
/// ACL number that stands for the open ACL.
pub(crate) const OPEN_ACL: i64 = -1;

const CHECKSUM_LEN: usize = 8;
/// The checksum, and the string "/" with its length.
const SEAL_LEN: usize = CHECKSUM_LEN + 4 + 1;
const DIGEST_PART_LEN: usize = 8 + 4 + 8 + SEAL_LEN;
const LAST_ZXID_PART_LEN: usize = 8 + SEAL_LEN;
/// Largest length of the part after the nodes; no version writes as much.
const MAX_TAIL_LEN: u64 = 1 << 20;
const UNKNOWN_TAIL: &str = "unrecognized data after the znodes and their checksum";

/// A node of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// Its path; the root's is "".
    pub path: String,
    /// `None` is null, which differs from empty data.
    pub data: Option<Vec<u8>>,
    /// Number of its ACL; -1 is the open ACL.
    pub acl: i64,
    pub stat: Stat,
}

/// An item of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Item {
    /// A session and its timeout in milliseconds.
    Session(i64, i32),
    /// An ACL, and the number by which znodes refer to it.
    Acl(i64, Vec<Acl>),
    Node(Node),
}

/// Fields that follow the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Tail {
    /// The newest transaction that was applied when the writing ended, and the digest after it.
    pub digest: Option<(i64, TreeDigest)>,
    /// The newest transaction that was applied when the writing ended.
    pub last_zxid: Option<i64>,
}

/// The section that is being read, with the number of items that are left in it.
enum Section {
    Sessions(i32),
    Acls(i32),
    Nodes,
    End(Tail),
}

/// Reads a snapshot item by item. Checksums are verified only after the last item.
pub struct SnapshotReader<R> {
    input: Input<R>,
    section: Section,
    /// True for a file, in which checksums follow the nodes; false for a leader's stream.
    has_tail: bool,
}

impl<R: BufRead> SnapshotReader<R> {
    /// Reads the header. `file` is the name in messages.
    pub fn open(file: &str, from: R) -> Result<SnapshotReader<R>, FileError> {
        let mut input = Input::new(from, file, 0);
        if input.array()? != MAGIC {
            let reason = "not a ZooKeeper snapshot: it does not begin with ZKSN".to_owned();
            return Err(FileError::Foreign { file: file.to_owned(), reason });
        }
        let version = input.int()?;
        if version != VERSION {
            return Err(FileError::Version { file: file.to_owned(), version, known: VERSION });
        }
        let _dbid = input.long()?;
        let sessions = read_count(&mut input)?;
        Ok(SnapshotReader { input, section: Section::Sessions(sessions), has_tail: true })
    }

    /// Reads a snapshot as a leader sends it to a learner: without the header and the tail. `source` is its name in
    /// messages.
    pub fn from_leader(source: &str, from: R) -> Result<SnapshotReader<R>, FileError> {
        let mut input = Input::new(from, source, 0);
        let sessions = read_count(&mut input)?;
        Ok(SnapshotReader { input, section: Section::Sessions(sessions), has_tail: false })
    }

    /// The next item; `None` when everything was read and the checksums agree. A leader's stream has none.
    pub fn next_item(&mut self) -> Result<Option<Item>, FileError> {
        loop {
            match &mut self.section {
                Section::Sessions(0) => self.section = Section::Acls(read_count(&mut self.input)?),
                Section::Sessions(left) => {
                    *left -= 1;
                    return Ok(Some(Item::Session(self.input.long()?, self.input.int()?)));
                }
                Section::Acls(0) => self.section = Section::Nodes,
                Section::Acls(left) => {
                    *left -= 1;
                    let number = self.input.long()?;
                    let acl = self.input.acl()?.ok_or_else(|| self.input.corrupt("null ACL"))?;
                    return Ok(Some(Item::Acl(number, acl)));
                }
                Section::Nodes => {
                    let path = self.input.string()?;
                    if path != "/" {
                        return self.read_node(path).map(|node| Some(Item::Node(node)));
                    }
                    self.section = Section::End(if self.has_tail { self.read_tail()? } else { Tail::default() });
                }
                Section::End(_) => return Ok(None),
            }
        }
    }

    /// Returns the fields that follow the nodes; empty until the nodes have been read.
    pub fn tail(&self) -> Tail {
        if let Section::End(tail) = self.section { tail } else { Tail::default() }
    }

    /// Returns the offset of the next item, in bytes of the decompressed file.
    pub fn offset(&self) -> u64 {
        self.input.offset()
    }

    fn read_node(&mut self, path: String) -> Result<Node, FileError> {
        let input = &mut self.input;
        let (data, acl) = (input.buffer()?, input.long()?);
        let stat = Stat {
            czxid: input.long()?,
            mzxid: input.long()?,
            ctime: input.long()?,
            mtime: input.long()?,
            version: input.int()?,
            cversion: input.int()?,
            aversion: input.int()?,
            owner: input.long()?,
            pzxid: input.long()?,
        };
        Ok(Node { path, data, acl, stat })
    }

    fn read_tail(&mut self) -> Result<Tail, FileError> {
        let (at, mut checksum) = (self.input.offset(), self.input.checksum());
        let seal: [u8; SEAL_LEN] = self.input.array()?;
        self.check_seal(at, &mut checksum, &seal)?;
        // The other parts are optional, depending on version and settings; the length shows which of them exist.
        let start = self.input.offset();
        let rest = self.input.read_up_to(MAX_TAIL_LEN)?;
        let (digest_len, last_zxid_len) = match rest.len() {
            0 => (0, 0),
            DIGEST_PART_LEN => (DIGEST_PART_LEN, 0),
            LAST_ZXID_PART_LEN => (0, LAST_ZXID_PART_LEN),
            // Newer versions may add parts, each with a seal of its own; ZooKeeper skips unknown parts, too.
            n if n >= DIGEST_PART_LEN + LAST_ZXID_PART_LEN => (DIGEST_PART_LEN, LAST_ZXID_PART_LEN),
            _ => return Err(self.input.corrupt_at(start, UNKNOWN_TAIL)),
        };
        let (digest_part, after_digest) = rest.split_at(digest_len);
        let (last_zxid_part, unknown_parts) = after_digest.split_at(last_zxid_len);
        let mut tail = Tail::default();
        let mut at = start;
        for part in [digest_part, last_zxid_part, unknown_parts].into_iter().filter(|part| !part.is_empty()) {
            let (content, seal) =
                part.split_last_chunk::<SEAL_LEN>().ok_or_else(|| self.input.corrupt_at(at, UNKNOWN_TAIL))?;
            checksum.write(content);
            self.check_seal(at + content.len() as u64, &mut checksum, seal)?;
            at += part.len() as u64;
        }
        // A part that the file lacks is empty, so reading it fails and leaves its field `None`.
        let mut digest = Reader::new(digest_part);
        if let (Ok(zxid), Ok(version), Ok(value)) = (digest.i64(), digest.i32(), digest.i64().map(i64::cast_unsigned)) {
            // Zeros were written before there was any transaction.
            tail.digest = (zxid > 0).then_some((zxid, TreeDigest { version, value }));
        }
        tail.last_zxid = Reader::new(last_zxid_part).i64().ok();
        Ok(tail)
    }

    /// Checks the seal at `at`. `checksum` is that of all bytes before the seal, and afterwards includes the seal.
    fn check_seal(&self, at: u64, checksum: &mut Adler32, seal: &[u8; SEAL_LEN]) -> Result<(), FileError> {
        let (computed, stored) =
            (u64::from(checksum.finish()), u64::from_be_bytes(*seal.first_chunk().expect("a seal has a checksum")));
        if stored != computed {
            let reason = format!("checksum mismatch: stored {stored:x}, computed {computed:x}");
            return Err(self.input.corrupt_at(at, reason));
        }
        if seal[CHECKSUM_LEN..] != *b"\0\0\0\x01/" {
            return Err(self.input.corrupt_at(at + CHECKSUM_LEN as u64, "missing end marker after the checksum"));
        }
        checksum.write(seal);
        Ok(())
    }
}

fn read_count<R: BufRead>(input: &mut Input<R>) -> Result<i32, FileError> {
    let at = input.offset();
    let count = input.int()?;
    if count < 0 { Err(input.corrupt_at(at, format!("invalid count {count}"))) } else { Ok(count) }
}
