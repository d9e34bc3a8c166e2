//! Decides when a takeover is complete: every voter of the old ensemble is fenced, and the copy has all that they had committed.
//!
//! A fenced server has ended, and cannot start. It hands over the end of its log. What the old ensemble has acknowledged is in the
//! logs of a majority of its voters, so the log that would win ZooKeeper's election has all of it.

use anyhow::Context as _;
use ringkeeper_core::ids::{Epoch, Zxid};
use ringkeeper_core::zab::Completion;
use ringkeeper_zookeeper_files::{Entry, follows};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// Longest transaction that ZooKeeper can have.
const LONGEST: usize = 1 << 30;

/// Epochs, last transaction and voters of a fenced ZooKeeper server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Receipt {
    /// Its number in the old ensemble.
    pub(crate) server: i64,
    /// Identity of this fence: another one follows if this one is undone.
    pub(crate) fence: String,
    /// Epoch whose history the server has.
    pub(crate) epoch: i64,
    /// Newest epoch that it has promised.
    pub(crate) accepted: i64,
    /// Last transaction in its log.
    pub(crate) last: i64,
    /// Voters of the old ensemble.
    pub(crate) voters: BTreeSet<i64>,
    /// Voters that are gone for good, and cannot be fenced.
    pub(crate) without: BTreeSet<i64>,
    /// Last transaction that any copy had when the fence was made.
    pub(crate) copied: i64,
}

impl Receipt {
    /// Formats the receipt and the end of the log: a line of JSON, then each transaction behind its length.
    pub(crate) fn encode<'a>(&self, log: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        let facts = json!({
            "server": self.server,
            "fence": self.fence,
            "epoch": self.epoch,
            "accepted_epoch": self.accepted,
            "last_zxid": self.last,
            "voters": self.voters,
            "without": self.without,
            "copied_zxid": self.copied,
        });
        let mut bytes = facts.to_string().into_bytes();
        bytes.push(b'\n');
        for payload in log {
            bytes.extend((payload.len() as u32).to_be_bytes());
            bytes.extend(payload);
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> anyhow::Result<(Receipt, Vec<Entry>)> {
        let end = bytes.iter().position(|byte| *byte == b'\n').context("the request contains no fence receipt")?;
        let facts: Value = serde_json::from_slice(&bytes[..end]).context("the receipt is not valid JSON")?;
        let number = |name: &str| facts[name].as_i64().with_context(|| format!("the receipt has no {name}"));
        let numbers = |name: &str| -> BTreeSet<i64> {
            facts[name].as_array().into_iter().flatten().filter_map(Value::as_i64).collect()
        };
        let receipt = Receipt {
            server: number("server")?,
            fence: facts["fence"].as_str().context("the receipt has no fence")?.to_owned(),
            epoch: number("epoch")?,
            accepted: number("accepted_epoch")?,
            last: number("last_zxid")?,
            voters: numbers("voters"),
            without: numbers("without"),
            copied: number("copied_zxid")?,
        };
        anyhow::ensure!(receipt.voters.contains(&receipt.server), "server {} is not a voter", receipt.server);
        let (mut log, mut rest) = (Vec::new(), &bytes[end + 1..]);
        while let Some((length, behind)) = rest.split_first_chunk() {
            let length = u32::from_be_bytes(*length) as usize;
            anyhow::ensure!(length <= LONGEST && length <= behind.len(), "a transaction is truncated");
            let (payload, behind) = behind.split_at(length);
            log.push(Entry::read("the fenced server's log", payload)?);
            rest = behind;
        }
        anyhow::ensure!(rest.is_empty(), "a transaction is truncated");
        Ok((receipt, log))
    }
}

/// Receipts of one takeover.
#[derive(Default, Debug)]
pub(crate) struct Receipts {
    held: BTreeMap<i64, (Receipt, Vec<Entry>)>,
    /// Fences that were undone: a receipt for one of them may still be on its way.
    undone: BTreeSet<String>,
    /// Voters that the old ensemble has agreed on; empty if the servers' configurations name them, as before 3.5.
    agreed: BTreeSet<i64>,
}

/// Reason why a takeover cannot be completed yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Incomplete {
    /// These voters are not fenced.
    NotFenced(BTreeSet<i64>),
    /// The copy needs the log of this server behind its own last transaction.
    LogMissing(i64),
    Contradiction(String),
}

impl Receipts {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Receipt> {
        self.held.values().map(|(receipt, _)| receipt)
    }

    /// Sets the voters that the old ensemble has agreed on.
    pub(crate) fn set_voters(&mut self, agreed: BTreeSet<i64>) {
        self.agreed = agreed;
    }

