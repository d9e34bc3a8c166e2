//! The raw observations of one round, from which the results are computed.

use super::election::LeaderChange;
use super::recording::Recording;
use loadgen_driver::engine::{Nanos, OpKind};

/// One round. Times are by loadgen's monotonic clock, except for `fault_unix_us`.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Index of the server that got the fault.
    pub target: usize,
    /// Index of the leader before the fault.
    pub leader: usize,
    /// Intended time of the first operation.
    pub started_at: Nanos,
    /// Time at which the fault was injected.
    pub fault_at: Nanos,
    /// Time of the fault by the wall clock, in microseconds since 1970.
    pub fault_unix_us: f64,
    /// Time at which loadgen saw that the process had exited or paused, or that the fault command had returned; `None`
    /// if the injection failed or was interrupted.
    pub fault_effective_at: Option<Nanos>,
    /// Time at which loadgen began to undo the fault.
    pub undo_started_at: Nanos,
    /// Time at which the ensemble was healthy again; `None` if the round ended before that.
    pub recovered_at: Option<Nanos>,
    /// Time at which the load stopped.
    pub ended_at: Nanos,
    /// The server of each client at the fault.
    pub client_servers: Vec<usize>,
    /// Connections lost since the last round, without load.
    pub losses_before_round: u64,
    /// Leader change after the fault, if servers report it.
    pub leader_change: Option<LeaderChange>,
    pub recording: Recording,
}

impl Record {
    /// Returns the times at which writes were acknowledged, of one client or of all.
    pub fn write_ack_times(&self, client: Option<usize>) -> impl Iterator<Item = Nanos> {
        let writes = self.recording.samples.iter().filter(|sample| sample.kind == OpKind::Create);
        writes.filter(move |sample| client.is_none_or(|client| sample.client == client)).map(|sample| sample.replied_at)
    }
}
