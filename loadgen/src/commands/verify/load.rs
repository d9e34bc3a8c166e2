//! Runs the clients of `verify` at the offered rate, and injects faults meanwhile.

use super::args::VerifyArgs;
use super::client::Client;
use super::history::{Entry, History, OpRequest};
use super::script::Load;
use crate::faults::injector::{FaultInjector, InjectedFault};
use crate::faults::task::{self, Task};
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Arrival, Clock, ConnectOptions, Failure, Nanos, Pacer, SECOND, Stop, nanos};
use loadgen_driver::random::Random;
use std::collections::BTreeSet;

/// Time to wait for the last responses after the load.
const DRAIN_TIMEOUT: Nanos = 10 * SECOND;
const POLL_INTERVAL: Nanos = SECOND / 100;
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;
/// One in this many steps closes the client's session.
const MEAN_STEPS_PER_SESSION: u64 = 400;
/// Approximate ratio of single steps to steps that are part of a burst.
const STEPS_PER_BURST_STEP: u64 = 2;

/// Runs `work` on a pool of clients, and closes their sessions. Operations without a response by then have an unknown
/// outcome.
pub fn run_clients(
    connect_options: &ConnectOptions,
    clients: impl IntoIterator<Item = ReconnectingSession<Client>>,
    clock: Clock,
    history: &mut History,
    work: impl FnOnce(&mut SessionPool<Client>) -> Result<()>,
) -> Result<()> {
    let mut pool = SessionPool::new(connect_options.clone(), clients, std::mem::take(history), clock)?;
    let finished = work(&mut pool).and_then(|()| finish(&mut pool).map_err(Into::into));
    *history = pool.observations;
    finished
}

fn finish(pool: &mut SessionPool<Client>) -> Result<(), Failure> {
    let done = |client: &ReconnectingSession<Client>| client.handler.unfinished() == 0 || client.is_closed();
    pool.await_all(pool.now() + DRAIN_TIMEOUT, &Stop::default(), done)?;
    let now = pool.now();
    pool.clients.iter_mut().for_each(|client| close(client, now));
    pool.close(CLOSE_TIMEOUT)?;
    let now = pool.now();
    for client in &mut pool.clients {
        client.handler.discard_unsent();
        client.abandon_in_flight(now, &mut pool.observations);
        client.handler.record_unknown_outcomes(&mut pool.observations);
    }
    Ok(())
}

/// Closes a client's session, if it is connected.
fn close(client: &mut ReconnectingSession<Client>, now: Nanos) {
    client.handler.discard_unsent();
    if client.close_session() {
        client.handler.on_close_sent(now);
    }
}

/// Waits until all operations of the clients have returned. An error names the server that did not respond in time.
pub fn await_responses(pool: &mut SessionPool<Client>, timeout: Nanos, stop: &Stop) -> Result<()> {
    if pool.await_all(pool.now() + timeout, stop, |client| client.handler.unfinished() == 0)? {
        return Ok(());
    }
    match pool.clients.iter().find(|client| client.handler.unfinished() > 0) {
        Some(client) if !stop.is_set() => {
            let server = pool.connect_options.servers[client.server()];
            bail!("{server} has not responded within {} s: {}", timeout / SECOND, client.last_error())
        }
        _ => bail!(Failure::Interrupted),
    }
}

/// Runs the load until its time is over. The results of the faults are appended to `injected`.
pub fn run_load(
    pool: &mut SessionPool<Client>,
    args: &VerifyArgs,
    seed: u64,
    injector: Option<&FaultInjector>,
    injected: &mut Vec<Result<InjectedFault>>,
    stop: &Stop,
) -> Result<()> {
    let started_at = pool.now();
    let fault_every = nanos(args.fault_every);
    let mut pacer = Pacer::new(Arrival::Poisson, args.rate, 0, 1, started_at, Random::stream(seed, 1));
    let mut random = Random::stream(seed, 2);
    let mut fault_delay = move || fault_every / 2 + random.below(fault_every.max(1));
    let mut step_random = Random::stream(seed, 3);
    let mut active_fault: Option<Task<InjectedFault>> = None;
    let mut next_fault_at = injector.is_some().then(|| started_at + fault_delay());
    loop {
        let now = pool.now();
        let is_over = now >= started_at + nanos(args.duration) || stop.is_set();
        if is_over && active_fault.is_none() {
            return Ok(());
        }
        if let Some(task) = active_fault.take_if(|task| task.is_finished()) {
            let fault = task::join(task);
            // After a failed fault there are no others: the ensemble may be unhealthy.
            next_fault_at = fault.is_ok().then(|| pool.now() + fault_delay());
            injected.push(fault);
        }
        if let Some(injector) = injector
            && !is_over
            && next_fault_at.is_some_and(|at| now >= at)
            && active_fault.is_none()
        {
            active_fault = Some(injector.spawn(Random::stream(seed, now)));
        }
        while pacer.next() <= now {
            pacer.take();
            let index = step_random.below(pool.clients.len() as u64) as usize;
            dispatch_step(&mut pool.clients[index], args.depth, step_random.below(MEAN_STEPS_PER_SESSION) == 0, now);
            // At usual rates, independent arrivals would hardly ever fill a pipeline.
            if args.load == Load::Mixed && step_random.below(STEPS_PER_BURST_STEP * args.depth as u64) == 0 {
                for _ in 1..args.depth {
                    pacer.take();
                    dispatch_step(&mut pool.clients[index], args.depth, false, now);
                }
            }
        }
        pool.run_once(pacer.next().min(now + POLL_INTERVAL))?;
    }
}

/// Queues the next step of a client's script, unless it has `depth` unfinished operations. With `ends_session` it
/// closes the session instead; the client's next step then opens a new one.
fn dispatch_step(client: &mut ReconnectingSession<Client>, depth: usize, ends_session: bool, now: Nanos) {
    if client.is_closed() {
        client.reset();
    } else if ends_session {
        close(client, now);
    } else if !client.is_closing() && client.handler.unfinished() < depth {
        client.handler.queue_next_step(now);
    }
}

/// Returns the deletes of all nodes that a history has read, the deepest first, and of the root.
pub fn cleanup_requests(entries: &[Entry], root: &str) -> Vec<OpRequest> {
    let mut paths = BTreeSet::from([root.to_owned()]);
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (OpRequest::Get { path, .. }, 0) = (&op.request, op.err)
        {
            paths.insert(path.clone());
        }
    }
    paths.into_iter().rev().map(|path| OpRequest::Delete { path, version: -1 }).collect()
}