    /// Returns the voters of the old ensemble, as far as they are known.
    pub(crate) fn voters(&self) -> BTreeSet<i64> {
        if self.agreed.is_empty() {
            self.iter().flat_map(|receipt| receipt.voters.iter().copied()).collect()
        } else {
            self.agreed.clone()
        }
    }

    pub(crate) fn is_undone(&self, fence: &str) -> bool {
        self.undone.contains(fence)
    }

    pub(crate) fn take(&mut self, receipt: Receipt, log: Vec<Entry>) {
        self.held.insert(receipt.server, (receipt, log));
    }

    /// Forgets the receipt of a fence, for good. Returns its server, if there was a receipt.
    pub(crate) fn undo(&mut self, fence: &str) -> Option<i64> {
        self.undone.insert(fence.to_owned());
        let server = self.iter().find(|receipt| receipt.fence == fence)?.server;
        self.held.remove(&server);
        Some(server)
    }

    /// Returns the voters that are not fenced. A few may be gone for good, as long as they could not go on by themselves.
    fn not_fenced(&self) -> BTreeSet<i64> {
        let voters = self.voters();
        let gone: BTreeSet<i64> = self.iter().flat_map(|receipt| receipt.without.iter().copied()).collect();
        let missing: BTreeSet<i64> = voters.iter().copied().filter(|voter| !self.held.contains_key(voter)).collect();
        let is_harmless = missing.is_subset(&gone) && missing.len() * 2 < voters.len();
        if is_harmless { BTreeSet::new() } else { missing }
    }

    /// Decides how a copy that ends with `last` is completed: with these transactions, and this end. All servers that have the same
    /// receipts come to the same end.
    pub(crate) fn completion(&self, last: i64) -> Result<(Vec<Entry>, Completion), Incomplete> {
        let missing = self.not_fenced();
        if !missing.is_empty() || self.held.is_empty() {
            return Err(Incomplete::NotFenced(missing));
        }
        // A server that had joined its leader a moment before may have an epoch without the history that belongs to it.
        let copied = self.iter().map(|receipt| receipt.copied).max().unwrap_or_default();
        let whole = self.held.values().filter(|(receipt, _)| receipt.last >= copied);
        let Some((longest, log)) = whole.max_by_key(|(receipt, _)| (receipt.epoch, receipt.last)) else {
            let wrong =
                format!("transaction 0x{copied:x} was replicated, but no fenced server has it in its transaction log");
            return Err(Incomplete::Contradiction(wrong));
        };
        if last > longest.last {
            let wrong = format!(
                "the copy has transaction 0x{last:x}, but the old ensemble's last transaction is 0x{:x}",
                longest.last
            );
            return Err(Incomplete::Contradiction(wrong));
        }
        let missing: Vec<Entry> = log.iter().filter(|entry| entry.header.zxid > last).cloned().collect();
        let (mut reached, mut is_chain) = (last, true);
        for entry in &missing {
            is_chain &= reached == 0 || follows(reached, entry.header.zxid);
            reached = entry.header.zxid;
        }
        if !is_chain || reached != longest.last {
            return Err(Incomplete::LogMissing(longest.server));
        }
        let epochs = self.iter().map(|receipt| receipt.epoch.max(receipt.accepted).max(receipt.last >> 32));
        let epoch = Epoch(u32::try_from(epochs.max().unwrap_or_default()).unwrap_or(u32::MAX - 1));
        let last = Zxid(longest.last.cast_unsigned());
        Ok((missing, Completion { ensemble: self.identity(), epoch, last }))
    }

