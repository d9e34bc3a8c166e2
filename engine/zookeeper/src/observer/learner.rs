//! A non-voting learner. It sends its last zxid to the leader, and receives the missing transactions or a snapshot.
//!
//! A new leader sends its whole history before it knows that a majority has it. So nothing counts as committed before
//! the leader says that the learner is up to date.
//!
//! Source: `Learner`, `Observer`, `LearnerHandler`.

use super::jute::read_buffer;
use super::packet::{
    ACK, ACK_EPOCH, COMMIT, DIFF, INFORM, INFORM_AND_ACTIVATE, LEADER_INFO, NEW_LEADER, OBSERVER_INFO, PING, PROPOSAL,
    Packet, Packets, SNAP, SYNC, TRUNC, UP_TO_DATE,
};
use crate::{DataTree, Entry, FileError, SnapshotReader, follows};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use thiserror::Error;

/// Version of the protocol since 3.4.
const PROTOCOL_VERSION: i32 = 0x10000;
/// The leader does not count an `ACK_EPOCH` with this current epoch.
const NO_EPOCH: i32 = -1;
/// The epoch is the upper half of a zxid.
const EPOCH_SHIFT: u32 = 32;
/// Text that a leader sends after a snapshot.
const SIGNATURE: &[u8] = b"BenWasHere";
/// Name of the source in messages about its data.
const SOURCE_NAME: &str = "the leader's data";
/// Largest number of transactions that are returned together.
const MAX_BATCH_LEN: usize = 1000;
/// In `INFORM_AND_ACTIVATE`, the ID of the designated leader precedes the transaction.
const LEADER_ID_LEN: usize = 8;

/// Reason why the learner cannot join or follow the leader.
#[derive(Debug, Error)]
pub enum Error {
    #[error("connection lost")]
    Lost(#[from] io::Error),
    #[error("{0}")]
    Protocol(String),
    /// A transaction or snapshot cannot be decoded. That includes a snapshot whose transfer was interrupted: the leader
    /// has spent work on it, so the caller should back off.
    #[error(transparent)]
    Data(#[from] FileError),
    /// The ensemble does not have the learner's last transaction any more.
    #[error(
        "the leader requests truncation to 0x{to:x}, but this copy is at 0x{last:x}: the ensemble has lost committed \
         transactions or is a different ensemble"
    )]
    Diverged { to: i64, last: i64 },
}

/// What the leader has sent to bring the learner up to date.
pub enum Start {
    /// A snapshot as of its last transaction.
    Snapshot(Box<DataTree>),
    /// The committed transactions that the learner lacked.
    Transactions(Vec<Entry>),
}

/// A learner that has caught up, and the data that it received to do so.
pub struct Joined<S> {
    pub learner: Learner<S>,
    pub start: Start,
    pub epoch: i64,
    /// Members of the ensemble, as in `zoo.cfg`; `None` before 3.5.
    pub membership: Option<String>,
}

/// What the leader sends to a learner that is up to date.
#[derive(Debug)]
pub enum LeaderEvent {
    /// Committed transactions, in order and without a gap.
    Transactions(Vec<Entry>),
    /// Zxid of the leader's last proposal. It comes with each ping, so also while the ensemble is idle.
    Proposed(i64),
    /// A reconfiguration, which applies from the next transaction on.
    Membership(Entry),
}

/// A connection to the leader.
pub struct Learner<S> {
    packets: Packets<S>,
    /// Last committed transaction that was received. It may not have been returned yet.
    last_zxid: i64,
    /// An event that ended a batch of transactions, and is returned next.
    pending_event: Option<LeaderEvent>,
}

impl<S: Read + Write> Learner<S> {
    /// Joins the leader. `observer_id` must be higher than all IDs in the ensemble. `last_zxid` is that of the
    /// learner's last transaction, or 0.
    pub fn join(stream: S, observer_id: i64, last_zxid: i64) -> Result<Joined<S>, Error> {
        let mut packets = Packets::new(stream);
        // ZooKeeper's `LearnerInfo`: server ID, protocol version and configuration version.
        let info = [&observer_id.to_be_bytes()[..], &PROTOCOL_VERSION.to_be_bytes(), &0_i64.to_be_bytes()].concat();
        // Epoch 0 is sent, because a higher one than the leader's would make it start a new epoch.
        packets.send(OBSERVER_INFO, 0, Some(&info))?;
        let response = packets.receive()?;
        if response.kind != LEADER_INFO {
            return Err(unexpected(&response));
        }
        let epoch = response.zxid >> EPOCH_SHIFT;
        packets.send(ACK_EPOCH, last_zxid, Some(&NO_EPOCH.to_be_bytes()))?;
        let mut catching_up = CatchingUp { last_zxid, ..CatchingUp::default() };
        while !catching_up.receive(&mut packets)? {}
        packets.send(ACK, epoch << EPOCH_SHIFT, None)?;
        let CatchingUp { snapshot, transactions, membership, .. } = catching_up;
        let (last_zxid, start) = match snapshot {
            Some(snapshot) => (snapshot.last_zxid(), Start::Snapshot(snapshot)),
            None => {
                (transactions.last().map_or(last_zxid, |entry| entry.header.zxid), Start::Transactions(transactions))
            }
        };
        Ok(Joined { learner: Learner { packets, last_zxid, pending_event: None }, start, epoch, membership })
    }

