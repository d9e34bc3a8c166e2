//! The epoch record: the epochs that this server has accepted from leaders, and the ensemble that it belongs to. It is
//! replaced as a whole, durably, or not at all.

use crate::bug::InjectedBug;
use crate::disk::{Disk, is_full};
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BlockBuf, check_header, header_block, header_field, u32_at, u64_at, zeros};
use crate::fsync::{sync_before_rename, sync_dir};
use ringkeeper_protocol::ids::Epoch;
pub use ringkeeper_protocol::ids::{Epochs, Standing};
use ringkeeper_protocol::voters::VoterSets;
use std::io;

/// File name of the record. `docs/internals/formats.md` lists the offsets of its fields.
pub const EPOCHS: &str = "epochs";
/// Name of a new record while it is being written.
pub const EPOCHS_TMP: &str = "epochs.tmp";

/// Name of a copy of the record. Recovery falls back on it if the record is corrupt or missing. It is not synced,
/// because even an outdated copy is better than none.
pub const COPY: &str = "epochs.copy";

/// Name of a file that reserves a little space. It is deleted if a new record does not fit, so that a leader can be
/// elected even on a full disk.
const RESERVE: &str = "reserve";
const RESERVE_BYTES: usize = 4 * BLOCK;

/// Value of `Epochs::ensemble` while the server has no ensemble ID.
pub(crate) const NO_ENSEMBLE: u64 = 0;

const MAGIC: &[u8; 8] = b"RK-EPOCH";
const VERSION: u32 = 1;
/// Version of a record whose voters have groups or weights: a release that does not know them must not count
/// majorities.
const VERSION_WITH_GROUPS: u32 = 2;

/// Byte positions of the fields that follow the common file header.
mod field {
    use core::ops::Range;

    pub(super) const ACCEPTED: Range<usize> = 16..20;
    pub(super) const CURRENT: Range<usize> = 20..24;
    pub(super) const ENSEMBLE: Range<usize> = 24..32;
    pub(super) const MEMBER: usize = 32;
    pub(super) const LOST_DATA: usize = 33;
    pub(super) const SHARED: usize = 34;
    pub(super) const LOST_TAIL: usize = 35;
}

/// Bytes of the voter sets.
const VOTER_SETS: core::ops::Range<usize> = 64..64 + VoterSets::BYTES;
/// Bytes of their groups and weights.
const RULES: core::ops::Range<usize> = VOTER_SETS.end..VOTER_SETS.end + VoterSets::RULE_BYTES;

/// Returns the invariant that a record violates, if any.
fn violation(epochs: &Epochs) -> Option<&'static str> {
    if epochs.current > epochs.accepted {
        return Some("the current epoch is greater than the accepted epoch");
    }
    (epochs.is_member() && epochs.ensemble == NO_ENSEMBLE)
        .then_some("the server is marked as a member, but has no ensemble ID")
}

/// Returns the invariant that a record violates, by itself or as the successor of `before`.
fn transition_violation(epochs: &Epochs, before: &Epochs) -> Option<&'static str> {
    if let Some(violation) = violation(epochs) {
        return Some(violation);
    }
    if epochs.accepted < before.accepted || epochs.current < before.current {
        return Some("an epoch must never decrease");
    }
    // A member may leave its ensemble, or continue as a standalone server with a new ID. Neither passes off one
    // ensemble's data as another's.
    let becomes_standalone = epochs.is_member() && !epochs.shared;
    let changes_ensemble = epochs.ensemble != before.ensemble && epochs.ensemble != NO_ENSEMBLE;
    (before.is_member() && changes_ensemble && !becomes_standalone).then_some("a member's data belongs to one ensemble")
}

pub(crate) fn assert_follows(epochs: &Epochs, before: &Epochs) {
    assert_eq!(transition_violation(epochs, before), None, "{epochs:?} after {before:?}");
}

