//! Handles everything about client connections that the replica need not order; one frontend per executor. It
//! decodes requests, answers reads from the tree, keeps each connection's requests in order, holds the watches and
//! writes the replies. Requests that only the replica can decide go into its inbox.
//!
//! Pure: the driver passes in frames, takes the output, and lends the tree to read.
//!
//! # Where to look
//!
//! - The order in which a connection's replies and events leave: `connection/output.rs`.
//! - When a request has to wait, and what continues it: `steps/requests.rs`.
//! - What becomes of a submitted write in a failover: `replica/steps/failover.rs`.
//!
//! # Layers
//!
//! A module imports only those above it in this list, which `.ci/layers` checks. All but `steps` are parts with private
//! state that do not know [`Frontend`].
//!
//! | Module | Job |
//! |---|---|
//! | `config` | settings and limits |
//! | `protocol` | kinds of requests, and forms of replies |
//! | `monitoring` | counters, and records for the logs |
//! | `admission` | limits on sessions, large requests and memory; the totals of all frontends |
//! | `reads` | runs a read against the tree |
//! | `events` | stores watch events until they are encoded |
//! | `connection` | the state of each connection |
//! | `scheduling` | budgets, and the queues in which connections wait |
//! | `steps` | the methods of [`Frontend`], which move a request through the parts |

mod admission;
mod config;
mod connection;
mod events;
mod monitoring;
mod protocol;
mod reads;
mod scheduling;
mod steps;

pub use admission::{LargestWatcher, Totals};
pub use config::{ClickHouseConfig, ConnectRate, FrontendConfig, Limits, Members};
pub use connection::{FinishedSaslStep, SaslStep};
pub use monitoring::{
    AddressUsage, AuditOutcome, AuditRecord, AuthFailure, ClientAhead, ConnInfo, FrontendMeasures, FrontendStats,
    HotPath, HotPaths, Latency, LimitCounts, NamespaceRequests, Requests, ResponseSize, SAMPLE, SlowRequest,
};
pub use reads::VisibleNode;
pub use steps::{Frontend, Output};
