//! Looks at the next few transactions before they are applied, so that each path is hashed once and its znode is in the
//! cache.

use super::state::LeaderState;
use crate::frame::{Frame, Frames};
use crate::ids::Zxid;
use crate::tree::path::plain_hash;
use crate::tree::{GROUP, NodeLocation, Tree};
use crate::txn;
use smallvec::SmallVec;

#[derive(Default)]
pub(crate) struct Lookahead {
    places: SmallVec<[(Zxid, Option<NodeLocation>); GROUP]>,
    next: usize,
}

impl Lookahead {
    /// Returns the place of the znode if the first of `frames` is a setData; for others it is of no use. They are
    /// committed through `committed`.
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
            let is_committed = |(zxid, _): &(Zxid, Option<NodeLocation>)| *zxid <= committed;
            match leader {
                // The leader has found these znodes when it checked the requests.
                Some(leader) => self.places.extend(leader.overlay.places().take(GROUP).take_while(is_committed)),
                None => self.places.extend(Frames { rest: frames }.take(GROUP).map(place_of).take_while(is_committed)),
            }
            tree.prefetch(self.places.iter().filter_map(|(_, place)| *place), true);
        }
        self.places.get(self.next).filter(|(of, _)| *of == zxid).and_then(|(_, place)| *place)
    }
}

fn place_of(frame: Frame<'_>) -> (Zxid, Option<NodeLocation>) {
    (frame.zxid(), txn::path_of(&frame).and_then(plain_hash).map(NodeLocation::of))
}
