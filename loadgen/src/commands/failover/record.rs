//! The raw observations of one round, from which the results are computed.

use super::client::Recording;
use super::election::Change;
use loadgen_driver::engine::{Nanos, OpKind};

#[derive(Clone, Debug, Default)]
pub struct Record {
    pub target: usize,
    pub leader: usize,
    /// Intended time of the first operation.
    pub began: Nanos,
    pub fault: Nanos,
    /// Time of the fault by the wall clock, in microseconds since 1970.
    pub fault_us: f64,
    pub effective: Nanos,
    pub undone: Nanos,
    pub returned: Option<Nanos>,
    /// Intended time of the last operation.
    pub ended: Nanos,
    /// The server of each client at the fault.
    pub placed: Vec<usize>,
    /// Connections lost since the last round, without load.
    pub lost_between: u64,
    /// Change of leaders after the fault, if servers report it.
    pub change: Option<Change>,
    pub recording: Recording,
}

impl Record {
    /// Returns the times at which writes were acknowledged, of one client or of all.
    pub fn acknowledged(&self, client: Option<usize>) -> impl Iterator<Item = Nanos> {
        let writes = self.recording.samples.iter().filter(|sample| sample.kind == OpKind::Create);
        writes.filter(move |sample| client.is_none_or(|client| sample.client == client)).map(|sample| sample.answered)
    }
}
