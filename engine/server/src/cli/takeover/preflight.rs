//! The main checks of `takeover fence`. All but [`wait_until_stopped`] work while ZooKeeper runs.

use super::new_server::NewServer;
use super::output::format_ids;
use super::survey::Survey;
use anyhow::Context as _;
use ringkeeper_config::origin::parse_origin;
use ringkeeper_daemon::takeover::fence::{OldServer, STOP_TIMEOUT};
use ringkeeper_daemon::takeover::log_end::{HistoryMatch, LogEnd};
use ringkeeper_daemon::takeover::members::{OldMembers, resolve_and_compare};
use ringkeeper_daemon::takeover::receipt::MAX_RECEIPT_BYTES;
use ringkeeper_monitoring::TakeoverStage;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Size of the length that precedes each transaction in a receipt.
const LENGTH_PREFIX_BYTES: u64 = 4;

/// Checks that the new servers can take over, or already have. Returns the name of their ensemble.
pub(super) fn check_new_servers(survey: &Survey) -> anyhow::Result<String> {
    let names: BTreeSet<&str> = survey.servers.iter().filter_map(|server| server.status["ensemble"].as_str()).collect();
    anyhow::ensure!(names.len() < 2, "--to: these servers belong to different ensembles");
    let name = names.first().with_context(|| {
        format!("no Ringkeeper server is replicating a ZooKeeper ensemble (takeover.from){}", survey.error_suffix())
    })?;
    if let Some(server) = survey.servers.iter().find(|server| server.is_rolled_back()) {
        anyhow::bail!("{} was rolled back: empty its data directory for a new takeover", server.address.authority);
    }
    if survey.decided().is_none() {
        if let Some(server) = survey.servers.iter().find(|server| server.is_in_stage(TakeoverStage::OwnData)) {
            let address = &server.address.authority;
            anyhow::bail!(
                "{address} has data of its own instead of a copy. If that data is in use, as after a takeover by \
                 release 0.1, there is nothing to fence. Only if it can be discarded, restart with an empty data \
                 directory"
            );
        }
        let (copies, voters) = (survey.count_voters(NewServer::has_copy), survey.voter_count());
        anyhow::ensure!(
            copies * 2 > voters,
            "only {copies} of {voters} new servers have a usable copy, but a majority is needed: see `ringkeeper \
             takeover status`{}",
            survey.error_suffix()
        );
    }
    Ok((*name).to_owned())
}

/// Checks the servers that are declared lost.
pub(super) fn check_lost_servers(server: &OldServer, lost: &BTreeSet<i64>) -> anyhow::Result<()> {
    let members = &server.config.members;
    let voters = members.voters();
    if lost.is_empty() {
        return Ok(());
    }
    anyhow::ensure!(
        !members.is_weighted,
        "--without cannot be used with groups or weights: the lost servers may have committed writes on their own"
    );
    let others: Vec<i64> = voters.iter().copied().filter(|id| *id != server.id()).collect();
    anyhow::ensure!(
        lost.iter().all(|id| others.contains(id)),
        "--without: the other voters are {}",
        format_ids(&others)
    );
    anyhow::ensure!(lost.len() * 2 < voters.len(), "--without: a majority of the voters must be fenced");
    Ok(())
}

/// Reads the end of the server's log. Fails if there is evidence that it belongs to another history than the copies.
/// Until the takeover is decided, what a majority of the copies lacks must also fit into a receipt.
pub(super) fn read_log_end(server: &OldServer, survey: &Survey) -> anyhow::Result<LogEnd> {
    let copied_zxids = survey.servers.iter().filter(|new_server| new_server.has_copy()).map(NewServer::last_zxid);
    let marks: Vec<_> = survey.decision_states().flat_map(|decision| decision.progress.marks.clone()).collect();
    // Read from the copy that is furthest behind. Without a copy, only the last transaction is needed.
    let log = LogEnd::read(&server.dirs()?, copied_zxids.min().unwrap_or(i64::MAX), &marks)?;
    let mismatch = format!("server {} belongs to another ensemble than the one that was copied", server.id());
    let memberships = survey.decision_states().map(|decision| OldMembers::parse(&decision.record.membership));
    match (log.history_match(), memberships.max_by_key(|members| (members.version, members.servers.len()))) {
        (HistoryMatch::Differs(zxid), _) => anyhow::bail!("{mismatch}: its transaction 0x{zxid:x} differs"),
        // If no transaction can be compared, compare the member lists instead.
        (HistoryMatch::Unknown, Some(copied_members)) => {
            if let Some(id) = server.config.members.resolve_and_find_conflict(&copied_members) {
                anyhow::bail!("{mismatch}: it has another address for server {id}");
            }
        }
        _ => {}
    }
    let bytes_from =
        |zxid: i64| -> u64 { log.payloads_from(zxid).map(|payload| payload.len() as u64 + LENGTH_PREFIX_BYTES).sum() };
    let fits_in_receipt =
        |new_server: &NewServer| new_server.has_copy() && bytes_from(new_server.last_zxid()) < MAX_RECEIPT_BYTES;
    anyhow::ensure!(
        survey.decided().is_some() || survey.is_majority(fits_in_receipt),
        "the copies are more than {} MiB behind: let them catch up with ZooKeeper first",
        MAX_RECEIPT_BYTES >> 20
    );
    Ok(log)
}

/// Waits until ZooKeeper has stopped. If that cannot be verified locally, the new servers probe its address in
/// `takeover.from`.
pub(super) fn wait_until_stopped(server: &OldServer, survey: &mut Survey) -> anyhow::Result<()> {
    if server.wait_until_stopped()? {
        return Ok(());
    }
    let other_members = server.config.members.servers.iter().filter(|(id, _)| **id != server.id());
    let other_addresses: Vec<_> = other_members.flat_map(|(_, member)| &member.addresses).collect();
    // To be safe, an address that cannot be parsed or attributed to another member counts as this server.
    let may_be_this_server = |address: &&str| {
        !parse_origin(address)
            .is_ok_and(|address| other_addresses.iter().any(|other| resolve_and_compare(other, &address) == Some(true)))
    };
    let started_at = Instant::now();
    loop {
        survey.probe_zookeeper()?;
        let probes: Vec<_> =
            survey.servers.iter().filter_map(|new_server| new_server.status["running"].as_array()).collect();
        anyhow::ensure!(
            !probes.is_empty(),
            "no new server can check that ZooKeeper has stopped{}",
            survey.error_suffix()
        );
        let Some(address) =
            probes.into_iter().flatten().filter_map(|address| address.as_str()).find(may_be_this_server)
        else {
            return Ok(());
        };
        anyhow::ensure!(
            started_at.elapsed() < STOP_TIMEOUT,
            "ZooKeeper is still running at {address}: stop it, then retry"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}
