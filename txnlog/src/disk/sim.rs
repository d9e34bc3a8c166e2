//! A deterministic in-memory disk that simulates the failures of a real one.
//!
//! - Writes are *pending* until they are synced; power loss keeps an arbitrary part of them, sector by sector, of later
//!   writes perhaps and of earlier ones not.
//! - Changes of names are pending until the directory is synced; power loss keeps a prefix of them.
//! - A failed sync reports its error once and drops the pending writes: the process goes on seeing its data until it
//!   opens the file again, a later sync "succeeds".
//! - Writes, syncs and reads fail on demand, the disk fills up, bits flip, sectors cannot be read until they are
//!   written again, a write lands elsewhere.
//!
//! The same seed and the same calls give the same disk. It serves the tests of this crate and simulations of whole
//! ensembles alike.

use super::{Disk, DiskFile, Entry, Space};
pub use ringkeeper_base::rng::SplitMix64 as Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes that the device writes as a whole or not at all.
pub const SECTOR: usize = 512;

/// Sectors that survive a power loss although they were not synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashStyle {
    None,
    All,
    /// Each with probability 1/2.
    Half,
    /// Each with probability 7/8: mostly whole writes with a hole.
    Most,
    /// Each write whole or not at all.
    Writes,
    /// Each with probability 1/2, and some cut in the middle: for devices without atomic sectors.
    Torn,
}

impl CrashStyle {
    pub const ALL: [CrashStyle; 6] =
        [CrashStyle::None, CrashStyle::All, CrashStyle::Half, CrashStyle::Most, CrashStyle::Writes, CrashStyle::Torn];
}

/// A fault that can be injected into a future operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    /// A file sync fails and drops the pending writes.
    Sync,
    /// A write fails; part of it may have been done.
    Write,
    Read,
    SyncDir,
    /// A write succeeds, but lands in another place of the same file.
    Misdirect,
}

/// Files by name.
type Names = BTreeMap<Arc<str>, u64>;

/// The simulated disk. Clones are handles of the same disk.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

/// A write that is not synced: each of its sectors may or may not be on the medium.
struct Pending {
    offset: usize,
    data: Vec<u8>,
    /// Number of the write.
    write: u64,
}

impl Pending {
    /// The numbers of its sectors.
    fn sectors(&self) -> Range<usize> {
        let first = self.offset / SECTOR;
        first..first + self.data.len().div_ceil(SECTOR)
    }
}

#[derive(Default)]
struct Content {
    /// The bytes on the medium. Copies of the disk share them until either is written to.
    durable: Arc<Vec<u8>>,
    /// The bytes that reads return.
    current: Arc<Vec<u8>>,
    pending: Vec<Pending>,
    /// A failed sync has dropped writes that `current` still contains.
    stale: bool,
    /// Numbers of the bad sectors.
    unreadable: BTreeSet<usize>,
}

#[derive(Default)]
struct State {
    rng: Rng,
    files: BTreeMap<u64, Content>,
    next_file: u64,
    names: Names,
    durable_names: Names,
    /// The names after each change since the directory was synced.
    changes: Vec<Names>,
    /// Incremented by each restart, which invalidates the open files.
    boot: u32,
    powered: bool,
    operations: u64,
    /// Number of the operation during which the power fails.
    crash_at: Option<u64>,
    /// For each injected fault, the number of operations to skip, and the number seen so far.
    faults: BTreeMap<Fault, (u64, u64)>,
    faults_triggered: u64,
    writes: u64,
    /// Limit on the sum of all file lengths; `u64::MAX` for none.
    capacity: u64,
    /// The size that [`Disk::space`] reports instead of `capacity`.
    reported_size: Option<u64>,
    /// Overwriting takes free space, too.
    is_copy_on_write: bool,
    is_in_memory: bool,
    /// Other programs take all free space at once, also space that is given back.
    is_permanently_full: bool,
}

