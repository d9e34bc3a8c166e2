//! Names what is behind a high memory usage: the paths that grow, the followers for which a leader limits them, and
//! the client with too many watches.

use ringkeeper_core::allowances::ExhaustedPath;
use ringkeeper_core::frontend::LargestWatcher;
use ringkeeper_monitoring::MemoryUse;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tracing::warn;

/// Number of paths that the status names.
const MAX_NAMED_PATHS: usize = 5;
/// A path with a smaller share of the tree may be a victim of the leak, so it is never named first.
const LEAK_PERCENT: u8 = 5;
/// Minimum time between two log lines about the largest watcher.
const WATCHER_LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct PressureCauses {
    /// The voters under memory pressure that follow this server.
    followers: Vec<u8>,
    /// The largest paths that have used up their allowance during the current memory pressure, the largest first.
    exhausted: Vec<ExhaustedPath>,
    /// The namespace that has grown most.
    fastest: Option<String>,
    has_logged_fastest: bool,
    /// The largest watcher of each executor that has one.
    watchers: BTreeMap<u8, LargestWatcher>,
    logged_watcher: Option<(Instant, LargestWatcher)>,
}

impl PressureCauses {
    pub(crate) fn followers(&self) -> &[u8] {
        &self.followers
    }

    /// Notes the state of a tick, and logs it if the followers under pressure have changed.
    pub(crate) fn update(&mut self, is_short: bool, followers: Vec<u8>) {
        for server in followers.iter().filter(|server| !self.followers.contains(server)) {
            warn!(
                server,
                "a follower is under memory pressure: rejecting the writes of applications that keep growing; delete \
                 their znodes, or give that server more memory"
            );
        }
        if !is_short && followers.is_empty() {
            self.exhausted.clear();
        }
        self.followers = followers;
    }

    /// Returns the paths that are filling the memory, the leak first.
    pub(crate) fn paths(&self) -> Vec<String> {
        let is_leak = |found: &&ExhaustedPath| found.percent >= LEAK_PERCENT || found.path == "/";
        let Some(first) = self.fastest.as_ref().or(self.exhausted.iter().find(is_leak).map(|found| &found.path)) else {
            return Vec::new();
        };
        let others = self.exhausted.iter().map(|found| &found.path).filter(|path| *path != first);
        [first].into_iter().chain(others).take(MAX_NAMED_PATHS).cloned().collect()
    }

    /// Logs that a path has used up its allowance, unless another executor has just reported it.
    pub(crate) fn report_exhausted(&mut self, found: ExhaustedPath) {
        if self.exhausted.iter().all(|known| known.path != found.path) {
            let path = &found.path;
            warn!(path, "memory pressure: rejecting writes that add data below this path, because it keeps growing");
            self.exhausted.push(found);
            self.exhausted.sort_by_key(|known| Reverse(known.percent));
            self.exhausted.truncate(MAX_NAMED_PATHS);
        }
    }

    pub(crate) fn largest_watcher(&self) -> Option<LargestWatcher> {
        self.watchers.values().copied().max_by_key(|watcher| watcher.paths)
    }

    /// Notes the largest watcher of an executor, and logs that of the server if it is a new one.
    pub(crate) fn report_watcher(&mut self, now: Instant, executor: u8, watcher: Option<LargestWatcher>) {
        self.watchers.remove(&executor);
        self.watchers.extend(watcher.map(|watcher| (executor, watcher)));
        let Some(largest @ LargestWatcher { peer, session, paths }) = self.largest_watcher() else { return };
        if self.logged_watcher.is_none_or(|(at, logged)| logged.peer != peer && now - at >= WATCHER_LOG_INTERVAL) {
            self.logged_watcher = Some((now, largest));
            let client = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            warn!(
                %client, %session, watches = paths,
                "memory is low: rejecting new watches of the clients with the most; restart this client if it leaks \
                 them, or give the server more memory"
            );
        }
    }

    /// Notes the namespace that has grown most, and logs it if memory usage is high.
    pub(crate) fn report_fastest(&mut self, path: Option<String>, memory: MemoryUse) {
        let was_logged = self.has_logged_fastest && self.fastest == path;
        (self.fastest, self.has_logged_fastest) = (path, memory.is_high());
        if let Some(path) = self.fastest.as_ref().filter(|_| memory.is_high() && !was_logged) {
            let (used_mib, limit_mib) = (memory.used >> 20, memory.limit >> 20);
            warn!(path, used_mib, limit_mib, "memory usage is high, and the znodes below this path have grown most");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leak_is_named_first_and_a_victim_never_alone() {
        let mut causes = PressureCauses::default();
        let mut exhaust = |path: &str, percent| {
            causes.report_exhausted(ExhaustedPath { path: path.to_owned(), percent });
            causes.paths().join(" ")
        };
        assert_eq!(exhaust("/victim", 1), "");
        assert_eq!(exhaust("/leak", 30), "/leak /victim");
        assert_eq!(exhaust("/large", 60), "/large /leak /victim");
        causes.report_fastest(Some("/leak".to_owned()), MemoryUse::default());
        assert_eq!(causes.paths(), ["/leak", "/large", "/victim"]);
        causes.update(false, Vec::new());
        assert_eq!(causes.paths(), ["/leak"]);
    }
}