    /// Returns the identity of the ensemble that goes on: another one for each set of fences.
    fn identity(&self) -> u64 {
        let mut hash = Sha256::new();
        for receipt in self.iter() {
            hash.update(format!("{}={}\n", receipt.server, receipt.fence));
        }
        let bytes = hash.finalize();
        u64::from_be_bytes(*bytes.first_chunk().expect("a hash has 32 bytes")) | 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Payload of a refused request, the shortest transaction.
    fn payload(zxid: i64) -> Vec<u8> {
        let (session, cxid, time, kind, code) = (1_i64, 1_i32, 1_i64, -1_i32, -101_i32);
        let head = [&session.to_be_bytes()[..], &cxid.to_be_bytes(), &zxid.to_be_bytes()].concat();
        [&head[..], &time.to_be_bytes(), &kind.to_be_bytes(), &code.to_be_bytes()].concat()
    }

    fn receipt(server: i64, epoch: i64, last: i64, copied: i64) -> Receipt {
        let (fence, voters) = (format!("fence-{server}"), BTreeSet::from([1, 2, 3]));
        Receipt { server, fence, epoch, accepted: epoch, last, voters, without: BTreeSet::new(), copied }
    }

    /// Takes a receipt as it comes over the wire, with the log from `after` on.
    fn take(receipts: &mut Receipts, receipt: &Receipt, after: i64) {
        let log: Vec<Vec<u8>> = (after + 1..=receipt.last).map(payload).collect();
        let (read, log) = Receipt::decode(&receipt.encode(log.iter().map(|payload| &**payload))).unwrap();
        assert_eq!(read, *receipt);
        receipts.take(read, log);
    }

    fn zxids(entries: &[Entry]) -> Vec<i64> {
        entries.iter().map(|entry| entry.header.zxid).collect()
    }

    const E1: i64 = 1 << 32;

    #[test]
    fn every_voter_must_be_fenced() {
        let mut receipts = Receipts::default();
        assert_eq!(receipts.completion(0), Err(Incomplete::NotFenced(BTreeSet::new())));
        take(&mut receipts, &receipt(1, 1, E1 + 5, E1 + 3), E1 + 3);
        take(&mut receipts, &receipt(3, 1, E1 + 4, E1 + 3), E1 + 3);
        assert_eq!(receipts.completion(E1 + 3), Err(Incomplete::NotFenced([2].into())));
        take(&mut receipts, &receipt(2, 1, E1 + 4, E1 + 3), E1 + 3);
        let (missing, end) = receipts.completion(E1 + 3).unwrap();
        assert_eq!((zxids(&missing), end.epoch, end.last), (vec![E1 + 4, E1 + 5], Epoch(1), Zxid(E1 as u64 + 5)));
        // A copy that has more comes to the same end.
        assert_eq!(receipts.completion(E1 + 5), Ok((Vec::new(), end)));
        assert!(matches!(receipts.completion(E1 + 6), Err(Incomplete::Contradiction(_))));
        assert_eq!(receipts.completion(E1 + 1), Err(Incomplete::LogMissing(1)), "its log is there from 4 on");
    }

    #[test]
    fn writes_that_a_later_leader_has_cut_off_stay_away() {
        let mut receipts = Receipts::default();
        take(&mut receipts, &receipt(1, 1, E1 + 0x168, E1 + 0x160), E1 + 0x160);
        take(&mut receipts, &receipt(2, 2, E1 + 0x164, E1 + 0x160), E1 + 0x160);
        take(&mut receipts, &receipt(3, 2, E1 + 0x164, E1 + 0x160), E1 + 0x160);
        let (missing, end) = receipts.completion(E1 + 0x160).unwrap();
        assert_eq!((missing.len(), end.last, end.epoch), (4, Zxid(E1 as u64 + 0x164), Epoch(2)));
    }

    #[test]
    fn a_log_without_the_copied_transactions_does_not_count() {
        let mut receipts = Receipts::default();
        take(&mut receipts, &receipt(1, 3, E1, E1 + 8), E1);
        take(&mut receipts, &receipt(2, 2, E1 + 9, E1 + 8), E1 + 8);
        take(&mut receipts, &receipt(3, 2, E1 + 8, E1 + 8), E1 + 8);
        let (missing, end) = receipts.completion(E1 + 8).unwrap();
        assert_eq!((zxids(&missing), end.epoch), (vec![E1 + 9], Epoch(3)));
    }

    #[test]
    fn a_minority_may_be_gone_for_good() {
        let mut receipts = Receipts::default();
        let without = |server, gone: &[i64]| Receipt {
            without: gone.iter().copied().collect(),
            ..receipt(server, 1, E1 + 1, E1 + 1)
        };
        take(&mut receipts, &without(1, &[2, 3]), E1 + 1);
        assert_eq!(receipts.completion(E1 + 1), Err(Incomplete::NotFenced([2, 3].into())), "they could go on");
        take(&mut receipts, &without(2, &[]), E1 + 1);
        assert!(receipts.completion(E1 + 1).is_ok());
    }

    #[test]
    fn an_undone_fence_is_no_fence_and_does_not_come_back() {
        let mut receipts = Receipts::default();
        for server in [1, 2, 3] {
            take(&mut receipts, &receipt(server, 1, E1 + 1, E1 + 1), E1 + 1);
        }
        let (_, before) = receipts.completion(E1 + 1).unwrap();
        assert_eq!(receipts.undo("fence-2"), Some(2));
        assert_eq!(receipts.completion(E1 + 1), Err(Incomplete::NotFenced([2].into())));
        assert!(receipts.is_undone("fence-2"), "another receipt may be on its way");
        assert_eq!(receipts.undo("fence-2"), None);
        let again = Receipt { fence: "another".to_owned(), ..receipt(2, 1, E1 + 1, E1 + 1) };
        take(&mut receipts, &again, E1 + 1);
        assert_ne!(receipts.completion(E1 + 1).unwrap().1.ensemble, before.ensemble);
    }

    #[test]
    fn nonsense_is_refused() {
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
