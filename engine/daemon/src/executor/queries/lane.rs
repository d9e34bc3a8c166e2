//! Classifies expensive monitoring requests, to limit how many run concurrently.

use super::status::AdminCommand;
use ringkeeper_monitoring::{Needs, Reset};

/// Kind of a request that needs a thread of its own. Requests of one kind run one at a time, which bounds threads and
/// memory; none waits for a request of another kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    Watches,
    Sessions,
    Connections,
    /// Requests that count watches, or reset the counters of all connections.
    Counts,
    /// Large child lists of the console.
    Children,
    Directories,
    Metrics,
}

impl Lane {
    /// `Metrics` must remain the last variant.
    pub(crate) const COUNT: usize = Lane::Metrics as usize + 1;

    /// Returns the lane of a request; `None` if [`super::Executors::query`] alone can serve it.
    pub(crate) fn for_request(needs: Needs, command: Option<AdminCommand>) -> Option<Lane> {
        let Needs { connections, watches, watch_counts, sessions, directories, metrics, paths, namespaces } = needs;
        // A request with several needs takes the first lane that matches.
        let lanes = [
            (watches, Lane::Watches),
            (sessions, Lane::Sessions),
            (connections, Lane::Connections),
            (watch_counts || command == Some(AdminCommand::Reset(Reset::Connections)), Lane::Counts),
            (directories, Lane::Directories),
            (metrics || paths || namespaces, Lane::Metrics),
        ];
        lanes.into_iter().find_map(|(needed, lane)| needed.then_some(lane))
    }

    /// Returns true if the memory that a request takes grows with the number of clients or their data.
    pub(crate) fn is_listing(self) -> bool {
        !matches!(self, Lane::Directories | Lane::Metrics)
    }
}
