//! `ringkeeper takeover fence`: runs on the machine of a ZooKeeper server that has ended. Makes its directories unusable for
//! ZooKeeper, hands the end of its log to Ringkeeper's servers, and has them decide to take over once all voters are fenced.

use super::survey::{NewServer, Survey};
use super::{Credentials, TO_HELP, checks, list, numbers, pause, undo};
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
const FENCES_WITHIN: Duration = Duration::from_secs(1);
/// Time for which the command waits for servers that do not take part yet.
const JOINS_WITHIN: Duration = Duration::from_secs(15);
/// Pause after a server has not taken the receipt, which may be large.
const RESEND_AFTER: Duration = Duration::from_millis(500);
/// Time that a complete takeover has until a server is serving.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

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
    checks::lost_servers(&server, &without)?;
    server.check_writable()?;
    server.epochs()?;
    let mut survey = Survey::take(arguments.credentials.addresses(&arguments.to)?)?;
    let before = server.fence()?;
    let is_decided = before.as_ref().zip(survey.decided()).is_some_and(|(fence, fences)| fences.contains(&fence.id()));
    // Without takeover.from, the servers take part in nothing more.
    if is_decided
        && survey.servers.iter().all(|server| server.is("none"))
        && survey.successors().any(NewServer::is_serving)
    {
        println!("serving    Ringkeeper has taken over");
        return Ok(ExitCode::SUCCESS);
    }
    let ensemble = checks::new_servers(&survey)?;
    if let Some(fence) = before.as_ref().filter(|fence| fence.ensemble != ensemble) {
        let told: Vec<&str> = fence.recipients.iter().map(String::as_str).collect();
        let (id, told) = (server.id(), told.join(" "));
        anyhow::bail!("server {id} is already fenced for another ensemble, at {told}: undo that fence first");
    }
    if before.is_none() && survey.decided().is_none() {
        survey.check_lost_acls()?;
    }
    if arguments.dry_run {
        return dry_run(&server, &survey);
    }
    checks::wait_until_stopped(&server, &mut survey)?;
    // The copies have moved on while ZooKeeper was stopping.
    survey.refresh("check")?;
    let (written, mut log) = (server.last_written()?, checks::log_end(&server, &survey)?);
    let mut fence = match before {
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
    checks::wait_until_stopped(&server, &mut survey).context("ZooKeeper was started again")?;
    if server.last_written()? != written {
        log = checks::log_end(&server, &survey)?;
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
        copied: survey.servers.iter().map(NewServer::last).max().unwrap_or(0),
    };
    println!("fenced     server {} (epoch {epoch}, 0x{:x})", server.id(), log.last);
    super::print_directory(&server.config.data);
    Cutover { server: &server, fence, receipt, log, survey, delivered: BTreeSet::new(), rejected: None }.run()?;
    Ok(ExitCode::SUCCESS)
}

