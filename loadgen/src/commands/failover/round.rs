//! One round: load, a fault at a random moment, the clients' recovery, and the server's rejoining.

use super::client::FailoverClient;
use super::election::{self, ElectionMetrics, now_unix_us};
use super::record::Record;
use super::runner::{FailoverRun, NoRecovery};
use crate::faults::effect::{EffectWatch, StateBeforeFault};
use crate::faults::fault::Fault;
use crate::faults::task::{self, Task};
use crate::servers::role::await_leader;
use anyhow::{Context, Error, Result};
use loadgen_driver::engine::pool::ReconnectingSession;
use loadgen_driver::engine::{Nanos, SECOND, nanos};
use std::process::Child;
use std::sync::Once;
use std::thread::spawn;

/// Time from scheduling the load until its first operation is due.
const START_DELAY: Nanos = SECOND / 50;
/// Time to wait for the last replies after the load.
const DRAIN_TIMEOUT: Nanos = 5 * SECOND;
/// Time for which an interrupted run waits for a fault command to finish.
const INJECTION_TIMEOUT: Nanos = 5 * SECOND;
/// Time between two checks of the tasks that run alongside the clients.
const POLL_INTERVAL: Nanos = SECOND / 200;

pub struct FinishedRound {
    pub record: Record,
    /// Why the clients or the server did not recover. The record still counts.
    pub failure: Option<Error>,
}