impl SimDisk {
    pub fn new(seed: u64) -> SimDisk {
        let state = State { rng: Rng::new(seed), powered: true, capacity: u64::MAX, ..State::default() };
        SimDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// Returns an independent disk with the same durable contents and the same random state.
    pub fn copy(&self) -> SimDisk {
        self.copy_files(|file| &file.durable)
    }

    /// Like [`SimDisk::copy`], but the files also have the writes that are not synced.
    pub fn copy_with_cache(&self) -> SimDisk {
        self.copy_files(|file| &file.current)
    }

    fn copy_files(&self, bytes_of: fn(&Content) -> &Arc<Vec<u8>>) -> SimDisk {
        let state = self.state();
        let files = state.durable_names.values().map(|id| (*id, state.files[id].copy(bytes_of(&state.files[id]))));
        let copied = State {
            rng: state.rng.clone(),
            files: files.collect(),
            next_file: state.next_file,
            names: state.durable_names.clone(),
            durable_names: state.durable_names.clone(),
            powered: true,
            capacity: u64::MAX,
            ..State::default()
        };
        SimDisk { state: Arc::new(Mutex::new(copied)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of operations so far.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// The power fails during the operation after the next `operations` ones; from then on everything returns an
    /// error until [`SimDisk::power_loss`] or [`SimDisk::restart`].
    pub fn crash_after(&self, operations: u64) {
        let mut state = self.state();
        state.crash_at = Some(state.operations + operations + 1);
    }

    /// Returns true if the crash that [`SimDisk::crash_after`] scheduled has happened.
    pub fn has_crashed(&self) -> bool {
        !self.state().powered
    }

    /// Power is lost and comes back: pending changes survive as `style` says, all open files are closed.
    pub fn power_loss(&self, style: CrashStyle) {
        self.state().power_loss(style);
    }

    /// The process ends and starts again, without power loss: nothing is lost, nothing becomes durable, all open
    /// files are closed.
    pub fn restart(&self) {
        self.state().reboot();
    }

    /// Makes one operation of this kind fail, after `skip` others have succeeded.
    pub fn inject(&self, fault: Fault, skip: u64) {
        self.state().faults.insert(fault, (skip, 0));
    }

    /// Withdraws all faults and crashes that have not occurred yet.
    pub fn heal(&self) {
        let mut state = self.state();
        state.faults.clear();
        state.crash_at = None;
        state.faults_triggered = 0;
    }

    pub fn withdraw(&self, fault: Fault) {
        self.state().faults.remove(&fault);
    }

    /// Returns the number of faults that were triggered since the last [`SimDisk::heal`].
    pub fn faults_triggered(&self) -> u64 {
        self.state().faults_triggered
    }

    /// Limits the sum of all file lengths.
    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity = bytes;
    }

    /// Reports this size whatever the capacity is, which then acts as a quota that `df` does not show.
    pub fn report_size(&self, bytes: u64) {
        self.state().reported_size = Some(bytes);
    }

    /// With `is_copy_on_write`, overwriting needs as much free space as the write is long,
    /// as in a file system that never writes in place.
    pub fn copy_on_write(&self, is_copy_on_write: bool) {
        self.state().is_copy_on_write = is_copy_on_write;
    }

    /// Makes the disk report that it is a tmpfs.
    pub fn report_tmpfs(&self) {
        self.state().is_in_memory = true;
    }

    /// From now on nothing can be written, and removing files does not help: others take the space at once.
    pub fn fill_permanently(&self) {
        let mut state = self.state();
        state.is_copy_on_write = true;
        state.is_permanently_full = true;
    }

    /// Sum of all file lengths.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// Inverts one bit of a file, on the medium.
    pub fn flip(&self, name: &str, offset: u64, bit: u8) {
        let mut state = self.state();
        let file = state.file(name);
        for bytes in [&mut file.durable, &mut file.current] {
            if let Some(byte) = Arc::make_mut(bytes).get_mut(offset as usize) {
                *byte ^= 1 << bit;
            }
        }
    }

    /// Overwrites a part of a file on the medium, as a misdirected write does.
    pub fn scribble(&self, name: &str, offset: u64, bytes: &[u8]) {
        let mut state = self.state();
        let file = state.file(name);
        overlay(&mut file.durable, offset as usize, bytes);
        overlay(&mut file.current, offset as usize, bytes);
    }

    /// Keeps only the first `len` bytes of a file, on the medium, as an interrupted copy does.
    pub fn shorten(&self, name: &str, len: u64) {
        let mut state = self.state();
        let file = state.file(name);
        Arc::make_mut(&mut file.current).truncate(len as usize);
        file.durable = Arc::clone(&file.current);
        file.pending.clear();
    }

    pub fn make_unreadable(&self, name: &str, offset: u64) {
        let mut state = self.state();
        let file = state.file(name);
        file.unreadable.insert(offset as usize / SECTOR);
    }

    /// The whole content of a file as a process sees it; `None` if there is no such file.
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.names.get(name).map(|id| state.files[id].current.to_vec())
    }

    pub fn names(&self) -> Vec<String> {
        self.state().names.keys().map(|name| name.to_string()).collect()
    }

    /// Removes a file from outside, at once and durably.
    pub fn lose_file(&self, name: &str) {
        let mut state = self.state();
        let State { names, durable_names, changes, .. } = &mut *state;
        for names in [names, durable_names].into_iter().chain(changes) {
            names.remove(name);
        }
    }
}

fn power_loss_error() -> io::Error {
    io::Error::other("simulated power loss")
}

fn not_found_error(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("no file {name}"))
}

impl State {
    /// Counts an operation; an error if the power is off or fails with it.
    fn begin_operation(&mut self, boot: u32) -> io::Result<()> {
        if !self.powered || boot != self.boot {
            return Err(power_loss_error());
        }
        self.operations += 1;
        if self.crash_at.is_some_and(|at| self.operations >= at) {
            self.powered = false;
            self.crash_at = None;
            return Err(power_loss_error());
        }
        Ok(())
    }

