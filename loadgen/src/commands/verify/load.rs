//! Runs the clients of `verify` at the offered rate, and injects faults meanwhile.

use super::args::VerifyArgs;
use super::client::Client;
use super::pool::close_session;
use super::script::Load;
use crate::faults::injector::{FaultInjector, InjectedFault};
use crate::faults::task::{self, Task};
use anyhow::Result;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Arrival, Nanos, Pacer, SECOND, Stop, nanos};
use loadgen_driver::random::Random;

const POLL_INTERVAL: Nanos = SECOND / 100;
/// One in this many steps closes the client's session.
const MEAN_STEPS_PER_SESSION: u64 = 400;
/// Approximate ratio of single steps to steps that are part of a burst.
const STEPS_PER_BURST_STEP: u64 = 2;

// Independent random streams of the seed.
const ARRIVAL_STREAM: u64 = 1;
const FAULT_DELAY_STREAM: u64 = 2;
const STEP_STREAM: u64 = 3;

/// Runs the load until its time is over or `stop` is set, and then until an active fault is undone. Returns the result
/// of each fault, also if the clients failed, and the result of the clients.
pub fn run_load(
    pool: &mut SessionPool<Client>,
    args: &VerifyArgs,
    seed: u64,
    injector: Option<&FaultInjector>,
    stop: &Stop,
) -> (Vec<Result<InjectedFault>>, Result<()>) {
    let mut injected = Vec::new();
    let started_at = pool.now();
    let fault_every = nanos(args.fault_every);
    let mut pacer = Pacer::new(Arrival::Poisson, args.rate, 0, 1, started_at, Random::stream(seed, ARRIVAL_STREAM));
    let mut delay_random = Random::stream(seed, FAULT_DELAY_STREAM);
    // Uniform from 0.5 to 1.5 times `--fault-every`.
    let mut fault_delay = move || fault_every / 2 + delay_random.below(fault_every.max(1));
    let mut step_random = Random::stream(seed, STEP_STREAM);
    let mut active_fault: Option<Task<InjectedFault>> = None;
    let mut next_fault_at = injector.is_some().then(|| started_at + fault_delay());
    loop {
        let now = pool.now();
        let is_over = now >= started_at + nanos(args.duration) || stop.is_set();
        if is_over && active_fault.is_none() {
            return (injected, Ok(()));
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
        while pacer.peek() <= now {
            pacer.take();
            let index = step_random.below(pool.clients.len() as u64) as usize;
            let client = &mut pool.clients[index];
            if step_random.below(MEAN_STEPS_PER_SESSION) == 0 && !client.is_closed() {
                close_session(client, now);
            } else {
                dispatch_step(client, args.depth, now);
            }
            // At usual rates, independent arrivals would hardly ever fill a pipeline.
            if args.load == Load::Mixed && step_random.below(STEPS_PER_BURST_STEP * args.depth as u64) == 0 {
                for _ in 1..args.depth {
                    pacer.take();
                    dispatch_step(client, args.depth, now);
                }
            }
        }
        if let Err(failure) = pool.run_once(pacer.peek().min(now + POLL_INTERVAL)) {
            // Without this wait, loadgen could exit while a server is still paused or down.
            injected.extend(active_fault.map(task::join));
            return (injected, Err(failure.into()));
        }
    }
}

/// Queues the next step of a client's script, unless it has `depth` unfinished operations. A client whose session
/// is closed opens a new one instead.
fn dispatch_step(client: &mut ReconnectingSession<Client>, depth: usize, now: Nanos) {
    if client.is_closed() {
        client.forget_session();
    } else if !client.is_closing() && client.handler.unfinished() < depth {
        client.handler.queue_next_step(now);
    }
}
