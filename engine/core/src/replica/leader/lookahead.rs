//! Looks at the next few transactions before they are applied, so that each path is hashed once and its znode is in the
//! cache.

use super::state::LeaderState;
use crate::frame::{Frame, Frames};
use crate::ids::Zxid;
use crate::tree::path::plain_hash;
use crate::tree::{GROUP, NodeLocation, Tree};
use crate::txn::{self, TxnType};
use smallvec::SmallVec;

#[derive(Default)]
pub(crate) struct Lookahead {
    places: SmallVec<(Zxid, Option<NodeLocation>), GROUP>,
    next: usize,
}

impl Lookahead {
    /// Returns the place of the znode if the first of `frames` is a setData, and of its parent if it is a create or a
    /// delete; for others it is of no use. They are committed through `committed`.
    pub fn next(
        &mut self,
        tree: &Tree,
        leader: Option<&LeaderState>,
        frames: &[u8],
        committed: Zxid,
    ) -> Option<NodeLocation> {
        let zxid = Frame::trusted(frames).zxid();
        while self.places.get(self.next).is_some_and(|(of, _)| *of < zxid) {
            self.next += 1;
        }
        if self.next == self.places.len() {
            self.places.clear();
            self.next = 0;
            match leader {
                // The leader has found these znodes when it checked the requests.
                Some(leader) => {
                    self.places.extend(leader.overlay.places().take(GROUP).take_while(|(of, _)| *of <= committed));
                    tree.prefetch(self.places.iter().filter_map(|(_, place)| *place), true);
                }
                None => {
                    let frames = Frames { rest: frames }.take(GROUP).take_while(|frame| frame.zxid() <= committed);
                    tree.prefetch(frames.filter_map(|frame| self.hash_path(&frame)), true);
                }
            }
        }
        self.places.get(self.next).filter(|(of, _)| *of == zxid).and_then(|(_, place)| *place)
    }

    /// Stores the result of [`Lookahead::next`] for a transaction, and returns the znode to load for it.
    fn hash_path(&mut self, frame: &Frame<'_>) -> Option<NodeLocation> {
        let hashes = txn::path_of(frame).and_then(plain_hash);
        let is_set_data = frame.txn_type() == TxnType::SetData as i32;
        let hash = hashes.map(|hashes| if is_set_data { hashes.own } else { hashes.parent });
        self.places.push((frame.zxid(), hash.map(NodeLocation::of)));
        hashes.map(NodeLocation::from)
    }
}
