//! The thread that copies the ZooKeeper ensemble. It finds the leader, catches up, and then follows it as an observer.

use super::complete::ZooKeeperState;
use super::encoding::{encode_batch, encode_snapshot};
use super::mark::Mark;
use super::members::OldMembers;
use super::receipt_files;
use super::record::{Record, hash_paths};
use super::{Source, Takeover};
use crate::executor::Executors;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::CopyStep;
use ringkeeper_offline::stop_marker;
use ringkeeper_zookeeper::observer::{Error, Joined, LeaderEvent, Learner, Start};
use ringkeeper_zookeeper::{DataTree, Entry, into_tree};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Read timeout for the leader. It sends something at each half `tickTime`.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before the next attempt to follow, and between two checks of the replica's progress.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Shortest and longest wait after a snapshot was fetched in vain. Each costs the leader memory and I/O.
const MIN_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// A failed join that took longer than this is assumed to have cost the leader a snapshot.
const COSTLY_JOIN_TIME: Duration = Duration::from_secs(2);
/// Number of marks that are kept. The log of a lagging ZooKeeper server contains only the older ones.
const MAX_MARKS: usize = 64;
/// Timeout of the sessions that orphaned ephemeral znodes get.
pub const ORPHAN_TIMEOUT_MS: i32 = 30_000;

/// When and how the next attempt to follow is made.
struct RetryState {
    due_at: Instant,
    backoff: Duration,
    /// True if only a snapshot can continue the copy.
    has_diverged: bool,
    /// True if the current attempt may have made the leader send a snapshot that was not applied.
    wasted_snapshot: bool,
}

impl RetryState {
    /// Schedules the next attempt, with exponential backoff while snapshots are wasted.
    fn schedule_next(&mut self, has_followed: bool) {
        let wasted_snapshot = std::mem::take(&mut self.wasted_snapshot);
        self.due_at = Instant::now() + if wasted_snapshot { self.backoff } else { RETRY_DELAY };
        if wasted_snapshot {
            self.backoff = (2 * self.backoff).min(MAX_BACKOFF);
        } else if has_followed {
            self.backoff = MIN_BACKOFF;
        }
    }
}

impl Takeover {
    /// Copies the old ensemble until this server takes part in consensus. `sessions` are those that the copy has
    /// already. `None` means that the server is past copying, so no thread is started.
    pub(super) fn start_copying(
        self: &Arc<Self>,
        executors: Executors,
        sessions: Option<BTreeSet<i64>>,
    ) -> io::Result<()> {
        let Some(sessions) = sessions else {
            self.start_without_copying();
            return Ok(());
        };
        let mut shared = self.shared.lock();
        shared.record = Record::read(&self.dir)?;
        let record = Record { shared_ports: self.ports.shared(), ..shared.record.clone().unwrap_or_else(Record::new) };
        let disk = record.disk;
        shared.receipts.set_members(OldMembers::parse(&record.membership));
        self.store(&mut shared, record).map_err(|error| io::Error::other(format!("{error:#}")))?;
        receipt_files::load_and_prune(&self.dir, disk, &mut shared.receipts);
        shared.initial_sessions = sessions;
        drop(shared);
        let takeover = Arc::clone(self);
        let run = move || takeover.run(&executors);
        std::thread::Builder::new().name("takeover".to_owned()).spawn(run).map(drop)
    }

    /// Removes leftover receipts, loads the record for a rollback, and logs that `takeover.from` is not needed.
    fn start_without_copying(&self) {
        let mut shared = self.shared.lock();
        receipt_files::remove_all(&self.dir);
        match Record::read(&self.dir) {
            Ok(Some(record)) => {
                shared.record = Some(record);
                info!("this server copies no more: takeover.from has no effect, and can be removed");
            }
            Ok(None) => {
                self.is_unused.store(true, Ordering::Relaxed);
                warn!(
                    "this server already has its own data, and copies nothing. Until `ringkeeper members finalize`, \
                     takeover.from keeps session passwords computable from session IDs: remove it, unless a rollback \
                     to ZooKeeper must keep every session. For a new takeover, move its files to a safe place, and \
                     restart with an empty data directory"
                );
            }
            // The server can serve without the record, and does not write one that it has not loaded.
            Err(error) => warn!("{error}; a rollback to ZooKeeper needs it"),
        }
    }

