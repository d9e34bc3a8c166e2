//! One server without its sockets, threads and clocks: connects the pure state machines of `ringkeeper-core` to the log
//! of `ringkeeper-txnlog`, and does all that they need in an iteration.
//!
//! This crate is internal: its API may change in any release.
//!
//! There are two loops. [`ReplicaLoop`] does the ordered work: the replica, its log, the tree that it writes, the links
//! to other servers. [`ClientLoop`] does the rest: connections, reads, watches, replies. An executor drives an
//! [`EventLoop`]: both loops, or one of them, with [`Queues`] between the two. A [`LinkLoop`] can take the links off
//! the replica's executor.
//!
//! The simulator drives the same loops on simulated networks, disks and clocks, so its results hold for the server.

#![forbid(unsafe_code)]

mod arrivals;
mod client_loop;
mod counters;
mod epoch_starts;
mod event_loop;
mod link_loop;
mod local_snapshot;
mod log_reads;
mod lost_writes;
mod peer_links;
mod progress;
mod published_tree;
mod quarantine_file;
mod queues;
mod read_errors;
mod recovery;
mod replica_io;
mod replica_loop;
mod role_log;
mod slowness;
mod snapshot_install;
mod snapshot_load;
mod snapshot_sending;
mod watchdog;
mod write_stages;

pub use client_loop::ClientLoop;
pub use counters::{Learner, ReplicaIoStats};
pub use event_loop::{Clock, EventLoop};
pub use link_loop::{LinkLoop, LinkQueues, QueuedLinks};
pub use local_snapshot::verify_state;
pub use lost_writes::WRITE_BACK;
pub use peer_links::PeerLinks;
pub use published_tree::{HeldTree, TreeRef};
pub use queues::{Queues, REPLICA};
pub use recovery::{OnCorruption, Recovered, recover, recover_for_ensemble, recover_or_discard};
pub use replica_io::{Halted, ReplicaIo};
pub use replica_loop::ReplicaLoop;
pub use ringkeeper_txnlog::space::DiskUse;
pub use role_log::{RoleStats, SyncCounts};
pub use watchdog::{BusyPeriod, HUNG_AFTER, Watchdog, WatchdogAction, restore_time};
pub use write_stages::{StageStats, Stages};
