//! Takeover of a running ZooKeeper ensemble. The server copies it as an observer that is not in its configuration,
//! until every voter of it is fenced. Then the copy is completed from their logs, and a majority
//! [decides](ringkeeper_core::takeover) to continue with it. "The copy" is the data that this server has replicated.
//!
//! | file | contents |
//! |---|---|
//! | `follow`, `encoding`, `complete` | the thread that copies, and its last steps |
//! | `requests`, `decision`, `status` | the server's side of the `takeover` commands |
//! | `record`, `receipt_files` | what survives a restart |
//! | `receipt`, `continuation`, `mark` | how the logs of the fenced servers complete the copy |
//! | `ids` | IDs of fences, data directories and the new ensemble |
//! | `ports` | client ports that ZooKeeper uses, too |
//! | `old_ensemble`, `members`, `dial` | the ZooKeeper servers, their leader, and connections to them |
//! | `old_server`, `zoo_cfg`, `fence`, `log_end`, `rollback` | a ZooKeeper server, for the commands on its machine |

mod complete;
mod continuation;
pub mod decision;
pub mod dial;
mod encoding;
pub mod fence;
pub mod follow;
pub mod ids;
pub mod log_end;
pub mod mark;
pub mod members;
pub mod old_ensemble;
mod old_server;
pub(crate) mod ports;
pub mod receipt;
mod receipt_files;
pub mod record;
pub(crate) mod requests;
mod rollback;
pub mod status;
pub mod zoo_cfg;

use crate::executor::Executors;
use crate::executor::hooks::ExternalSource;
use anyhow::Context as _;
use continuation::Receipts;
use dial::Dialler;
use mark::Mark;
use old_ensemble::OldEnsemble;
use parking_lot::{Condvar, Mutex, MutexGuard};
use ports::SharedPorts;
use record::Record;
use ringkeeper_config::Config;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::replica::{CopyReport, Input};
use ringkeeper_core::takeover::{Acceptor, Fences};
use ringkeeper_event_loop::REPLICA;
use ringkeeper_monitoring::TakeoverMetrics;
use ringkeeper_monitoring::four_letter::Environment;
use ringkeeper_net::TlsEndpoint;
use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// `submit` blocks while the replica has more than this many bytes to apply. A single input can have any size.
const MAX_UNAPPLIED_BYTES: usize = 32 << 20;

/// A takeover, seen from one server.
#[derive(Debug)]
pub(crate) struct Takeover {
    old: OldEnsemble,
    /// Fingerprint of this server's ensemble; see [`ensemble_fingerprint`].
    ensemble: String,
    server: u8,
    voters: BTreeSet<u8>,
    /// Directory of the record and the receipts: with them, a server that starts again can complete its copy.
    dir: PathBuf,
    ports: Arc<SharedPorts>,
    /// True once this server takes part in consensus. It is set while `shared` is locked, so `Relaxed` suffices.
    is_finished: AtomicBool,
    /// True if the server started with data of its own and a missing or corrupt takeover record.
    is_unused: AtomicBool,
    shared: Mutex<Shared>,
    changed: Condvar,
}

#[derive(Default, Debug)]
struct Shared {
    /// Inputs that the replica has not taken yet.
    inputs: Vec<Input>,
    /// Last transaction and size of each input that is not applied yet.
    unapplied: VecDeque<(Zxid, usize)>,
    /// The replica's last report, and ZooKeeper's digest of its tree.
    report: Option<CopyReport>,
    digest: Option<u64>,
    /// Sessions in the copy's initial state. Up to ZooKeeper 3.5, a snapshot can contain a session whose
    /// `createSession` transaction is sent later.
    initial_sessions: BTreeSet<i64>,
    /// The newest points of the copied history.
    marks: VecDeque<Mark>,
    /// As on the disk; `None` before `start_copying`, or if the server does not copy and has no readable record.
    record: Option<Record>,
    receipts: Receipts,
    /// True until the files of discarded receipts are durably removed. No new receipt is stored until then.
    has_stale_receipt_files: bool,
    /// Start of the last probe for running ZooKeeper voters. Cleared when one is found or followed, or a new receipt
    /// arrives.
    probed_at: Option<Instant>,
    /// The fences with which the copy is complete and verified.
    ready_fences: Option<Fences>,
    /// Why the copy is not ready, although every voter is fenced.
    blocker: Option<String>,
    /// Time at which the receipts were last discarded, because ZooKeeper was running.
    found_running_at: Option<Instant>,
    /// Set from a failure to store the copy until the next success or retry.
    store_failure: Option<String>,
    /// Earliest time of the next retry to store the end of the copy; `None` means immediately.
    store_retry_at: Option<Instant>,
    /// True once the replica was instructed to become a member.
    is_completing: bool,
    /// True if something has changed since the thread last waited.
    has_changed: bool,
    source: Source,
}

/// The old ensemble, as the thread that copies it sees it.
#[derive(Default, Debug)]
struct Source {
    /// Address of the leader that this server follows, and a handle to the socket.
    leader: Option<(String, TcpStream)>,
    epoch: i64,
    /// Last transaction that the leader has proposed.
    proposed: i64,
    /// Time at which the copy caught up with this leader; `None` until then.
    following_since: Option<Instant>,
    /// Why the last attempt to follow failed or ended.
    failure: Option<String>,
}

