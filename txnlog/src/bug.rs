//! Bugs that tests inject on purpose, to prove that they would detect them. Each is a statement `inject_bug!` in the
//! function whose rule it breaks. Builds without debug assertions, such as releases, contain none.

/// A mistake that could lose or corrupt stored data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A write is acknowledged when it is done, without a sync.
    AckBeforeSync,
    /// Recovery accepts payloads without comparing checksums.
    NoChecksum,
    /// The torn tail is truncated, but its remains are left on the disk.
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
    /// Segments are released although a kept snapshot still needs them.
    ReleaseTooMuch,
    /// With several writes in flight, one is acknowledged before those ahead of it.
    AckOutOfOrder,
    /// Batches claim that all of their transactions are committed.
    WatermarkTooHigh,
    /// A shortened or emptied segment is taken for the end of the log.
    IncompleteSegmentAccepted,
    /// The epoch record is saved before the acknowledged writes of the log are synced.
    EpochsBeforeLog,
}

/// The injected bug, if any.
#[derive(Clone, Copy, Default, Debug)]
pub struct InjectedBug(Option<Bug>);

impl InjectedBug {
    pub fn new(bug: Bug) -> InjectedBug {
        InjectedBug(Some(bug))
    }

    /// Only for `inject_bug!`: production conditions must not depend on an injected bug.
    pub(crate) fn is(self, bug: Bug) -> bool {
        cfg!(any(test, debug_assertions)) && self.0 == Some(bug)
    }
}

/// Runs the code after the arrow if this [`Bug`] is injected. It is a statement of its own, so the code around it reads
/// as it runs in a release.
macro_rules! inject_bug {
    ($injected:expr, $bug:ident => $faulty_code:expr) => {
        if $injected.is($crate::bug::Bug::$bug) {
            $faulty_code;
        }
    };
}
pub(crate) use inject_bug;
