//! The load of all servers in the last hour, in memory: a point every ten seconds.

use super::{Load, Report};
use std::collections::{BTreeMap, VecDeque};

/// Number of points that are kept: those of an hour.
const MAX_POINTS: usize = 360;

/// All servers at one time.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Point {
    /// Milliseconds since 1970.
    pub(crate) at: u64,
    pub(crate) leader: Option<u8>,
    /// Load by server, of those that had reported it.
    pub(crate) loads: BTreeMap<u8, Load>,
}

impl Point {
    pub(super) fn from_reports<'r>(at: u64, reports: impl Iterator<Item = &'r Report> + Clone) -> Point {
        let leaders = reports.clone().filter(|report| matches!(&*report.role, "leader" | "standalone"));
        Point {
            at,
            leader: leaders.max_by_key(|report| report.leader_rank()).map(|report| report.server),
            loads: reports.map(|report| (report.server, report.load.clone())).collect(),
        }
    }
}

/// The most recent points, numbered consecutively.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Number of the first point.
    first: u64,
    points: VecDeque<Point>,
}

impl History {
    pub(super) fn add(&mut self, point: Point) {
        if self.points.len() == MAX_POINTS {
            self.points.pop_front();
            self.first += 1;
        }
        self.points.push_back(point);
    }

    /// Returns the number of the first retained point at or after `from`, and all points from that one on.
    pub(super) fn since(&self, from: u64) -> (u64, Vec<Point>) {
        let skipped = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX).min(self.points.len());
        (self.first + skipped as u64, self.points.iter().skip(skipped).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keeps_the_last_hour_and_is_read_incrementally() {
        let mut history = History::default();
        (0..400).for_each(|at| history.add(Point { at, ..Point::default() }));
        let (first, points) = history.since(0);
        assert_eq!((first, points.len(), points[0].at, points[359].at), (40, 360, 40, 399));
        let (first, points) = history.since(399);
        assert_eq!((first, points.len(), points[0].at), (399, 1, 399));
        assert_eq!(history.since(400), (400, Vec::new()));
        assert_eq!(history.since(9_999).0, 400, "a position from before a restart");
    }

    #[test]
    fn the_leader_is_that_of_the_newest_epoch() {
        let report =
            |server, role: &str, epoch| Report { server, role: role.to_owned(), zxid: (epoch, 1), ..Report::default() };
        let reports = [report(1, "leader", 4), report(2, "leader", 5), report(3, "follower", 5)];
        let point = Point::from_reports(7, reports.iter());
        assert_eq!((point.leader, point.loads.len()), (Some(2), 3));
        assert_eq!(Point::from_reports(7, reports[2..].iter()).leader, None);
    }

    #[test]
    fn a_new_leader_counts_before_its_first_transaction() {
        let leader = Report { role: "leader".to_owned(), zxid: (4, 9), ..Report::default() };
        let reports =
            [Report { server: 1, epoch: Some(5), ..leader.clone() }, Report { server: 2, epoch: Some(4), ..leader }];
        assert_eq!(Point::from_reports(7, reports.iter()).leader, Some(1));
    }
}
