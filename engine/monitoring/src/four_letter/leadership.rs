//! Chooses the next leader for ClickHouse Keeper's commands rqld (request leadership) and ydld (yield leadership).

use crate::model::{Mode, ServerStatus};
use ringkeeper_config::four_letter::Word;
use ringkeeper_core::ids::ServerId;
use ringkeeper_event_loop::Learner;

impl ServerStatus {
    /// Returns the servers that may take the leadership because of this word, in ascending order of lag. For rqld, that
    /// is this server, if it is a follower. For ydld on a leader, they are the voting followers that have caught up.
    pub fn successors(&self, word: Word) -> Vec<ServerId> {
        match (word, self.mode) {
            (Word::Rqld, Mode::Follower) => vec![ServerId(self.consensus.server_id)],
            (Word::Ydld, Mode::Leader) => {
                let can_lead = |learner: &&Learner| learner.status.votes && learner.status.up_to_date;
                let mut learners: Vec<_> = self
                    .consensus
                    .learners
                    .iter()
                    .filter(can_lead)
                    .map(|learner| (learner.lag_transactions, learner.status.id))
                    .collect();
                learners.sort_unstable();
                learners.into_iter().map(|(_, id)| id).collect()
            }
            _ => Vec::new(),
        }
    }
}