pub(crate) fn encode(epochs: Epochs) -> BlockBuf {
    let version = if epochs.voter_sets.are_weighted() { VERSION_WITH_GROUPS } else { VERSION };
    header_block(MAGIC, version, BLOCK, |block| {
        block[field::ACCEPTED].copy_from_slice(&epochs.accepted.0.to_le_bytes());
        block[field::CURRENT].copy_from_slice(&epochs.current.0.to_le_bytes());
        block[field::ENSEMBLE].copy_from_slice(&epochs.ensemble.to_le_bytes());
        block[field::MEMBER] = epochs.is_member().into();
        block[field::LOST_DATA] = epochs.has_lost_data().into();
        block[field::SHARED] = epochs.shared.into();
        block[field::LOST_TAIL] = (epochs.standing == Standing::LostTail).into();
        block[VOTER_SETS].copy_from_slice(&epochs.voter_sets.to_bytes());
        block[RULES].copy_from_slice(&epochs.voter_sets.rules_to_bytes());
    })
}

/// Decodes the flags of a record, and rejects invalid combinations.
fn decode_standing(block: &[u8]) -> Result<Standing, &'static str> {
    match (block[field::MEMBER] != 0, block[field::LOST_DATA] != 0, block[field::LOST_TAIL] != 0) {
        (false, false, false) => Ok(Standing::Joining),
        (true, false, false) => Ok(Standing::Member),
        (false, true, true) => Ok(Standing::LostTail),
        (false, true, false) => Ok(Standing::LostData),
        (true, true, _) => Err("the server is marked both as a member and as recovering from data loss"),
        (_, false, true) => {
            Err("the end of the log is marked as lost, but the server is not marked as recovering from data loss")
        }
    }
}

fn decode(block: &[u8]) -> Result<Epochs, OpenError> {
    let corrupt = |description: &str| OpenError::Corrupt(Corruption::new(EPOCHS, 0, description));
    if block.len() != BLOCK {
        return Err(corrupt("the epoch record is not exactly one block long"));
    }
    // Both versions are readable. Any other is reported as a mismatch with the newer one.
    let expected_version =
        if u32_at(block, header_field::VERSION.start) == VERSION { VERSION } else { VERSION_WITH_GROUPS };
    check_header(block, MAGIC, expected_version, EPOCHS, "the epoch record fails its checksum")?;
    let (set_bytes, rule_bytes) =
        block[VOTER_SETS].first_chunk().zip(block[RULES].first_chunk()).expect("ranges of these lengths");
    let epochs = Epochs {
        accepted: Epoch(u32_at(block, field::ACCEPTED.start)),
        current: Epoch(u32_at(block, field::CURRENT.start)),
        ensemble: u64_at(block, field::ENSEMBLE.start),
        standing: decode_standing(block).map_err(corrupt)?,
        shared: block[field::SHARED] != 0,
        voter_sets: VoterSets::from_bytes(set_bytes, rule_bytes)
            .ok_or_else(|| corrupt("the groups do not match the voter set"))?,
    };
    violation(&epochs).map_or(Ok(epochs), |violation| Err(corrupt(violation)))
}

/// Reason why a new record was not saved.
#[derive(Debug)]
pub enum SaveError {
    /// The disk was full, and the old record is there as before.
    NoSpace(String),
    /// Either record may be found, and the process must not continue as if it knew which.
    Failed(String),
}

/// Replaces the record. When this returns, the new one is durable; before, either may be found. After an error, too,
/// either may be found, and the process must not continue as if it knew which.
pub fn save(disk: &dyn Disk, epochs: Epochs, bug: InjectedBug) -> io::Result<()> {
    stage(disk, epochs, bug)?;
    commit(disk, epochs, bug)
}

/// Writes the new record under its temporary name, and frees the reserve if necessary. The old record stays intact.
fn stage(disk: &dyn Disk, epochs: Epochs, bug: InjectedBug) -> io::Result<()> {
    assert_eq!(violation(&epochs), None, "{epochs:?}");
    match write_temporary(disk, epochs, bug) {
        Err(error) if is_full(&error) && disk.remove(RESERVE).is_ok() => {
            sync_dir(disk, bug)?;
            write_temporary(disk, epochs, bug)
        }
        written => written,
    }
}

/// Replaces the old record with the staged one.
fn commit(disk: &dyn Disk, epochs: Epochs, bug: InjectedBug) -> io::Result<()> {
    disk.rename(EPOCHS_TMP, EPOCHS)?;
    sync_dir(disk, bug)?;
    // The record is durable now. The copy and the reserve are optional, so their errors are ignored.
    let _ = disk.create(COPY).and_then(|file| file.write_at(0, &encode(epochs)));
    ensure_reserve(disk);
    Ok(())
}

