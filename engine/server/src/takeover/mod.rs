//! Takeover of a running ZooKeeper ensemble. The server copies it as an observer that is not in its configuration, until every voter
//! of it is fenced; then the copy is completed from their logs, and Ringkeeper goes on with it.
//!
//! | file | contents |
//! |---|---|
//! | `follow` | the thread that copies |
//! | `old_ensemble`, `dial` | the ZooKeeper servers, their leader, and connections to them |
//! | `receipt` | when the takeover is complete, and with which transactions |
//! | `fence` | makes the directories of a ZooKeeper server unusable for it, and reads the end of its log |

pub(crate) mod dial;
pub(crate) mod fence;
mod follow;
pub(crate) mod old_ensemble;
pub(crate) mod receipt;

use crate::config::Config;
use crate::executor::Executors;
use crate::four_letter::Environment;
use crate::offline::source::names;
use crate::offline::zookeeper::whole_file;
use dial::Dialler;
use old_ensemble::OldEnsemble;
use receipt::{Incomplete, Receipt, Receipts};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::replica::{CopyReport, Input};
use ringkeeper_net::TlsEndpoint;
use ringkeeper_node::REPLICA;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::Write as _;
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Name of a receipt's file; the number of the fenced server follows.
const RECEIPT: &str = "takeover.receipt.";
/// Bytes that the replica may have before it has applied them.
const MOST_UNAPPLIED: usize = 32 << 20;

/// A takeover, seen from one server.
#[derive(Debug)]
pub(crate) struct Takeover {
    old: OldEnsemble,
    /// Name of this server's own ensemble.
    ensemble: String,
    /// Directory in which receipts are kept: with them, a server that starts again can complete its copy.
    dir: PathBuf,
    /// True once this server takes part in consensus.
    over: AtomicBool,
    shared: Mutex<Shared>,
    changed: Condvar,
}

#[derive(Default, Debug)]
struct Shared {
    /// Inputs that the replica has not taken yet.
    inputs: Vec<Input>,
    /// Last transaction and size of each input that is not applied yet.
    unapplied: VecDeque<(Zxid, usize)>,
    /// The replica's last report.
    report: Option<CopyReport>,
    /// Sessions that the copy began with. Servers through 3.5 show a session before its transaction, which may still come.
    early: BTreeSet<i64>,
    receipts: Receipts,
    /// True once all receipts were there: no fence can be undone any more.
    decided: bool,
    source: Source,
}

/// The old ensemble, as the thread that copies it sees it.
#[derive(Default, Debug)]
struct Source {
    /// Leader that this server follows.
    leader: Option<(String, TcpStream)>,
    epoch: i64,
    /// Last transaction that the leader has proposed.
    proposed: i64,
    since: Option<Instant>,
    /// Reason that there is no leader to follow.
    trouble: Option<String>,
}

