//! Decides which stored data a server starts with. `OnCorruption` says whether it may discard corrupt data, to get it
//! again from other servers.

use crate::read_errors;
use crate::replay::{Recovered, recover};
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Recovery, ShortLog, discard_all, finish_discard, start_over};

/// Number of recovery attempts after which corruption is returned as an error. One corruption can hide another, and
/// each takes two attempts: to find it, and to confirm it. If the last attempt confirms one, it discards everything.
const MAX_ATTEMPTS: usize = 16;

/// Reaction of a server to corrupt data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnCorruption {
    /// The server does not start.
    Refuse,
    /// The server has no other voters: it starts only if the remaining data gives a consistent state, and no part of
    /// its log was destroyed. It then accepts the loss, and logs an error.
    Standalone,
    /// The server discards corrupt data, and all that depends on it, to get it from the other voters.
    Discard,
}

/// Opens the directories and recovers the stored state with [`recover`]. With [`OnCorruption::Discard`], it discards
/// corrupt data and tries again.
///
/// A server that discards acknowledged data must not vote before a leader has brought it up to date. That is durable
/// before anything else is changed, so if the process ends at any moment, the server still reports the corruption, or
/// does not vote.
///
/// # Errors
/// If the error reports [unusable data](OpenError::is_data_unusable), it was not, or could not be, discarded. A read
/// error is returned as `OpenError::Io`, since it may be transient. With `Discard`, it counts as corruption once it has
/// failed more than `MAX_FAILED_STARTS` starts in a row.
pub fn recover_or_discard(
    dirs: &Dirs,
    log: &LogConfig,
    snapshots: &SnapshotConfig,
    on_corruption: OnCorruption,
) -> Result<(Recovery, Recovered), OpenError> {
    finish_discard(dirs)?;
    let may_discard = on_corruption == OnCorruption::Discard;
    let mut previous_finding = None;
    let mut attempt = 0;
    loop {
        attempt += 1;
        match attempt_recovery(dirs, log, snapshots, on_corruption) {
            Attempt::Replayed(recovery, recovered) => {
                let Some(loss) = &recovered.summary.loss else {
                    read_errors::reset(&*dirs.data);
                    return Ok((recovery, *recovered));
                };
                if confirm_finding(&mut previous_finding, loss.to_string()) {
                    accept_loss(recovery, &recovered, on_corruption)?;
                }
            }
            Attempt::Failed(error, recovery) => {
                if error.is_read_error()
                    && (!may_discard || read_errors::record_failure(&*dirs.data) <= read_errors::MAX_FAILED_STARTS)
                {
                    return Err(read_errors::to_transient(&error));
                }
                if !error.is_data_unusable() || !may_discard || attempt > MAX_ATTEMPTS {
                    return Err(error);
                }
                if confirm_finding(&mut previous_finding, error.to_string()) {
                    // The last attempt withholds the recovery, so that all data is discarded and not only the tail.
                    let recovery = if attempt < MAX_ATTEMPTS { recovery } else { None };
                    discard_corrupt_data(dirs, recovery, error)?;
                }
            }
        }
    }
}

/// Result of reading the stored data once.
enum Attempt {
    /// The state is consistent, but its summary may report a loss.
    Replayed(Recovery, Box<Recovered>),
    /// The error comes with the recovery if the directories could be opened: it knows where the corruption begins.
    Failed(OpenError, Option<Recovery>),
}

fn attempt_recovery(dirs: &Dirs, log: &LogConfig, snapshots: &SnapshotConfig, on_corruption: OnCorruption) -> Attempt {
    let open = if on_corruption == OnCorruption::Standalone { Recovery::open_standalone } else { Recovery::open };
    let mut recovery = match open(dirs.clone(), log.clone(), snapshots.clone()) {
        Ok(recovery) => recovery,
        Err(error) => return Attempt::Failed(error, None),
    };
    match recover(&mut recovery) {
        Ok(recovered) => Attempt::Replayed(recovery, Box::new(recovered)),
        Err(error) => Attempt::Failed(error, Some(recovery)),
    }
}

/// Returns true if the previous attempt has found the same; otherwise logs and remembers the finding. Nothing is
/// discarded after a single read, because data that was corrupted in transit from the disk is intact on a reread.
fn confirm_finding(previous: &mut Option<String>, finding: String) -> bool {
    if previous.as_ref() == Some(&finding) {
        return true;
    }
    tracing::warn!(damage = finding, "stored data appears to be corrupt: reading it again");
    *previous = Some(finding);
    false
}

