//! The second half of `takeover fence`: delivers the fence receipt to the new servers, proposes to complete the
//! takeover, and waits until they serve.

use super::new_server::{NewServer, ids_field};
use super::output::{format_ids, print_taken_over};
use super::requests::{Request, sleep_with_jitter};
use super::round::{self, RoundOutcome};
use super::survey::Survey;
use ringkeeper_core::takeover::{Goal, Proposal};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use ringkeeper_daemon::takeover::log_end::LogEnd;
use ringkeeper_daemon::takeover::receipt::Receipt;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Time for which the command waits for concurrent `fence` commands on the other machines.
const CONCURRENT_FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the command waits for the other new servers, once the first one is serving.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay before a receipt, which may be large, is sent again after a failure.
const RESEND_DELAY: Duration = Duration::from_millis(500);
/// Time limit for the first new server to start serving.
const SERVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The steps after the fence is written.
pub(super) struct Cutover<'a> {
    server: &'a OldServer,
    fence: Fence,
    receipt: Receipt,
    /// The tail of ZooKeeper's transaction log, which is sent with the receipt.
    log: LogEnd,
    survey: Survey,
    /// IDs of the data directories to which this command has delivered the receipt.
    delivered_disks: BTreeSet<u64>,
    /// Time of the last delivery that has failed.
    last_failed_at: Option<Instant>,
}

impl<'a> Cutover<'a> {
    pub(super) fn new(server: &'a OldServer, fence: Fence, receipt: Receipt, log: LogEnd, survey: Survey) -> Self {
        Cutover { server, fence, receipt, log, survey, delivered_disks: BTreeSet::new(), last_failed_at: None }
    }

    /// Runs until Ringkeeper serves, or until it is clear that other ZooKeeper servers must be fenced first. Both count
    /// as success. Fails if too few copies can be completed, or if no server is serving after `SERVE_TIMEOUT`.
    pub(super) fn run(&mut self) -> anyhow::Result<()> {
        let started_at = Instant::now();
        let mut serving_since = None;
        loop {
            self.deliver_receipt()?;
            self.survey.refresh()?;
            let survey = &self.survey;
            match survey.decided() {
                Some(fences) => round::announce(survey, fences)?,
                None => {
                    if let RoundOutcome::Chosen(Proposal::Complete(fences)) =
                        round::decide(survey, Goal::Complete, || Ok(()))?
                    {
                        round::announce(survey, &fences)?;
                        continue;
                    }
                    self.check_completable()?;
                }
            }
            let serving_count = survey.successors().filter(|server| server.is_serving()).count();
            if serving_count > 0 && serving_since.is_none() {
                print_taken_over(survey);
                serving_since = Some(Instant::now());
            }
            // Finish when all responding servers are serving, or the rest have had enough time to join.
            let are_all_serving = serving_count == survey.servers.len();
            if serving_since.is_some_and(|since| are_all_serving || since.elapsed() > JOIN_TIMEOUT) {
                if serving_count < survey.servers.len() + survey.errors.len() {
                    let error_suffix = survey.error_suffix();
                    eprintln!(
                        "warning: not every server has joined yet; the others will once they are running{error_suffix}"
                    );
                }
                return Ok(());
            }
            let missing = self.unfenced_servers();
            if serving_since.is_none() && !missing.is_empty() && started_at.elapsed() > CONCURRENT_FENCE_TIMEOUT {
                println!(
                    "missing    server {}: not fenced yet; the last fence completes the takeover",
                    format_ids(&missing)
                );
                return Ok(());
            }
            anyhow::ensure!(
                serving_since.is_some() || started_at.elapsed() < SERVE_TIMEOUT,
                "Ringkeeper is not serving: see `ringkeeper takeover status`{}",
                survey.error_suffix()
            );
            sleep_with_jitter();
        }
    }

    /// Adds newly seen data directories to the fence on disk. Then sends the receipt to each copying server that still
    /// has the recorded directory, and has not received it from this command. A failed delivery is not an error: a
    /// later call retries it after `RESEND_DELAY`.
    fn deliver_receipt(&mut self) -> anyhow::Result<()> {
        let mut fence = self.fence.clone();
        self.survey.record_disks(&mut fence);
        if fence != self.fence {
            self.server.write_fence(&fence)?;
        }
        let disks = fence.disks.clone().unwrap_or_default();
        self.fence = fence;
        if self.last_failed_at.is_some_and(|last_failed_at| last_failed_at.elapsed() < RESEND_DELAY) {
            return Ok(());
        }
        let responses = self.survey.post(|server| {
            if !server.is_copying() {
                return None;
            }
            let decision = server.decision.as_ref()?;
            let disk = decision.record.disk;
            if disks.get(&decision.server) != Some(&disk) || self.delivered_disks.contains(&disk) {
                return None;
            }
            // No log can complete an empty copy (zxid 0), so it gets only the last transaction.
            let log = self.log.payloads_from(if server.last_zxid() == 0 { i64::MAX } else { server.last_zxid() });
            let body = Receipt { disk, ..self.receipt.clone() }.encode(log);
            Some(Request { query: String::new(), body: Some(body) })
        });
        if !responses.errors.is_empty() {
            if self.last_failed_at.is_none() {
                eprintln!("warning: cannot deliver the fence receipt: {}", responses.errors.join("; "));
            }
            self.last_failed_at = Some(Instant::now());
        }
        self.delivered_disks
            .extend(responses.servers.iter().filter_map(|server| Some(server.decision.as_ref()?.record.disk)));
        Ok(())
    }

    /// Returns the other ZooKeeper servers whose fences the new servers wait for.
    fn unfenced_servers(&self) -> Vec<i64> {
        let has_copy_and_receipt = |server: &&NewServer| {
            let has_receipt =
                server.decision.as_ref().is_some_and(|decision| decision.progress.held.contains(&self.fence.id()));
            server.has_copy() && has_receipt
        };
        let majority_has_all_fences = self
            .survey
            .is_majority(|server| has_copy_and_receipt(&server) && ids_field(&server.status, "missing").is_empty());
        // The receipt of an undone fence does not count, so that ZooKeeper server must be fenced again.
        let holds_undone_fence =
            self.survey.replies().iter().any(|reply| !reply.held.iter().all(|id| reply.votes.counts(*id)));
        let is_waiting = (!majority_has_all_fences || holds_undone_fence)
            && self.survey.successors().all(|server| !server.is_serving());
        if !is_waiting {
            return Vec::new();
        }
        let receipt_holders = self.survey.servers.iter().filter(has_copy_and_receipt);
        let missing = receipt_holders.flat_map(|server| ids_field(&server.status, "missing"));
        missing.collect::<BTreeSet<i64>>().into_iter().collect()
    }

    /// Fails if at least half of the new voters report that their data cannot be completed.
    fn check_completable(&self) -> anyhow::Result<()> {
        let is_stuck = |server: &NewServer| server.status["contradiction"].is_string();
        if self.survey.count_voters(is_stuck) * 2 < self.survey.voter_count() {
            return Ok(());
        }
        let reason = |server: &NewServer| {
            Some(format!("{}: {}", server.address.authority, server.status["contradiction"].as_str()?))
        };
        let reasons: Vec<String> = self.survey.servers.iter().filter_map(reason).collect();
        anyhow::bail!(
            "Ringkeeper has not taken over ({}). Fix that and run this command again on each machine, or return to \
             ZooKeeper with --undo",
            reasons.join("; ")
        )
    }
}