fn dry_run(server: &OldServer, survey: &Survey) -> anyhow::Result<ExitCode> {
    // The running server may be in the middle of a write.
    let mut attempts = (0..3).map(|_| checks::log_end(server, survey));
    let log = attempts.find(Result::is_ok).unwrap_or_else(|| checks::log_end(server, survey))?;
    println!("checked    server {} (0x{:x})", server.id(), log.last);
    survey.silent.iter().for_each(|error| println!("warning    {error}"));
    if server.config.is_on("localSessionsEnabled") {
        println!("warning    {}", super::check::LOCAL_SESSIONS);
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
    /// The disks that have got the receipt from this command.
    delivered: BTreeSet<u64>,
    /// Time of the last delivery that has failed.
    rejected: Option<Instant>,
}

impl Cutover<'_> {
    fn run(&mut self) -> anyhow::Result<()> {
        let (since, mut served) = (Instant::now(), None);
        loop {
            self.deliver()?;
            self.survey.refresh("check")?;
            let survey = &self.survey;
            match survey.decided() {
                Some(fences) => survey.announce(fences)?,
                None => {
                    if let Ok(Proposal::Complete(fences)) = survey.decide(Goal::Complete, || Ok(()))? {
                        survey.announce(&fences)?;
                        continue;
                    }
                    self.check_prospects()?;
                }
            }
            let serving = survey.successors().filter(|server| server.is_serving()).count();
            if serving > 0 && served.is_none() {
                println!("serving    Ringkeeper has taken over");
                served = Some(Instant::now());
            }
            if served.is_some_and(|served| serving == survey.servers.len() || served.elapsed() > JOINS_WITHIN) {
                if serving < survey.servers.len() + survey.silent.len() {
                    let silence = survey.silence();
                    eprintln!(
                        "warning: not every server has joined yet; the others will once they are running{silence}"
                    );
                }
                return Ok(());
            }
            let missing = self.missing();
            if served.is_none() && !missing.is_empty() && since.elapsed() > FENCES_WITHIN {
                println!("missing    server {}: not fenced yet; the last fence completes the takeover", list(&missing));
                return Ok(());
            }
            anyhow::ensure!(
                served.is_some() || since.elapsed() < SERVES_WITHIN,
                "Ringkeeper is not serving: see `ringkeeper takeover status`{}",
                survey.silence()
            );
            pause();
        }
    }

    /// Gives the receipt to the servers that lack it, and whose directories are the recorded ones.
    fn deliver(&mut self) -> anyhow::Result<()> {
        let mut fence = self.fence.clone();
        self.survey.record_disks(&mut fence);
        if fence != self.fence {
            self.server.write_fence(&fence)?;
        }
        let disks = fence.disks.clone().unwrap_or_default();
        self.fence = fence;
        if self.rejected.is_some_and(|rejected| rejected.elapsed() < RESEND_AFTER) {
            return Ok(());
        }
        let taken = self.survey.post(|copy| {
            let standing = copy.standing.as_ref().filter(|_| copy.is_copying())?;
            let disk = standing.record.disk;
            if disks.get(&standing.server) != Some(&disk) || self.delivered.contains(&disk) {
                return None;
            }
            // No log can complete an empty copy.
            let log = self.log.from(if copy.last() == 0 { i64::MAX } else { copy.last() });
            Some((String::new(), Some(Receipt { disk, ..self.receipt.clone() }.encode(log))))
        });
        if !taken.errors.is_empty() && self.rejected.replace(Instant::now()).is_none() {
            eprintln!("warning: cannot deliver the fence receipt: {}", taken.errors.join("; "));
        }
        self.delivered.extend(taken.servers.iter().filter_map(|copy| Some(copy.standing.as_ref()?.record.disk)));
        Ok(())
    }

    /// Returns the other ZooKeeper servers whose fences the copies wait for.
    fn missing(&self) -> Vec<i64> {
        let is_informed = |copy: &&NewServer| {
            let has_receipt = copy.standing.as_ref().is_some_and(|own| own.progress.held.contains(&self.fence.id()));
            copy.has_copy() && has_receipt
        };
        let copies = || self.survey.servers.iter().filter(is_informed);
        let is_enough =
            self.survey.is_majority(|copy| is_informed(&copy) && numbers(&copy.facts, "missing").is_empty());
        let is_undone = self.survey.replies().iter().any(|reply| !reply.held.iter().all(|id| reply.votes.counts(*id)));
        let is_waiting = (!is_enough || is_undone) && self.survey.successors().all(|server| !server.is_serving());
        let missing = copies().filter(|_| is_waiting).flat_map(|copy| numbers(&copy.facts, "missing"));
        missing.collect::<BTreeSet<i64>>().into_iter().collect()
    }

    /// Returns an error if too many copies cannot be completed.
    fn check_prospects(&self) -> anyhow::Result<()> {
        let is_stuck = |copy: &NewServer| copy.facts["contradiction"].is_string();
        if self.survey.count(is_stuck) * 2 < self.survey.voters() {
            return Ok(());
        }
        let reason =
            |copy: &NewServer| Some(format!("{}: {}", copy.address.authority, copy.facts["contradiction"].as_str()?));
        let reasons: Vec<String> = self.survey.servers.iter().filter_map(reason).collect();
        anyhow::bail!(
            "Ringkeeper has not taken over ({}). Fix that and run this command again on each machine, or return to \
             ZooKeeper with --undo",
            reasons.join("; ")
        )
    }
}
