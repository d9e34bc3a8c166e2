//! What commands publish, and how it is evaluated.
//!
//! Every measurement writes a JSON [`document`]. Thresholds, comparisons and reports read its values as [`metric`]s,
//! and [`verdict`] decides whether two values differ. Result types that only one command uses are in that command's
//! module.

pub mod advice;
pub mod check;
pub mod document;
pub mod durability;
pub mod emulated_disk;
pub mod failover;
pub mod measured;
pub mod metric;
pub mod output;
pub mod phases;
pub mod publish;
pub mod saturation;
pub mod spread;
pub mod status;
pub mod summary;
pub mod threshold;
pub mod verdict;
pub mod warm_up;
