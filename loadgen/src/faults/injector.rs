//! Injects and undoes faults while a load runs.

use super::args::FaultArgs;
use super::effect::{EffectWatch, StateBeforeFault};
use super::fault::{Fault, POLL_INTERVAL};
use super::task::{Task, join};
use crate::arguments::server_list::Server;
use crate::servers::role::{HEALTH_CHECK_TIMEOUT, await_leader};
use anyhow::{Context, Result, bail};
use loadgen_driver::engine::{Clock, Nanos, Stop, nanos};
use loadgen_driver::random::Random;

/// Checks that faults can be injected, before the command begins. Returns the index of the leader.
pub fn check_injectable(servers: &[Server], args: &FaultArgs, stop: &Stop) -> Result<usize> {
    let leader = await_leader(servers, HEALTH_CHECK_TIMEOUT, stop)?;
    servers.iter().try_for_each(|server| Fault::prepare(args, server).map(drop))?;
    Ok(leader)
}

/// A fault that was injected and undone.
#[derive(Debug)]
pub struct InjectedFault {
    /// Index of the server that got the fault.
    pub target: usize,
    /// Whether the target was the leader.
    pub was_leader: bool,
    /// Time of the injection.
    pub at: Nanos,
    /// Time at which the target was serving again.
    pub recovered_at: Nanos,
}

/// Injects and undoes faults in a background thread.
#[derive(Clone, Debug)]
pub struct FaultInjector {
    servers: Vec<Server>,
    args: FaultArgs,
    clock: Clock,
    stop: Stop,
}

impl FaultInjector {
    /// Prepares the faults that the user chose; `None` if there is none. `stop` ends a fault early: it is undone.
    pub fn prepare(servers: &[Server], args: &FaultArgs, clock: Clock, stop: &Stop) -> Result<Option<FaultInjector>> {
        if args.chosen().is_none() {
            return Ok(None);
        }
        check_injectable(servers, args, stop)?;
        Ok(Some(FaultInjector { servers: servers.to_vec(), args: args.clone(), clock, stop: stop.clone() }))
    }

    /// Starts a task that injects one fault, waits for the downtime, and undoes the fault.
    pub fn spawn(&self, random: Random) -> Task<InjectedFault> {
        let injector = self.clone();
        std::thread::spawn(move || injector.inject_and_undo(random))
    }

    fn inject_and_undo(&self, mut random: Random) -> Result<InjectedFault> {
        let leader = await_leader(&self.servers, self.args.timeout, &self.stop)?;
        let target = self.args.target.choose(leader, self.servers.len(), &mut random);
        let fault = Fault::prepare(&self.args, &self.servers[target])?;
        let hint = self.args.no_effect_hint;
        let watch = self
            .args
            .needs_effect_watch()
            .then(|| StateBeforeFault::query(&self.servers, leader, target, hint).watch());
        let at = self.clock.now();
        let injected = join(fault.inject()?).context("injecting the fault");
        let until = at + nanos(self.args.downtime);
        while self.clock.now() < until && !self.stop.is_set() && injected.is_ok() {
            std::thread::sleep(POLL_INTERVAL);
        }
        let effect = watch.map_or(Ok(()), EffectWatch::finish);
        // A fault that failed is undone, too: it may have had an effect.
        match (injected, self.undo(fault)) {
            (Err(injecting), Err(undoing)) => bail!("{injecting:#}; undoing it failed, too: {undoing:#}"),
            (injected, undone) => injected.and(undone)?,
        }
        // An interrupt may have ended the fault before it had an effect.
        if !self.stop.is_set() {
            effect?;
        }
        Ok(InjectedFault { target, was_leader: target == leader, at, recovered_at: self.clock.now() })
    }

    /// Undoes the fault, and waits until the server is serving again.
    fn undo(&self, fault: Fault) -> Result<()> {
        if let Some(mut process) = join(fault.undo(self.stop.clone())?)? {
            // The server may outlive loadgen. This thread reaps it if a later fault kills it.
            std::thread::spawn(move || process.wait());
        }
        Ok(())
    }
}
