//! Restores a server's directories to an earlier state.

use super::{BackupDir, Chain, Contents};
use crate::describe;
use crate::directories::create;
use crate::source::read_snapshot;
use anyhow::Context as _;
use ringkeeper_core::frame::{Frame, FrameBuf, MAX_LEN};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::{Applied, Tree};
use ringkeeper_txnlog::snapshot::snapshot_name;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// State to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Newest,
    /// State after exactly this transaction.
    Zxid(Zxid),
    /// State at this time: without the first transaction that is later, and all that follow it.
    Time(WallMs),
}

/// The wanted time is after the last transaction that the backup has before it, so later ones may be missing.
#[derive(Debug, thiserror::Error)]
#[error(
    "the backup ends with transaction {last} at {at}, so writes between then and the requested time may be missing: \
     run `ringkeeper backup` again after a later write, or restore that state with --to-zxid {last}"
)]
pub struct BackupTooShort {
    last: Zxid,
    at: String,
}

/// Last transaction before a given time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct TxnBeforeTime {
    zxid: Zxid,
    /// Number of transactions before it with a later time, and after it with an earlier one.
    contradicting: u64,
}

/// Finds a time in the history; `None` if it is before the whole history.
fn find(
    from: &BackupDir,
    chains: &[Chain],
    wanted: WallMs,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Option<TxnBeforeTime>> {
    // A snapshot has a time, too. It counts if the backup lacks the snapshot's last transaction.
    let mut states: Vec<(Zxid, WallMs)> =
        chains.iter().filter_map(|chain| chain.base).map(|base| (base.zxid, base.wall)).collect();
    let mut pieces: Vec<Head> = chains.iter().flat_map(|chain| chain.pieces.iter().copied()).collect();
    pieces.sort_unstable_by_key(|piece| (piece.prev, piece.last));
    let mut last = Zxid::ZERO;
    for piece in pieces {
        if piece.last <= last {
            continue;
        }
        read(&from.path.join(piece.name()), |frame| {
            progress();
            if frame.zxid() > last {
                last = frame.zxid();
                states.push((last, frame.wall()));
            }
            Ok(true)
        })?;
    }
    states.sort_unstable();
    states.dedup_by_key(|(zxid, _)| *zxid);
    Ok(divide(&states, wanted))
}

/// Finds the transaction that divides the history at a time with the fewest contradicting times. So a leader whose clock was
/// wrong for a while is outvoted by the other transactions.
fn divide(states: &[(Zxid, WallMs)], wanted: WallMs) -> Option<TxnBeforeTime> {
    let mut contradicting = states.iter().filter(|(_, wall)| *wall <= wanted).count() as u64;
    let mut best = (contradicting, None);
    for (zxid, wall) in states {
        if *wall <= wanted {
            contradicting -= 1;
        } else {
            contradicting += 1;
        }
        if contradicting <= best.0 {
            best = (contradicting, Some(*zxid));
        }
    }
    best.1.map(|zxid| TxnBeforeTime { zxid, contradicting: best.0 })
}

pub struct Restored {
    /// Files of the backup that cannot be read, with the errors.
    pub damaged: Vec<String>,
    /// Number of transactions whose times contradict that this is the state at the wanted time.
    pub contradicting: u64,
    /// Snapshot that the transactions follow.
    pub base: Option<Zxid>,
    pub tree: Tree,
    /// Time of the last transaction.
    pub wall: Option<WallMs>,
    /// Number of transactions after the snapshot.
    pub transactions: u64,
}

/// Rebuilds a state. Calls `progress` at irregular steps.
/// Errors: the backup does not have that state, or is damaged, or the file system fails.
pub fn rebuild(from: &BackupDir, target: Target, progress: &mut dyn FnMut()) -> anyhow::Result<Restored> {
    let Contents { chains, mut damaged } = from.contents()?;
    let moment = match target {
        Target::Time(wanted) => Some(find(from, &chains, wanted, progress)?.with_context(|| {
            let begins = chains.first().is_some_and(|chain| chain.first() == Zxid::ZERO);
            if begins { "at that time there was no transaction yet".to_owned() } else { missing(&chains, &damaged) }
        })?),
        _ => None,
    };
    let wanted = match target {
        Target::Zxid(zxid) => Some(zxid),
        _ => moment.map(|moment| moment.zxid),
    };
    let has_it = |chain: &&Chain| wanted.is_none_or(|zxid| (chain.first()..=chain.last()).contains(&zxid));
    let mut having = chains.iter().rev().filter(has_it);
    let chain = having.next().with_context(|| missing(&chains, &damaged))?;
    let (last, reached) = (chain.last(), from.reached()?);
    // Transactions after the end of the chain may be lost, and may belong to the wanted state.
    let is_end = !matches!(target, Target::Zxid(_)) && wanted.is_none_or(|zxid| zxid == last);
    anyhow::ensure!(
        reached == last || !is_end,
        "{} was backed up through {reached}, but the transactions after {last} at {} are missing{}: look for the \
         missing files, or restore what is left with --to-zxid {last}",
        from.path.display(),
        describe::moment(chain.last_wall()),
        among(&damaged)
    );
    // If a snapshot is damaged, an older one with the same transactions after it leads to the same state.
    let same_end = having.filter(|older| older.last() == last);
    let mut restored = replay(from, chain, wanted, progress);
    for older in same_end {
        let Err(error) = &restored else { break };
        damaged.push(format!("{error:#}"));
        restored = replay(from, older, wanted, progress);
    }
    let mut restored = restored?;
    let zxid = restored.tree.last_zxid();
    if let Target::Time(wanted) = target
        && is_end
        && chain.last_wall() < wanted
    {
        return Err(BackupTooShort { last, at: describe::moment(chain.last_wall()) }.into());
    }
    let before = if zxid == Zxid::ZERO {
        "there is no earlier one either".into()
    } else {
        format!("the one before it is {zxid}")
    };
    anyhow::ensure!(
        wanted.is_none_or(|wanted| wanted == zxid),
        "transaction {} does not exist; {before}",
        wanted.unwrap_or(zxid)
    );
    anyhow::ensure!(zxid != Zxid::ZERO, "the backup contains no transactions yet: start with an empty directory");
    restored.contradicting = moment.map_or(0, |moment| moment.contradicting);
    restored.damaged = damaged;
    Ok(restored)
}

/// Formats the damaged files for a sentence about a missing state.
fn among(damaged: &[String]) -> String {
    if damaged.is_empty() { String::new() } else { format!(" (corrupt: {})", damaged.join("; ")) }
}

fn missing(chains: &[Chain], damaged: &[String]) -> String {
    let ranges: Vec<String> = chains.iter().map(|chain| format!("{} to {}", chain.first(), chain.last())).collect();
    let ranges = if ranges.is_empty() { "none".to_owned() } else { ranges.join(", ") };
    format!("the backup does not have that state; it has {ranges}{}", among(damaged))
}

/// Applies a chain's transactions through `wanted`, or all.
fn replay(
    from: &BackupDir,
    chain: &Chain,
    wanted: Option<Zxid>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Restored> {
    let tree = match chain.base {
        Some(base) => read_snapshot(&from.path.join(snapshot_name(base.zxid)), progress)?,
        None => Tree::new(),
    };
    let (base, wall) = (chain.base.map(|base| base.zxid), chain.base.map(|base| base.wall));
    let mut restored = Restored { damaged: Vec::new(), contradicting: 0, base, tree, wall, transactions: 0 };
    let (mut applied, mut done) = (Applied::default(), false);
    for head in &chain.pieces {
        if done {
            break;
        }
        read(&from.path.join(head.name()), |frame| {
            progress();
            if frame.zxid() <= restored.tree.last_zxid() {
                return Ok(true);
            }
            done = wanted.is_some_and(|wanted| frame.zxid() > wanted);
            if done {
                return Ok(false);
            }
            let (last, prev) = (restored.tree.last_zxid(), frame.prev_zxid());
            anyhow::ensure!(prev == last, "transaction {} follows {prev}, not {last}", frame.zxid());
            restored.tree.apply(frame, &mut applied).with_context(|| format!("transaction {}", frame.zxid()))?;
            restored.wall = Some(frame.wall());
            restored.transactions += 1;
            Ok(true)
        })?;
    }
    Ok(restored)
}

// A file of transactions: a header, then frames end to end as the log has them.
//
// ```text
// off size field             all integers are little-endian
// 0   8  "RK-FRAMS"
// 8   4  version           1
// 12   4  crc               CRC-32C of bytes 0..12 and 16..64
// 16   8  prev              zxid before the first frame
// 24   8  last              zxid of the last one
// 32   8  frames            their number
// 40   8  bytes             of all frames
// 48   8  ensemble          that they are of
// 56   8  wall              of the last one, milliseconds since 1970
// 64  ..  frames
// ```

const MAGIC: &[u8; 8] = b"RK-FRAMS";
const VERSION: u32 = 1;
const HEADER: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    pub prev: Zxid,
    pub last: Zxid,
    pub frames: u64,
    pub bytes: u64,
    pub ensemble: u64,
    pub wall: WallMs,
}

fn crc(header: &[u8; HEADER]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..12]), &header[16..])
}

