//! One server without its sockets, threads and clocks: connects the pure state machines of `ringkeeper-core` to the log
//! of `ringkeeper-txnlog`, and does all that they need in an iteration.
//!
//! This crate is internal: its API may change in any release.
//!
//! There are two loops. [`ReplicaLoop`] does the ordered work: the replica, its log, the tree that it writes, the links
//! to other servers. [`ClientLoop`] does the rest: connections, reads, watches, replies. An executor drives an
//! [`EventLoop`]: the replica's loop with clients of its own, or a client loop, with [`Queues`] between the two.
//!
//! The simulator drives the same loops on simulated networks, disks and clocks, so its results hold for the server.

#![forbid(unsafe_code)]

mod arrivals;
mod client_loop;
mod client_loops;
mod clock;
mod counters;
mod epoch_starts;
mod event_loop;
mod heartbeat_gaps;
mod learner_lag;
mod learner_syncs;
mod link_settings;
mod local_snapshot;
mod log_reads;
mod lost_writes;
mod peer_links;
mod progress;
mod quarantine_file;
mod queues;
mod read_errors;
mod recovery;
mod replay;
mod replica_io;
mod replica_loop;
mod restore_time;
mod role_log;
mod shared_tree;
mod slowness;
mod snapshot_install;
mod snapshot_load;
mod snapshot_sending;
mod status;
mod ticks;
mod watchdog;
mod write_stages;

pub use client_loop::ClientLoop;
pub use clock::Clock;
pub use counters::ReplicaIoStats;
pub use event_loop::{EventLoop, TreeRef};
pub use learner_lag::Learner;
pub use learner_syncs::SyncCounts;
pub use local_snapshot::verify_state;
pub use lost_writes::WRITE_BACK;
pub use peer_links::PeerLinks;
pub use queues::Queues;
pub use recovery::{OnCorruption, recover_for_ensemble, recover_or_discard};
pub use replay::{Recovered, recover, recover_within};
pub use replica_io::{Halted, ReplicaIo};
pub use replica_loop::{ReplicaLoop, executor_name};
pub use restore_time::restore_time;
pub use ringkeeper_txnlog::space::DiskUse;
pub use role_log::RoleStats;
pub use shared_tree::{REPLICA, Slots, TreeGuard};
pub use ticks::{TICK, TickSchedule};
pub use watchdog::{BusyPeriod, HUNG_AFTER, Watchdog, WatchdogAction};
pub use write_stages::{StageStats, Stages};
