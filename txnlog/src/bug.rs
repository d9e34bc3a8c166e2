//! Deliberate bugs, to prove that the tests would notice them. In builds without debug assertions, as those of released
//! programs, asking for one is a call that is always false.

/// One deliberate bug of the durability machinery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A write is acknowledged when it is done, without a sync.
    AckBeforeSync,
    /// Recovery believes payloads without comparing checksums.
    NoChecksum,
    /// The torn tail is cut but its remains are left on the disk.
    TailNotWiped,
    /// New names are used without a sync of their directory.
    DirectoryNotSynced,
    /// A failed sync is taken for a successful one.
    SyncErrorIgnored,
    /// Batches of a segment's former use are accepted.
    GenerationNotChecked,
    /// A file gets its final name before its content is on the disk.
    RenameBeforeSync,
    /// A batch is accepted without comparing its predecessor's number and zxid.
    ChainNotChecked,
    /// Older snapshots are removed before the new one has been read back.
    PurgeBeforeVerify,
    /// The log is taken to end at a bad batch, even if durable batches follow.
    CutAnywhere,
    /// Recovered transactions are served without making sure that they are on the disk.
    RecoveredTailNotSynced,
    /// A segment is left for the next one while some of its writes are not synced.
    RotateWithoutSync,
    /// Segments are given up although a kept snapshot still needs them.
    ReleaseTooMuch,
    /// With several writes in flight, one is acknowledged before those ahead of it.
    AckOutOfOrder,
    /// Batches say that all of their transactions are committed.
    WatermarkTooHigh,
}

/// The deliberate bug that is on: none, in every ordinary build.
#[derive(Clone, Copy, Default, Debug)]
pub struct InjectedBug(Option<Bug>);

impl InjectedBug {
    pub fn of(bug: Bug) -> InjectedBug {
        InjectedBug(Some(bug))
    }

    pub(crate) fn has(self, bug: Bug) -> bool {
        cfg!(any(test, debug_assertions)) && self.0 == Some(bug)
    }
}
