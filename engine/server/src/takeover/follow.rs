//! The thread that copies the old ensemble. It finds the leader, takes what the copy lacks, and then each transaction. When every
//! voter is fenced, it completes the copy.

use super::old_ensemble::voters;
use super::{Source, Takeover};
use crate::executor::Executors;
use anyhow::Context as _;
use ringkeeper_core::frame::{FrameBatch, FrameBuf};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::CopyStep;
use ringkeeper_zookeeper_files::{DataTree, Entry, Txn, append_frame, into_tree};
use ringkeeper_zookeeper_observer::{Joined, Learner, News, Start};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Read timeout for the leader. It sends something at each half `tickTime`.
const SILENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(200);
/// Nodes in a piece of a state.
const SLICE_NODES: usize = 1 << 14;

/// Part of a copy, and the digests that ZooKeeper's servers had after its transactions.
type Compared = (CopyStep, Vec<(Zxid, u64)>);

impl Takeover {
    /// Copies the old ensemble until this server takes part in consensus. `sessions` are those that the copy has
    /// already; `None` if this server takes part in consensus.
    pub(crate) fn start(self: &Arc<Self>, executors: Executors, sessions: Option<BTreeSet<i64>>) -> io::Result<()> {
        self.read_receipts(sessions.is_none());
        let Some(sessions) = sessions else {
            tracing::info!("this server already has its own data: takeover.from has no effect, and can be removed");
            return Ok(());
        };
        self.lock().early = sessions;
        let this = Arc::clone(self);
        let run = move || this.run(&executors);
        std::thread::Builder::new().name("takeover".to_owned()).spawn(run).map(drop)
    }

    fn run(&self, executors: &Executors) {
        let mut told = None;
        while !self.over.load(Ordering::Relaxed) {
            let Some(report) = self.lock().report else {
                self.wait(PAUSE);
                continue;
            };
            if report.status.complete || self.complete(executors) {
                self.wait(PAUSE);
                continue;
            }
            let ended = self.follow(executors, report.status.last, report.status.rejected);
            let trouble = ended.err().map(|error| format!("{error:#}"));
            if trouble.is_some() && trouble != told {
                tracing::warn!(trouble, "not replicating from the ZooKeeper ensemble");
            }
            told.clone_from(&trouble);
            self.lock().source = Source { trouble, ..Source::default() };
            self.wait(PAUSE);
        }
        self.read_receipts(true);
    }

    /// Completes the copy if every voter of the old ensemble is fenced. Returns true if it is.
    fn complete(&self, executors: &Executors) -> bool {
        let mut shared = self.lock();
        let last = shared.last();
        let is_idle = shared.inputs.is_empty() && shared.unapplied.is_empty();
        let Ok((missing, completion)) = shared.receipts.completion(last) else { return false };
        if shared.decided || !is_idle {
            return true;
        }
        if let Some(zxid) = shared.report.and_then(|report| report.differs_since) {
            shared.source.trouble =
                Some(format!("the copy differs from ZooKeeper's data since {zxid}: start over with empty directories"));
            return true;
        }
        tracing::info!(transactions = missing.len(), last = %completion.last, "every server of the old ensemble is fenced: taking over");
        match batch(&missing, Zxid(last.cast_unsigned()), &shared.early) {
            Ok(Some((step, digests))) => shared.inputs.push(Input::Copy(step, digests)),
            Ok(None) => {}
            Err(error) => {
                shared.source.trouble = Some(format!("{error:#}"));
                return true;
            }
        }
        shared.decided = true;
        shared.inputs.push(Input::CompleteCopy(completion));
        drop(shared);
        executors.wake(ringkeeper_node::REPLICA);
        true
    }

    /// Follows the present leader until the connection ends. `last` is the last transaction of the copy.
    fn follow(&self, executors: &Executors, last: Zxid, rejected: u64) -> anyhow::Result<()> {
        let (leader, stream, socket) = self.old.connect_to_leader()?;
        tracing::info!(%leader, after = %last, "replicating from the ZooKeeper ensemble");
        self.lock().source.leader = Some((leader.to_string(), socket));
        let Joined { mut learner, start, epoch, membership } =
            Learner::join(stream, self.old.own, last.wire()).with_context(|| format!("following {leader}"))?;
        let mut last = match start {
            Start::State(state) => self.take_state(executors, *state)?,
            Start::Transactions(entries) => self.take(executors, &entries, last)?,
        };
        tracing::info!(%leader, epoch, at = %last, "caught up with the ZooKeeper leader; following it");
        {
            let mut shared = self.lock();
            shared.receipts.set_voters(voters(membership.as_deref().unwrap_or_default()));
            let source = &mut shared.source;
            (source.epoch, source.proposed, source.since) = (epoch, last.wire(), Some(Instant::now()));
            if let Some((_, stream)) = &source.leader {
                stream.set_read_timeout(Some(SILENCE))?;
            }
        }
        loop {
            match learner.news().with_context(|| format!("following {leader}"))? {
                News::Transactions(entries) => last = self.take(executors, &entries, last)?,
                News::Membership(entry) => {
                    self.take(executors, &[entry], last)?;
                    anyhow::bail!("the members of the ensemble have changed");
                }
                News::Proposed(zxid) => self.lock().source.proposed = zxid,
            }
            let is_rejected = self.lock().report.is_none_or(|report| report.status.rejected != rejected);
            anyhow::ensure!(!is_rejected, "this server could not store the copy");
        }
    }

