//! Decides when a copy is complete: every voter of the old ensemble is fenced, and the copy has all that they had
//! committed.
//!
//! A fenced server has stopped, and cannot restart. It hands over the end of its log. What the old ensemble has
//! acknowledged is in the logs of a majority of its voters, so the log that would win ZooKeeper's election has all of
//! it.

use super::ids::ensemble_id;
use super::log_end::is_epoch_start;
use super::members::OldMembers;
use super::receipt::Receipt;
use ringkeeper_core::ids::{Epoch, Zxid};
use ringkeeper_core::takeover::{Acceptor, Fences};
use ringkeeper_core::zab::Completion;
use ringkeeper_zookeeper::{Entry, Txn, TxnHeader, follows};
use std::collections::{BTreeMap, BTreeSet};

/// Type of ZooKeeper's error transaction, which changes nothing.
const ERROR_TXN_TYPE: i32 = -1;
/// A zxid has its epoch above this many bits.
const COUNTER_BITS: u32 = 32;

/// Receipts of one takeover, by the fenced server.
#[derive(Default, Debug)]
pub(crate) struct Receipts {
    /// Each server's receipt, and the end of its transaction log.
    by_server: BTreeMap<i64, (Receipt, Vec<Entry>)>,
    /// Members that the old ensemble's leader has sent; none before 3.5.
    members: OldMembers,
}

/// Reason why a copy cannot be completed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Incomplete {
    /// These voters have no active receipt here. Empty if no voters are known yet.
    NotFenced(BTreeSet<i64>),
    /// The fenced logs do not continue the copy, for this reason.
    Contradiction(String),
}

/// How a copy is completed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Continuation {
    /// Transactions of the fenced logs that the copy lacks.
    pub missing: Vec<Entry>,
    /// ZooKeeper's digest of the tree after the last transaction, if the log has a usable one.
    pub digest: Option<u64>,
    pub fences: Fences,
    pub completion: Completion,
}

impl Receipts {
    pub(crate) fn set_members(&mut self, members: OldMembers) {
        self.members = members;
    }

    /// Replaces the server's receipt and log. Returns false if the receipt is unchanged, ignoring `copied` and the log.
    pub(crate) fn insert(&mut self, receipt: Receipt, log: Vec<Entry>) -> bool {
        let before = self.by_server.insert(receipt.server, (receipt.clone(), log));
        before.is_none_or(|(before, _)| Receipt { copied: receipt.copied, ..before } != receipt)
    }

    pub(crate) fn clear(&mut self) {
        self.by_server.clear();
    }

    /// Returns the fences of all stored receipts, including undone ones.
    pub(crate) fn stored_fences(&self) -> Fences {
        self.by_server.values().map(|(receipt, _)| receipt.fence).collect()
    }

    /// Returns the receipts whose fences are not undone.
    pub(crate) fn active(&self, votes: &Acceptor) -> impl Iterator<Item = &Receipt> {
        self.by_server.values().map(|(receipt, _)| receipt).filter(|receipt| votes.counts(receipt.fence))
    }

    /// Returns the voters of the old ensemble: those of the newest configuration that is known, and of every later one
    /// that a log has, committed or not.
    pub(crate) fn voters(&self, votes: &Acceptor) -> BTreeSet<i64> {
        let configured = self.active(votes).map(|receipt| (receipt.version, receipt.voters.clone()));
        let mut configurations: Vec<_> = configured.chain([(self.members.version, self.members.voters())]).collect();
        let newest = configurations.iter().map(|(version, _)| *version).max().unwrap_or(0);
        for entry in self.active(votes).flat_map(|receipt| &self.by_server[&receipt.server].1) {
            if let Txn::SetData { path, data: Some(text), .. } = &entry.txn
                && path == "/zookeeper/config"
            {
                configurations.push((entry.header.zxid, OldMembers::parse(&String::from_utf8_lossy(text)).voters()));
            }
        }
        configurations.into_iter().filter(|(version, _)| *version >= newest).flat_map(|(_, voters)| voters).collect()
    }

    /// Returns the receipts of all voters that must be fenced. A minority may be declared permanently lost; their
    /// receipts are ignored even if they arrive later, so that all servers use the same ones.
    fn required_receipts(&self, votes: &Acceptor) -> Result<Vec<&Receipt>, Incomplete> {
        let voters = self.voters(votes);
        let mut lost: BTreeSet<i64> = self.active(votes).flat_map(|receipt| receipt.without.clone()).collect();
        // A voter can be skipped only if the rest intersects every quorum. With weights, counting does not prove that.
        if lost.len() * 2 >= voters.len() || self.members.is_weighted {
            lost.clear();
        }
        let needed = &voters - &lost;
        let required: Vec<&Receipt> = self.active(votes).filter(|receipt| needed.contains(&receipt.server)).collect();
        let missing = &needed - &required.iter().map(|receipt| receipt.server).collect();
        if missing.is_empty() && !required.is_empty() { Ok(required) } else { Err(Incomplete::NotFenced(missing)) }
    }

