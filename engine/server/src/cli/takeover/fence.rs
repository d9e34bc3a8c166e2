//! `ringkeeper takeover fence`: runs on the machine of a ZooKeeper server that has stopped. Makes its directories
//! unusable for ZooKeeper, hands the end of its log to Ringkeeper's servers, and has them decide to take over once all
//! voters are fenced.

use super::survey::{NewServer, Request, Survey};
use super::{Credentials, TO_HELP, format_ids, ids_field, preflight, sleep_with_jitter, undo};
use anyhow::Context as _;
use clap::{ArgAction, Args};
use ringkeeper_core::takeover::{Goal, Proposal};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use ringkeeper_daemon::takeover::log_end::LogEnd;
use ringkeeper_daemon::takeover::receipt::Receipt;
use ringkeeper_daemon::takeover::record::{ensemble_id, random};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Time for which the command waits for fences that are being made at the same time.
const CONCURRENT_FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the command waits for servers that do not take part yet.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay before a receipt, which may be large, is sent again after a failure.
const RESEND_DELAY: Duration = Duration::from_millis(500);
/// Time that a complete takeover has until a server is serving.
const SERVE_TIMEOUT: Duration = Duration::from_secs(60);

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
    let without: BTreeSet<i64> = arguments.without.iter().copied().collect();
    // A takeover that an earlier release has begun can still be completed.
    if server.fence()?.is_none() {
        server.config.members.check_ids()?;
    }
    preflight::check_lost_servers(&server, &without)?;
    server.check_writable()?;
    server.epochs()?;
    let mut survey = Survey::collect(arguments.credentials.addresses(&arguments.to)?)?;
    let existing_fence = server.fence()?;
    let is_decided =
        existing_fence.as_ref().zip(survey.decided()).is_some_and(|(fence, fences)| fences.contains(&fence.id()));
    // The takeover is complete, and takeover.from has been removed: there is nothing left to send.
    if is_decided
        && survey.servers.iter().all(|server| server.is_in_state("none"))
        && survey.successors().any(NewServer::is_serving)
    {
        println!("serving    Ringkeeper has taken over");
        return Ok(ExitCode::SUCCESS);
    }
    let ensemble = preflight::check_new_servers(&survey)?;
    if let Some(fence) = existing_fence.as_ref().filter(|fence| fence.ensemble != ensemble) {
        let urls: Vec<&str> = fence.recipients.iter().map(String::as_str).collect();
        let id = server.id();
        let urls = urls.join(" ");
        anyhow::bail!("server {id} is already fenced for another ensemble, at {urls}: undo that fence first");
    }
    if existing_fence.is_none() && survey.decided().is_none() {
        survey.check_lost_acls()?;
    }
    if arguments.dry_run {
        return dry_run(&server, &survey);
    }
    preflight::wait_until_stopped(&server, &mut survey)?;
    // The copies have moved on while ZooKeeper was stopping.
    survey.refresh("check")?;
    let (written, mut log) = (server.last_written()?, preflight::read_log_end(&server, &survey)?);
    let mut fence = match existing_fence {
        Some(fence) if !fence.is_undoing => fence,
        Some(mut fence) => match undo::revoke(&server, &mut fence, &mut survey, false)? {
            true => Fence { recipients: fence.recipients, ..Fence::new(random(), ensemble) },
            false => fence,
        },
        None => Fence { after: survey.decided().map(ensemble_id), ..Fence::new(random(), ensemble) },
    };
    fence.recipients.extend(arguments.to.iter().cloned());
    survey.record_disks(&mut fence);
    server.write_fence(&fence)?;
    preflight::wait_until_stopped(&server, &mut survey).context("ZooKeeper was started again")?;
    if server.last_written()? != written {
        log = preflight::read_log_end(&server, &survey)?;
    }
    let ((epoch, accepted), members) = (server.epochs()?, &server.config.members);
    let receipt = Receipt {
        server: server.id(),
        fence: fence.id(),
        disk: 0,
        epoch,
        accepted,
        last: log.last,
        voters: members.voters(),
        version: members.version,
        without,
        copied: survey.servers.iter().map(NewServer::last_zxid).max().unwrap_or(0),
    };
    println!("fenced     server {} (epoch {epoch}, 0x{:x})", server.id(), log.last);
    super::print_directory(&server.config.data);
    Cutover { server: &server, fence, receipt, log, survey, delivered: BTreeSet::new(), last_failure: None }.run()?;
    Ok(ExitCode::SUCCESS)
}

fn dry_run(server: &OldServer, survey: &Survey) -> anyhow::Result<ExitCode> {
    // The running server may be in the middle of a write.
    let mut attempts = (0..3).map(|_| preflight::read_log_end(server, survey));
    let log = attempts.find(Result::is_ok).unwrap_or_else(|| preflight::read_log_end(server, survey))?;
    println!("checked    server {} (0x{:x})", server.id(), log.last);
    survey.errors.iter().for_each(|error| println!("warning    {error}"));
    if server.config.is_on("localSessionsEnabled") {
        println!("warning    {}", super::check::LOCAL_SESSIONS_WARNING);
    }
    println!("ready      nothing was changed");
    Ok(ExitCode::SUCCESS)
}

