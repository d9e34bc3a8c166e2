//! The history of all writes, with their outcomes.
//!
//! Each write creates a separate znode with a unique value, so that it can be verified independently of all others:
//!
//! ```text
//! PREFIX/failover-5f3a9c01/c03/n00000042       run, client, number
//! ```

use ringkeeper_protocol::jute::{OpCode, Response};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteOutcome {
    InFlight,
    Acknowledged,
    /// The server rejected the write with this error code.
    Rejected(i32),
    /// The connection was lost before a reply: the write may have been applied, or may still be.
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WriteId {
    pub client: usize,
    /// Index among the client's writes.
    pub number: u32,
}

#[derive(Debug)]
pub struct WriteHistory {
    root: String,
    run_id: u32,
    value_size: usize,
    /// Outcomes by client and write number.
    outcomes: Vec<Vec<WriteOutcome>>,
}

impl WriteHistory {
    /// Creates the history of `clients` clients, which create znodes under `prefix`; `run_id` distinguishes runs.
    pub fn new(prefix: &str, run_id: u32, clients: usize, value_size: usize) -> WriteHistory {
        let root = format!("{prefix}/failover-{run_id:08x}");
        WriteHistory { root, run_id, value_size, outcomes: vec![Vec::new(); clients] }
    }

    /// Returns the root of all znodes.
    pub fn root(&self) -> &str {
        &self.root
    }

    pub fn parent(&self, client: usize) -> String {
        format!("{}/c{client:02}", self.root)
    }

    pub fn parents(&self) -> Vec<String> {
        (0..self.outcomes.len()).map(|client| self.parent(client)).collect()
    }

    pub fn path(&self, id: WriteId) -> String {
        format!("{}/c{:02}/n{:08}", self.root, id.client, id.number)
    }

    /// Returns the value of a write: its ID, repeated up to the configured size. The value is longer if that size
    /// cannot hold the ID once.
    pub fn value(&self, id: WriteId) -> Vec<u8> {
        let stamp = format!("{:08x}/{:02}/{:08} ", self.run_id, id.client, id.number);
        stamp.bytes().cycle().take(self.value_size.max(stamp.len())).collect()
    }

    /// Returns true if the reply to a read of a write's znode has the value that was written.
    pub fn has_written_value(&self, id: WriteId, err: i32, body: &[u8]) -> bool {
        match Response::decode(OpCode::GetData, body) {
            Ok(Response::Data { data, .. }) => err == 0 && data == Some(self.value(id).as_slice()),
            _ => false,
        }
    }

    /// Records the next write of a client as in flight.
    pub fn begin(&mut self, client: usize) -> WriteId {
        let outcomes = &mut self.outcomes[client];
        outcomes.push(WriteOutcome::InFlight);
        WriteId { client, number: (outcomes.len() - 1) as u32 }
    }

    pub fn set_outcome(&mut self, id: WriteId, outcome: WriteOutcome) {
        let recorded = &mut self.outcomes[id.client][id.number as usize];
        debug_assert_eq!(*recorded, WriteOutcome::InFlight, "{id:?} already has an outcome");
        *recorded = outcome;
    }

    pub fn writes(&self) -> impl Iterator<Item = (WriteId, WriteOutcome)> + '_ {
        self.outcomes.iter().enumerate().flat_map(|(client, outcomes)| {
            (0..).zip(outcomes).map(move |(number, outcome)| (WriteId { client, number }, *outcome))
        })
    }
}