fn write_temporary(disk: &dyn Disk, epochs: Epochs, bug: InjectedBug) -> io::Result<()> {
    let file = disk.create(EPOCHS_TMP)?;
    file.write_at(0, &encode(epochs))?;
    sync_before_rename(&*file, bug)
}

/// Creates the reserve file if it is missing and there is space for it.
fn ensure_reserve(disk: &dyn Disk) {
    let is_missing = disk.open(RESERVE).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    if !is_missing {
        return;
    }
    let created =
        disk.create(RESERVE).and_then(|file| file.write_at(0, &zeros(RESERVE_BYTES)).and_then(|()| file.sync_data()));
    if created.is_err() {
        // The reserve is optional, and the next save tries again.
        let _ = disk.remove(RESERVE);
    }
}

/// Like [`save`], but distinguishes a full disk, after which the old record is intact and the caller can retry. Some
/// file systems report that only when the new record is synced.
pub(crate) fn try_save(disk: &dyn Disk, epochs: Epochs, bug: InjectedBug) -> Result<(), SaveError> {
    let describe = |error: &io::Error| format!("saving {}: {error}", disk.describe(EPOCHS));
    match stage(disk, epochs, bug) {
        Ok(()) => commit(disk, epochs, bug).map_err(|error| SaveError::Failed(describe(&error))),
        Err(error) if is_full(&error) => Err(SaveError::NoSpace(describe(&error))),
        Err(error) => Err(SaveError::Failed(describe(&error))),
    }
}

/// Reads the record; `None` if the file does not exist, whether it was never written or was deleted.
pub fn load(disk: &dyn Disk) -> Result<Option<Epochs>, OpenError> {
    read(disk, EPOCHS)
}

/// Reads the copy of the record, which may be older: a later epoch may have been accepted since. It is never synced, so
/// an unreadable copy counts as none.
pub(crate) fn load_copy(disk: &dyn Disk) -> Option<Epochs> {
    read(disk, COPY).ok().flatten()
}