/// Like [`recover_or_discard`], for a server whose configuration has other voters. If it has only run standalone, and
/// has nothing but sessions from that time, it starts empty: its ensemble ID would keep it from joining them.
pub fn recover_for_ensemble(
    dirs: &Dirs,
    log: &LogConfig,
    snapshots: &SnapshotConfig,
    on_corruption: OnCorruption,
) -> Result<(Recovery, Recovered), OpenError> {
    let (recovery, recovered) = recover_or_discard(dirs, log, snapshots, on_corruption)?;
    if !recovered.is_unused_standalone() {
        return Ok((recovery, recovered));
    }
    drop(recovery);
    tracing::info!("this server has run standalone without a write other than sessions: it starts as an empty server");
    discard_all(dirs)?;
    recover_or_discard(dirs, log, snapshots, on_corruption)
}

/// Accepts a loss of data that has left a consistent state, if the server may do that without the operator.
///
/// # Errors
/// [`OpenError::Incomplete`] if not.
fn accept_loss(recovery: Recovery, recovered: &Recovered, on_corruption: OnCorruption) -> Result<(), OpenError> {
    let loss = recovered.summary.loss.as_ref().expect("the caller has found a loss");
    // A standalone server has no peer from which it could fetch a destroyed part of its log.
    let is_destroyed = loss.log.as_ref().is_some_and(ShortLog::is_destroyed);
    if on_corruption == OnCorruption::Refuse || on_corruption == OnCorruption::Standalone && is_destroyed {
        return Err(OpenError::Incomplete(loss.to_string()));
    }
    let loss = loss.to_string();
    let through = recovered.summary.last;
    let epochs = recovery.accept_loss()?;
    match epochs.has_lost_data() {
        true => tracing::error!(
            loss, %through,
            "all earlier transactions are intact; this server cannot vote until it has caught up with a leader, or \
             until all voters are reachable"
        ),
        false => tracing::error!(loss, %through, "continuing with the remaining data"),
    }
    Ok(())
}

/// Discards the corrupt end of the data if `recovery` can do that, and otherwise everything.
fn discard_corrupt_data(dirs: &Dirs, recovery: Option<Recovery>, corruption: OpenError) -> Result<(), OpenError> {
    tracing::error!(
        damage = %corruption,
        "stored data is corrupt: discarding it, to fetch it again from the other servers"
    );
    let is_repaired = match recovery {
        Some(recovery) => discard_corrupt_tail(recovery)?,
        None => false,
    };
    if !is_repaired {
        discard_everything(dirs, corruption)?;
    }
    tracing::error!("this server cannot vote until it has caught up with a leader");
    Ok(())
}

/// Discards all data. If the server may not do that, returns the corruption itself.
fn discard_everything(dirs: &Dirs, corruption: OpenError) -> Result<(), OpenError> {
    match start_over(dirs) {
        Ok(_) => Ok(()),
        Err(OpenError::NotAllowed(reason)) => {
            tracing::warn!(why = reason, "cannot discard the stored data");
            Err(corruption)
        }
        Err(error) => Err(error),
    }
}

