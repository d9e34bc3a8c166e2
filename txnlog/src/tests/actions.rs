//! Actions of a server on its log during a life.

use super::world::{End, Entry, History, Incarnation, SnapshotUpload, World, encode, trace};
use crate::epochs::Epochs;
use crate::error::{Corruption, OpenError};
use crate::format::{BATCH_HEADER, BLOCK, BatchHeader, BatchKind, SegmentHeader, segment_sequence};
use crate::sim::{Rng, SimDisk, Waiting};
use crate::snapshot::{Origin, SnapshotHead};
use crate::testing;
use ringkeeper_protocol::frame::{FrameBatch, FrameBuf};
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, WallMs, Zxid};
use std::sync::Arc;
use std::time::Duration;

/// Bytes of a snapshot handed over at once.
const CHUNK: usize = 1_000;

impl World {
    pub(super) fn append(&mut self, life: &mut Incarnation) {
        if self.model.epochs.accepted == Epoch(0) || life.restarting || self.model.installing.is_some() {
            return;
        }
        if !life.log.has_space() {
            self.note("no room");
            return;
        }
        let count = 1 + self.rng.below(3);
        self.append_sizes(life, count, |rng| match rng.below(50) {
            0 => rng.below(30_000),
            1..5 => rng.below(3_000),
            _ => rng.below(150),
        });
        self.note("append");
    }

    fn append_sizes(&mut self, life: &mut Incarnation, count: u64, size: impl Fn(&mut Rng) -> u64) {
        let epoch = self.model.epochs.current;
        let mut buf = FrameBuf::new();
        for _ in 0..count {
            let last = self.model.now.last();
            let zxid = if last.epoch() == epoch { Zxid(last.0 + 1) } else { Zxid::new(epoch, 1) };
            let len = size(&mut self.rng);
            let flavour = self.model.new_flavour();
            testing::frame(&mut buf, last.0, zxid.0, flavour, len as usize);
            self.model.now.entries.push(Entry { zxid, flavour });
        }
        life.log.append(Arc::new(FrameBatch::new(buf)));
    }

    /// Fills the disk. Transactions accepted until the log says that there is no more room are still written.
    pub(super) fn fill_up(&mut self, life: &mut Incarnation) -> Result<(), End> {
        if self.rng.percent(50) {
            self.disk.set_capacity(u64::MAX);
            return self.poll(life);
        }
        self.chores(life)?;
        self.disk.set_capacity(self.disk.used() + self.rng.below(40_000));
        let busy = life.log.is_snapshot_in_progress() || !life.log.writer().is_idle();
        if life.restarting || self.model.epochs.accepted == Epoch(0) || self.faults || busy {
            return self.poll(life);
        }
        for _ in 0..200 {
            if !life.log.has_space() {
                self.note("no room");
                break;
            }
            if life.log.writer().segments.is_held() {
                self.note("snapshot for space");
                self.take_snapshot(life);
                return self.poll(life);
            }
            if life.log.writer().queue.bytes() < 1_000 {
                self.append_sizes(life, 1, |rng| rng.below(500));
            }
            self.now = self.now.plus(Duration::from_millis(1));
            self.device(life)?;
            // The log knows long before a segment is used up that there is no space for the next: it reserves that as
            // the first step.
            self.chores(life)?;
        }
        for _ in 0..10_000 {
            self.now = self.now.plus(Duration::from_millis(1));
            self.poll(life)?;
            if life.log.durable() == life.log.writer().appended() {
                return Ok(());
            }
            self.device(life)?;
        }
        let writer = life.log.writer();
        panic!(
            "accepted on a disk that is getting full, and never written: {} bytes wait, durable {} of {}, {:?}",
            writer.queue.bytes(),
            writer.durable(),
            writer.appended(),
            self.log
        );
    }

    /// All segments that are to be made or removed.
    fn chores(&mut self, life: &mut Incarnation) -> Result<(), End> {
        self.poll(life)?;
        let is_chore = |w: &Waiting| {
            matches!(w, Waiting::Prepare { .. } | Waiting::Delete { .. } | Waiting::Job("space" | "purge"))
        };
        while let Some(index) = life.device.waiting().iter().position(is_chore) {
            self.step(life, index)?;
        }
        Ok(())
    }

