//! Passes events of the log, the snapshots and the links to the replica, and carries out the replica's effects.

use crate::epoch_starts::EpochStarts;
use crate::learner_syncs::SyncCounts;
use crate::link_settings::LinkSettings;
use crate::local_snapshot::LocalSnapshot;
use crate::log_reads::LogReads;
use crate::lost_writes::SaveState;
use crate::role_log::RoleLog;
use crate::slowness::Slowness;
use crate::snapshot_install::Install;
use crate::snapshot_sending::Senders;
use crate::write_stages::Timeline;
use crate::{BusyPeriod, Clock, PeerLinks, quarantine_file};
use ringkeeper_core::exchange::{ClientSink, Inbox};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, WallMs, Zxid};
use ringkeeper_core::progress::LOG_INTERVAL;
use ringkeeper_core::replica::{Effect, Input, LentTree, Replica};
use ringkeeper_core::zab::{Notice, RoleChange};
use ringkeeper_txnlog::config::Durability;
use ringkeeper_txnlog::space::DiskUse;
use ringkeeper_txnlog::{Log, LogEvent};
use std::time::Duration;

/// The log has failed, or an invariant is broken: the process must end, at once.
#[derive(Debug)]
pub struct Halted(pub String);

/// The replica, and the data in transit between it, its disk and the other servers. The caller owns the tree, and
/// lends it for each step.
pub struct ReplicaIo {
    /// State machine for all ordered work.
    pub replica: Replica,
    /// Requests from the frontends.
    pub inbox: Inbox,
    /// Inputs of the replica's next step.
    pub inputs: Vec<Input>,
    /// `None` once it was taken to be closed, after the last iteration.
    pub(crate) log: Option<Log>,
    pub(crate) snapshot: Option<LocalSnapshot>,
    /// True if the tree's snapshot walk must be aborted, because the snapshot has failed or was cancelled.
    pub(crate) has_abandoned_walk: bool,
    pub(crate) role_log: RoleLog,
    pub(crate) learner_syncs: SyncCounts,
    pub(crate) slowness: Slowness,
    pub(crate) timeline: Timeline,
    pub(crate) snapshot_times: Histogram,
    pub(crate) snapshot_failures: u64,
    /// A snapshot was requested, and has not started yet.
    pub(crate) is_snapshot_requested: bool,
    /// Makes another iteration due at once: the log has just requested a snapshot, and writes may be waiting for it.
    needs_iteration: bool,
    /// Time at which the current iteration began.
    pub(crate) now: Instant,
    pub(crate) link_settings: LinkSettings,
    /// Links to the other servers, if there are any.
    pub(crate) peers: Option<Box<dyn PeerLinks>>,
    /// The watchdog's heartbeats that the replica does not know of yet.
    busy_period: Option<BusyPeriod>,
    pub(crate) senders: Senders,
    pub(crate) reads: LogReads,
    pub(crate) epoch_starts: EpochStarts,
    pub(crate) lost_writes: Option<SaveState>,
    /// The leader's snapshot, while it is being received or loaded.
    pub(crate) install: Option<Install>,
    /// Time at which a leader's snapshot was last rejected as unloadable.
    pub(crate) unloadable_at: Option<Instant>,
    /// Time since which transfers have been running without a log line.
    progress_logged_at: Instant,
    /// Effects of the last step, until [`ReplicaIo::run_effects`] carries them out.
    effects: Vec<Effect>,
    /// Reused buffer of [`ReplicaIo::poll_log`].
    events: Vec<LogEvent>,
}

