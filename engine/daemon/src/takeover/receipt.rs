//! The receipt with which `takeover fence` proves to a new server that a ZooKeeper server is fenced.

use anyhow::Context as _;
use ringkeeper_core::takeover::FenceId;
use ringkeeper_zookeeper::Entry;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Size limit of an encoded receipt, including the log tail sent with it. A copy that needs a longer tail is not ready
/// for a takeover.
pub const MAX_RECEIPT_BYTES: u64 = 256 << 20;

/// Epochs, last transaction and voters of a fenced ZooKeeper server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Receipt {
    /// Its ID in the old ensemble.
    pub server: i64,
    /// ID of this fence. Fencing the server again after an undo creates a new ID.
    pub fence: FenceId,
    /// ID of the data directory of the new server that the receipt is for.
    pub disk: u64,
    /// The fenced server's `currentEpoch`.
    pub epoch: i64,
    /// Its `acceptedEpoch`.
    pub accepted: i64,
    /// Last transaction in its log or snapshots.
    pub last: i64,
    /// Voters in its configuration.
    pub voters: BTreeSet<i64>,
    /// Zxid of that configuration.
    pub version: i64,
    /// Voters that the operator has declared permanently lost, and that cannot be fenced.
    pub without: BTreeSet<i64>,
    /// Last transaction that any copy had when the fence was made.
    pub copied: i64,
}

impl Receipt {
    /// Formats the receipt and the end of the log: a line of JSON, then each transaction prefixed by its length.
    pub fn encode<'a>(&self, log: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("a receipt consists of numbers");
        bytes.push(b'\n');
        for payload in log {
            bytes.extend((payload.len() as u32).to_be_bytes());
            bytes.extend(payload);
        }
        bytes
    }

    /// Parses the output of `encode`. Rejects the receipt of a server that is not a voter.
    pub fn decode(bytes: &[u8]) -> anyhow::Result<(Receipt, Vec<Entry>)> {
        let end = bytes.iter().position(|byte| *byte == b'\n').context("the request contains no fence receipt")?;
        let receipt: Receipt = serde_json::from_slice(&bytes[..end])
            .context("the receipt is not valid: run `takeover fence` with the release that this server runs")?;
        anyhow::ensure!(receipt.voters.contains(&receipt.server), "server {} is not a voter", receipt.server);
        let (mut log, mut rest) = (Vec::new(), &bytes[end + 1..]);
        while let Some((length, tail)) = rest.split_first_chunk() {
            let split = tail.split_at_checked(u32::from_be_bytes(*length) as usize);
            let (payload, tail) = split.context("a transaction is truncated")?;
            log.push(Entry::read("the fenced server's log", payload)?);
            rest = tail;
        }
        anyhow::ensure!(rest.is_empty(), "a transaction is truncated");
        Ok((receipt, log))
    }
}
