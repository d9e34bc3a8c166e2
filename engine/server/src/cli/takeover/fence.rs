//! `ringkeeper takeover fence`: runs on the machine of a ZooKeeper server that has stopped. Makes its directories
//! unusable for ZooKeeper, hands the end of its log to Ringkeeper's servers, and has them decide to take over once all
//! voters are fenced.

use super::check::{LOCAL_SESSIONS_WARNING, curator_warning};
use super::cutover::Cutover;
use super::flags::{Credentials, TO_HELP};
use super::new_server::NewServer;
use super::output::{print_directory, print_taken_over};
use super::survey::Survey;
use super::undo::Revocation;
use super::{preflight, undo};
use anyhow::Context as _;
use clap::{ArgAction, Args};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use ringkeeper_daemon::takeover::ids::{ensemble_id, random};
use ringkeeper_daemon::takeover::receipt::Receipt;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

/// Number of times that a dry run reads the log again: the running server may be in the middle of a write.
const DRY_RUN_RETRIES: usize = 3;

/// Prevent a stopped ZooKeeper server from restarting, and send the tail of its transaction log to Ringkeeper
#[derive(Args)]
pub(in crate::cli) struct Arguments {
    /// Configuration file of the ZooKeeper server on this machine
    #[arg(value_name = "ZOO_CFG")]
    file: PathBuf,
    #[arg(long, value_name = "URL,...", value_delimiter = ',', action = ArgAction::Set, help = TO_HELP)]
    #[arg(required_unless_present = "undo")]
    to: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// Comma-separated IDs of ZooKeeper servers whose machines are permanently lost
    #[arg(long, value_name = "ID,...", value_delimiter = ',', action = ArgAction::Set, conflicts_with = "undo")]
    without: Vec<i64>,
    /// Run the checks while ZooKeeper is running, and change nothing
    #[arg(long, conflicts_with = "undo")]
    dry_run: bool,
    /// Let the ZooKeeper server start again, unless Ringkeeper has taken over
    #[arg(long)]
    undo: bool,
    /// Undo without a majority of the Ringkeeper servers; those that do not respond must never start again with their
    /// data
    #[arg(long, requires = "undo")]
    force: bool,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let server = OldServer::open(&arguments.file)?;
    if arguments.undo {
        return undo::run(&server, &arguments.credentials, &arguments.to, arguments.force);
    }
    check_old_server(&server, &arguments.without.iter().copied().collect())?;
    let survey = Survey::collect(arguments.credentials.addresses(&arguments.to)?)?;
    let existing_fence = server.read_fence()?;
    let is_decided =
        existing_fence.as_ref().zip(survey.decided()).is_some_and(|(fence, fences)| fences.contains(&fence.id()));
    // The takeover is complete, and takeover.from has been removed: there is nothing left to send.
    if is_decided
        && survey.servers.iter().all(NewServer::lacks_takeover_setting)
        && survey.successors().any(NewServer::is_serving)
    {
        print_taken_over(&survey);
        return Ok(ExitCode::SUCCESS);
    }
    let ensemble_name = preflight::check_new_servers(&survey)?;
    if let Some(fence) = existing_fence.as_ref().filter(|fence| fence.ensemble != ensemble_name) {
        let urls: Vec<&str> = fence.recipients.iter().map(String::as_str).collect();
        let id = server.id();
        let urls = urls.join(" ");
        anyhow::bail!("server {id} is already fenced for another ensemble, at {urls}: undo that fence first");
    }
    // The fix for this error needs a running ZooKeeper, so it is checked only before the fence exists.
    if existing_fence.is_none() && survey.decided().is_none() {
        survey.check_lost_acls()?;
    }
    if arguments.dry_run {
        return dry_run(&server, &survey);
    }
    fence_and_cut_over(&server, existing_fence, ensemble_name, survey, arguments)
}

/// Runs the checks that need no new server.
fn check_old_server(server: &OldServer, lost: &BTreeSet<i64>) -> anyhow::Result<()> {
    // A takeover that an earlier release has started can still be completed.
    if server.read_fence()?.is_none() {
        server.config.members.check_ids()?;
    }
    preflight::check_lost_servers(server, lost)?;
    server.check_writable()?;
    // Fail before anything is written if the epochs cannot be read.
    server.epochs()?;
    Ok(())
}

/// Waits until ZooKeeper has stopped, writes the fence for the new ensemble, and runs the cutover with its receipt.
fn fence_and_cut_over(
    server: &OldServer,
    existing_fence: Option<Fence>,
    ensemble_name: String,
    mut survey: Survey,
    arguments: &Arguments,
) -> anyhow::Result<ExitCode> {
    preflight::wait_until_stopped(server, &mut survey)?;
    // The new servers have replicated more transactions while ZooKeeper was stopping.
    survey.refresh()?;
    let last_written_at = server.last_written()?;
    let mut log = preflight::read_log_end(server, &survey)?;
    let mut fence = match existing_fence {
        Some(fence) if fence.is_undoing => finish_undo(server, fence, &mut survey)?,
        Some(fence) => fence,
        None => Fence { after: survey.decided().map(ensemble_id), ..Fence::new(random(), ensemble_name) },
    };
    fence.recipients.extend(arguments.to.iter().cloned());
    survey.record_disks(&mut fence);
    server.write_fence(&fence)?;
    // ZooKeeper may have been restarted, and may have extended its log, before the fence was written.
    preflight::wait_until_stopped(server, &mut survey).context("ZooKeeper was started again")?;
    if server.last_written()? != last_written_at {
        log = preflight::read_log_end(server, &survey)?;
    }
    let (epoch, accepted) = server.epochs()?;
    let members = &server.config.members;
    let receipt = Receipt {
        server: server.id(),
        fence: fence.id(),
        // Set for each recipient on delivery.
        disk: 0,
        epoch,
        accepted,
        last: log.last,
        voters: members.voters(),
        version: members.version,
        without: arguments.without.iter().copied().collect(),
        copied: survey.servers.iter().map(NewServer::last_zxid).max().unwrap_or(0),
    };
    println!("fenced     server {} (epoch {epoch}, 0x{:x})", server.id(), log.last);
    print_directory(&server.config.data);
    Cutover::new(server, fence, receipt, log, survey).run()?;
    Ok(ExitCode::SUCCESS)
}

/// Finishes an interrupted undo, and returns the fence to continue with. A revoked fence is replaced by one with a new
/// ID.
fn finish_undo(server: &OldServer, mut fence: Fence, survey: &mut Survey) -> anyhow::Result<Fence> {
    let force = false;
    Ok(match undo::revoke(server, &mut fence, survey, force)? {
        Revocation::Revoked => Fence { recipients: fence.recipients, ..Fence::new(random(), fence.ensemble) },
        Revocation::TakenOver => fence,
    })
}

fn dry_run(server: &OldServer, survey: &Survey) -> anyhow::Result<ExitCode> {
    let mut log = preflight::read_log_end(server, survey);
    for _ in 0..DRY_RUN_RETRIES {
        if log.is_ok() {
            break;
        }
        log = preflight::read_log_end(server, survey);
    }
    let log = log?;
    println!("checked    server {} (0x{:x})", server.id(), log.last);
    survey.errors.iter().for_each(|error| println!("warning    {error}"));
    let local_sessions = server.config.is_on("localSessionsEnabled").then_some(LOCAL_SESSIONS_WARNING);
    for warning in curator_warning(&server.config.members).into_iter().chain(local_sessions) {
        println!("warning    {warning}");
    }
    println!("ready      nothing was changed");
    Ok(ExitCode::SUCCESS)
}
