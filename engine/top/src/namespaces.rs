//! The largest top-level znodes: parsed from the second table of `hotp --usage`, with the requests of all servers.

use crate::columns::format_rate;
use crate::ranking::{Entry, Ranking};
use ringkeeper_base::units::bytes_compact;
use serde_json::{Value, json};
use std::cmp::Ordering;

pub type Namespaces = Ranking<Namespace>;

#[derive(Clone, PartialEq, Debug)]
pub struct Namespace {
    pub path: String,
    pub znodes: u64,
    pub bytes: u64,
    pub reads_per_second: f64,
    pub writes_per_second: f64,
}

impl Entry for Namespace {
    const HEADER: &str = "znodes\t";
    const TITLE: &str = "READS/S WRITES/S     ZNODES    DATA  LARGEST TOP-LEVEL ZNODE";
    const UNKNOWN: Option<&str> = None;
    const NOT_ALLOWED: &str = "top-level znodes: add hotp to 4lw.commands.whitelist on each server";
    const EMPTY: &str = "top-level znodes: none can be read without authentication; see the console";

    fn parse(line: &str) -> Option<Namespace> {
        let mut fields = line.splitn(5, '\t');
        let (znodes, bytes) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let mut rate = || fields.next()?.parse::<f64>().ok().filter(|rate| rate.is_finite());
        let (reads_per_second, writes_per_second) = (rate()?, rate()?);
        Some(Namespace { znodes, bytes, reads_per_second, writes_per_second, path: fields.next()?.to_owned() })
    }

    fn key(&self) -> &str {
        &self.path
    }

    /// Each server has all znodes, but only its own clients' requests.
    fn add(&mut self, other: &Namespace) {
        self.reads_per_second += other.reads_per_second;
        self.writes_per_second += other.writes_per_second;
    }

    /// The servers have sorted them by memory.
    fn rank(&self, _: &Namespace) -> Ordering {
        Ordering::Equal
    }

    fn line(&self) -> String {
        let (reads, writes) = (format_rate(self.reads_per_second), format_rate(self.writes_per_second));
        format!("{reads:>7} {writes:>8} {:>10} {:>7}  {}", self.znodes, bytes_compact(self.bytes), self.path)
    }

    fn json(&self) -> Value {
        json!({
            "path": self.path, "znodes": self.znodes, "bytes": self.bytes,
            "readsPerSecond": self.reads_per_second, "writesPerSecond": self.writes_per_second,
        })
    }
}