    fn run(&self, executors: &Executors) {
        let mut logged_failure = None;
        let mut retry =
            RetryState { due_at: Instant::now(), backoff: MIN_BACKOFF, has_diverged: false, wasted_snapshot: false };
        while !self.is_finished.load(Ordering::Relaxed) {
            let report = self.shared.lock().report;
            if let Some(report) = report
                && !report.status.complete
                && self.advance(executors) == ZooKeeperState::MayBeRunning
                && retry.due_at <= Instant::now()
            {
                let Err(error) = self.follow(executors, report.status.last, &mut retry);
                let mut shared = self.shared.lock();
                retry.wasted_snapshot |= shared.store_failure.is_some();
                retry.schedule_next(shared.source.following_since.is_some());
                let failure = shared.store_failure.clone().unwrap_or_else(|| format!("{error:#}"));
                if logged_failure.as_ref() != Some(&failure) {
                    warn!(trouble = failure, "not replicating from the ZooKeeper ensemble");
                }
                logged_failure = Some(failure.clone());
                shared.source = Source { failure: Some(failure), ..Source::default() };
            }
            self.wait(RETRY_DELAY);
        }
        receipt_files::remove_all(&self.dir);
    }

    /// Follows the current leader until the connection ends, the members change or a step fails.
    /// `last` is the last transaction of the copy.
    fn follow(&self, executors: &Executors, last: Zxid, retry: &mut RetryState) -> anyhow::Result<Infallible> {
        let (leader, stream, socket) = self.old.connect_to_leader()?;
        info!(%leader, after = %last, "replicating from the ZooKeeper ensemble");
        self.shared.lock().source.leader = Some((leader.to_string(), socket));
        let started_at = Instant::now();
        // Claiming zxid 0 makes the leader send a snapshot.
        let claimed_zxid = if retry.has_diverged { 0 } else { last.wire() };
        let joined = Learner::join(stream, self.old.observer_id, claimed_zxid).inspect_err(|error| {
            // After an undo, the copy may have transactions of the fenced logs that were never committed.
            retry.has_diverged |= matches!(error, Error::Diverged { .. });
            retry.wasted_snapshot =
                matches!(error, Error::Data(_) | Error::Protocol(_)) || started_at.elapsed() > COSTLY_JOIN_TIME;
        });
        let Joined { mut learner, start, epoch, membership } = joined.with_context(|| format!("following {leader}"))?;
        // This stays set if one of the next steps fails.
        retry.wasted_snapshot = true;
        OldMembers::parse(membership.as_deref().unwrap_or_default()).check_ids()?;
        let mut last = match start {
            Start::Snapshot(state) => self.submit_snapshot(executors, *state, last)?,
            Start::Transactions(entries) => self.submit_transactions(executors, &entries, last)?,
        };
        retry.wasted_snapshot = false;
        retry.has_diverged = false;
        info!(%leader, epoch, at = %last, "caught up with the ZooKeeper leader; following it");
        self.store_members_and_share_ports(membership.unwrap_or_default())?;
        self.record_caught_up(epoch, last)?;
        loop {
            match learner.next_event().with_context(|| format!("following {leader}"))? {
                LeaderEvent::Transactions(entries) => last = self.submit_transactions(executors, &entries, last)?,
                LeaderEvent::Membership(entry) => {
                    self.submit_transactions(executors, &[entry], last)?;
                    anyhow::bail!("the members of the ensemble have changed");
                }
                LeaderEvent::Proposed(zxid) => self.shared.lock().source.proposed = zxid,
            }
        }
    }

