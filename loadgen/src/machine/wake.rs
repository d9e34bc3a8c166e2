//! Measures the time from waking a sleeping thread until it runs.

use super::affinity::{allowed_cores, pin_to_core};
use super::timer;
use loadgen_driver::engine::{Stop, nanos};
use loadgen_driver::times::Times;
use serde::Serialize;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, Thread};
use std::time::Instant;

/// Wake-ups by a timer, per second.
const TIMER_RATE: f64 = 10_000.0;
/// Sequence number that makes the responding thread exit.
const FINISHED: u32 = u32::MAX;

#[derive(Clone, Debug, Serialize)]
pub struct WakeResults {
    /// Half of the round trip of two threads on different cores that wake each other; `None` on one core.
    pub other_core_us: Option<Times>,
    /// Half of the round trip of two threads on one core.
    pub same_core_us: Option<Times>,
    /// Lateness of a thread that sleeps until a set time; `None` if kernel timers are unavailable.
    pub timer_us: Option<Times>,
}

/// Measures each kind of wake-up `trips` times. A kind that cannot be measured does not fail the others.
///
/// `trips` must be at most `u32::MAX / 2`, because each takes two sequence numbers.
pub fn measure(trips: u32, stop: &Stop) -> WakeResults {
    debug_assert!(trips <= FINISHED / 2, "too many round trips: {trips}");
    let cores = allowed_cores();
    let first = cores.first().copied();
    WakeResults {
        other_core_us: first.zip(cores.get(1).copied()).and_then(|pair| ping_pong(pair, trips, stop)),
        same_core_us: first.and_then(|core| ping_pong((core, core), trips, stop)),
        timer_us: timer::lateness(u64::from(trips), TIMER_RATE, stop).ok(),
    }
}

/// Measures half the round trip of two threads that wake each other. The initiator makes `sequence` odd, and the
/// responder makes it even.
fn ping_pong((initiator_core, responder_core): (usize, usize), trips: u32, stop: &Stop) -> Option<Times> {
    // Release and acquire are what a real handover of work between two threads would use.
    let sequence = AtomicU32::new(0);
    // Both sides run on new threads, so that the current thread does not stay pinned.
    thread::scope(|scope| {
        let initiator = scope.spawn(|| {
            pin_to_core(initiator_core);
            let (initiator_thread, sequence) = (thread::current(), &sequence);
            let responder = scope.spawn(move || {
                pin_to_core(responder_core);
                respond(sequence, &initiator_thread);
            });
            let mut times = Times::default();
            for trip in (0..trips).take_while(|_| !stop.is_set()) {
                let start = Instant::now();
                sequence.store(2 * trip + 1, Ordering::Release);
                responder.thread().unpark();
                while sequence.load(Ordering::Acquire) != 2 * trip + 2 {
                    thread::park();
                }
                times.record(nanos(start.elapsed()) / 2);
            }
            sequence.store(FINISHED, Ordering::Release);
            responder.thread().unpark();
            times
        });
        // A thread that panicked has printed its message, and has no result.
        initiator.join().ok()
    })
}

fn respond(sequence: &AtomicU32, initiator: &Thread) {
    loop {
        match sequence.load(Ordering::Acquire) {
            FINISHED => return,
            current if current % 2 == 1 => {
                sequence.store(current + 1, Ordering::Release);
                initiator.unpark();
            }
            _ => thread::park(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wake_ups_are_timed_on_the_cores_that_there_are() {
        let results = measure(50, &Stop::default());
        let cores = allowed_cores().len();
        assert!(cores >= 1);
        assert_eq!(results.other_core_us.is_some(), cores > 1);
        assert!(results.same_core_us.unwrap().percentiles().unwrap().p50 > 0.0);
    }

    #[test]
    fn interrupt_stops_the_wake_up_probe() {
        let stop = Stop::default();
        stop.set();
        assert_eq!(measure(u32::MAX / 4, &stop).same_core_us.unwrap().0.len(), 0);
    }
}