    fn head(&self, entries: &[Entry]) -> SnapshotHead {
        SnapshotHead {
            zxid: entries.last().map_or(Zxid::ZERO, |e| e.zxid),
            digest: 0,
            nodes: entries.len() as u64,
            sessions: 0,
            wall: WallMs(0),
            version: Default::default(),
        }
    }

    pub(super) fn take_snapshot(&mut self, life: &mut Incarnation) {
        if life.is_resetting() || self.model.before.is_some() || life.log.is_snapshot_in_progress() {
            return;
        }
        // A snapshot holds only committed transactions; this disk may not have them all yet.
        let now = &self.model.now;
        let count = if self.rng.percent(50) { now.stable.min(now.told) } else { now.told };
        let entries = now.entries[..count].to_vec();
        let head = self.head(&entries);
        if count == 0 || life.log.snapshots().last() >= Some(&head.zxid) {
            return;
        }
        life.log.begin_snapshot(head, Origin::Local).expect("nothing stands against it");
        life.making = Some(SnapshotUpload { bytes: encode(&entries), handed: 0, history: None });
    }

    /// Gives the log more of a snapshot's bytes.
    pub(super) fn hand_over(&mut self, life: &mut Incarnation) {
        if !life.log.poll_snapshot_ready() {
            return;
        }
        let Some(handing) = &mut life.making else { return };
        let end = (handing.handed + CHUNK).min(handing.bytes.len());
        let mut buffer = life.log.take_snapshot_buffer();
        buffer.extend_from_slice(&handing.bytes[handing.handed..end]);
        handing.handed = end;
        life.log.push_snapshot_chunk(crate::snapshot::Chunk::State(buffer), end == handing.bytes.len());
    }

    pub(super) fn save_epochs(&mut self, life: &mut Incarnation) {
        if self.model.saving.is_some() {
            return;
        }
        let before = self.model.epochs.accepted;
        let accepted = Epoch(before.0 + u32::from(before == Epoch(0) || self.rng.percent(30)));
        // Taken up by a leader at some time, put back at another.
        let ensemble = if accepted.0 > 1 { 7 } else { 0 };
        let epochs = Epochs {
            accepted,
            current: accepted,
            ensemble,
            standing: if ensemble != 0 && self.rng.percent(70) { Standing::Member } else { Standing::Joining },
            ..Epochs::default()
        };
        self.model.saving = Some(epochs);
        life.log.save_epochs(epochs);
    }

    pub(super) fn truncate(&mut self, life: &mut Incarnation) -> Result<(), End> {
        let unsettled = self.model.before.is_some() || self.model.installing.is_some();
        if life.is_resetting() || unsettled || self.model.now.entries.is_empty() {
            return Ok(());
        }
        // Committed transactions stay.
        let History { entries, told, .. } = &self.model.now;
        let most = entries.len() - (*told).max(1);
        let keep = entries.len() - self.rng.below(5.min(most as u64 + 1)) as usize;
        let to = self.model.now.entries[keep - 1].zxid;
        let writes_mark = to < life.log.writer().written();
        match life.log.truncate(to) {
            Ok(()) => {}
            Err(OpenError::NotAllowed(_)) => return Ok(()),
            Err(_) => return Err(if self.disk.has_crashed() { End::Crashed } else { End::Failed }),
        }
        trace!(self, "cut to {to}, written: {writes_mark}");
        let old = self.model.now.clone();
        self.model.now.entries.truncate(keep);
        if writes_mark {
            self.note("cut back");
            self.model.now.acked = old.acked.min(keep);
            self.model.now.stable = old.stable.min(keep);
            self.model.before = Some(old);
        }
        Ok(())
    }

    /// A snapshot of another history arrives from a leader.
    pub(super) fn install(&mut self, life: &mut Incarnation) {
        if life.is_resetting() || self.model.before.is_some() || life.log.is_snapshot_in_progress() {
            return;
        }
        let epoch = self.model.epochs.current;
        if epoch == Epoch(0) {
            return;
        }
        let mut entries = Vec::new();
        for counter in 0..1 + self.rng.below(40) {
            let flavour = self.model.new_flavour();
            entries.push(Entry { zxid: Zxid::new(epoch, 1 + counter as u32), flavour });
        }
        let head = self.head(&entries);
        if life.log.snapshots().contains(&head.zxid) {
            return;
        }
        trace!(self, "install {}", head.zxid);
        // Until the log says that it has taken it up, either may be found after a crash.
        self.model.installing = Some(History::settled(entries.clone(), entries.len()));
        life.log.begin_snapshot(head, Origin::Installed).expect("nothing stands against it");
        life.making = Some(SnapshotUpload { bytes: encode(&entries), handed: 0, history: Some(entries) });
    }