    /// Counts a directory operation, and returns the current boot number.
    fn begin_dir_operation(&mut self) -> io::Result<u32> {
        self.begin_operation(self.boot).map(|()| self.boot)
    }

    fn names_changed(&mut self) {
        self.changes.push(self.names.clone());
    }

    /// Returns true if the fault is due at this operation.
    fn should_fail(&mut self, fault: Fault) -> bool {
        let Some((skip, seen)) = self.faults.get_mut(&fault) else { return false };
        *seen += 1;
        let is_due = *seen > *skip;
        if is_due {
            self.faults.remove(&fault);
            self.faults_triggered += 1;
        }
        is_due
    }

    fn file(&mut self, name: &str) -> &mut Content {
        self.files.get_mut(&self.names[name]).expect("a name leads to a file")
    }

    fn has_space(&self, more: u64) -> bool {
        more == 0 || !self.is_permanently_full && (self.capacity == u64::MAX || self.used() + more <= self.capacity)
    }

    fn used(&self) -> u64 {
        self.names.values().map(|id| self.files[id].current.len() as u64).sum()
    }

    fn reboot(&mut self) {
        self.boot += 1;
        self.powered = true;
        self.crash_at = None;
        for file in self.files.values_mut() {
            file.forget_dropped();
        }
    }