fn read(disk: &dyn Disk, name: &str) -> Result<Option<Epochs>, OpenError> {
    let file = match disk.open(name) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(OpenError::Io { operation: format!("opening {}", disk.describe(name)), source }),
    };
    // The second block reveals a file that is too long.
    let mut block = zeros(2 * BLOCK);
    let read_len = file.read_at(0, &mut block).map_err(|e| Corruption::unreadable(name, 0, &e))?;
    decode(&block[..read_len]).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::{CrashStyle, SimDisk};
    use ringkeeper_protocol::ids::ServerId;
    use ringkeeper_protocol::voters::VoterSet;

    fn epochs(n: u32) -> Epochs {
        let (accepted, current) = (Epoch(n + 1), Epoch(n));
        let voter_sets = VoterSets::only([1, 2, 3].map(ServerId).into_iter().collect::<VoterSet>());
        Epochs { accepted, current, ensemble: 0x1234_5678_9abc, standing: Standing::Member, shared: true, voter_sets }
    }

    #[test]
    fn the_record_is_the_old_or_the_new_one_wherever_the_power_fails() {
        for style in CrashStyle::ALL {
            for after in 0.. {
                let disk = SimDisk::new(after);
                save(&disk, epochs(1), InjectedBug::default()).unwrap();
                disk.crash_after(after);
                let saved = save(&disk, epochs(2), InjectedBug::default()).is_ok();
                disk.power_loss(style);
                let found = load(&disk).unwrap().expect("there was a record before");
                assert!(found == epochs(2) || (!saved && found == epochs(1)), "{style:?} after {after}");
                if saved {
                    break;
                }
            }
        }
    }

    #[test]
    fn epoch_records_can_be_saved_on_a_full_disk() {
        let disk = SimDisk::new(0);
        save(&disk, epochs(1), InjectedBug::default()).unwrap();
        let taken: usize = disk.names().iter().map(|name| disk.content(name).unwrap().len()).sum();
        disk.set_capacity(taken as u64);
        assert!(disk.create("log").and_then(|log| log.write_at(0, &zeros(BLOCK))).is_err(), "it is full");
        for n in 2..10 {
            save(&disk, epochs(n), InjectedBug::default()).unwrap();
            assert_eq!(load(&disk).unwrap(), Some(epochs(n)));
        }
        disk.remove(RESERVE).unwrap();
        disk.set_capacity(taken as u64 - RESERVE_BYTES as u64);
        assert!(matches!(try_save(&disk, epochs(10), InjectedBug::default()), Err(SaveError::NoSpace(_))));
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let block = encode(epochs(7));
        assert_eq!(decode(&block).unwrap(), epochs(7));
        let lost_data = Epochs { standing: Standing::LostData, ..epochs(7) };
        assert_eq!(decode(&encode(lost_data)).unwrap(), lost_data);
        for bit in 0..BLOCK * 8 {
            let mut corrupt = block.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&corrupt).is_err(), "bit {bit}");
        }
        assert!(decode(&block[..100]).is_err());
    }

    #[test]
    fn record_of_the_old_format_has_no_ensemble() {
        let mut block = encode(Epochs { accepted: Epoch(3), current: Epoch(2), ..Epochs::default() });
        assert!(block[24..].iter().all(|&b| b == 0), "as it was written then");
        assert_eq!(decode(&block).unwrap(), Epochs { accepted: Epoch(3), current: Epoch(2), ..Epochs::default() });
        block[field::MEMBER] = 1;
        let crc = crate::format::header_crc(&block, BLOCK);
        block[header_field::CRC].copy_from_slice(&crc.to_le_bytes());
        assert!(decode(&block).is_err(), "a member of no ensemble");
    }

    #[test]
    fn only_valid_epoch_record_transitions_are_allowed() {
        let violation = |before: Epochs, after: Epochs| transition_violation(&after, &before).is_some();
        let member = epochs(5);
        let joining = Epochs { standing: Standing::Joining, ..member };
        assert!(!violation(Epochs::default(), joining) && !violation(joining, member) && !violation(member, epochs(6)));
        assert!(!violation(member, joining), "a member may rejoin");
        assert!(violation(member, Epochs { accepted: Epoch(5), ..member }), "accepted falls");
        assert!(violation(member, Epochs { current: Epoch(4), ..member }), "current falls");
        assert!(violation(joining, Epochs { current: Epoch(7), ..joining }), "current above accepted");
        assert!(violation(member, Epochs { ensemble: 9, ..member }), "a member moves");
        let alone = Epochs { ensemble: 9, shared: false, ..member };
        assert!(
            !violation(member, alone) && !violation(alone, Epochs { ensemble: 10, ..alone }),
            "it leaves its ensemble"
        );
        assert!(!violation(joining, Epochs { ensemble: 9, ..joining }), "a joining server may");
        assert!(violation(joining, Epochs { ensemble: 0, ..member }), "a member of nothing");
        let lost_data = Epochs { standing: Standing::LostData, ..joining };
        assert!(
            !violation(member, lost_data) && !violation(lost_data, joining) && !violation(lost_data, member),
            "until it is brought up to date"
        );
    }

    #[test]
    fn a_record_with_contradictory_flags_is_corrupt() {
        for flags in 0..8_u8 {
            let mut block = encode(epochs(7));
            (block[field::MEMBER], block[field::LOST_DATA], block[field::LOST_TAIL]) =
                (flags & 1, flags >> 1 & 1, flags >> 2);
            let crc = crate::format::header_crc(&block, BLOCK);
            block[header_field::CRC].copy_from_slice(&crc.to_le_bytes());
            match decode(&block) {
                Ok(epochs) => assert_eq!(encode(epochs)[..], block[..], "flags {flags:03b}"),
                Err(_) => assert!(![0b000, 0b001, 0b010, 0b110].contains(&flags), "flags {flags:03b}"),
            }
        }
    }

    #[test]
    fn no_record_is_not_an_error_but_an_empty_file_is() {
        let disk = SimDisk::new(0);
        assert_eq!(load(&disk).unwrap(), None);
        disk.create(EPOCHS).unwrap();
        assert!(matches!(load(&disk), Err(OpenError::Corrupt(_))));
    }
}