/// Discards the data after the last good transaction. Returns false if that does not repair the rest.
fn discard_corrupt_tail(recovery: Recovery) -> Result<bool, OpenError> {
    let Some(good_through) = recovery.corrupt_range().map(|range| range.good_through) else { return Ok(false) };
    match recovery.discard_after(good_through) {
        Ok(_) => Ok(true),
        Err(OpenError::NotAllowed(reason)) => {
            tracing::warn!(why = reason, "cannot keep the data that precedes the corruption");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
    use ringkeeper_core::ids::{Epoch, Epochs, Instant, SessionId, Standing, Tag, WallMs, Zxid};
    use ringkeeper_core::txn::{self, TxnType, v1};
    use ringkeeper_txnlog::Log;
    use ringkeeper_txnlog::bug::InjectedBug;
    use ringkeeper_txnlog::epochs;
    use ringkeeper_txnlog::format::{BLOCK, segment_name};
    use ringkeeper_txnlog::recovery::Ignore;
    use ringkeeper_txnlog::sim::{CrashStyle, Fault, SimDisk};
    use std::sync::Arc;

    const TRANSACTIONS: u64 = 3;

    fn config() -> LogConfig {
        LogConfig { segment_bytes: 64 << 10, batch_bytes: 8 << 10, reserve_bytes: 8 << 10, ..LogConfig::default() }
    }

    fn dirs(disk: &SimDisk) -> Dirs {
        Dirs::one(Arc::new(disk.clone()))
    }

    /// The disk of a server that has led an epoch: without voter sets, that of a standalone server.
    fn standalone_disk() -> SimDisk {
        let disk = SimDisk::new(1);
        let epoch = Epoch(1);
        let member =
            Epochs { accepted: epoch, current: epoch, ensemble: 7, standing: Standing::Member, ..Epochs::default() };
        epochs::save(&disk, Epochs::default(), InjectedBug::default()).unwrap();
        let mut recovery = Recovery::open(dirs(&disk), config(), SnapshotConfig::default()).unwrap();
        recovery.replay(&mut Ignore).unwrap();
        let (mut log, device) = Log::simulated(recovery, 1, Instant(1)).unwrap();
        // The finalization of a new server, and the ends of sessions that do not exist.
        let mut frames = FrameBuf::new();
        for zxid in 1..=TRANSACTIONS {
            let (zxid, prev_zxid, session) = (Zxid(zxid), Zxid(zxid - 1), SessionId(1));
            let header =
                FrameHeader { zxid, prev_zxid, session, wall: WallMs(0), cxid: 0, txn_type: -11, tag: Tag::NONE };
            match zxid {
                Zxid(1) => encode(&mut frames, &FrameHeader { txn_type: TxnType::Finalize as i32, ..header }, |buf| {
                    txn::write_finalize(buf, &v1::Finalize { level: 2 })
                }),
                _ => encode(&mut frames, &header, |_| {}),
            };
        }
        log.append(Arc::new(FrameBatch::new(frames)));
        log.poll(Instant(1), &mut Vec::new());
        while !device.waiting().is_empty() {
            device.step(0);
            log.poll(Instant(1), &mut Vec::new());
        }
        epochs::save(&disk, member, InjectedBug::default()).unwrap();
        disk
    }

    /// Returns the number of transactions that a start finds, and whether the server is still a member.
    fn start(disk: &SimDisk) -> Result<(u64, bool), OpenError> {
        let started = recover_or_discard(&dirs(disk), &config(), &SnapshotConfig::default(), OnCorruption::Discard);
        let (recovery, recovered) = started?;
        let tail: u64 = recovered.tail.iter().map(|batch| u64::from(batch.count())).sum();
        Ok((recovered.summary.frames + tail, recovery.epochs().is_member()))
    }

    #[test]
    fn a_crash_at_any_step_leaves_an_unused_standalone_directory_whole_or_empty() {
        let join = |disk: &SimDisk| {
            let joined = recover_for_ensemble(&dirs(disk), &config(), &SnapshotConfig::default(), OnCorruption::Refuse);
            joined.map(|(_, recovered)| (recovered.epochs, recovered.summary.last))
        };
        for style in CrashStyle::ALL {
            for operations in 0.. {
                let disk = standalone_disk();
                disk.crash_after(operations);
                let _ = join(&disk);
                let is_done = !disk.has_crashed();
                disk.power_loss(style);
                let as_standalone = start(&disk.copy()).unwrap();
                assert!(
                    [(TRANSACTIONS, true), (0, false)].contains(&as_standalone),
                    "{as_standalone:?} after {operations}"
                );
                assert_eq!(join(&disk).unwrap(), (Epochs::default(), Zxid::ZERO), "after {operations}");
                if is_done {
                    break;
                }
            }
        }
    }

    #[test]
    fn a_read_that_fails_costs_no_data() {
        let mut failed = 0;
        for read in 0.. {
            let disk = standalone_disk();
            disk.inject(Fault::Read, read);
            match start(&disk) {
                Ok(finding) => assert_eq!(finding, (TRANSACTIONS, true), "read {read}"),
                Err(error) => {
                    assert!(!error.is_data_unusable(), "read {read}: {error}");
                    failed += 1;
                }
            }
            if disk.faults_triggered() == 0 {
                break;
            }
            disk.heal();
            assert_eq!(start(&disk).unwrap(), (TRANSACTIONS, true), "the start after read {read}");
        }
        assert!(failed > 0, "no read that matters has failed");
    }

    #[test]
    fn unreadable_segment_is_discarded_after_repeated_failed_starts() {
        let disk = standalone_disk();
        disk.make_unreadable(&segment_name(1), BLOCK as u64);
        let failed = (0..).take_while(|_| start(&disk).is_err()).count();
        assert_eq!((failed, start(&disk).unwrap()), (20, (0, false)));
    }
}