    /// Blocks until the next event, and responds to pings. Transactions that have arrived together are returned in
    /// batches of up to `MAX_BATCH_LEN`. An error drops the batch so far: join again from the last transaction that was
    /// returned.
    pub fn next_event(&mut self) -> Result<LeaderEvent, Error> {
        if let Some(event) = self.pending_event.take() {
            return Ok(event);
        }
        let mut transactions = Vec::new();
        loop {
            match self.receive()? {
                Some(LeaderEvent::Transactions(mut more)) => transactions.append(&mut more),
                Some(event) if transactions.is_empty() => return Ok(event),
                event => self.pending_event = event,
            }
            let is_batch_complete = self.pending_event.is_some()
                || transactions.len() >= MAX_BATCH_LEN
                || !self.packets.has_buffered_input();
            if is_batch_complete && !transactions.is_empty() {
                return Ok(LeaderEvent::Transactions(transactions));
            }
        }
    }

    /// Receives and handles one packet. Returns `None` for a repeated transaction or a `SYNC`.
    fn receive(&mut self) -> Result<Option<LeaderEvent>, Error> {
        let packet = self.packets.receive()?;
        match packet.kind {
            INFORM => {
                let entry = decode_entry(&packet)?;
                Ok(try_advance(&mut self.last_zxid, &entry)?.then(|| LeaderEvent::Transactions(vec![entry])))
            }
            INFORM_AND_ACTIVATE => {
                let entry = decode_entry(&packet)?;
                Ok(try_advance(&mut self.last_zxid, &entry)?.then_some(LeaderEvent::Membership(entry)))
            }
            PING => {
                self.packets.send(PING, packet.zxid, Some(&[]))?;
                Ok(Some(LeaderEvent::Proposed(packet.zxid)))
            }
            SYNC => Ok(None),
            _ => Err(unexpected(&packet)),
        }
    }
}

/// The snapshot or the transactions that a learner has received before it is up to date.
#[derive(Default)]
struct CatchingUp {
    /// Last committed transaction that the learner has. It does not advance after a snapshot.
    last_zxid: i64,
    /// The snapshot, if the leader has sent one. Commits are then applied to it, not added to `transactions`.
    snapshot: Option<Box<DataTree>>,
    /// Transactions that are proposed, and not committed yet.
    proposed: BTreeMap<i64, Packet>,
    transactions: Vec<Entry>,
    membership: Option<String>,
}

impl CatchingUp {
    /// Receives and handles one packet. Returns true once the learner is up to date.
    fn receive<S: Read + Write>(&mut self, packets: &mut Packets<S>) -> Result<bool, Error> {
        let packet = packets.receive()?;
        match packet.kind {
            DIFF | SYNC => {}
            TRUNC => return Err(Error::Diverged { to: packet.zxid, last: self.last_zxid }),
            SNAP => self.snapshot = Some(Box::new(read_snapshot(packets, packet.zxid)?)),
            PROPOSAL => {
                self.proposed.insert(packet.zxid, packet);
            }
            COMMIT => {
                let proposed = self.proposed.remove(&packet.zxid);
                let proposed = proposed.ok_or_else(|| {
                    Error::Protocol(format!("transaction 0x{:x} was committed without a proposal", packet.zxid))
                })?;
                self.on_commit(decode_entry(&proposed)?)?;
            }
            INFORM | INFORM_AND_ACTIVATE => self.on_commit(decode_entry(&packet)?)?,
            NEW_LEADER => {
                self.membership = packet.data.map(|text| String::from_utf8_lossy(&text).into_owned());
                packets.send(ACK, packet.zxid, None)?;
            }
            PING => packets.send(PING, packet.zxid, Some(&[]))?,
            UP_TO_DATE => return Ok(true),
            _ => return Err(unexpected(&packet)),
        }
        Ok(false)
    }

    /// Handles a committed transaction. A snapshot is fuzzy, so those that follow it are applied without checking for
    /// gaps or repeats.
    fn on_commit(&mut self, entry: Entry) -> Result<(), Error> {
        match &mut self.snapshot {
            Some(snapshot) => snapshot.apply(&entry.header, &entry.txn),
            None if try_advance(&mut self.last_zxid, &entry)? => self.transactions.push(entry),
            None => {}
        }
        Ok(())
    }
}

/// Advances `last` to this transaction. Returns false for a repeated one, and an error for a gap. While `last` is 0,
/// any transaction may follow.
fn try_advance(last: &mut i64, entry: &Entry) -> Result<bool, Error> {
    let zxid = entry.header.zxid;
    if zxid <= *last {
        return Ok(false);
    }
    if *last > 0 && !follows(*last, zxid) {
        return Err(Error::Protocol(format!(
            "transaction 0x{zxid:x} follows 0x{last:x}: the transactions in between are missing"
        )));
    }
    *last = zxid;
    Ok(true)
}

/// Decodes the transaction in a packet.
fn decode_entry(packet: &Packet) -> Result<Entry, Error> {
    let start = if packet.kind == INFORM_AND_ACTIVATE { LEADER_ID_LEN } else { 0 };
    let bytes = packet.data.as_deref().and_then(|data| data.get(start..));
    // Missing data is decoded as empty, and fails as truncated.
    Ok(Entry::read(SOURCE_NAME, bytes.unwrap_or_default())?)
}

fn read_snapshot<S: Read + Write>(packets: &mut Packets<S>, zxid: i64) -> Result<DataTree, Error> {
    let mut tree = DataTree::default();
    let mut reader = SnapshotReader::from_leader(SOURCE_NAME, packets.reader())?;
    while let Some(item) = reader.next_item()? {
        tree.load_item(item).map_err(Error::Protocol)?;
    }
    drop(reader);
    tree.finish_snapshot(zxid);
    let signature = read_buffer(packets.reader())?;
    if signature.as_deref() != Some(SIGNATURE) {
        return Err(Error::Protocol("the leader's snapshot does not end with the expected signature".to_owned()));
    }
    Ok(tree)
}

fn unexpected(packet: &Packet) -> Error {
    Error::Protocol(format!("unexpected packet of type {} from the leader", packet.kind))
}
