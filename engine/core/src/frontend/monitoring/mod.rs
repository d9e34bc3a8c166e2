//! What a frontend counts for operators, and what it records for the server log and the audit log.

mod audit;
mod counters;
mod hot_paths;
mod notices;
mod statistics;
mod usage;

pub use audit::{Audit, AuditOutcome, AuditRecord};
pub use counters::{ClientAhead, Counters, FrontendMeasures, FrontendStats, LimitCounts, Requests};
pub use hot_paths::{HotPath, HotPaths, NamespaceRequests, SAMPLE};
pub use notices::{AuthFailure, Notices, REASON_BYTES, SlowRequest};
pub use statistics::{Answered, ConnInfo, Latency, ResponseSize, Traffic};
pub use usage::{AddressUsage, Addresses};
