//! The clients' part of a turn, on an executor without the replica.

use crate::ReplicaLoop;
use crate::published_tree::{PublishedTree, TreeRef};
use crate::queues::{Numbered, Queues, ToReplica};
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::Instant;
use std::sync::Arc;

/// Connections on an executor without the replica (`client.cores` above 0): they read the published tree, and learn of
/// the replica's work a little later than it happens.
pub struct ClientLoop {
    /// Connections of this executor.
    pub frontend: Frontend,
    index: u8,
    queues: Arc<Queues>,
    published: PublishedTree,
    /// Batch that was taken from the queue before the tree that shows it was published.
    early: Option<Numbered>,
    requests: Inbox,
}

impl ClientLoop {
    /// Creates the client loop with this index, for which there must be a queue. `config` has the limits of one loop.
    pub fn new(replica: &ReplicaLoop, index: u8, config: FrontendConfig) -> ClientLoop {
        let (queues, published) = replica.for_client_loops();
        let frontend = Frontend::new(FrontendConfig { index, with_replica: false, ..config });
        ClientLoop { frontend, index, queues, published, early: None, requests: Inbox::new() }
    }

    /// Runs its part of a turn: delivers the replica's batches, and submits the requests that only the replica can
    /// decide.
    pub(crate) fn turn(&mut self, now: Instant) {
        self.frontend.begin_turn(now);
        let (frontend, tree) = self.up_to_date();
        frontend.settle(&tree);
        drop(tree);
        self.frontend.take_requests(&mut self.requests);
        if !self.requests.is_empty() {
            self.queues.to_replica(ToReplica::Requests(std::mem::take(&mut self.requests)));
        }
        let slow = self.frontend.take_slow();
        if !slow.is_empty() {
            self.queues.to_replica(ToReplica::Slow(slow));
        }
    }

    /// Returns the published tree, after everything that it shows was reported to the frontend.
    pub(crate) fn up_to_date(&mut self) -> (&mut Frontend, TreeRef<'_>) {
        let ClientLoop { frontend, index, queues, published, early, .. } = self;
        let copy = published.read();
        let shown = copy.batches;
        let tree = TreeRef::Published(copy);
        while let Some((number, batch)) = early.take().or_else(|| queues.next_batch(*index)) {
            if number > shown {
                // The replica is between handing out and publishing; it wakes this executor after that.
                *early = Some((number, batch));
                break;
            }
            batch.deliver(&tree, frontend);
        }
        frontend.catch_up(&tree);
        (frontend, tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::published_tree::Trees;
    use ringkeeper_core::applied_batch::AppliedBatch;
    use ringkeeper_core::exchange::{Answer, ClientSink};
    use ringkeeper_core::tree::Tree;

    #[test]
    fn a_batch_waits_until_the_tree_that_shows_it_is_published() {
        let mut trees = Trees::new(Tree::new(), true);
        let queues = Queues::new(1, |_| {});
        let frontend = Frontend::new(FrontendConfig { with_replica: false, ..FrontendConfig::default() });
        let published = trees.published();
        let requests = Inbox::new();
        let mut clients =
            ClientLoop { frontend, index: 0, queues: Arc::clone(&queues), published, early: None, requests };
        let conn = clients.frontend.open(Instant(1), "127.0.0.1:1".parse().expect("an address"));
        let mut batch = AppliedBatch::default();
        batch.answer(&Tree::new(), trees.read().last_zxid(), Answer::Close { conn });
        drop(trees.write().expect("equal copies"));
        queues.hand_out(&(trees.next_batch(), Arc::new(batch)), || {
            clients.turn(Instant(2));
            assert!(clients.frontend.next_output().is_none(), "it is too early");
            trees.publish(&ringkeeper_core::frame::FrameBuf::new(), false);
        });
        clients.turn(Instant(3));
        assert!(clients.frontend.next_output().is_some_and(|output| output.close));
    }
}
