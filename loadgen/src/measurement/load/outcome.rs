//! What the threads of a load have measured.

use crate::machine::cpu::{CpuTime, Usage};
use crate::measurement::totals::Totals;
use crate::servers::metrics::Scrapes;
use loadgen_driver::engine::Failure;
use loadgen_driver::recorder::LoadEnd;

/// The raw results of a measurement.
#[derive(Debug)]
pub struct Outcome {
    pub totals: Totals,
    /// Resources that the servers had used at the start and at the end of the measured window; `None` if no process IDs
    /// were given, a process has exited, or the load ended before the window.
    pub servers: Option<(Usage, Usage)>,
    /// The servers' metrics at both ends of the measured window, or why they could not be read; `None` without sources,
    /// or if the load ended before the window.
    pub scrapes: Option<Result<Scrapes, String>>,
    /// CPU time that loadgen used in the window.
    pub loadgen_cpu: CpuTime,
    /// The final counts of the threads that did not fail. `interrupted` is set only by the user's interrupt, not by a
    /// failure.
    pub ended: LoadEnd,
    pub failures: Vec<Failure>,
}