impl Takeover {
    /// Creates the takeover that the configuration asks for; `None` if it asks for none. `tls` is for connections to other servers.
    pub(crate) fn of(config: &Config, tls: Option<TlsEndpoint>) -> Option<Takeover> {
        let from = Some(config.takeover.clone()).filter(|from| !from.is_empty())?;
        let server = config.ensemble.as_ref().map_or(1, |ensemble| ensemble.id);
        Some(Takeover {
            old: OldEnsemble::new(from, server.into(), Dialler::new(config, tls)),
            ensemble: ensemble(config),
            dir: config.data.dir.clone(),
            over: AtomicBool::new(false),
            shared: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves the copied transactions to the replica's inputs.
    pub(crate) fn deliver(&self, inputs: &mut Vec<Input>) {
        if !self.over.load(Ordering::Relaxed) {
            inputs.append(&mut self.lock().inputs);
        }
    }

    /// Takes the replica's report after a turn; `None` once this server takes part in consensus.
    pub(crate) fn report(&self, report: Option<CopyReport>) {
        if self.over.load(Ordering::Relaxed) {
            return;
        }
        let mut shared = self.lock();
        if let Some(report) = report {
            while shared.unapplied.pop_front_if(|(zxid, _)| *zxid <= report.applied).is_some() {}
        } else {
            self.over.store(true, Ordering::Relaxed);
            shared.hang_up();
        }
        let rejected = |report: Option<CopyReport>| report.map(|report| report.status.rejected);
        if rejected(shared.report) != rejected(report) {
            shared.unapplied.clear();
        }
        shared.report = report;
        drop(shared);
        self.changed.notify_all();
    }

    /// Gives the replica an input that ends with `last`; waits while it has too much that is not applied.
    fn give(&self, executors: &Executors, input: Input, last: Zxid, bytes: usize) {
        let is_full = |shared: &mut Shared| {
            let unapplied: usize = shared.unapplied.iter().map(|(_, bytes)| bytes).sum();
            !self.over.load(Ordering::Relaxed) && unapplied > MOST_UNAPPLIED
        };
        let shared = self.changed.wait_while(self.lock(), is_full);
        let mut shared = shared.unwrap_or_else(PoisonError::into_inner);
        shared.inputs.push(input);
        shared.unapplied.push_back((last, bytes));
        drop(shared);
        executors.wake(REPLICA);
    }

    /// Takes the receipt of a fenced server with the end of its log, as bytes. Returns it when it is on the disk.
    ///
    /// # Errors
    /// The bytes are no receipt, the fence was undone, or the disk has failed.
    pub(crate) fn take_receipt(&self, bytes: &[u8]) -> anyhow::Result<Receipt> {
        let (receipt, log) = Receipt::decode(bytes)?;
        let mut shared = self.lock();
        anyhow::ensure!(!shared.receipts.is_undone(&receipt.fence), "this fence was undone: fence the server again");
        if !self.over.load(Ordering::Relaxed) {
            whole_file(&self.dir.join(file_name(receipt.server)), |file| file.write_all(bytes))?;
            self.sync()?;
        }
        shared.receipts.take(receipt.clone(), log);
        // A machine that is gone does not close its connections.
        let last = shared.last();
        if shared.receipts.completion(last).is_ok() {
            shared.hang_up();
        }
        drop(shared);
        self.changed.notify_all();
        Ok(receipt)
    }

    /// Gives up a fence, so that its server may start again.
    ///
    /// # Errors
    /// Ringkeeper goes on with the copy, or the disk has failed.
    pub(crate) fn undo(&self, fence: &str) -> anyhow::Result<()> {
        let mut shared = self.lock();
        let is_late = shared.decided || self.over.load(Ordering::Relaxed);
        anyhow::ensure!(!is_late, "Ringkeeper has taken over: its servers may have acknowledged writes");
        if let Some(server) = shared.receipts.undo(fence) {
            std::fs::remove_file(self.dir.join(file_name(server)))?;
            self.sync()?;
        }
        Ok(())
    }

    /// Reads the receipts that this server had before its start. Those of a takeover that is over are removed.
    fn read_receipts(&self, is_over: bool) {
        let Ok(names) = names(&self.dir) else { return };
        for name in names.iter().filter(|name| name.starts_with(RECEIPT)) {
            let path = self.dir.join(name);
            let read = || Receipt::decode(&std::fs::read(&path)?);
            match read() {
                Ok((receipt, log)) if !is_over => self.lock().receipts.take(receipt, log),
                // An unfinished file, or one that is of no use any more.
                _ => drop(std::fs::remove_file(&path)),
            }
        }
    }

    fn sync(&self) -> anyhow::Result<()> {
        Ok(File::open(&self.dir)?.sync_all()?)
    }

    /// Describes the takeover for operators and for `ringkeeper takeover`.
    pub(crate) fn facts(&self) -> Value {
        let shared = self.lock();
        let zxid = |zxid: i64| format!("0x{zxid:x}");
        if self.over.load(Ordering::Relaxed) {
            return json!({"state": "over", "ensemble": self.ensemble});
        }
        let (source, last) = (&shared.source, shared.last());
        let fenced = shared.receipts.iter().map(|receipt| {
            let (server, epoch) = (receipt.server, receipt.epoch);
            json!({"server": server, "fence": receipt.fence, "epoch": epoch, "last_zxid": zxid(receipt.last)})
        });
        let (wanted, wrong) = match shared.receipts.completion(last) {
            Ok(_) => (Vec::new(), None),
            Err(Incomplete::NotFenced(missing)) => (missing.into_iter().collect(), None),
            Err(Incomplete::LogMissing(server)) => (vec![server], None),
            Err(Incomplete::Contradiction(wrong)) => (Vec::new(), Some(wrong)),
        };
        let report = shared.report;
        json!({
            "ensemble": self.ensemble,
            "state": if shared.decided { "completing" } else { "copying" },
            "leader": source.leader.as_ref().map(|(leader, _)| leader),
            "leader_epoch": source.epoch,
            "following_seconds": source.since.map(|since| since.elapsed().as_secs()),
            "last_zxid": zxid(last),
            "proposed_zxid": zxid(source.proposed.max(last)),
            "voters": shared.receipts.voters(),
            "digests_agree": report.map(|report| report.agreed),
            "digests_differ_since": report.and_then(|report| report.differs_since).map(|zxid| zxid.to_string()),
            "fenced": fenced.collect::<Vec<_>>(),
            "missing": wanted,
            "contradiction": wrong,
            "trouble": source.trouble,
        })
    }

    /// Waits until the replica has reported a change, or for a moment.
    fn wait(&self, patience: Duration) {
        drop(self.changed.wait_timeout(self.lock(), patience));
    }
}

fn file_name(server: i64) -> String {
    format!("{RECEIPT}{server}")
}

/// Returns a name that all servers of an ensemble have, and no others.
fn ensemble(config: &Config) -> String {
    let text = match &config.ensemble {
        Some(ensemble) => format!("{}\n{}", ensemble.name, ensemble.zookeeper_text()),
        None => format!("{}\n{}", Environment::gather().host_name, config.data.dir.display()),
    };
    let bytes = Sha256::digest(text);
    format!("{:016x}", u64::from_be_bytes(*bytes.first_chunk().expect("a hash has 32 bytes")))
}

impl Shared {
    /// Last transaction that the copy has.
    fn last(&self) -> i64 {
        self.report.map_or(0, |report| report.status.last.wire())
    }

    /// Ends the connection to the leader.
    fn hang_up(&mut self) {
        if let Some((_, stream)) = &self.source.leader {
            // It may have ended already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}
