//! Reads what the history says about the servers, including transactions that are not known to be committed.

use crate::frame::Frame;
use crate::ids::Zxid;
use crate::tree::{Admissions, Tree};
use crate::txn::{self, TxnType};

/// What a tree and the transactions after it say about the servers.
pub struct HistorySummary {
    pub admissions: Admissions,
    pub has_members: bool,
    /// Newest transaction after the tree that drops the members. Older members do not count.
    pub members_dropped: Zxid,
}

impl HistorySummary {
    pub fn of<'a>(tree: &Tree, frames: impl Iterator<Item = Frame<'a>>) -> HistorySummary {
        let (admissions, has_members) = (tree.admissions().clone(), tree.config().is_some());
        let mut summary = HistorySummary { admissions, has_members, members_dropped: Zxid::ZERO };
        for frame in frames.filter(|frame| frame.zxid() > tree.last_zxid()) {
            // A malformed transaction stops the server when the tree applies it.
            let _ = summary.admissions.apply(&frame);
            if frame.txn_type() == TxnType::Reconfig as i32 {
                summary.has_members = txn::read_reconfig(frame.body()).is_ok_and(|txn| !txn.text.is_empty());
                if !summary.has_members {
                    summary.members_dropped = frame.zxid();
                }
            }
        }
        summary
    }
}
