//! The four-letter word dump: sessions, ephemeral znodes and connections.

use super::cons::java_address;
use crate::model::{Deadlines, Mode, ServerStatus};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::text::escape_controls;
use ringkeeper_host::date;

pub(super) fn dump(server: &ServerStatus, out: &mut String) {
    line!(out, "SessionTracker dump:");
    let write_session = |session: &SessionId, out: &mut String| line!(out, "\t{session}");
    if let Some(local_sessions) = &server.listings.local_sessions {
        write_expiry_sets("Local Session", local_sessions, out, write_session);
    }
    match server.mode {
        Mode::Standalone | Mode::Leader => {
            let title = if server.listings.local_sessions.is_some() { "Global Session" } else { "Session" };
            write_expiry_sets(title, &server.listings.sessions, out, write_session);
        }
        // Only the leader knows when a session expires.
        Mode::Follower | Mode::Observer | Mode::ReadOnly => {
            line!(out, "Global Sessions({}):", server.listings.session_timeouts.len());
            for (session, timeout_ms) in &server.listings.session_timeouts {
                line!(out, "{session}\t{timeout_ms}ms");
            }
        }
    }
    line!(out, "ephemeral nodes dump:");
    line!(out, "Sessions with Ephemerals ({}):", server.listings.ephemerals.len());
    for (session, paths) in &server.listings.ephemerals {
        line!(out, "{session}:");
        paths.iter().for_each(|path| line!(out, "\t{}", escape_controls(path)));
    }
    line!(out, "Connections dump:");
    write_expiry_sets("Connections", &server.listings.connection_deadlines, out, |(peer, session), out| {
        line!(out, "\tip: {} sessionId: {session}", java_address(*peer))
    });
}

/// Writes items by the time at which they expire: the number of times, the number of items, then the items of each
/// time.
fn write_expiry_sets<T>(
    title: &str,
    deadlines: &Deadlines<T>,
    out: &mut String,
    mut write_item: impl FnMut(&T, &mut String),
) {
    let total: usize = deadlines.0.iter().map(|(_, items)| items.len()).sum();
    line!(out, "{title} Sets ({})/({total}):", deadlines.0.len());
    for (at, items) in &deadlines.0 {
        line!(out, "{} expire at {}:", items.len(), date::java(*at));
        items.iter().for_each(|item| write_item(item, out));
    }
}
