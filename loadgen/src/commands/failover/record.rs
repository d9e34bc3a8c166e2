//! The raw observations of one round, from which the results are computed.

use super::client::Recording;
use super::election::LeaderChange;
use loadgen_driver::engine::{Nanos, OpKind};

#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Index of the server that got the fault.
    pub target: usize,
    /// Index of the leader before the fault.
    pub leader: usize,
    /// Intended time of the first operation.
    pub began: Nanos,
    /// Time at which the fault was injected.
    pub fault: Nanos,
    /// Time of the fault by the wall clock, in microseconds since 1970.
    pub fault_us: f64,
    /// Time at which the process had exited or paused, or the fault command had returned.
    pub effective: Nanos,
    /// Time at which loadgen began to undo the fault.
    pub undone: Nanos,
    /// Time at which the ensemble was healthy again.
    pub returned: Option<Nanos>,
    /// Intended time of the last operation.
    pub ended: Nanos,
    /// The server of each client at the fault.
    pub client_servers: Vec<usize>,
    /// Connections lost since the last round, without load.
    pub lost_between: u64,
    /// Leader change after the fault, if servers report it.
    pub change: Option<LeaderChange>,
    pub recording: Recording,
}

impl Record {
    /// Returns the times at which writes were acknowledged, of one client or of all.
    pub fn acknowledged(&self, client: Option<usize>) -> impl Iterator<Item = Nanos> {
        let writes = self.recording.samples.iter().filter(|sample| sample.kind == OpKind::Create);
        writes.filter(move |sample| client.is_none_or(|client| sample.client == client)).map(|sample| sample.replied_at)
    }
}
