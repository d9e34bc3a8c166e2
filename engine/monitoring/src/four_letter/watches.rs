//! The four-letter words wchs, wchc and wchp: watches in total, by session and by path.

use crate::model::{ServerStatus, WatchCounts};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::text::escape_controls;
use std::collections::BTreeMap;

pub(super) fn wchs(server: &ServerStatus, out: &mut String) {
    let WatchCounts { sessions, paths, watches } = watch_counts(server);
    line!(out, "{sessions} connections watching {paths} paths");
    line!(out, "Total watches:{watches}");
}

/// Returns the collected counts, or else computes them from the listing of the watches.
pub fn watch_counts(server: &ServerStatus) -> WatchCounts {
    let sessions = &server.listings.watches.by_session;
    server.listings.watch_counts.unwrap_or_else(|| WatchCounts {
        sessions: sessions.len(),
        paths: sessions_by_path(server).len(),
        watches: sessions.iter().map(|(_, paths)| paths.len()).sum(),
    })
}

pub(super) fn wchc(server: &ServerStatus, out: &mut String) {
    for (session, paths) in &server.listings.watches.by_session {
        line!(out, "{session}");
        paths.iter().for_each(|path| line!(out, "\t{}", escape_controls(path)));
    }
    out.push('\n');
}

pub(super) fn wchp(server: &ServerStatus, out: &mut String) {
    for (path, sessions) in sessions_by_path(server) {
        line!(out, "{}", escape_controls(path));
        sessions.iter().for_each(|session| line!(out, "\t{session}"));
    }
    out.push('\n');
}

/// Returns the sessions that watch each path.
pub fn sessions_by_path(server: &ServerStatus) -> BTreeMap<&str, Vec<SessionId>> {
    let mut by_path: BTreeMap<&str, Vec<SessionId>> = BTreeMap::new();
    for (session, paths) in &server.listings.watches.by_session {
        for path in paths {
            by_path.entry(path).or_default().push(*session);
        }
    }
    by_path
}