impl ReplicaIo {
    /// Creates the I/O of a replica that has not been started.
    pub(crate) fn new(mut replica: Replica, log: Log) -> ReplicaIo {
        quarantine_file::resume(&*log.data_dir(), &mut replica);
        ReplicaIo {
            link_settings: LinkSettings::new(&replica),
            replica,
            inbox: Inbox::new(),
            inputs: Vec::new(),
            log: Some(log),
            snapshot: None,
            has_abandoned_walk: false,
            role_log: RoleLog::default(),
            learner_syncs: SyncCounts::default(),
            slowness: Slowness::default(),
            timeline: Timeline::default(),
            snapshot_times: Histogram::default(),
            snapshot_failures: 0,
            is_snapshot_requested: false,
            needs_iteration: false,
            now: Instant::default(),
            peers: None,
            busy_period: None,
            senders: Senders::default(),
            reads: LogReads::default(),
            epoch_starts: EpochStarts::default(),
            unloadable_at: None,
            lost_writes: None,
            install: None,
            progress_logged_at: Instant::default(),
            effects: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("iterations end before the log is closed")
    }

    /// Returns the last transaction that is durable on the local disk.
    pub fn durable(&self) -> Zxid {
        self.log.as_ref().map_or(Zxid::ZERO, Log::durable)
    }

    /// Returns the transaction after which the log on disk begins; zero if that is unknown.
    pub fn log_base(&self) -> Zxid {
        self.log.as_ref().and_then(Log::reaches_back_to).unwrap_or_default()
    }

    /// Returns the usage of the log's disk and of the snapshots' disk, as last measured.
    pub fn disks(&self) -> [Option<DiskUse>; 2] {
        self.log.as_ref().map(Log::disks).unwrap_or_default()
    }

    /// Leaves a stall of the event loop out of the measured time of the log's writes in flight. Call it before the
    /// iteration that follows the stall.
    pub fn discount_stall(&mut self, stall: Duration) {
        if let Some(log) = &mut self.log {
            log.discount_stall(stall);
        }
    }

    /// Completes when the log has events.
    pub fn log_ready(&mut self) -> impl Future<Output = ()> + use<> {
        self.log().ready()
    }

    /// Returns the time at which the log needs an iteration even if nothing happens.
    pub(crate) fn log_deadline(&mut self) -> Option<Instant> {
        self.log().poll_at()
    }

    /// Returns the time until which neither the replica nor the log needs a tick; `None` while work is in progress.
    pub(crate) fn idle_until(&mut self) -> Option<Instant> {
        if self.snapshot.is_some() || self.install.is_some() || !self.senders.is_empty() {
            return None;
        }
        let until = self.replica.idle_until()?;
        Some(self.log_deadline().map_or(until, |at| at.min(until)))
    }

    /// Returns the log's durability; the default once the log is taken.
    pub fn durability(&self) -> Durability {
        self.log.as_ref().map(|log| log.config().durability).unwrap_or_default()
    }

    /// Takes the log, to close it after the last iteration.
    pub fn take_log(&mut self) -> Option<Log> {
        self.log.take()
    }

    /// Moves the log's events to the replica's inputs, and lets the log start the writes that are due.
    pub(crate) fn poll_log(&mut self, now: Instant) -> Result<(), Halted> {
        if !self.log().needs_poll(now) && self.lost_writes.is_none() {
            return Ok(());
        }
        let mut events = std::mem::take(&mut self.events);
        self.log().poll(now, &mut events);
        let growth = self.log().take_growth();
        self.replica.log_grew(growth);
        for event in events.drain(..) {
            self.on_log_event(now, event)?;
        }
        self.events = events;
        self.poll_lost_writes();
        Ok(())
    }

    fn on_log_event(&mut self, now: Instant, event: LogEvent) -> Result<(), Halted> {
        let is_writing_install = self.install.as_ref().is_some_and(Install::is_being_written);
        match event {
            LogEvent::Durable { through, generation } => {
                self.timeline.record_durable(now, through);
                self.inputs.push(Input::LogDurable { through, generation });
            }
            LogEvent::SpaceAvailable(has_space) => self.inputs.push(Input::LogRoom(has_space)),
            LogEvent::SpaceLow(is_low) => self.inputs.push(Input::LogSpaceLow(is_low)),
            LogEvent::EpochsSaved(epochs) => self.inputs.push(Input::EpochsSaved(Box::new(epochs))),
            LogEvent::SnapshotNeeded => {
                self.is_snapshot_requested = true;
                self.needs_iteration = true;
            }
            LogEvent::SnapshotDone { .. } if is_writing_install => self.on_install_written(Ok(())),
            LogEvent::SnapshotFailed { reason, .. } if is_writing_install => self.on_install_written(Err(&reason)),
            LogEvent::SnapshotDone { .. } => {
                self.on_snapshot_ended(now, None);
                self.inputs.push(Input::SnapshotEnded);
            }
            LogEvent::SnapshotFailed { reason, .. } => {
                self.on_snapshot_ended(now, Some(&reason.to_string()));
                self.inputs.push(Input::SnapshotEnded);
            }
            LogEvent::Read { ticket, outcome } => {
                if self.lost_writes.as_ref().is_some_and(|save| save.is_waiting_for(ticket)) {
                    self.on_lost_writes_read(&outcome);
                } else {
                    self.on_log_read(ticket, outcome);
                }
            }
            LogEvent::Failed(failure) => return Err(Halted(failure.to_string())),
        }
        Ok(())
    }

    /// Returns true if the next step cannot run beside readers of the tree.
    pub(crate) fn needs_writable_tree(&self) -> bool {
        self.install.as_ref().is_some_and(Install::replaces_tree) || self.replica.needs_writable_tree(&self.inputs)
    }

    /// Returns true if the tree must stay locked for the step's effects: a snapshot begins, or it may be corrupt.
    pub(crate) fn effects_keep_lock(&self) -> bool {
        self.effects.iter().any(|effect| matches!(effect, Effect::TakeSnapshot | Effect::Halt(_)))
    }

    /// Runs the replica's step.
    pub(crate) fn step(&mut self, now: Instant, wall: WallMs, mut tree: LentTree<'_>, clients: &mut impl ClientSink) {
        self.now = now;
        let wall = WallMs(wall.0 + self.peers.as_ref().map_or(0, |peers| peers.clock_correction_ms()));
        let has_tick = self.inputs.iter().any(|input| matches!(input, Input::Tick));
        self.replica.step(now, wall, tree.reborrow(), &mut self.inbox, &mut self.inputs, clients, &mut self.effects);
        if has_tick {
            self.slowness.observe_log_lag(self.log_lag());
            self.release_read_buffers();
            self.update_snapshot_peers();
        }
        if let Some(peers) = &self.peers {
            if has_tick {
                peers.tick();
            }
            if has_tick || self.replica.role() != self.role_log.role {
                self.role_log.observe_role(now, tree.last_zxid(), &self.replica, || peers.link_errors());
            }
            self.update_link_members();
            self.update_relocation();
            self.update_former_ensemble();
            self.update_followers();
        }
    }

    /// Carries out the step's effects, advances snapshots and installs, and flushes the links.
    ///
    /// # Errors
    /// The replica has found an invariant broken, the log cannot be truncated, or the leader's stored snapshot cannot
    /// be loaded. The remaining effects are dropped.
    pub(crate) fn run_effects(&mut self, mut tree: LentTree<'_>, clock: &dyn Clock) -> Result<(), Halted> {
        const WRITABLE: &str = "the tree is locked to take or install a snapshot";
        if self.has_abandoned_walk
            && let Some(tree) = tree.writable()
        {
            self.has_abandoned_walk = false;
            tree.snapshot_abort();
        }
        self.needs_iteration = false;
        let mut effects = std::mem::take(&mut self.effects);
        let halts = effects.iter().any(|effect| matches!(effect, Effect::Halt(_)));
        for effect in effects.drain(..) {
            match effect {
                Effect::Append(batch) => {
                    self.timeline.append(self.now, &batch);
                    self.log().append(batch);
                }
                Effect::SaveEpochs(epochs) => self.log().save_epochs(*epochs),
                Effect::Truncate(to) => self.truncate(to)?,
                Effect::Send(to, message) => self.peers().send(to, &message),
                Effect::Unlink(peer) => self.peers().unlink(peer),
                Effect::SendSnapshot { to, at_least } => self.queue_snapshot_transfer(to, at_least, &tree),
                Effect::ReadLog(read) => self.read_log(read, &tree),
                Effect::BeginInstall(head) => self.begin_install(head, tree.writable().expect(WRITABLE), clock),
                Effect::InstallChunk(chunk) => self.install_chunk(chunk),
                Effect::AbortInstall => self.abort_install(),
                Effect::TakeSnapshot => self.begin_snapshot(tree.writable().expect(WRITABLE), clock),
                Effect::Synchronised(sync) => self.learner_syncs.record(&sync),
                Effect::RoleEnded(ended) => self.role_log.log_role_end(ended),
                Effect::Notice(notice @ Notice::MissedHeartbeats { peer, silence }) => {
                    if self.slowness.heartbeat_gaps.record(self.now, peer, silence) {
                        tracing::warn!("{notice}");
                    }
                }
                Effect::Notice(notice) => {
                    tracing::warn!("{notice}");
                    if let Notice::Superseded { peer } = notice {
                        self.peers().reject(peer);
                    }
                }
                Effect::SaveLostWrites(lost) => self.save_lost_writes(lost),
                Effect::Quarantine(reason) => quarantine_file::record(self.log(), &reason, halts),
                Effect::Halt(reason) => return Err(Halted(reason)),
            }
        }
        self.effects = effects;
        self.record_stages(tree.last_zxid(), clock);
        if self.is_snapshot_requested
            && let Some(tree) = tree.writable()
        {
            self.begin_requested_snapshot(tree, clock);
        }
        self.continue_install()?;
        self.store_epoch_starts();
        self.log_progress();
        // Everything that was applied to the tree is committed, and the log's next writes record that. During an
        // install, the log restarts before the tree is replaced, and that tree may have a longer history.
        if self.install.is_none() {
            self.log().set_committed(tree.last_zxid());
        }
        self.log().set_state_bytes(tree.approximate_snapshot_size());
        if let Some(peers) = &self.peers {
            peers.flush();
        }
        Ok(())
    }

    /// Connects the replica to these servers.
    pub fn link(&mut self, peers: Box<dyn PeerLinks>) {
        self.peers = Some(peers);
    }

    fn log_progress(&mut self) {
        if self.install.is_none() && self.senders.progress(self.now).next().is_none() {
            self.progress_logged_at = self.now;
        } else if self.now.since(self.progress_logged_at) >= LOG_INTERVAL {
            self.progress_logged_at = self.now;
            self.progress().iter().for_each(|progress| tracing::info!("{progress}"));
        }
    }

    /// Reports what the watchdog has done since the last iteration. The next one must follow at once.
    pub fn set_busy_period(&mut self, busy_period: Option<BusyPeriod>) {
        self.busy_period = busy_period;
    }

    /// Takes the messages that the links have received.
    pub(crate) fn take_messages(&mut self) {
        let Some(peers) = &self.peers else { return };
        if self.busy_period.is_some() {
            peers.receive_now();
        }
        peers.deliver(&mut self.inputs);
        if let Some(busy_period) = self.busy_period.take() {
            busy_period.report(&mut self.inputs);
        }
    }

    pub(crate) fn peers(&self) -> &dyn PeerLinks {
        self.peers.as_deref().expect("only a server that was given links has peers")
    }

    /// Notes the times of the step. Only steps that propose or apply transactions read the clock here once more.
    fn record_stages(&mut self, applied: Zxid, clock: &dyn Clock) {
        if self.timeline.is_due(applied) {
            let leads = matches!(self.replica.role(), RoleChange::Leading { .. });
            self.timeline.end_step(self.now, clock.now(), applied, leads);
        }
    }

    /// Notes that the replies of the iteration were passed on.
    pub(crate) fn record_replies(&mut self, clock: &dyn Clock) {
        if self.timeline.has_pending_replies() {
            self.timeline.record_replies(clock.now());
        }
    }

    /// Truncates the log after `to`, as the leader does not have the later transactions.
    fn truncate(&mut self, to: Zxid) -> Result<(), Halted> {
        self.timeline.truncate(to);
        tracing::warn!(%to, "truncating the transaction log: later transactions were never committed");
        self.log().truncate(to).map_err(|error| Halted(format!("cannot truncate the transaction log to {to}: {error}")))
    }

    /// Returns true if another iteration is due at once.
    pub(crate) fn is_due(&self) -> bool {
        !self.inputs.is_empty()
            || self.needs_iteration
            || self.replica.is_due()
            || self.install.as_ref().is_some_and(Install::replaces_tree)
    }
}