    /// Records that this server follows the leader, and replaces the long read timeout of the join.
    fn record_caught_up(&self, epoch: i64, last: Zxid) -> io::Result<()> {
        let mut shared = self.shared.lock();
        shared.ready_fences = None;
        shared.probed_at = None;
        let source = &mut shared.source;
        source.epoch = epoch;
        source.proposed = last.wire();
        source.following_since = Some(Instant::now());
        source.failure = None;
        if let Some((_, stream)) = &source.leader {
            stream.set_read_timeout(Some(READ_TIMEOUT))?;
        }
        Ok(())
    }

    /// Stores the members that the leader has sent, and leaves the client ports of those on this machine to them.
    fn store_members_and_share_ports(&self, membership: String) -> anyhow::Result<()> {
        let members = OldMembers::parse(&membership);
        self.ports.share(members.resolve_local_client_ports());
        let mut shared = self.shared.lock();
        shared.receipts.set_members(members);
        let record = shared.record.clone().expect("a copy has a record");
        self.store(&mut shared, Record { membership, shared_ports: self.ports.shared(), ..record })
    }

    fn add_mark(&self, mark: Mark) {
        let marks = &mut self.shared.lock().marks;
        marks.push_back(mark);
        marks.drain(..marks.len().saturating_sub(MAX_MARKS));
    }

    /// Submits transactions to the replica. Returns the zxid of the last one, or `last` if there are none.
    fn submit_transactions(&self, executors: &Executors, entries: &[Entry], last: Zxid) -> anyhow::Result<Zxid> {
        let Some((step, digests)) = encode_batch(entries, last, &self.shared.lock().initial_sessions)? else {
            return Ok(last);
        };
        let CopyStep::Transactions(batch) = &step else { unreachable!("`encode_batch` returns transactions") };
        let (last, bytes) = (batch.last(), batch.as_bytes().len());
        if let Some(entry) = entries.last() {
            self.add_mark(Mark::from_entry(entry));
        }
        self.submit(executors, Input::Copy(step, digests), last, bytes);
        Ok(last)
    }

    /// Verifies a snapshot, stores the hash of its lost ACLs, and submits it to the replica. Returns its last zxid.
    /// Creates sessions for orphaned ephemeral znodes. Fails if the snapshot is older than `copied`.
    fn submit_snapshot(&self, executors: &Executors, mut state: DataTree, copied: Zxid) -> anyhow::Result<Zxid> {
        let leader_digest = state.digest().value;
        anyhow::ensure!(
            state.last_zxid() >= copied.wire(),
            "the ZooKeeper leader is at 0x{:x}, but this copy is at {copied}, so ZooKeeper may have lost writes: move \
             this server's files to a safe place, and restart with an empty data directory",
            state.last_zxid()
        );
        state.adopt_orphans(ORPHAN_TIMEOUT_MS);
        let (mut tree, repairs) = into_tree(state)?;
        stop_marker::check_absent_from_zookeeper(&tree)?;
        for finding in repairs.findings() {
            warn!("{}", finding.text);
        }
        let last = tree.last_zxid();
        let nodes = tree.node_count();
        let digest = tree.zookeeper_digest();
        anyhow::ensure!(digest == leader_digest, "the copy differs from what the leader has sent: please report this");
        info!(%last, nodes, "received a snapshot from the ZooKeeper ensemble");
        let mut shared = self.shared.lock();
        let record = shared.record.clone().expect("a copy has a record");
        self.store(&mut shared, Record { lost_acls: hash_paths(&repairs.lost_acls), ..record })?;
        shared.initial_sessions = tree.sessions().map(|(id, _)| id.0).collect();
        drop(shared);
        self.add_mark(Mark::Snapshot { zxid: last.wire(), digest });
        let (step, bytes) = encode_snapshot(&mut tree);
        self.submit(executors, Input::Copy(step, vec![(last, digest)]), last, bytes);
        Ok(last)
    }
}