impl FailoverRun<'_> {
    /// Runs a round. Returns `None` if it was interrupted before the fault was due to be undone, because its gaps would
    /// be too short. A round with a failure is returned even then.
    pub fn run_round(&mut self) -> Result<Option<FinishedRound>> {
        // Reap the servers that loadgen restarted and then killed again, or they stay as zombies.
        self.restarted_servers.retain_mut(|process| matches!(process.try_wait(), Ok(None)));
        let leader = self.await_leader()?;
        let metrics_before = self.query_election_metrics()?;
        let target = self.args.faults.target.choose(leader, self.servers.len(), &mut self.random);
        let fault = Fault::prepare(&self.args.faults, &self.servers[target])?;
        let (servers, hint) = (self.servers.clone(), self.args.faults.no_effect_hint);
        let state_before =
            self.poll_until_done(spawn(move || Ok(StateBeforeFault::query(&servers, leader, target, hint))))?;
        self.connect_to_home_servers()?;
        let losses_before_round = self.fleet.take_recording().losses.len() as u64;
        let started_at = self.clock.now() + START_DELAY;
        self.fleet.start_load(self.args.write_rate, self.args.read_rate, started_at);
        let lead = nanos(self.args.lead);
        let lead = lead + self.random.below(lead.max(1));
        self.poll_until(started_at + lead)?;
        if self.stop.is_set() {
            self.fleet.end_load(self.clock.now() + DRAIN_TIMEOUT)?;
            return Ok(None);
        }
        let mut record = Record { target, leader, started_at, losses_before_round, ..Record::default() };
        record.client_servers = self.fleet.pool.clients.iter().map(ReconnectingSession::server).collect();
        record.fault_at = self.clock.now();
        record.fault_unix_us = now_unix_us();
        // A leader's fault is confirmed by the election. A follower's can only be observed while it lasts.
        let effect_watch =
            (target != leader && self.args.faults.needs_effect_watch()).then(|| state_before.clone().watch());
        let injection = fault.inject()?;
        let mut failure = self.await_client_recovery(injection, &mut record).err();
        let interrupted = self.stop.is_set();
        let needs_election = target == leader && !self.args.faults.allow_no_effect;
        let effect = match failure {
            None if !interrupted && needs_election => {
                self.poll_until_done(spawn(move || state_before.require_new_leader()))
            }
            None if !interrupted => {
                self.poll_until_done(spawn(move || effect_watch.map_or(Ok(()), EffectWatch::finish)))
            }
            _ => Ok(()),
        };
        record.undo_started_at = self.clock.now();
        let rejoined = fault.undo(self.stop.clone()).and_then(|undo_task| self.await_rejoin(undo_task, &mut record));
        failure = failure.or(rejoined.err());
        if failure.is_none() {
            self.poll_until(self.clock.now() + nanos(self.args.settle))?;
        }
        record.ended_at = self.clock.now();
        self.fleet.end_load(record.ended_at + DRAIN_TIMEOUT)?;
        record.recording = self.fleet.take_recording();
        if interrupted && failure.is_none() {
            return Ok(None);
        }
        // A fault without an effect would look like a fast failover, so its round is not recorded.
        effect?;
        if let Some(failed_injection) = failure.take_if(|_| record.fault_effective_at.is_none()) {
            return Err(failed_injection);
        }
        record.leader_change =
            election::leader_change(&metrics_before, &self.query_election_metrics()?, record.fault_unix_us);
        Ok(Some(FinishedRound { record, failure }))
    }

    /// Waits until the fault is undone and the ensemble is healthy, and records that time.
    fn await_rejoin(&mut self, undo_task: Task<Option<Child>>, record: &mut Record) -> Result<()> {
        let restarted = self.poll_until_done(undo_task)?;
        self.restarted_servers.extend(restarted);
        // A leader that was paused or partitioned claims to serve until it learns of its successor.
        match self.await_leader() {
            Ok(_) => record.recovered_at = Some(self.clock.now()),
            // The interrupt is the cause of this error.
            Err(_) if self.stop.is_set() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Waits until one server leads and all others follow.
    fn await_leader(&mut self) -> Result<usize> {
        let (servers, timeout, stop) = (self.servers.clone(), self.args.faults.timeout, self.stop.clone());
        self.poll_until_done(spawn(move || await_leader(&servers, timeout, &stop)))
    }

    /// Moves every client back to its assigned server, and waits until all are connected.
    fn connect_to_home_servers(&mut self) -> Result<()> {
        self.fleet.pool.clients.iter_mut().for_each(ReconnectingSession::pin_to_home);
        let connected = self.fleet.pool.connect_all(nanos(self.args.faults.timeout), usize::MAX, self.stop, |_| {});
        if !self.stop.is_set() {
            connected?;
        }
        self.fleet.pool.clients.iter_mut().for_each(ReconnectingSession::unpin);
        Ok(())
    }

    fn poll_until(&mut self, deadline: Nanos) -> Result<()> {
        while self.clock.now() < deadline && !self.stop.is_set() {
            self.fleet.run_once(deadline)?;
        }
        Ok(())
    }

    /// Runs the clients, and their load if it is started, until a task is done.
    fn poll_until_done<T>(&mut self, task: Task<T>) -> Result<T> {
        while !task.is_finished() {
            self.fleet.run_once(self.clock.now() + POLL_INTERVAL)?;
        }
        task::join(task)
    }

    fn query_election_metrics(&mut self) -> Result<Vec<ElectionMetrics>> {
        let servers = self.servers.clone();
        self.poll_until_done(spawn(move || Ok(election::query_all(&servers))))
    }

    /// Waits until the fault has taken effect, and every client has had a write acknowledged that it sent after that.
    /// Also waits out `--downtime`. Returns `Ok` early on an interrupt.
    fn await_client_recovery(&mut self, injection: Task<()>, record: &mut Record) -> Result<()> {
        let (server, stop, warned) = (self.servers[record.target].to_string(), self.stop, Once::new());
        let warn = || eprintln!("loadgen: undoing the fault on {server}; a second interrupt would leave it in place");
        let is_interrupted = || stop.is_set().then(|| warned.call_once(warn)).is_some();
        while !injection.is_finished() {
            // A command that is still on its way, as over ssh, would take effect after the fault has been undone.
            if is_interrupted() && self.clock.now() > record.fault_at + INJECTION_TIMEOUT {
                return Ok(());
            }
            self.fleet.run_once(self.clock.now() + POLL_INTERVAL)?;
        }
        task::join(injection).context("injecting the fault")?;
        let effective_at = self.clock.now();
        record.fault_effective_at = Some(effective_at);
        let recovered = |client: &ReconnectingSession<FailoverClient>| client.handler.has_written_since(effective_at);
        let earliest_undo_at = record.fault_at + nanos(self.args.faults.downtime);
        while !self.fleet.pool.all(recovered) || self.clock.now() < earliest_undo_at {
            if is_interrupted() {
                return Ok(());
            }
            if self.clock.now() > record.fault_at + nanos(self.args.faults.timeout) {
                let clients = &self.fleet.pool.clients;
                let stalled: Vec<_> = clients.iter().filter(|client| !recovered(client)).collect();
                let disconnected = stalled.first().filter(|client| !client.is_connected());
                let reason = disconnected
                    .map_or("connected, but no response", |client| client.last_error().unwrap_or("not connected"));
                let stalled_count = stalled.len();
                let total = clients.len();
                let seconds = self.args.faults.timeout.as_secs();
                return Err(Error::msg(NoRecovery(format!(
                    "{stalled_count} of {total} clients had no write acknowledged within {seconds} s of the fault; \
                     first client: {reason}"
                ))));
            }
            self.fleet.run_once(self.clock.now() + POLL_INTERVAL)?;
        }
        Ok(())
    }
}