/// The steps after the fence is made.
struct Cutover<'a> {
    server: &'a OldServer,
    fence: Fence,
    receipt: Receipt,
    log: LogEnd,
    survey: Survey,
    /// IDs of the data directories to which this command has delivered the receipt.
    delivered: BTreeSet<u64>,
    /// Time of the last delivery that has failed.
    last_failure: Option<Instant>,
}

impl Cutover<'_> {
    fn run(&mut self) -> anyhow::Result<()> {
        let (started, mut serving_since) = (Instant::now(), None);
        loop {
            self.deliver_receipt()?;
            self.survey.refresh("check")?;
            let survey = &self.survey;
            match survey.decided() {
                Some(fences) => survey.announce(fences)?,
                None => {
                    if let Ok(Proposal::Complete(fences)) = survey.decide(Goal::Complete, || Ok(()))? {
                        survey.announce(&fences)?;
                        continue;
                    }
                    self.check_completable()?;
                }
            }
            let serving = survey.successors().filter(|server| server.is_serving()).count();
            if serving > 0 && serving_since.is_none() {
                println!("serving    Ringkeeper has taken over");
                serving_since = Some(Instant::now());
            }
            if serving_since
                .is_some_and(|serving_since| serving == survey.servers.len() || serving_since.elapsed() > JOIN_TIMEOUT)
            {
                if serving < survey.servers.len() + survey.errors.len() {
                    let error_suffix = survey.error_suffix();
                    eprintln!(
                        "warning: not every server has joined yet; the others will once they are running{error_suffix}"
                    );
                }
                return Ok(());
            }
            let missing = self.unfenced_servers();
            if serving_since.is_none() && !missing.is_empty() && started.elapsed() > CONCURRENT_FENCE_TIMEOUT {
                println!(
                    "missing    server {}: not fenced yet; the last fence completes the takeover",
                    format_ids(&missing)
                );
                return Ok(());
            }
            anyhow::ensure!(
                serving_since.is_some() || started.elapsed() < SERVE_TIMEOUT,
                "Ringkeeper is not serving: see `ringkeeper takeover status`{}",
                survey.error_suffix()
            );
            sleep_with_jitter();
        }
    }

    /// Gives the receipt to the servers that lack it, and whose directories are the recorded ones.
    fn deliver_receipt(&mut self) -> anyhow::Result<()> {
        let mut fence = self.fence.clone();
        self.survey.record_disks(&mut fence);
        if fence != self.fence {
            self.server.write_fence(&fence)?;
        }
        let disks = fence.disks.clone().unwrap_or_default();
        self.fence = fence;
        if self.last_failure.is_some_and(|last_failure| last_failure.elapsed() < RESEND_DELAY) {
            return Ok(());
        }
        let responses = self.survey.post(|copy| {
            if !copy.is_copying() {
                return None;
            }
            let decision = copy.decision.as_ref()?;
            let disk = decision.record.disk;
            if disks.get(&decision.server) != Some(&disk) || self.delivered.contains(&disk) {
                return None;
            }
            // No log can complete an empty copy.
            let log = self.log.from(if copy.last_zxid() == 0 { i64::MAX } else { copy.last_zxid() });
            let body = Receipt { disk, ..self.receipt.clone() }.encode(log);
            Some(Request { query: String::new(), body: Some(body) })
        });
        if !responses.errors.is_empty() && self.last_failure.replace(Instant::now()).is_none() {
            eprintln!("warning: cannot deliver the fence receipt: {}", responses.errors.join("; "));
        }
        self.delivered.extend(responses.servers.iter().filter_map(|copy| Some(copy.decision.as_ref()?.record.disk)));
        Ok(())
    }

    /// Returns the other ZooKeeper servers whose fences the copies wait for.
    fn unfenced_servers(&self) -> Vec<i64> {
        let is_informed = |copy: &&NewServer| {
            let has_receipt =
                copy.decision.as_ref().is_some_and(|decision| decision.progress.held.contains(&self.fence.id()));
            copy.has_copy() && has_receipt
        };
        let copies = || self.survey.servers.iter().filter(is_informed);
        let is_enough =
            self.survey.is_majority(|copy| is_informed(&copy) && ids_field(&copy.status, "missing").is_empty());
        let is_undone = self.survey.replies().iter().any(|reply| !reply.held.iter().all(|id| reply.votes.counts(*id)));
        let is_waiting = (!is_enough || is_undone) && self.survey.successors().all(|server| !server.is_serving());
        if !is_waiting {
            return Vec::new();
        }
        let missing = copies().flat_map(|copy| ids_field(&copy.status, "missing"));
        missing.collect::<BTreeSet<i64>>().into_iter().collect()
    }

    /// Returns an error if too many copies cannot be completed.
    fn check_completable(&self) -> anyhow::Result<()> {
        let is_stuck = |copy: &NewServer| copy.status["contradiction"].is_string();
        if self.survey.count(is_stuck) * 2 < self.survey.voters() {
            return Ok(());
        }
        let reason =
            |copy: &NewServer| Some(format!("{}: {}", copy.address.authority, copy.status["contradiction"].as_str()?));
        let reasons: Vec<String> = self.survey.servers.iter().filter_map(reason).collect();
        anyhow::bail!(
            "Ringkeeper has not taken over ({}). Fix that and run this command again on each machine, or return to \
             ZooKeeper with --undo",
            reasons.join("; ")
        )
    }
}
