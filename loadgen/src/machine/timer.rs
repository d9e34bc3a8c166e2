//! Measures how late a thread wakes up from a timer. An open loop cannot be more punctual than this.

use loadgen_driver::engine::{Arrival, Clock, Pacer, Stop, Timer};
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use mio::{Events, Poll, Token};
use std::io;

/// Measures `count` wake-ups at random times, at this rate per second. The thread sleeps in epoll and is woken by a
/// kernel timer, like the event loop of a load, and has no other work.
pub fn lateness(count: u64, rate: f64, stop: &Stop) -> io::Result<Times> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1);
    let mut timer = Timer::new(poll.registry(), Token(0))?;
    let clock = Clock::start();
    let (thread_index, thread_count) = (0, 1);
    let mut pacer = Pacer::new(Arrival::Poisson, rate, thread_index, thread_count, clock.now(), Random::new(1));
    let mut times = Times::default();
    while times.0.len() < count && !stop.is_set() {
        let due = pacer.take();
        let mut now = clock.now();
        while now < due {
            timer.set(now, due)?;
            match poll.poll(&mut events, None) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => now = clock.now(),
            }
        }
        times.record(now - due);
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_probe_takes_the_requested_samples_and_never_wakes_early() {
        // An early wake-up would overflow the subtraction.
        assert_eq!(lateness(200, 10_000.0, &Stop::default()).unwrap().0.len(), 200);
    }

    #[test]
    fn interrupt_stops_the_timer_probe() {
        let stop = Stop::default();
        stop.set();
        assert_eq!(lateness(u64::MAX, 1.0, &stop).unwrap().0.len(), 0);
    }
}
