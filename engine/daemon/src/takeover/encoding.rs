//! Converts ZooKeeper's data into inputs for the replica.

use ringkeeper_core::frame::{FrameBatch, FrameBuf};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::CopyStep;
use ringkeeper_zookeeper::{Entry, Txn, append_frame};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of znodes in each chunk of a snapshot.
const ZNODES_PER_CHUNK: usize = 1 << 14;

/// A step of the copy, and the digests that ZooKeeper's servers had after its transactions.
type StepWithDigests = (CopyStep, Vec<(Zxid, u64)>);

/// Encodes all `entries`, which must follow `prev`, and collects the digests that ZooKeeper's servers had after them;
/// `None` without entries. A transaction that creates one of `initial_sessions` becomes a no-op, because the copy
/// already has that session.
pub(super) fn encode_batch(
    entries: &[Entry],
    mut prev: Zxid,
    initial_sessions: &BTreeSet<i64>,
) -> anyhow::Result<Option<StepWithDigests>> {
    let (mut frames, mut digests) = (FrameBuf::new(), Vec::new());
    for entry in entries {
        if matches!(entry.txn, Txn::CreateSession { .. }) && initial_sessions.contains(&entry.header.session) {
            append_frame(&mut frames, &Entry { txn: Txn::Error(0), ..entry.clone() }, prev)?;
        } else {
            append_frame(&mut frames, entry, prev)?;
        }
        prev = Zxid(entry.header.zxid.cast_unsigned());
        digests.extend(entry.digest.filter(|digest| digest.is_known()).map(|digest| (prev, digest.value)));
    }
    Ok((!frames.is_empty()).then(|| (CopyStep::Transactions(Arc::new(FrameBatch::new(frames))), digests)))
}

/// Serializes the tree in chunks. Also returns their total size in bytes.
pub(super) fn encode_snapshot(tree: &mut Tree) -> (CopyStep, usize) {
    let head = tree.snapshot_begin();
    let mut chunks = Vec::new();
    let mut bytes = 0;
    let mut is_last = false;
    while !is_last {
        let mut chunk = Vec::new();
        is_last = tree.snapshot_slice(ZNODES_PER_CHUNK, &mut chunk);
        bytes += chunk.len();
        chunks.push(chunk.into());
    }
    (CopyStep::State { head, pieces: chunks }, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::txn::TxnType;
    use std::slice;

    #[test]
    fn session_already_in_the_snapshot_is_not_created_again() {
        let (zxid, session) = (1_i64 << 32 | 1, 7_i64);
        let fields = [&session.to_be_bytes()[..], &1_i32.to_be_bytes(), &zxid.to_be_bytes(), &1_i64.to_be_bytes()];
        let payload = [&fields.concat()[..], &(-10_i32).to_be_bytes(), &4000_i32.to_be_bytes()].concat();
        let entry = Entry::read("a test", &payload).unwrap();
        let encode = |initial_sessions: &[i64]| {
            let step = encode_batch(slice::from_ref(&entry), Zxid::ZERO, &initial_sessions.iter().copied().collect())
                .unwrap()
                .unwrap()
                .0;
            let CopyStep::Transactions(batch) = step else { unreachable!("these are transactions") };
            let frame = batch.frames().next().unwrap();
            (frame.zxid(), TxnType::from_wire(frame.txn_type()).unwrap())
        };
        let zxid = Zxid(zxid.cast_unsigned());
        assert_eq!(encode(&[]), (zxid, TxnType::CreateSession));
        assert_eq!(encode(&[7]), (zxid, TxnType::Multi), "the no-op is an empty multi");
    }
}
