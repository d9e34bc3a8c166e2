//! The server that a backup is taken from: its directories, or its admin server.

use super::BackupDir;
use crate::Directories;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::text::ErrorPhrase;

/// A committed state, and the digest that a server has reported for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    pub zxid: Zxid,
    pub digest: u64,
}

/// Whether a server has its ensemble's newest transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerState {
    /// It serves clients. This state, if it reports one, has every write that was acknowledged before the request.
    Serving(Option<Checkpoint>),
    /// A standalone server that is stopped: nothing newer exists.
    Complete,
    /// A member that may have been stopped for this backup.
    JustStopped,
    /// It may lack transactions, for this reason.
    Stale(String),
}

/// Relation of a server's log to the zxid after which transactions were requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    /// The log continues from there.
    Continues,
    /// The log begins later, or is corrupt or unreadable in between. A first backup also gets this to make it begin
    /// with a snapshot.
    Gone,
    /// The log ends earlier.
    Behind,
    /// The log has later transactions, but not that one.
    Diverged,
}

impl Reach {
    /// Recognizes a remote server's errors about an unknown zxid, which arrive over HTTP only as text.
    pub fn from_error_text(text: &str) -> Option<Reach> {
        let reaches = [(ErrorPhrase::LogDiverged, Reach::Diverged), (ErrorPhrase::LogBehind, Reach::Behind)];
        reaches.into_iter().find_map(|(phrase, reach)| phrase.is_in(text).then_some(reach))
    }
}

/// Result of a request for transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fetched {
    /// The server's ensemble, if it is known.
    pub ensemble: Option<u64>,
    pub reach: Reach,
}

/// The server cannot provide a newer snapshot now, but will later.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoNewerSnapshot(pub String);

/// A server from which a backup fetches transactions and snapshots.
pub trait Source {
    /// Finds out whether the server is up to date.
    fn state(&mut self) -> anyhow::Result<ServerState>;

    /// Returns the server's directories, if they may be on this host.
    fn directories(&self) -> Option<Directories>;

    /// Returns true if the server is known to commit transactions that a power failure can undo.
    fn defers_fsync(&self) -> bool {
        false
    }

    /// Returns the snapshots that the server has stored, oldest first, if the backup is a copy of its history. Such a
    /// backup begins as early as possible, and [`Source::snapshot`] adds the oldest snapshot that qualifies.
    fn history(&self) -> Option<&[Zxid]> {
        None
    }

    /// Passes the committed transactions after a zxid to `each`, in order and once each, until it returns false.
    fn transactions(&mut self, after: Zxid, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched>;

    /// Like [`Source::transactions`] from the beginning, for an empty backup. If the server has a snapshot, it returns
    /// [`Reach::Gone`] even if the log is complete, so that the backup does not copy the whole history.
    fn first_transactions(&mut self, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched>;

    /// Adds a snapshot that is newer than `after` to the backup, and returns its zxid.
    ///
    /// # Errors
    /// [`NoNewerSnapshot`], among others.
    fn snapshot(&mut self, after: Zxid, to: &BackupDir) -> anyhow::Result<Zxid>;
}