    /// The log counts a new generation: it was cut back, or the installed snapshot is durable under its name, and from
    /// here on nothing else may be found.
    pub(super) fn restarted(&mut self, life: &mut Incarnation) {
        let Some(entries) = life.making.take().and_then(|m| m.history) else { return };
        self.note("snapshot installed");
        self.model.installing = None;
        let count = entries.len();
        self.model.now = History::settled(entries, count);
        life.stating.clear();
        life.restarting = true;
    }
}

// Corruption that no crash explains: rot, unreadable sectors, lost files, blocks in the wrong place. Recovery finds
// everything nevertheless, or says what is wrong. It never drops anything silently.

/// Trials after each seed's lives.
const TRIALS: u64 = 6;

#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLocation {
    pub(super) offset: u64,
    pub(super) header: BatchHeader,
}

impl BatchLocation {
    fn holds(&self, offset: u64) -> bool {
        (self.offset..self.offset + self.header.padded_len()).contains(&offset)
    }
}

/// The batches of a segment, as they stand.
pub(super) fn batches(disk: &SimDisk, name: &str) -> Vec<BatchLocation> {
    let content = disk.content(name).expect("the segment exists");
    let header = SegmentHeader::parse(&content, name, content.len() as u64).expect("the segment is intact");
    let mut offset = BLOCK as u64;
    let mut found = Vec::new();
    while let Some(block) = content.get(offset as usize..offset as usize + BLOCK) {
        let Ok(header) = BatchHeader::parse(block, header.generation) else { break };
        found.push(BatchLocation { offset, header });
        offset += header.padded_len();
    }
    found
}

/// Corruption that was injected into a file, and its position.
#[derive(Debug)]
struct InjectedCorruption {
    what: CorruptionKind,
    name: String,
    offset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CorruptionKind {
    Flipped,
    Unreadable,
    Lost,
    /// The file ends at the offset.
    Shortened,
    /// With a block from elsewhere in the file.
    Overwritten,
}

fn pick_name(rng: &mut Rng, disk: &SimDisk) -> String {
    let mut names = disk.names();
    names.retain(|name| disk.content(name).is_some_and(|content| content.len() >= BLOCK));
    names.swap_remove(rng.below(names.len() as u64) as usize)
}

/// A place worth damaging: in half of the cases one that holds something.
fn pick_offset(rng: &mut Rng, disk: &SimDisk, name: &str) -> u64 {
    let len = disk.content(name).expect("the file exists").len() as u64;
    if segment_sequence(name).is_some() && rng.percent(70) {
        let batches = batches(disk, name);
        if !batches.is_empty() {
            let batch = batches[rng.below(batches.len() as u64) as usize];
            let used = BATCH_HEADER as u64 + u64::from(batch.header.payload);
            return batch.offset + rng.below(used);
        }
    }
    if rng.percent(50) { rng.below(len.min(512)) } else { rng.below(len) }
}

fn inflict(rng: &mut Rng, disk: &SimDisk) -> InjectedCorruption {
    let name = pick_name(rng, disk);
    let mut offset = pick_offset(rng, disk, &name);
    let what = match rng.below(12) {
        0..6 => {
            disk.flip(&name, offset, rng.below(8) as u8);
            CorruptionKind::Flipped
        }
        6 => {
            disk.make_unreadable(&name, offset);
            CorruptionKind::Unreadable
        }
        7 => {
            disk.lose_file(&name);
            CorruptionKind::Lost
        }
        10.. => {
            offset = rng.pick(&[0, offset, offset - offset % BLOCK as u64]);
            disk.shorten(&name, offset);
            CorruptionKind::Shortened
        }
        _ => {
            let content = disk.content(&name).expect("the file exists");
            let from = offset as usize / BLOCK * BLOCK;
            offset = rng.below(content.len() as u64) / BLOCK as u64 * BLOCK as u64;
            disk.scribble(&name, offset, &content[from..content.len().min(from + BLOCK)]);
            CorruptionKind::Overwritten
        }
    };
    InjectedCorruption { what, name, offset }
}

impl World {
    /// Damages copies of the disk in one place each.
    pub(crate) fn damage(&mut self) {
        for _ in 0..TRIALS {
            let disk = self.disk.copy();
            let damage = inflict(&mut self.rng, &disk);
            match self.read(&disk) {
                Ok((recovery, state, summary)) => {
                    let fell_back = !summary.unusable_snapshots.is_empty();
                    self.note(if fell_back { "older snapshot used" } else { "damage did not matter" });
                    assert!(state.given <= self.model.now.told, "{damage:?}: {} called committed", state.given);
                    let complete = state.entries == self.model.now.entries && recovery.epochs() == self.model.epochs;
                    assert!(
                        complete || self.is_excused(&damage, &state.entries),
                        "{damage:?} goes unnoticed: {} transactions of {}, {:?}",
                        state.entries.len(),
                        self.model.now.entries.len(),
                        recovery.epochs(),
                    );
                }
                Err(OpenError::Corrupt(corruption)) => {
                    self.note("damage reported");
                    self.check_report(&damage, &corruption);
                }
                Err(OpenError::Incomplete(_)) => self.note("incompleteness reported"),
                Err(e) => panic!("{damage:?} is reported as {e}"),
            }
        }
    }