impl Takeover {
    /// Creates the takeover that the configuration asks for; `None` if it asks for none. `tls` is for connections to
    /// other servers.
    pub(crate) fn from_config(config: &Config, tls: Option<TlsEndpoint>, ports: Arc<SharedPorts>) -> Option<Takeover> {
        if config.takeover.is_empty() {
            return None;
        }
        let server = config.ensemble.as_ref().map_or(1, |ensemble| ensemble.id);
        Some(Takeover {
            old: OldEnsemble::new(config.takeover.clone(), server.into(), Dialler::new(config, tls)),
            ensemble: ensemble_fingerprint(config),
            server,
            voters: config.ensemble.as_ref().map_or([server].into(), |ensemble| ensemble.voter_ids().collect()),
            dir: config.data.dir.clone(),
            ports,
            is_finished: AtomicBool::new(false),
            is_unused: AtomicBool::new(false),
            shared: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Submits an input that ends with `last` to the replica. Blocks while too many bytes are not yet applied.
    fn submit(&self, executors: &Executors, input: Input, last: Zxid, bytes: usize) {
        let is_full = |shared: &mut Shared| {
            let unapplied: usize = shared.unapplied.iter().map(|(_, bytes)| bytes).sum();
            !self.is_finished.load(Ordering::Relaxed) && unapplied > MAX_UNAPPLIED_BYTES
        };
        let mut shared = self.shared.lock();
        self.changed.wait_while(&mut shared, is_full);
        shared.inputs.push(input);
        shared.unapplied.push_back((last, bytes));
        drop(shared);
        executors.wake(REPLICA);
    }

    /// Makes a record durable, unless it is the stored one.
    fn store(&self, shared: &mut Shared, record: Record) -> anyhow::Result<()> {
        if shared.record.as_ref() != Some(&record) {
            record.write(&self.dir)?;
            shared.record = Some(record);
        }
        Ok(())
    }

    fn notify(&self, mut shared: MutexGuard<'_, Shared>) {
        shared.has_changed = true;
        drop(shared);
        self.changed.notify_all();
    }

    /// Waits until something has changed, at most for this time.
    fn wait(&self, timeout: Duration) {
        let mut shared = self.shared.lock();
        self.changed.wait_while_for(&mut shared, |shared| !shared.has_changed, timeout);
        shared.has_changed = false;
    }
}

/// Makes the names in a directory durable.
fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(|| dir.display().to_string())
}

/// Hashes the ensemble's name and configured members or, for a standalone server, its host name and data directory.
fn ensemble_fingerprint(config: &Config) -> String {
    let text = match &config.ensemble {
        Some(ensemble) => format!("{}\n{}", ensemble.name, ensemble.zookeeper_text()),
        None => format!("{}\n{}", Environment::gather().host_name, config.data.dir.display()),
    };
    format!("{:016x}", ids::hash64(text.as_bytes()))
}

impl Shared {
    /// Returns the last zxid of the copy; 0 before the replica's first report.
    fn last_zxid(&self) -> i64 {
        self.report.map_or(0, |report| report.status.last.wire())
    }

    fn votes(&self) -> Acceptor {
        self.record.as_ref().map(|record| record.votes.clone()).unwrap_or_default()
    }

    fn is_fenced(&self) -> bool {
        self.receipts.are_complete(&self.votes())
    }

    /// Ends the connection to the leader.
    fn disconnect(&mut self) {
        if let Some((_, stream)) = &self.source.leader {
            // It may have ended already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl ExternalSource for Takeover {
    fn start(self: Arc<Self>, executors: Executors, sessions: Option<BTreeSet<i64>>) -> io::Result<()> {
        self.start_copying(executors, sessions)
    }

    fn deliver(&self, inputs: &mut Vec<Input>) {
        if !self.is_finished.load(Ordering::Relaxed) {
            inputs.append(&mut self.shared.lock().inputs);
        }
    }

    fn report(&self, report: Option<CopyReport>, digest: Option<u64>) {
        if self.is_finished.load(Ordering::Relaxed) {
            return;
        }
        let mut shared = self.shared.lock();
        let before = std::mem::replace(&mut shared.report, report);
        shared.digest = digest;
        let unapplied = shared.unapplied.len();
        match (before, report) {
            (_, None) => {
                self.is_finished.store(true, Ordering::Relaxed);
                shared.disconnect();
            }
            // The replica could not store an input. Reconnecting resumes from the last one that it has.
            (Some(before), Some(after)) if before.status.rejected != after.status.rejected => {
                shared.unapplied.clear();
                shared.store_failure =
                    Some("cannot store the copy: see the server log, and the free disk space".into());
                shared.disconnect();
            }
            (_, Some(after)) => {
                while shared.unapplied.pop_front_if(|(zxid, _)| *zxid <= after.applied).is_some() {
                    shared.store_failure = None;
                }
            }
        }
        if before != report || report.is_none() || shared.unapplied.len() != unapplied {
            self.notify(shared);
        }
    }

    fn is_unused(&self) -> bool {
        self.is_unused.load(Ordering::Relaxed)
    }

    fn metrics(&self, ensemble: u64) -> TakeoverMetrics {
        // The inherent method takes precedence, so this does not recurse.
        self.metrics(ensemble)
    }
}
