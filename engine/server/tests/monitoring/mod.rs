//! Tests the monitoring of a running ensemble: four-letter words, admin commands, metrics and health. Compares them
//! word by word and field by field with those of Debian's ZooKeeper.

mod fields;
mod http;
mod https;
mod load;
mod log_limits;
mod metrics;
mod provider;
mod report;
mod restore;
mod slow_start;
pub mod snapshot;
mod visibility;
