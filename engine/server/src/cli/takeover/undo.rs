//! `ringkeeper takeover fence --undo`: removes a fence, once a majority of the new servers has agreed never to take over with it.

use super::survey::{NewServer, Survey};
use super::{Credentials, pause};
use ringkeeper_core::takeover::{Blocked, Goal};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use std::process::ExitCode;

/// Rounds after which no other command is taken to be in the way.
const ROUNDS: usize = 20;
const TOO_LATE: &str = "Ringkeeper has taken over, or is about to: its servers may have acknowledged writes. To roll \
                        back, complete the takeover with `ringkeeper takeover fence`, then run `ringkeeper takeover back`";

pub(super) fn run(
    server: &OldServer,
    credentials: &Credentials,
    to: &[String],
    force: bool,
) -> anyhow::Result<ExitCode> {
    let Some(mut fence) = server.fence()? else {
        server.remove()?;
        println!("undone     server {} is not fenced", server.id());
        return Ok(ExitCode::SUCCESS);
    };
    fence.recipients.extend(to.iter().cloned());
    let mut survey = Survey::take(credentials.addresses(&fence.recipients)?)?;
    if force {
        survey.wait_for_all()?;
    }
    survey.check_release()?;
    anyhow::ensure!(revoke(server, &mut fence, &mut survey, force)?, TOO_LATE);
    for error in survey.silent.iter().filter(|_| force) {
        eprintln!("warning: {error}: this server must never start again with its data");
    }
    server.remove()?;
    println!("undone     start ZooKeeper server {}", server.id());
    Ok(ExitCode::SUCCESS)
}

/// Has the new servers decide that the fence counts no more. Returns false if they have decided to take over.
pub(super) fn revoke(server: &OldServer, fence: &mut Fence, survey: &mut Survey, force: bool) -> anyhow::Result<bool> {
    let is_of_0_1 = fence.disks.is_none();
    for _ in 0..ROUNDS {
        // Release 0.1 has recorded no decision, so any ensemble may come from its fence.
        let may_succeed = |copy: &NewServer| (force || is_of_0_1) && copy.facts["ensemble_id"] != 0;
        if survey.decided().is_some() || survey.servers.iter().any(may_succeed) {
            return Ok(false);
        }
        survey.record_disks(fence);
        let only = force.then(|| survey.replies().iter().map(|reply| reply.server).collect());
        let goal = Goal::Undo { fence: fence.id(), disks: fence.disks.clone().unwrap_or_default(), only };
        match survey.decide(goal, || server.write_fence(&Fence { is_undoing: true, ..fence.clone() }))? {
            Ok(_) => return Ok(true),
            Err(Blocked::Committed) => return Ok(false),
            Err(_) => pause(),
        }
        survey.refresh("check")?;
    }
    anyhow::bail!(
        "a majority of the new servers must agree to the undo, with the data directories that they had at the fence: \
         start them, then retry. Only if they have never served and never will, stop them all and add --force{}",
        survey.silence()
    )
}
