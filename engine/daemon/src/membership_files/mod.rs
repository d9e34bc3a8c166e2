//! Writes the members of the ensemble to files when they change, as ZooKeeper does, if `reconfigEnabled` is set. The
//! replicated data decides who is a member; the files are copies for operators, for the addresses that the next start
//! needs, and for a return to ZooKeeper.
//!
//! `zoo.cfg.dynamic.VERSION` gets the `server.N` entries, and `zoo.cfg` the name of that file. If `zoo.cfg` cannot be
//! updated, the members go to a file in the data directory, which is never read.

mod contradiction;
mod static_file;
mod steps;
mod writer;

use contradiction::ConfiguredMembers;
use ringkeeper_config::{Ensemble, Settings};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::replica::CurrentMembership;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};
use tracing::warn;
use writer::Writer;

/// How long a starting server waits for a leader before it compares the members without one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Members that a server has applied.
#[derive(Debug)]
struct AppliedMembers {
    members: Arc<Membership>,
    version: Zxid,
    /// The server has a leader. Without one its newest transactions may not be applied yet.
    has_leader: bool,
}

/// Passes changed members to the thread that writes the files.
#[derive(Debug)]
pub(crate) struct MembershipFiles {
    changes: Sender<AppliedMembers>,
    /// Version that was passed last, and whether there was a leader.
    last_sent: Cell<(Zxid, bool)>,
}

impl MembershipFiles {
    /// Starts the thread. It ends with the process: an interrupted write is completed by the next start.
    pub(crate) fn start(settings: &Settings, ensemble: &Ensemble) -> io::Result<MembershipFiles> {
        let configured: Option<ConfiguredMembers> = ConfiguredMembers::new(settings, ensemble);
        let writer: Option<Writer> = ensemble.reconfig.enabled.then(|| Writer::new(settings, ensemble)).transpose()?;
        let (changes, receiver) = channel();
        thread::Builder::new()
            .name("members".to_owned())
            .spawn(move || process_changes(&receiver, configured, writer))?;
        Ok(MembershipFiles { changes, last_sent: Cell::new((Zxid(0), false)) })
    }

    /// Passes the members on if they are new, and again once there is a leader. Called at every tick.
    pub(crate) fn update(&self, current: &CurrentMembership, has_leader: impl FnOnce() -> bool) {
        let (version, had_leader) = self.last_sent.get();
        if version == current.version && had_leader {
            return;
        }
        let has_leader = has_leader();
        if self.last_sent.replace((current.version, has_leader)) != (current.version, has_leader) {
            let members = Arc::clone(&current.members);
            // The thread ends only with the process.
            let _ = self.changes.send(AppliedMembers { members, version: current.version, has_leader });
        }
    }
}

/// Compares the first members with the configured ones, and writes those that arrive with a leader. Of several queued
/// changes only the last is written.
fn process_changes(
    changes: &Receiver<AppliedMembers>,
    mut configured: Option<ConfiguredMembers>,
    mut writer: Option<Writer>,
) {
    while let Ok(first) = changes.recv() {
        let mut newest: AppliedMembers = changes.try_iter().last().unwrap_or(first);
        while configured.is_some() && !newest.has_leader {
            match changes.recv_timeout(LEADER_TIMEOUT) {
                Ok(next) => newest = next,
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
        if let Some(configured) = configured.take()
            && let Some(warning) = configured.contradiction(&newest.members, newest.version)
        {
            warn!("{warning}");
        }
        if newest.has_leader
            && let Some(writer) = &mut writer
        {
            writer.write(&newest.members, newest.version);
        }
    }
}

#[cfg(test)]
mod tests;
