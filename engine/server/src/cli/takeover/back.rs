//! `ringkeeper takeover back`: runs on the machine of a fenced ZooKeeper server. It permanently stops Ringkeeper from
//! serving, and gives the old server everything that was written since the takeover.

use super::download::{download_current_tree, download_final_tree};
use super::flags::{Credentials, TO_HELP};
use super::new_server::NewServer;
use super::output::print_directory;
use super::requests::sleep_with_jitter;
use super::survey::Survey;
use crate::cli::admin_client::{self, Address};
use crate::cli::offline::target::give_to_owner;
use crate::cli::zookeeper_limits::{UnsupportedType, oversized_znode, unsupported_znode_types};
use anyhow::Context as _;
use clap::{ArgAction, Args};
use ringkeeper_core::takeover::Fences;
use ringkeeper_core::tree::Tree;
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use ringkeeper_daemon::takeover::ids::is_successor;
use ringkeeper_offline::zookeeper::{VERSION, unresumable_sessions};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Timeout for finding a server that is serving, or that has applied the request to stop.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(30);

/// Roll back: permanently stop Ringkeeper from serving, and give a fenced ZooKeeper server everything written since the
/// takeover
#[derive(Args)]
pub(in crate::cli) struct Arguments {
    /// Configuration file of the ZooKeeper server on this machine
    #[arg(value_name = "ZOO_CFG")]
    file: PathBuf,
    #[arg(long, value_name = "URL,...", value_delimiter = ',', action = ArgAction::Set, help = TO_HELP)]
    to: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// Run the checks while Ringkeeper is serving, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Roll back although no server has the record of this takeover, or ZooKeeper may be unable to load a large znode
    #[arg(long)]
    force: bool,
    /// Roll back although sessions with random passwords will expire, as after `members finalize`
    #[arg(long)]
    expire_sessions: bool,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let old_server = OldServer::open(&arguments.file)?;
    let id = old_server.id();
    let force = arguments.force;
    let fence = old_server
        .read_fence()?
        .with_context(|| format!("server {id} is not fenced: there is nothing to roll back"))?;
    old_server.wait_until_stopped()?;
    let Arguments { credentials, to, .. } = arguments;
    let addresses = if to.is_empty() { credentials.addresses(&fence.recipients) } else { credentials.addresses(to) };
    let mut survey = Survey::collect(addresses?)?;
    survey.wait_for_any()?;
    let decided = find_decision(&fence, &survey, force)?;
    let source =
        wait_for_server(&mut survey, decided.as_ref(), |server| server.is_serving() || server.is_rolled_back())?;
    let has_stopped =
        survey.servers.iter().any(|server| server.address.authority == source.authority && server.is_rolled_back());
    let tree = if has_stopped { download_final_tree(&source)? } else { download_current_tree(&source)? };
    let (zookeeper_epoch, _) = old_server.epochs()?;
    if !force && let Some(oversized) = oversized_znode(&tree, Some(zookeeper_epoch)) {
        anyhow::bail!("{oversized}, and add --force");
    }
    // Once Ringkeeper has stopped, aborting the rollback would not save any session.
    if !has_stopped && !arguments.expire_sessions {
        let is_in_ensemble = |server: &&NewServer| decided.as_ref().is_none_or(|fences| server.is_successor(fences));
        check_sessions(&tree, survey.servers.iter().filter(is_in_ensemble))?;
    }
    if !has_stopped || arguments.dry_run {
        old_server.rehearse_rollback(&tree)?;
    }
    if arguments.dry_run {
        println!("checked    server {id} can take {} znodes at {}", tree.node_count(), tree.last_zxid());
        report_differences(&tree);
        println!("ready      nothing was changed");
        return Ok(ExitCode::SUCCESS);
    }
    let tree = if has_stopped {
        tree
    } else {
        // Free the rehearsal tree before the final one is loaded.
        drop(tree);
        let source = stop_writes(&mut survey, decided.as_ref())?;
        let tree = download_final_tree(&source).context("Ringkeeper has stopped: run this command again")?;
        // A large znode may have been written since the rehearsal. Failing now would only prolong the downtime.
        if !force && let Some(oversized) = oversized_znode(&tree, Some(zookeeper_epoch)) {
            eprintln!("warning: {oversized}");
        }
        tree
    };
    println!("stopped    Ringkeeper accepts no more writes");
    replace_data(&old_server, &tree)?;
    Ok(ExitCode::SUCCESS)
}