    fn power_loss(&mut self, style: CrashStyle) {
        let State { files, rng, .. } = self;
        for file in files.values_mut() {
            file.lose_power(style, rng);
        }
        let keep = match style {
            CrashStyle::None => 0,
            CrashStyle::All => self.changes.len(),
            _ => self.rng.below(self.changes.len() as u64 + 1) as usize,
        };
        if let Some(names) = self.changes.drain(..).take(keep).next_back() {
            self.durable_names = names;
        }
        self.names = self.durable_names.clone();
        let State { files, names, .. } = self;
        files.retain(|id, _| names.values().any(|n| n == id));
        self.reboot();
    }
}

fn overlay(bytes: &mut Arc<Vec<u8>>, offset: usize, data: &[u8]) {
    let bytes = Arc::make_mut(bytes);
    if bytes.len() < offset {
        bytes.resize(offset, 0);
    }
    let (over, beyond) = data.split_at(data.len().min(bytes.len() - offset));
    bytes[offset..offset + over.len()].copy_from_slice(over);
    bytes.extend_from_slice(beyond);
}

impl Content {
    /// Returns the file with these bytes on the medium.
    fn copy(&self, bytes: &Arc<Vec<u8>>) -> Content {
        let (durable, current) = (Arc::clone(bytes), Arc::clone(bytes));
        Content { durable, current, unreadable: self.unreadable.clone(), ..Content::default() }
    }

    fn write(&mut self, offset: usize, data: &[u8], write: u64) {
        overlay(&mut self.current, offset, data);
        self.pending.push(Pending { offset, data: data.to_vec(), write });
    }

    fn sync(&mut self) {
        for pending in self.pending.drain(..) {
            overlay(&mut self.durable, pending.offset, &pending.data);
            // A device moves a bad sector elsewhere when it is written.
            self.unreadable.retain(|sector| !pending.sectors().contains(sector));
        }
        if self.durable.len() < self.current.len() {
            Arc::make_mut(&mut self.durable).resize(self.current.len(), 0);
        }
    }

    /// Returns true if one of these bytes is in a sector that cannot be read and was not written since.
    fn cannot_read(&self, from: usize, to: usize) -> bool {
        let written = |sector: usize| self.pending.iter().any(|pending| pending.sectors().contains(&sector));
        self.unreadable.range(from / SECTOR..).take_while(|&&s| s * SECTOR < to).any(|&s| !written(s))
    }

    /// Drops the page cache: writes that a failed sync has dropped are no longer seen.
    fn forget_dropped(&mut self) {
        if std::mem::take(&mut self.stale) {
            self.current = Arc::clone(&self.durable);
            for pending in &self.pending {
                overlay(&mut self.current, pending.offset, &pending.data);
            }
        }
    }

    fn lose_power(&mut self, style: CrashStyle, rng: &mut Rng) {
        let write_seed = rng.next_u64();
        for pending in std::mem::take(&mut self.pending) {
            for (i, mut data) in pending.data.chunks(SECTOR).enumerate() {
                let kept = match style {
                    CrashStyle::None => false,
                    CrashStyle::All => true,
                    CrashStyle::Half | CrashStyle::Torn => rng.percent(50),
                    CrashStyle::Most => rng.below(8) != 0,
                    CrashStyle::Writes => Rng::new(write_seed ^ pending.write).percent(50),
                };
                if style == CrashStyle::Torn && rng.below(4) == 0 {
                    data = &data[..rng.below(data.len() as u64) as usize];
                }
                if kept {
                    let offset = pending.offset + i * SECTOR;
                    overlay(&mut self.durable, offset, data);
                    self.unreadable.remove(&(offset / SECTOR));
                }
            }
        }
        self.current = Arc::clone(&self.durable);
        self.stale = false;
    }
}

impl Disk for SimDisk {
    fn space(&self) -> Option<Space> {
        let state = self.state();
        let total = state.reported_size.or(Some(state.capacity)).filter(|capacity| *capacity != u64::MAX)?;
        let device = Arc::as_ptr(&self.state) as u64;
        Some(Space {
            free: total.saturating_sub(state.used()),
            total,
            free_inodes: None,
            device,
            is_in_memory: state.is_in_memory,
        })
    }