    pub(crate) fn are_complete(&self, votes: &Acceptor) -> bool {
        self.required_receipts(votes).is_ok()
    }

    /// Decides how a copy that ends with `copy_end` is completed. All servers that have the same receipts reach the
    /// same state.
    pub(crate) fn continuation(&self, copy_end: i64, votes: &Acceptor) -> Result<Continuation, Incomplete> {
        let required = self.required_receipts(votes)?;
        let contradiction = |text: String| Err(Incomplete::Contradiction(text));
        if copy_end == 0 {
            return contradiction("this server has no copy: it will get the data from the others".to_owned());
        }
        // A server that had joined its leader a moment before may have an epoch without the history that belongs to it.
        let covers = |receipt: &Receipt, zxid: i64| {
            receipt.last >= zxid || is_epoch_start(zxid) && receipt.epoch >= zxid >> COUNTER_BITS
        };
        let copied = required.iter().map(|receipt| receipt.copied).fold(copy_end, i64::max);
        let candidates = required
            .iter()
            .filter(|receipt| covers(receipt, copy_end) && required.iter().all(|other| covers(receipt, other.copied)));
        let Some((end_epoch, end_zxid)) = candidates.clone().map(|receipt| (receipt.epoch, receipt.last)).max() else {
            return contradiction(format!(
                "transaction 0x{copied:x} was replicated, but no fenced server has it in its transaction log"
            ));
        };
        let longest = candidates.filter(|receipt| (receipt.epoch, receipt.last) == (end_epoch, end_zxid));
        let mut logs = longest.map(|receipt| &self.by_server[&receipt.server].1);
        let Some(log) = logs.find(|log| continues(log, copy_end, end_zxid)) else {
            return contradiction(format!(
                "no fenced server's transaction log continues the copy from 0x{copy_end:x} to 0x{:x}",
                end_zxid
            ));
        };
        let mut missing: Vec<Entry> = log.iter().filter(|entry| entry.header.zxid > copy_end).cloned().collect();
        // A copy that has got a snapshot from a leader without transactions is at the start of its epoch. An empty
        // transaction brings the other copies to the same zxid.
        let zxid = end_zxid.max(end_epoch << COUNTER_BITS);
        if zxid > end_zxid.max(copy_end) {
            let header = TxnHeader { session: 0, cxid: 0, zxid, time: 0, kind: ERROR_TXN_TYPE };
            missing.push(Entry { offset: 0, header, txn: Txn::Error(0), digest: None });
        }
        let final_entry = log.last().filter(|entry| entry.header.zxid == end_zxid);
        let digest = final_entry.and_then(|entry| entry.digest).filter(|digest| digest.is_known());
        let epochs =
            required.iter().map(|receipt| receipt.epoch.max(receipt.accepted).max(receipt.last >> COUNTER_BITS));
        // An epoch that is out of range is clamped, so that it can still be incremented.
        let epoch = Epoch(u32::try_from(epochs.max().unwrap_or_default()).unwrap_or(u32::MAX - 1));
        let fences = required.iter().map(|receipt| receipt.fence).collect();
        let completion = Completion { ensemble: ensemble_id(&fences), epoch, last: Zxid(zxid.cast_unsigned()) };
        Ok(Continuation { missing, digest: digest.map(|digest| digest.value), fences, completion })
    }
}