impl Head {
    pub(super) fn encode(&self) -> [u8; HEADER] {
        let mut header = [0; HEADER];
        header[..8].copy_from_slice(MAGIC);
        header[8..12].copy_from_slice(&VERSION.to_le_bytes());
        let fields = [self.prev.0, self.last.0, self.frames, self.bytes, self.ensemble, self.wall.0 as u64];
        for (field, place) in fields.iter().zip(header[16..].chunks_exact_mut(8)) {
            place.copy_from_slice(&field.to_le_bytes());
        }
        let crc = crc(&header);
        header[12..16].copy_from_slice(&crc.to_le_bytes());
        header
    }

    fn decode(header: &[u8; HEADER]) -> anyhow::Result<Head> {
        anyhow::ensure!(header[..8] == *MAGIC, "at offset 0: not a backup transaction file");
        let word = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        anyhow::ensure!(word(12) == crc(header), "at offset 0: header checksum mismatch");
        let version = word(8);
        anyhow::ensure!(version == VERSION, "has format version {version}, but this release reads version {VERSION}");
        let long = |at: usize| u64::from(word(at)) | u64::from(word(at + 4)) << 32;
        Ok(Head {
            prev: Zxid(long(16)),
            last: Zxid(long(24)),
            frames: long(32),
            bytes: long(40),
            ensemble: long(48),
            wall: WallMs(long(56) as i64),
        })
    }