    /// The batches at the end of the log that no later one proves to have been durable: rot of these cannot be told
    /// from a torn write. None if a seal closes the log.
    fn unproven(&self) -> Vec<(String, BatchLocation)> {
        let names = self.disk.names().into_iter().rev().filter(|n| segment_sequence(n).is_some());
        let last = names.map(|n| (n.clone(), batches(&self.disk, &n))).find(|(_, b)| !b.is_empty());
        let Some((name, batches)) = last else { return Vec::new() };
        let proven = batches.iter().map(|b| b.header.durable_before()).max().unwrap_or(0);
        let tail = batches.into_iter().filter(|b| b.header.sequence >= proven);
        tail.map(|b| (name.clone(), b)).collect()
    }

    /// Returns true if the recovered entries end before a corrupt batch that nothing proves to have existed.
    fn is_excused(&self, damage: &InjectedCorruption, found: &[Entry]) -> bool {
        let InjectedCorruption { what, name, offset } = damage;
        if *what == CorruptionKind::Shortened && *offset >= 2 * BLOCK as u64 {
            return false;
        }
        if matches!(what, CorruptionKind::Lost | CorruptionKind::Shortened) {
            // A segment that is lost as a whole leaves a gap, unless there was none behind it yet.
            return self.disk.names().iter().rfind(|n| segment_sequence(n).is_some()) == Some(name);
        }
        let hit = |(segment, batch): &(String, BatchLocation)| segment == name && batch.holds(*offset);
        let Some((_, batch)) = self.unproven().into_iter().find(hit) else { return false };
        found == &self.model.now.entries[..self.model.now.through(batch.header.prev)]
    }

    /// A flipped bit in a batch is reported with the batch's place and the transactions that it concerns.
    fn check_report(&self, damage: &InjectedCorruption, report: &Corruption) {
        let InjectedCorruption { what: CorruptionKind::Flipped, name, offset } = damage else { return };
        assert_eq!(&report.file, name, "{damage:?} is reported as {report}");
        if segment_sequence(name).is_none() || *offset < BLOCK as u64 {
            return;
        }
        let placed = batches(&self.disk, name);
        let hit = placed.iter().find(|b| b.holds(*offset));
        let hit = hit.unwrap_or_else(|| panic!("{damage:?} hits no batch but is reported as {report}"));
        assert_eq!(report.offset, hit.offset, "{damage:?} is reported as {report}");
        let BatchLocation { header, .. } = hit;
        if !matches!(header.kind, BatchKind::Cut | BatchKind::Restart) {
            assert_eq!(report.after.unwrap_or(header.prev), header.prev, "{report}");
        }
        let until = report.until.unwrap_or(header.last);
        assert!(until >= header.last || self.was_cut(), "{report}, but the batch goes to {}", header.last);
    }

    fn was_cut(&self) -> bool {
        self.seen.contains_key("cut back") || self.seen.contains_key("snapshot installed")
    }
}
