//! The results of `probe`, and their metrics for `--fail-if`.

use crate::machine::description::Machine;
use crate::machine::disk::{DiskResults, WRITE_METHODS};
use crate::machine::round_trip::{RoundTripLatency, ServerRoundTrip};
use crate::machine::wake::WakeResults;
use crate::results::metric::Metric;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct ProbeResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub machine: Machine,
    /// Durable writes.
    pub disk: DiskResults,
    /// Round trip to another thread, by TCP over loopback.
    pub loopback: RoundTripLatency,
    pub wake: WakeResults,
    /// Ping on a session with each server that was given. A server that failed is in `failures` instead.
    pub servers: Vec<ServerRoundTrip>,
}

impl ProbeResults {
    /// Returns the latencies that have samples, with their tags in the HdrHistogram log.
    pub fn named_latencies(&self) -> Vec<(String, &Times)> {
        let methods = self.disk.methods.iter().map(|method| (method.method.to_owned(), &method.latency_us));
        let loopback = ("loopback".to_owned(), &self.loopback.latency_us);
        let wake = &self.wake;
        let wakes = [("other-core", &wake.other_core_us), ("same-core", &wake.same_core_us), ("timer", &wake.timer_us)];
        let wakes = wakes.into_iter().filter_map(|(name, times)| Some((format!("wake.{name}"), times.as_ref()?)));
        let servers = self.servers.iter().map(|server| (format!("server.{}", server.server), &server.trip.latency_us));
        let all = methods.chain([loopback]).chain(wakes).chain(servers);
        all.filter(|(_, times)| !times.0.is_empty()).collect()
    }
}

impl Metrics for ProbeResults {
    fn metrics() -> Vec<Metric> {
        let method_metrics = |name| Metric::latencies(&[(name, &format!("/disk/ways/*/way={name}/latency_us"))]);
        let others = [
            ("loopback", "/loopback/latency_us"),
            ("wake", "/wake/other_core_us"),
            ("timer", "/wake/timer_us"),
            ("server", "/servers/*/latency_us"),
        ];
        WRITE_METHODS.iter().flat_map(|method| method_metrics(method.name)).chain(Metric::latencies(&others)).collect()
    }
}