    /// Describes a piece without transactions, for which there is no file.
    pub fn nothing(prev: Zxid, ensemble: u64) -> Head {
        Head { prev, last: prev, frames: 0, bytes: 0, ensemble, wall: WallMs(0) }
    }

    pub fn name(&self) -> String {
        format!("frames.{:016x}-{:016x}", self.prev.0, self.last.0)
    }
}

/// Writes a file, which gets its name only when it is complete.
pub(crate) struct AtomicFileWriter {
    dir: PathBuf,
    file: BufWriter<File>,
    head: Head,
}

impl AtomicFileWriter {
    pub fn create(dir: &Path, prev: Zxid, ensemble: u64) -> anyhow::Result<AtomicFileWriter> {
        let tmp = dir.join("frames.tmp");
        let mut file =
            BufWriter::with_capacity(1 << 20, create(&tmp).with_context(|| format!("creating {}", tmp.display()))?);
        file.write_all(&[0; HEADER])?;
        Ok(AtomicFileWriter { dir: dir.to_owned(), file, head: Head::nothing(prev, ensemble) })
    }

    pub fn add(&mut self, frame: &Frame<'_>) -> anyhow::Result<()> {
        let (last, prev) = (self.head.last, frame.prev_zxid());
        anyhow::ensure!(prev == last, "transaction {} follows {prev}, the backup ends at {last}", frame.zxid());
        self.file.write_all(frame.as_bytes())?;
        self.head.last = frame.zxid();
        self.head.wall = frame.wall();
        self.head.frames += 1;
        self.head.bytes += frame.as_bytes().len() as u64;
        Ok(())
    }

    /// Completes the file: once this returns, it is on the disk and has its name. Without transactions there is no file.
    pub fn finish(self) -> anyhow::Result<Head> {
        let AtomicFileWriter { dir, file, head } = self;
        let tmp = dir.join("frames.tmp");
        if head.frames == 0 {
            std::fs::remove_file(&tmp)?;
            return Ok(head);
        }
        let mut file = file.into_inner()?;
        file.seek(SeekFrom::Start(0))?;
        file.write_all(&head.encode())?;
        file.sync_all()?;
        std::fs::rename(&tmp, dir.join(head.name()))?;
        File::open(&dir)?.sync_all()?;
        Ok(head)
    }
}