    fn describe(&self, name: &str) -> String {
        format!("sim:{name}")
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        let mut state = self.state();
        state.begin_dir_operation()?;
        let entry =
            |(name, id): (&Arc<str>, &u64)| Entry { name: name.to_string(), len: state.files[id].current.len() as u64 };
        Ok(state.names.iter().map(entry).collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        let boot = state.begin_dir_operation()?;
        let id = state.next_file;
        state.next_file += 1;
        state.files.insert(id, Content::default());
        state.names.insert(name.into(), id);
        state.names_changed();
        Ok(Arc::new(SimFile { disk: self.clone(), id, boot }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        let boot = state.begin_dir_operation()?;
        let id = *state.names.get(name).ok_or_else(|| not_found_error(name))?;
        if let Some(file) = state.files.get_mut(&id) {
            file.forget_dropped();
        }
        Ok(Arc::new(SimFile { disk: self.clone(), id, boot }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        state.begin_dir_operation()?;
        let id = state.names.remove(from).ok_or_else(|| not_found_error(from))?;
        state.names.insert(to.into(), id);
        state.names_changed();
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        state.begin_dir_operation()?;
        state.names.remove(name).ok_or_else(|| not_found_error(name))?;
        state.names_changed();
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state();
        state.begin_dir_operation()?;
        if state.should_fail(Fault::SyncDir) {
            return Err(io::Error::other("simulated directory sync error"));
        }
        state.changes.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }
}

struct SimFile {
    disk: SimDisk,
    id: u64,
    boot: u32,
}

impl DiskFile for SimFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.begin_operation(self.boot)?;
        if state.should_fail(Fault::Read) {
            return Err(io::Error::other("simulated read error"));
        }
        let file = state.files.get(&self.id).ok_or_else(power_loss_error)?;
        let start = (offset as usize).min(file.current.len());
        let read_len = buf.len().min(file.current.len() - start);
        if file.cannot_read(start, start + read_len) {
            return Err(io::Error::other("simulated unreadable sector"));
        }
        buf[..read_len].copy_from_slice(&file.current[start..start + read_len]);
        Ok(read_len)
    }

    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        let was_open = state.powered && self.boot == state.boot;
        let crashes = state.begin_operation(self.boot).is_err();
        if !was_open {
            return Err(power_loss_error());
        }
        state.writes += 1;
        let write = state.writes;
        let fails = state.should_fail(Fault::Write);
        let misdirected = state.should_fail(Fault::Misdirect);
        let len = state.files.get(&self.id).ok_or_else(power_loss_error)?.current.len() as u64;
        let end = offset + buf.len() as u64;
        let more = if state.is_copy_on_write { buf.len() as u64 } else { end.saturating_sub(len) };
        if !state.has_space(more) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        let mut offset = offset as usize;
        if misdirected {
            let block = crate::format::BLOCK;
            let blocks = len as usize / block;
            // The write lands on another block of the file. A short file counts as four blocks long.
            let step = 1 + state.rng.below(blocks.max(4) as u64 - 1) as usize;
            offset = (offset / block + step) % blocks.max(4) * block;
        }
        let part = if fails { state.rng.below(buf.len() as u64 + 1) as usize } else { buf.len() };
        let file = state.files.get_mut(&self.id).ok_or_else(power_loss_error)?;
        file.write(offset, &buf[..part], write);
        if crashes {
            return Err(power_loss_error());
        }
        if fails { Err(io::Error::other("simulated write error")) } else { Ok(()) }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.begin_operation(self.boot)?;
        let fails = state.should_fail(Fault::Sync);
        let file = state.files.get_mut(&self.id).ok_or_else(power_loss_error)?;
        if fails {
            file.pending.clear();
            file.stale = true;
            return Err(io::Error::other("simulated sync error"));
        }
        file.sync();
        Ok(())
    }

    /// Checks that there is enough space, but allocates none.
    fn reserve(&self, len: u64) -> io::Result<bool> {
        let mut state = self.disk.state();
        state.begin_operation(self.boot)?;
        let have = state.files.get(&self.id).ok_or_else(power_loss_error)?.current.len() as u64;
        if !state.has_space(len.saturating_sub(have)) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        Ok(false)
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.disk.state();
        state.begin_operation(self.boot)?;
        Ok(state.files.get(&self.id).ok_or_else(power_loss_error)?.current.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::BLOCK;

    fn written(disk: &SimDisk, name: &str, fill: u8, blocks: usize) -> Arc<dyn DiskFile> {
        let file = disk.create(name).unwrap();
        file.write_at(0, &vec![fill; blocks * BLOCK]).unwrap();
        file
    }

    #[test]
    fn synced_content_under_a_synced_name_survives_every_crash() {
        for style in CrashStyle::ALL {
            let disk = SimDisk::new(1);
            written(&disk, "f", 7, 2).sync_data().unwrap();
            disk.sync_dir().unwrap();
            disk.power_loss(style);
            assert_eq!(disk.content("f"), Some(vec![7; 2 * BLOCK]), "{style:?}");
        }
    }

    #[test]
    fn without_a_sync_of_the_directory_the_name_is_gone() {
        let disk = SimDisk::new(1);
        written(&disk, "f", 7, 1).sync_data().unwrap();
        disk.power_loss(CrashStyle::None);
        assert_eq!(disk.content("f"), None);
    }

    #[test]
    fn unsynced_sectors_survive_in_part() {
        let disk = SimDisk::new(3);
        let file = written(&disk, "f", 1, 8);
        file.sync_data().unwrap();
        disk.sync_dir().unwrap();
        file.write_at(0, &vec![2; 8 * BLOCK]).unwrap();
        disk.power_loss(CrashStyle::Half);
        let content = disk.content("f").unwrap();
        let sectors: Vec<u8> = content.chunks(SECTOR).map(|s| s[0]).collect();
        assert!(content.chunks(SECTOR).all(|s| s.iter().all(|&b| b == s[0])), "sectors are atomic");
        assert!(sectors.contains(&1) && sectors.contains(&2), "{sectors:?}");
        assert!(file.write_at(0, &[0; BLOCK]).is_err(), "handles end with the power");
    }

    #[test]
    fn failed_fsync_loses_data_that_is_still_readable() {
        let disk = SimDisk::new(3);
        let file = written(&disk, "f", 1, 1);
        file.sync_data().unwrap();
        disk.sync_dir().unwrap();
        file.write_at(0, &[2; BLOCK]).unwrap();
        disk.inject(Fault::Sync, 0);
        assert!(file.sync_data().is_err());
        assert_eq!(disk.content("f").unwrap()[0], 2);
        file.sync_data().unwrap();
        disk.power_loss(CrashStyle::All);
        assert_eq!(disk.content("f").unwrap()[0], 1);
    }

    #[test]
    fn a_restart_of_the_process_keeps_pending_writes_pending() {
        let disk = SimDisk::new(3);
        let file = written(&disk, "f", 1, 1);
        file.sync_data().unwrap();
        disk.sync_dir().unwrap();
        file.write_at(0, &[2; BLOCK]).unwrap();
        disk.restart();
        assert_eq!(disk.content("f").unwrap()[0], 2);
        disk.power_loss(CrashStyle::None);
        assert_eq!(disk.content("f").unwrap()[0], 1);
    }

    #[test]
    fn crash_is_injected_after_the_given_number_of_operations() {
        let disk = SimDisk::new(3);
        disk.crash_after(2);
        let file = disk.create("f").unwrap();
        file.write_at(0, &[1; BLOCK]).unwrap();
        assert!(file.sync_data().is_err() && disk.has_crashed());
        assert!(disk.list().is_err());
        disk.power_loss(CrashStyle::None);
        assert_eq!(disk.list().unwrap(), []);
    }

    #[test]
    fn full_disk_rejects_growth_but_allows_overwrites() {
        let disk = SimDisk::new(3);
        disk.set_capacity(2 * BLOCK as u64);
        let file = written(&disk, "f", 1, 2);
        let error = file.write_at(2 * BLOCK as u64, &[1; BLOCK]).unwrap_err();
        assert!(crate::disk::is_full(&error));
        file.write_at(0, &[3; BLOCK]).unwrap();
    }
}