    /// Gives transactions to the replica. Returns the last one.
    fn take(&self, executors: &Executors, entries: &[Entry], last: Zxid) -> anyhow::Result<Zxid> {
        let Some((step, digests)) = batch(entries, last, &self.lock().early)? else { return Ok(last) };
        let CopyStep::Transactions(batch) = &step else { unreachable!("a batch was made") };
        let (last, bytes) = (batch.last(), batch.as_bytes().len());
        self.give(executors, Input::Copy(step, digests), last, bytes);
        Ok(last)
    }

    /// Gives a snapshot to the replica. Returns its last transaction.
    fn take_state(&self, executors: &Executors, state: DataTree) -> anyhow::Result<Zxid> {
        let sent = state.digest().value;
        let (mut tree, _) = into_tree(state)?;
        let (last, nodes, digest) = (tree.last_zxid(), tree.node_count(), tree.zookeeper_digest());
        anyhow::ensure!(digest == sent, "the copy differs from what the leader has sent: please report this");
        tracing::info!(%last, nodes, "received a snapshot from the ZooKeeper ensemble");
        self.lock().early = tree.sessions().map(|(id, _)| id.0).collect();
        let (step, bytes) = whole(&mut tree);
        self.give(executors, Input::Copy(step, vec![(last, digest)]), last, bytes);
        Ok(last)
    }
}

/// Makes frames of transactions behind `last`, and collects the digests that ZooKeeper's servers had after them; `None` without any.
/// The transactions that create `early` sessions change nothing: the copy has these already.
fn batch(entries: &[Entry], last: Zxid, early: &BTreeSet<i64>) -> anyhow::Result<Option<Compared>> {
    let (mut frames, mut digests, mut prev) = (FrameBuf::new(), Vec::new(), last);
    for entry in entries {
        if matches!(entry.txn, Txn::CreateSession { .. }) && early.contains(&entry.header.session) {
            append_frame(&mut frames, &Entry { txn: Txn::Error(0), ..entry.clone() }, prev)?;
        } else {
            append_frame(&mut frames, entry, prev)?;
        }
        prev = Zxid(entry.header.zxid.cast_unsigned());
        digests.extend(entry.digest.filter(|digest| digest.is_known()).map(|digest| (prev, digest.value)));
    }
    Ok((!frames.is_empty()).then(|| (CopyStep::Transactions(Arc::new(FrameBatch::new(frames))), digests)))
}

/// Returns the state in pieces, and their bytes.
fn whole(tree: &mut Tree) -> (CopyStep, usize) {
    let (head, mut pieces, mut bytes, mut is_last) = (tree.snapshot_begin(), Vec::new(), 0, false);
    while !is_last {
        let mut piece = Vec::new();
        is_last = tree.snapshot_slice(SLICE_NODES, &mut piece);
        bytes += piece.len();
        pieces.push(piece.into());
    }
    (CopyStep::State { head, pieces }, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::txn::TxnType;
    use std::slice;

    #[test]
    fn a_session_that_was_there_before_its_transaction_is_not_created_again() {
        let (zxid, session) = (1_i64 << 32 | 1, 7_i64);
        let fields = [&session.to_be_bytes()[..], &1_i32.to_be_bytes(), &zxid.to_be_bytes(), &1_i64.to_be_bytes()];
        let payload = [&fields.concat()[..], &(-10_i32).to_be_bytes(), &4000_i32.to_be_bytes()].concat();
        let entry = Entry::read("a test", &payload).unwrap();
        let made = |early: &[i64]| {
            let step = batch(slice::from_ref(&entry), Zxid::ZERO, &early.iter().copied().collect()).unwrap().unwrap().0;
            let CopyStep::Transactions(batch) = step else { unreachable!("these are transactions") };
            let frame = batch.frames().next().unwrap();
            (frame.zxid(), TxnType::from_wire(frame.txn_type()).unwrap())
        };
        let zxid = Zxid(zxid.cast_unsigned());
        assert_eq!(made(&[]), (zxid, TxnType::CreateSession));
        assert_eq!(made(&[7]), (zxid, TxnType::Multi), "an empty one");
    }
}