pub fn head(path: &Path) -> anyhow::Result<Head> {
    open(path).map(|(head, _)| head).with_context(|| path.display().to_string())
}

fn open(path: &Path) -> anyhow::Result<(Head, BufReader<File>)> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut header = [0; HEADER];
    file.read_exact(&mut header)?;
    Ok((Head::decode(&header)?, file))
}

/// Passes all transactions in order to `each`, every one verified, until it returns false.
pub fn read(path: &Path, mut each: impl FnMut(&Frame<'_>) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    read_frames(path, &mut each).with_context(|| path.display().to_string())
}

fn read_frames(path: &Path, each: &mut impl FnMut(&Frame<'_>) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let (head, mut file) = open(path)?;
    let (mut last, mut at, mut frame) = (head.prev, HEADER as u64, FrameBuf::new());
    for _ in 0..head.frames {
        let offset = || format!("at offset {at}");
        let mut len = [0; 4];
        file.read_exact(&mut len).with_context(offset)?;
        let whole = u32::from_le_bytes(len) as usize;
        anyhow::ensure!((4..=MAX_LEN).contains(&whole), "at offset {at}: invalid transaction length of {whole} bytes");
        frame.clear();
        frame.extend_from_slice(&len);
        frame.resize(whole, 0);
        file.read_exact(&mut frame[4..]).with_context(offset)?;
        let parsed = Frame::parse(&frame).with_context(offset)?;
        let (prev, zxid) = (parsed.prev_zxid(), parsed.zxid());
        anyhow::ensure!(prev == last, "at offset {at}: transaction {zxid} follows {prev}, not {last}");
        if !each(&parsed)? {
            return Ok(());
        }
        last = zxid;
        at += whole as u64;
    }
    anyhow::ensure!(last == head.last, "the file ends with transaction {last}, not {}", head.last);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Directories, source};
    use ringkeeper_core::frame::{FrameHeader, encode};
    use ringkeeper_core::ids::{SessionId, Tag};

    /// Rebuilds a state and writes it into directories, which must be empty.
    fn restore(
        from: &BackupDir,
        target: Target,
        to: &Directories,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<Restored> {
        let mut restored = rebuild(from, target, progress)?;
        let epoch = restored.tree.last_zxid().epoch();
        source::found(to, &mut restored.tree, epoch)?;
        Ok(restored)
    }

    /// Transactions with their times. The last one belongs to the next epoch.
    const TRANSACTIONS: [(u64, i64); 4] = [(1, 1000), (2, 2000), (3, 2000), (1 << 32 | 1, 4000)];

    fn backup(dir: &Path) -> BackupDir {
        let backup = BackupDir::open_or_begin(dir, 7).unwrap();
        piece(dir, 7, 0, &TRANSACTIONS);
        backup
    }

    /// A transaction that ends a session that does not exist.
    fn frame(prev: u64, zxid: u64, wall: i64) -> FrameBuf {
        let (mut bytes, zxid, prev_zxid) = (FrameBuf::new(), Zxid(zxid), Zxid(prev));
        let (session, wall, tag) = (SessionId(1), WallMs(wall), Tag::NONE);
        encode(&mut bytes, &FrameHeader { zxid, prev_zxid, session, wall, cxid: 0, txn_type: -11, tag }, |_| {});
        bytes
    }

    fn piece(dir: &Path, ensemble: u64, mut prev: u64, transactions: &[(u64, i64)]) -> Head {
        let mut writer = AtomicFileWriter::create(dir, Zxid(prev), ensemble).unwrap();
        for (zxid, wall) in transactions {
            writer.add(&Frame::parse(&frame(prev, *zxid, *wall)).unwrap()).unwrap();
            prev = *zxid;
        }
        writer.finish().unwrap()
    }

    #[test]
    fn exactly_the_state_that_is_wanted_or_none() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = backup(&tmp.path().join("backup"));
        let wanted = std::cell::Cell::new(0);
        let restored = |target| {
            wanted.set(wanted.get() + 1);
            let to = Directories::new(&tmp.path().join(wanted.get().to_string()), None);
            restore(&backup, target, &to, &mut || ()).map(|restored| (restored.tree.last_zxid(), restored.transactions))
        };
        let said = |target| format!("{:#}", restored(target).expect_err("it is not there"));
        assert_eq!(restored(Target::Zxid(Zxid(2))).unwrap(), (Zxid(2), 2));
        assert_eq!(restored(Target::Newest).unwrap(), (Zxid(1 << 32 | 1), 4));
        assert!(said(Target::Zxid(Zxid(9))).contains("does not exist; the one before it is 0x3"));
        assert!(said(Target::Zxid(Zxid(2 << 32))).contains("does not have that state"));
        let at = |ms| restored(Target::Time(WallMs(ms))).unwrap().0;
        assert_eq!([at(1999), at(2000), at(3999), at(4000)], [1, 3, 3, 1 << 32 | 1].map(Zxid));
        assert!(said(Target::Time(WallMs(4001))).contains("--to-zxid 0x100000001"), "later writes may be missing");
        assert!(said(Target::Time(WallMs(999))).contains("no transaction yet"));
    }

    #[test]
    fn pieces_that_overlap_and_pieces_that_are_missing() {
        let tmp = tempfile::tempdir().unwrap();
        let restored = |target: Target, name: &str, pieces: &[(u64, &[(u64, i64)])]| {
            let dir = tmp.path().join(name);
            let backup = BackupDir::open_or_begin(&dir, 7).unwrap();
            for (prev, transactions) in pieces {
                piece(&dir, 7, *prev, transactions);
            }
            backup.reaches(Zxid(3)).unwrap();
            let to = Directories::new(&tmp.path().join(format!("{name}-restored")), None);
            let restored = restore(&backup, target, &to, &mut || ()).map_err(|error| format!("{error:#}"));
            restored.map(|restored| (restored.tree.last_zxid().0, restored.transactions))
        };
        let newest = |name: &str, pieces: &[(u64, &[(u64, i64)])]| restored(Target::Newest, name, pieces);
        let [one, two, three, four] = TRANSACTIONS;
        let last = 1 << 32 | 1;
        // Each transaction is restored once, even if several pieces have it.
        assert_eq!(newest("overlap", &[(0, &[one, two]), (1, &[two, three]), (2, &[three, four])]), Ok((last, 4)));
        assert_eq!(newest("further", &[(0, &[one, two, three]), (1, &[two, three, four])]), Ok((last, 4)));
        assert_eq!(newest("within", &[(0, &[one, two, three, four]), (1, &[two])]), Ok((last, 4)));
        // Lost transactions are reported.
        let lost = newest("end", &[(0, &[one, two])]).unwrap_err();
        let said = "backed up through 0x3, but the transactions after 0x2 at 1970-01-01T00:00:02.000Z are missing";
        assert!(lost.contains(said) && lost.contains("restore what is left with --to-zxid 0x2"), "{lost}");
        assert_eq!(restored(Target::Zxid(Zxid(2)), "left", &[(0, &[one, two])]), Ok((2, 2)));
        let at = |ms: i64, name: &str| restored(Target::Time(WallMs(ms)), name, &[(0, &[one, two])]);
        assert_eq!(at(1999, "before"), Ok((1, 1)));
        assert!(at(2000, "since").unwrap_err().contains("are missing"), "a transaction of the same moment may be lost");
        let gap = newest("gap", &[(0, &[one, two]), (3, &[four])]).unwrap_err();
        assert!(
            gap.contains("backed up through 0x100000001, but the transactions after 0x2"),
            "it is of no use: {gap}"
        );
        assert!(newest("begin", &[(2, &[three, four])]).unwrap_err().contains("it has none"));
        // These pieces join by number, but come from different histories.
        let other = newest("other", &[(0, &[one, three]), (2, &[four])]);
        assert!(other.unwrap_err().contains("follows 0x2, not 0x3"));
    }

    #[test]
    fn a_piece_that_has_rotted_costs_only_what_needs_it() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("backup");
        let backup = backup(&dir);
        let whole = Directories::new(&tmp.path().join("whole"), None);
        restore(&backup, Target::Newest, &whole, &mut || ()).unwrap();
        let newest = snapshot_name(Zxid(1 << 32 | 1));
        std::fs::copy(whole.data.join(&newest), dir.join(&newest)).unwrap();
        let rotten = dir.join(Head { last: Zxid(1 << 32 | 1), ..Head::nothing(Zxid(0), 7) }.name());
        let mut bytes = std::fs::read(&rotten).unwrap();
        bytes[30] ^= 1;
        std::fs::write(&rotten, bytes).unwrap();

        let to = |name: &str| Directories::new(&tmp.path().join(name), None);
        let restored = restore(&backup, Target::Newest, &to("newest"), &mut || ()).unwrap();
        assert_eq!((restored.tree.last_zxid(), restored.damaged.len()), (Zxid(1 << 32 | 1), 1));
        assert!(restore(&backup, Target::Zxid(Zxid(2)), &to("earlier"), &mut || ()).is_err());
    }

    #[test]
    fn a_piece_of_another_ensemble_or_name_is_refused() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = backup(tmp.path());
        let said = || format!("{:#}", backup.contents().map(drop).unwrap_err());
        piece(tmp.path(), 8, 1 << 32 | 1, &[(1 << 32 | 2, 5000)]);
        assert!(said().contains("belongs to another ensemble"), "{}", said());
        let name = |prev: u64, last: u64| tmp.path().join(format!("frames.{prev:016x}-{last:016x}"));
        std::fs::remove_file(name(1 << 32 | 1, 1 << 32 | 2)).unwrap();
        std::fs::rename(name(0, 1 << 32 | 1), name(0, 9)).unwrap();
        assert!(said().contains("has transactions"), "{}", said());
    }

    #[test]
    fn a_wrong_clock_is_outvoted() {
        let found = |walls: &[i64], wanted: i64| {
            let states: Vec<(Zxid, WallMs)> = (1..).map(Zxid).zip(walls.iter().copied().map(WallMs)).collect();
            divide(&states, WallMs(wanted)).map_or((0, 0), |moment| (moment.zxid.0, moment.contradicting))
        };
        assert_eq!(found(&[10, 20, 30], 25), (2, 0));
        assert_eq!(found(&[10, 20, 30], 5), (0, 0));
        assert_eq!(found(&[10, 20, 20, 30], 20), (3, 0));
        assert_eq!(found(&[], 20), (0, 0));
        // One leader is an hour ahead, another an hour behind.
        assert_eq!(found(&[10, 20, 3600, 3601, 30, 40, 50, 60], 55), (7, 2));
        assert_eq!(found(&[10, 20, 30, 40, 50, 60, 65, -3600, -3601, 70], 45), (4, 2));
    }

    #[test]
    fn what_is_written_is_read_and_a_flipped_bit_of_any_byte_is_noticed() {
        let tmp = tempfile::tempdir().unwrap();
        let written = piece(tmp.path(), 7, 4, &[(5, 5000), (6, 6000), (7, 7000), (8, 8000)]);
        assert_eq!((written.frames, written.wall, written.last), (4, WallMs(8000), Zxid(8)));
        let path = tmp.path().join(written.name());
        assert_eq!(head(&path).unwrap(), written);
        let zxids = |path: &Path| {
            let mut zxids = Vec::new();
            read(path, |frame| {
                zxids.push(frame.zxid().0);
                Ok(true)
            })
            .map(|()| zxids)
        };
        assert_eq!(zxids(&path).unwrap(), [5, 6, 7, 8]);
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1 << (at % 8);
            std::fs::write(&path, &bad).unwrap();
            assert!(zxids(&path).is_err(), "byte {at}");
        }
        std::fs::write(&path, &good[..good.len() - 1]).unwrap();
        assert!(zxids(&path).is_err());
    }

    #[test]
    fn a_gap_is_refused_and_nothing_new_is_no_file() {
        let tmp = tempfile::tempdir().unwrap();
        let mut writer = AtomicFileWriter::create(tmp.path(), Zxid(3), 7).unwrap();
        assert!(writer.add(&Frame::parse(&frame(4, 5, 0)).unwrap()).is_err());
        assert_eq!(piece(tmp.path(), 7, 4, &[]).frames, 0);
        assert_eq!(std::fs::read_dir(tmp.path()).unwrap().count(), 0);
    }
}
