//! The hottest paths: parsed from `hotp`, which only Ringkeeper supports, and summed over all servers.

use crate::columns;
use crate::ranking::{Entry, Ranking};
use serde_json::{Value, json};
use std::cmp::Ordering;

pub type HotPaths = Ranking<HotPath>;

/// A path with its reads and writes per second.
#[derive(Clone, PartialEq, Debug)]
pub struct HotPath {
    pub path: String,
    pub reads_per_second: f64,
    pub writes_per_second: f64,
}

impl Entry for HotPath {
    const HEADER: &str = "reads_per_second\t";
    const TITLE: &str = "READS/S WRITES/S  HOTTEST PATH";
    const UNKNOWN: Option<&str> = Some("hottest paths: only Ringkeeper servers report them");
    const NOT_ALLOWED: &str = "hottest paths: unavailable; add hotp to 4lw.commands.whitelist on each server \
                               (and mntr and conf to fill the empty columns)";
    const EMPTY: &str = "hottest paths: none yet (1 in 32 requests is sampled)";

    fn parse(line: &str) -> Option<HotPath> {
        let mut fields = line.splitn(3, '\t');
        let mut rate = || fields.next()?.parse::<f64>().ok().filter(|rate| rate.is_finite());
        let (reads_per_second, writes_per_second) = (rate()?, rate()?);
        Some(HotPath { reads_per_second, writes_per_second, path: fields.next()?.to_owned() })
    }

    fn key(&self) -> &str {
        &self.path
    }

    fn add(&mut self, other: &HotPath) {
        self.reads_per_second += other.reads_per_second;
        self.writes_per_second += other.writes_per_second;
    }

    fn rank(&self, other: &HotPath) -> Ordering {
        let total_rate = |hot: &HotPath| hot.reads_per_second + hot.writes_per_second;
        total_rate(other).total_cmp(&total_rate(self)).then_with(|| self.path.cmp(&other.path))
    }

    fn line(&self) -> String {
        format!(
            "{:>7} {:>8}  {}",
            columns::format_rate(self.reads_per_second),
            columns::format_rate(self.writes_per_second),
            self.path
        )
    }

    fn json(&self) -> Value {
        json!({"path": self.path, "readsPerSecond": self.reads_per_second, "writesPerSecond": self.writes_per_second})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(path: &str, reads_per_second: f64, writes_per_second: f64) -> HotPath {
        HotPath { path: path.to_owned(), reads_per_second, writes_per_second }
    }

    #[test]
    fn hotp_responses_are_parsed() {
        let response = "reads_per_second\twrites_per_second\tpath\n12.5\t0\t/a b\nNaN\t0\t/x\nnonsense\n0\t3\t/\n";
        assert_eq!(HotPaths::parse(response), HotPaths::Ranked(vec![path("/a b", 12.5, 0.0), path("/", 0.0, 3.0)]));
        assert_eq!(HotPaths::parse("hotp is not executed because it is not in the whitelist.\n"), HotPaths::NotAllowed);
        assert_eq!(
            [HotPaths::parse(""), HotPaths::parse("HTTP/1.1 400 Bad Request")],
            [HotPaths::Unknown, HotPaths::Unknown]
        );
    }

    #[test]
    fn hot_paths_of_all_servers_are_summed() {
        let serving = [
            HotPaths::Ranked(vec![path("/a", 5.0, 0.0), path("/b", 4.0, 0.0)]),
            HotPaths::Ranked(vec![path("/b", 1.0, 2.0)]),
        ];
        let sum = HotPaths::Ranked(vec![path("/b", 5.0, 2.0), path("/a", 5.0, 0.0)]);
        assert_eq!(HotPaths::merge(serving.iter()), sum);
        assert_eq!(HotPaths::merge([HotPaths::NotAllowed].iter().chain(&serving).chain([&HotPaths::Unknown])), sum);
        assert_eq!(HotPaths::merge([HotPaths::Unknown, HotPaths::NotAllowed].iter()), HotPaths::NotAllowed);
        assert_eq!(HotPaths::merge([].iter()), HotPaths::Unknown);
    }
}
