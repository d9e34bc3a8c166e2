//! Reads CPU time, memory and fsync statistics from the servers' metrics, on any host.
//!
//! Ringkeeper and ZooKeeper use the same names. Only Ringkeeper exports a histogram of fsync times, and only over HTTP.

mod fetch;
mod samples;
mod scrape;
mod source;
mod window;

pub use samples::Samples;
pub use scrape::Scrape;
pub use source::{Source, scrape_all};
pub use window::{Fsyncs, Scrapes};
