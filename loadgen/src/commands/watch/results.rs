//! The results of `watch`, and their metrics for `--fail-if`.

use super::round::Round;
use crate::results::metric::Metric;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;

/// Results of all rounds after the warm-up.
#[derive(Clone, Debug, Default, Serialize)]
pub struct WatchResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub rounds: u64,
    pub events: u64,
    /// Time from the sending of a change to an event.
    pub from_sending_us: Times,
    /// Time from the change's response to an event; 0 if the event came first.
    pub from_answer_us: Times,
    /// Time from the sending of a change to the last event of the round.
    pub last_event_us: Times,
    /// Rate of the events, over the time from each round's change to its last event.
    pub events_per_second: f64,
    pub server_cpu_us_per_event: Option<f64>,
}

impl WatchResults {
    pub fn add(&mut self, round: &Round) {
        for at in &round.events_at {
            self.events += 1;
            self.from_sending_us.record(at.saturating_sub(round.change_sent_at));
            self.from_answer_us.record(at.saturating_sub(round.change_replied_at));
        }
        self.rounds += 1;
        self.last_event_us.record(round.delivery_time());
    }
}

impl Metrics for WatchResults {
    fn metrics() -> Vec<Metric> {
        let times = [("sent", "/from_sending_us"), ("answered", "/from_answer_us"), ("last", "/last_event_us")];
        [
            Metric::numbers(&[("rate", "/events_per_second"), ("cpu", "/server_cpu_us_per_event")]),
            Metric::latencies(&times),
        ]
        .concat()
    }
}
