//! The results of `check`, as its JSON document stores them, and their metrics for `--fail-if`.

use crate::commands::failover::results::FailoverResults;
use crate::results::check::{self, Screen, ServerRow};
use crate::results::measured::Measured;
use crate::results::metric::Metric;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use serde::Serialize;
use std::collections::BTreeMap;

/// A measurement that did not complete is missing here: half a window would get a wrong verdict.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CheckResults {
    pub status: Status,
    pub failures: Vec<String>,
    #[serde(flatten)]
    pub screen: Screen,
    /// Number of listed servers that do not serve clients.
    pub down: usize,
    /// Rejected requests by their error, including those of the preparation and the warm-ups.
    pub errors: BTreeMap<String, u64>,
    /// One client's writes, by the server that it was connected to.
    pub commit: BTreeMap<String, Measured>,
    /// Writes at the expected rate.
    pub load: Option<Measured>,
    pub saturation: Option<Measured>,
    pub failovers: BTreeMap<&'static str, FailoverResults>,
}

impl CheckResults {
    /// Returns the results of only one server, for the thresholds of its line.
    pub fn of_server(&self, row: &ServerRow) -> CheckResults {
        let commit = self.commit.get(&row.server).map(|measured| (row.server.clone(), measured.clone()));
        CheckResults { commit: commit.into_iter().collect(), ..CheckResults::default() }
    }
}

impl Metrics for CheckResults {
    fn metrics() -> Vec<Metric> {
        check::metrics()
    }
}