/// Returns true if a log provably leads from `copy_end` to `end`. The first transaction of an epoch can follow any
/// other, so the log must then have the copy's own last one, too.
fn continues(log: &[Entry], copy_end: i64, end: i64) -> bool {
    let zxids: Vec<i64> = log.iter().map(|entry| entry.header.zxid).collect();
    let (known, missing) = zxids.split_at(zxids.partition_point(|zxid| *zxid <= copy_end));
    let Some(first) = missing.first() else { return end == copy_end || end < copy_end && is_epoch_start(copy_end) };
    let overlaps = known.last().is_some_and(|known| *known == copy_end || is_epoch_start(copy_end));
    (*first == copy_end + 1 || overlaps && follows(copy_end, *first))
        && missing.windows(2).all(|pair| follows(pair[0], pair[1]))
        && missing.last() == Some(&end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::takeover::Proposal;

    const E1: i64 = 1 << 32;
    const E2: i64 = 2 << 32;

    fn header(zxid: i64, kind: i32) -> Vec<u8> {
        let (session, cxid, time) = (1_i64, 1_i32, 1_i64);
        [&session.to_be_bytes()[..], &cxid.to_be_bytes(), &zxid.to_be_bytes(), &time.to_be_bytes(), &kind.to_be_bytes()]
            .concat()
    }

    /// Payload of a refused request, the shortest transaction.
    fn payload(zxid: i64) -> Vec<u8> {
        [header(zxid, -1), (-101_i32).to_be_bytes().to_vec()].concat()
    }

    fn receipt(server: i64, epoch: i64, last: i64, copied: i64) -> Receipt {
        let (fence, voters, without) = (server.cast_unsigned(), BTreeSet::from([1, 2, 3]), BTreeSet::new());
        Receipt { server, fence, disk: 0, epoch, accepted: epoch, last, voters, version: 0, without, copied }
    }

    /// Takes a receipt as it comes over the wire, with these transactions.
    fn insert(receipts: &mut Receipts, receipt: &Receipt, zxids: impl IntoIterator<Item = i64>) {
        let log: Vec<Vec<u8>> = zxids.into_iter().map(payload).collect();
        let (read, log) = Receipt::decode(&receipt.encode(log.iter().map(|payload| &**payload))).unwrap();
        assert_eq!(read, *receipt);
        receipts.insert(read, log);
    }

    /// Returns the receipts of three servers with the same log.
    fn with_same_log(epoch: i64, copied: i64, log: &[i64]) -> Receipts {
        let mut receipts = Receipts::default();
        (1..=3).for_each(|id| insert(&mut receipts, &receipt(id, epoch, log[log.len() - 1], copied), log.to_vec()));
        receipts
    }

    fn missing(receipts: &Receipts, last: i64) -> Result<Vec<i64>, Incomplete> {
        let continuation = receipts.continuation(last, &Acceptor::default())?;
        Ok(continuation.missing.iter().map(|entry| entry.header.zxid).collect())
    }

    fn is_refused(receipts: &Receipts, last: i64) -> bool {
        matches!(missing(receipts, last), Err(Incomplete::Contradiction(_)))
    }

    #[test]
    fn every_voter_must_be_fenced() {
        let mut receipts = Receipts::default();
        assert_eq!(missing(&receipts, 0), Err(Incomplete::NotFenced(BTreeSet::new())));
        insert(&mut receipts, &receipt(1, 1, E1 + 5, E1 + 3), E1 + 3..=E1 + 5);
        insert(&mut receipts, &receipt(3, 1, E1 + 4, E1 + 3), E1 + 3..=E1 + 4);
        assert_eq!(missing(&receipts, E1 + 3), Err(Incomplete::NotFenced([2].into())));
        insert(&mut receipts, &receipt(2, 1, E1 + 4, E1 + 3), E1 + 3..=E1 + 4);
        assert_eq!(missing(&receipts, E1 + 3), Ok(vec![E1 + 4, E1 + 5]));
        assert_eq!(missing(&receipts, E1 + 5), Ok(Vec::new()));
        assert!(is_refused(&receipts, E1 + 6) && is_refused(&receipts, E1 + 1));
    }

    #[test]
    fn a_copy_is_not_completed_across_a_gap() {
        let purged = with_same_log(2, E1 + 3, &[E2 + 1, E2 + 2]);
        assert!(is_refused(&purged, 0) && is_refused(&purged, E1 + 3));
        let overlapping = with_same_log(2, E1 + 3, &[E1 + 3, E2 + 1]);
        assert_eq!(missing(&overlapping, E1 + 3), Ok(vec![E2 + 1]));
        assert!(is_refused(&overlapping, E1 + 4), "a leader has truncated the copy's last transaction");
    }

    #[test]
    fn epoch_start_follows_the_last_transaction_of_the_previous_epoch() {
        let quiet = with_same_log(2, E2, &[E1 + 3]);
        assert_eq!((missing(&quiet, E2), missing(&quiet, E1 + 3)), (Ok(Vec::new()), Ok(vec![E2])));
        assert_eq!(missing(&with_same_log(2, E2, &[E1 + 3, E2 + 1]), E2), Ok(vec![E2 + 1]));
        assert!(is_refused(&with_same_log(1, E2, &[E1 + 3]), E2), "these servers have never seen that leader");
    }

    #[test]
    fn writes_truncated_by_a_later_leader_are_not_copied() {
        let mut receipts = with_same_log(2, E1 + 1, &[E1 + 1, E1 + 2]);
        insert(&mut receipts, &receipt(1, 1, E1 + 8, E1 + 1), E1 + 1..=E1 + 8);
        assert_eq!(missing(&receipts, E1 + 1), Ok(vec![E1 + 2, E2]));
    }

    #[test]
    fn a_log_without_the_copied_transactions_does_not_count() {
        let mut receipts = with_same_log(2, E1 + 8, &[E1 + 8, E1 + 9]);
        insert(&mut receipts, &receipt(1, 3, E1 + 1, E1 + 8), []);
        let Continuation { missing, completion, .. } = receipts.continuation(E1 + 8, &Acceptor::default()).unwrap();
        assert_eq!((missing.len(), completion.epoch), (2, Epoch(3)));
    }

    #[test]
    fn only_a_minority_of_voters_may_stay_unfenced() {
        let mut receipts = Receipts::default();
        let without = |server, lost: &[i64]| Receipt {
            without: lost.iter().copied().collect(),
            ..receipt(server, 1, E1 + 1, E1 + 1)
        };
        insert(&mut receipts, &without(1, &[2, 3]), []);
        assert_eq!(
            missing(&receipts, E1 + 1),
            Err(Incomplete::NotFenced([2, 3].into())),
            "they could still form a quorum"
        );
        insert(&mut receipts, &without(1, &[3]), []);
        insert(&mut receipts, &without(2, &[]), []);
        assert!(missing(&receipts, E1 + 1).is_ok());
        receipts.set_members(OldMembers::parse("group.1=1:2:3\nweight.3=5"));
        assert_eq!(missing(&receipts, E1 + 1), Err(Incomplete::NotFenced([3].into())), "it may be a quorum alone");
    }

    #[test]
    fn voters_of_a_reconfiguration_that_the_copy_has_missed_must_be_fenced() {
        let mut receipts = with_same_log(1, E1 + 1, &[E1 + 1]);
        receipts.set_members(OldMembers::parse("server.1=a\nserver.2=b\nserver.3=c\nversion=0"));
        let text = |text: &str| [&(text.len() as i32).to_be_bytes()[..], text.as_bytes()].concat();
        let proposed = [header(E1 + 2, 16), text("/zookeeper/config"), text("server.1=a\nserver.4=d"), vec![0xFF; 4]];
        receipts.insert(receipt(1, 1, E1 + 2, E1 + 1), vec![Entry::read("a test", &proposed.concat()).unwrap()]);
        assert_eq!(missing(&receipts, E1 + 1), Err(Incomplete::NotFenced([4].into())));
        let committed = Receipt { voters: [1, 4, 5].into(), version: E1 + 2, ..receipt(1, 1, E1 + 2, E1 + 1) };
        insert(&mut receipts, &committed, []);
        assert_eq!(missing(&receipts, E1 + 1), Err(Incomplete::NotFenced([4, 5].into())));
    }

    #[test]
    fn undone_fence_does_not_count() {
        let (mut receipts, mut votes) = (with_same_log(1, E1 + 1, &[E1 + 1]), Acceptor::default());
        let before = receipts.continuation(E1 + 1, &votes).unwrap().completion;
        votes.accept(1, &Proposal::Undo(2));
        assert_eq!(receipts.continuation(E1 + 1, &votes), Err(Incomplete::NotFenced([2].into())));
        insert(&mut receipts, &Receipt { fence: 9, ..receipt(2, 1, E1 + 1, E1 + 1) }, []);
        assert_ne!(receipts.continuation(E1 + 1, &votes).unwrap().completion.ensemble, before.ensemble);
    }

    #[test]
    fn truncated_and_non_voter_receipts_are_rejected() {
        let log = [payload(E1 + 1), payload(E1 + 2)];
        let good = receipt(1, 1, E1 + 2, E1).encode(log.iter().map(|payload| &**payload));
        assert!(Receipt::decode(&good).is_ok());
        let end = good.iter().position(|byte| *byte == b'\n').unwrap();
        for cut in (0..=end).chain([end + 2, good.len() - 1]) {
            assert!(Receipt::decode(&good[..cut]).is_err(), "{cut}");
        }
        let observer = Receipt { voters: [2, 3].into(), ..receipt(1, 1, E1, E1) };
        assert!(
            Receipt::decode(&observer.encode(std::iter::empty())).unwrap_err().to_string().contains("is not a voter")
        );
    }
}
