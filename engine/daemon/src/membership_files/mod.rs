//! Writes the members of the ensemble to files when they change, as ZooKeeper does. The replicated data decides who is a member; the
//! files are copies for operators, for the addresses that the next start needs, and for a return to ZooKeeper.
//!
//! `zoo.cfg.dynamic.VERSION` gets the server lines, and `zoo.cfg` the name of that file. If `zoo.cfg` must not be changed, the
//! members go to a file in the data directory, which is never read.

mod contradiction;
mod static_file;
mod steps;
mod writer;

use contradiction::Configured;
use ringkeeper_config::{Ensemble, Settings};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::replica::CurrentMembership;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};
use writer::Writer;

/// Time for a start to find a leader before the members are compared without one.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Members that a server has applied.
#[derive(Debug)]
struct Applied {
    members: Arc<Membership>,
    version: Zxid,
    /// The server has a leader. Without one its newest transactions may not be applied yet.
    has_leader: bool,
}

/// Passes changed members to the thread that writes the files.
#[derive(Debug)]
pub(crate) struct MembershipFiles {
    changes: Sender<Applied>,
    /// Version that was passed last, and whether there was a leader.
    passed: Cell<(Zxid, bool)>,
}

impl MembershipFiles {
    /// Starts the thread. It ends with the process: an interrupted write is completed by the next start.
    pub(crate) fn start(settings: &Settings, ensemble: &Ensemble) -> io::Result<MembershipFiles> {
        let configured: Option<Configured> = Configured::new(settings, ensemble);
        let writer: Option<Writer> = ensemble.reconfig.enabled.then(|| Writer::new(settings, ensemble)).transpose()?;
        let (changes, changed) = channel();
        thread::Builder::new().name("members".to_owned()).spawn(move || follow(&changed, configured, writer))?;
        Ok(MembershipFiles { changes, passed: Cell::new((Zxid(0), false)) })
    }

    /// Passes the members on if they are new. Called at every tick.
    pub(crate) fn update(&self, current: &CurrentMembership, has_leader: impl FnOnce() -> bool) {
        let (version, had_leader) = self.passed.get();
        if version == current.version && had_leader {
            return;
        }
        let has_leader = has_leader();
        if self.passed.replace((current.version, has_leader)) != (current.version, has_leader) {
            let members = Arc::clone(&current.members);
            // The thread ends only with the process.
            let _ = self.changes.send(Applied { members, version: current.version, has_leader });
        }
    }
}

/// Compares the first members with the configured ones, and writes each change. Of several changes only the last is written.
fn follow(changes: &Receiver<Applied>, mut configured: Option<Configured>, mut writer: Option<Writer>) {
    while let Ok(first) = changes.recv() {
        let mut last: Applied = changes.try_iter().last().unwrap_or(first);
        while configured.is_some() && !last.has_leader {
            match changes.recv_timeout(TIMEOUT) {
                Ok(next) => last = next,
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
        if let Some(configured) = configured.take()
            && let Some(warning) = configured.contradiction(&last.members, last.version)
        {
            warn!("{warning}");
        }
        if let Some(writer) = writer.as_mut().filter(|_| last.has_leader) {
            writer.write(&last.members, last.version);
        }
    }
}

#[cfg(test)]
mod tests;
