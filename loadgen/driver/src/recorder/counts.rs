//! The results of one kind of operation.

use crate::times::Times;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

/// Results of one kind of operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "WireCounts", into = "WireCounts")]
pub struct Counts {
    /// Replies without an error that arrived within the measured window, whenever their operations were due.
    pub succeeded: u64,
    /// Latency from the intended time to the reply, for successes only.
    pub latency: Times,
    /// Latency from sending to the reply, in an open loop; `None` in a closed loop, where the two are the same.
    pub service: Option<Times>,
    /// Number of error replies by error code.
    pub errors: BTreeMap<i32, u64>,
}

impl Counts {
    pub fn add(&mut self, other: &Counts) {
        self.succeeded += other.succeeded;
        self.latency.add(&other.latency);
        if let Some(service) = &other.service {
            self.service.get_or_insert_default().add(service);
        }
        for (code, n) in &other.errors {
            *self.errors.entry(*code).or_default() += n;
        }
    }

    pub(super) fn clear(&mut self) {
        self.succeeded = 0;
        self.latency.0.reset();
        self.service.iter_mut().for_each(|service| service.0.reset());
        self.errors.clear();
    }

    /// Returns the number of operations with a reply, including errors. Unlike `succeeded`, it assigns operations to
    /// the measured window by the time at which they were due.
    pub fn operations(&self) -> u64 {
        self.latency.0.len() + self.errors.values().sum::<u64>()
    }
}

/// The form in which load generators exchange [`Counts`]: a JSON array of its fields, in order.
#[derive(Serialize, Deserialize)]
struct WireCounts(u64, WireHistogram, Option<WireHistogram>, BTreeMap<i32, u64>);

impl From<Counts> for WireCounts {
    fn from(counts: Counts) -> WireCounts {
        WireCounts(counts.succeeded, WireHistogram(counts.latency), counts.service.map(WireHistogram), counts.errors)
    }
}

impl From<WireCounts> for Counts {
    fn from(WireCounts(succeeded, latency, service, errors): WireCounts) -> Counts {
        Counts { succeeded, latency: latency.0, service: service.map(|service| service.0), errors }
    }
}

/// A histogram as load generators exchange it: a value and a count for each bucket that is not empty.
#[derive(Clone, Debug, Default)]
struct WireHistogram(Times);

impl Serialize for WireHistogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer
            .collect_seq(self.0.0.iter_recorded().map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value())))
    }
}

impl<'de> Deserialize<'de> for WireHistogram {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<WireHistogram, D::Error> {
        let mut times = Times::default();
        for (ns, count) in Vec::<(u64, u64)>::deserialize(deserializer)? {
            times.0.saturating_record_n(ns, count);
        }
        Ok(WireHistogram(times))
    }
}