/// Replaces the data of the ZooKeeper server with the tree, and prints the result.
fn replace_data(old_server: &OldServer, tree: &Tree) -> anyhow::Result<()> {
    let id = old_server.id();
    let kept = old_server.replace_data(tree).context("Ringkeeper has stopped: fix this, and run the command again")?;
    // The new files get the owner of the old ones, unless that was not permitted.
    if old_server.config.data.join(VERSION).metadata().is_ok_and(|metadata| metadata.uid() == 0) {
        give_to_owner(&old_server.config.data, &|name| name == VERSION);
    }
    println!("back       server {id} has {} znodes at {}: start ZooKeeper", tree.node_count(), tree.last_zxid());
    print_directory(&old_server.config.data);
    report_differences(tree);
    for dir in kept {
        println!(
            "kept       {}: the server's previous data; remove it after you have verified the rollback",
            dir.display()
        );
    }
    Ok(())
}

/// Permanently stops the writes of the ensemble. Returns a server that has applied the request. After an error, the
/// request may still have taken effect.
fn stop_writes(survey: &mut Survey, decided: Option<&Fences>) -> anyhow::Result<Address> {
    let rejection = std::cell::Cell::new(None);
    let request_stop = |server: &NewServer| {
        // A failed request is retried in the next polling round.
        if server.is_serving() && !server.is_rolled_back() {
            let response = admin_client::request(&server.address, "POST", "takeover?back", None, &mut |_| {});
            rejection.set(response.ok().and_then(|response| response.error_for_status().err()));
        }
        server.is_rolled_back()
    };
    // A rejection by a server explains more than the timeout.
    wait_for_server(survey, decided, request_stop).map_err(|error| rejection.take().unwrap_or(error))
}

/// Returns the fences of the takeover that this fence belongs to; `None` if any ensemble is accepted.
fn find_decision(fence: &Fence, survey: &Survey, force: bool) -> anyhow::Result<Option<Fences>> {
    let decided = survey.decision_states().filter_map(|decision| decision.record.votes.decided.as_ref());
    let mut matching =
        decided.filter(|fences| fences.contains(&fence.id()) || fence.after.is_some_and(|id| is_successor(id, fences)));
    match matching.next() {
        Some(fences) => Ok(Some(fences.clone())),
        None if force => Ok(None),
        // Release 0.1 has recorded no decision.
        None if fence.disks.is_none() && survey.decision_states().next().is_none() => Ok(None),
        None => anyhow::bail!(
            "none of these servers has taken over with this server's fence{}: see `ringkeeper takeover status`. If all \
             servers of the takeover have been replaced since, add --force",
            survey.error_suffix()
        ),
    }
}

/// Polls the ensemble until `try_server`, which may send a request, returns true for a server. Returns that server.
/// With `decided`, only the successors of that takeover are tried. Fails at the end of the first round after
/// `QUORUM_TIMEOUT`.
fn wait_for_server(
    survey: &mut Survey,
    decided: Option<&Fences>,
    try_server: impl Fn(&NewServer) -> bool,
) -> anyhow::Result<Address> {
    let started_at = Instant::now();
    loop {
        for server in survey.servers.iter().filter(|server| decided.is_none_or(|fences| server.is_successor(fences))) {
            if try_server(server) {
                return Ok(server.address.clone());
            }
        }
        anyhow::ensure!(
            started_at.elapsed() < QUORUM_TIMEOUT,
            "Ringkeeper has no quorum, so it cannot stop its writes{}: start a majority of its servers. Without one, \
             see docs/reference/takeover.md",
            survey.error_suffix()
        );
        sleep_with_jitter();
        survey.refresh()?;
    }
}

/// Checks that ZooKeeper will accept the passwords of all sessions, including those that clients may still open before
/// Ringkeeper stops serving.
fn check_sessions<'a>(tree: &Tree, mut servers: impl Iterator<Item = &'a NewServer>) -> anyhow::Result<()> {
    let expiring = unresumable_sessions(tree);
    anyhow::ensure!(
        expiring == 0 && servers.all(NewServer::derives_passwords),
        "{expiring} of {} sessions, and possibly new ones, have random passwords, as after `ringkeeper members \
         finalize`. ZooKeeper would reject their clients, and delete their ephemeral znodes after the session timeout. \
         Nothing was changed: add --expire-sessions to roll back anyway",
        tree.session_count()
    );
    Ok(())
}

/// Prints the znode types that ZooKeeper may delete, and the number of sessions that will expire.
fn report_differences(tree: &Tree) {
    for UnsupportedType { name, advice } in unsupported_znode_types(tree) {
        println!("{name:<10} {advice}");
    }
    let (expiring, all) = (unresumable_sessions(tree), tree.session_count());
    if expiring > 0 {
        println!(
            "sessions   {expiring} of {all} will expire, because ZooKeeper does not accept their random passwords"
        );
    }
}
