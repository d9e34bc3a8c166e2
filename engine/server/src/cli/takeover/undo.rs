//! `ringkeeper takeover fence --undo`: removes a fence, once a majority of the new servers has agreed never to take
//! over with it. With `--force`, only the servers that respond have to agree.

use super::flags::Credentials;
use super::new_server::NewServer;
use super::requests::sleep_with_jitter;
use super::round::{self, RoundOutcome};
use super::survey::Survey;
use ringkeeper_core::takeover::{Blocked, Goal};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use std::process::ExitCode;

/// A round can fail because of a concurrent command. After this many, the cause is assumed to be a missing majority.
const MAX_ROUNDS: usize = 20;
const ALREADY_TAKEN_OVER: &str = "Ringkeeper has taken over, or is about to: its servers may have acknowledged writes. \
                        To roll back, complete the takeover with `ringkeeper takeover fence`, then run \
                        `ringkeeper takeover back`";

pub(super) fn run(
    server: &OldServer,
    credentials: &Credentials,
    to: &[String],
    force: bool,
) -> anyhow::Result<ExitCode> {
    let Some(mut fence) = server.read_fence()? else {
        // An interrupted command may have left part of a fence.
        server.remove_fence()?;
        println!("undone     server {} is not fenced", server.id());
        return Ok(ExitCode::SUCCESS);
    };
    fence.recipients.extend(to.iter().cloned());
    let mut survey = Survey::collect(credentials.addresses(&fence.recipients)?)?;
    if force {
        survey.refresh_and_disable_grace_period()?;
    }
    let revocation = revoke(server, &mut fence, &mut survey, force)?;
    anyhow::ensure!(revocation == Revocation::Revoked, ALREADY_TAKEN_OVER);
    if force {
        for error in &survey.errors {
            eprintln!("warning: {error}: this server must never start again with its data");
        }
    }
    server.remove_fence()?;
    println!("undone     start ZooKeeper server {}", server.id());
    Ok(ExitCode::SUCCESS)
}

/// The result of [`revoke`].
#[derive(PartialEq, Eq)]
pub(super) enum Revocation {
    Revoked,
    /// The fence must stay, because the new servers have decided to take over, or may have.
    TakenOver,
}

/// Gets the new servers to agree never to take over with this fence. Before the undo is proposed, the fence is marked
/// on disk as being undone; the mark stays if the round fails.
pub(super) fn revoke(
    server: &OldServer,
    fence: &mut Fence,
    survey: &mut Survey,
    force: bool,
) -> anyhow::Result<Revocation> {
    // Release 0.1 recorded no data directory IDs.
    let is_legacy_fence = fence.disks.is_none();
    for _ in 0..MAX_ROUNDS {
        // A nonzero ensemble ID means that the server belongs to an ensemble. That may result from this fence if the
        // decision is unknown: release 0.1 recorded none, and with `force` the servers that have it may be down.
        let may_be_successor =
            |new_server: &NewServer| (force || is_legacy_fence) && new_server.status["ensemble_id"] != 0;
        if survey.decided().is_some() || survey.servers.iter().any(may_be_successor) {
            return Ok(Revocation::TakenOver);
        }
        survey.record_disks(fence);
        // With `force`, only the servers that respond have to agree.
        let only = force.then(|| survey.replies().iter().map(|reply| reply.server).collect());
        let goal = Goal::Undo { fence: fence.id(), disks: fence.disks.clone().unwrap_or_default(), only };
        match round::decide(survey, goal, || server.write_fence(&Fence { is_undoing: true, ..fence.clone() }))? {
            RoundOutcome::Chosen(_) => return Ok(Revocation::Revoked),
            RoundOutcome::Blocked(Blocked::Committed) => return Ok(Revocation::TakenOver),
            RoundOutcome::Blocked(_) => sleep_with_jitter(),
        }
        survey.refresh()?;
    }
    anyhow::bail!(
        "a majority of the new servers must agree to the undo, with the data directories that they had at the fence: \
         start them, then retry. Only if they have never served and never will, stop them all and add --force{}",
        survey.error_suffix()
    )
}
