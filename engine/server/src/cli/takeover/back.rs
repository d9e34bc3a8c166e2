//! `ringkeeper takeover back`: runs on the machine of a fenced ZooKeeper server. Ends the service of Ringkeeper for good, and gives the
//! old server everything that was written since.

use super::survey::{NewServer, Survey};
use super::{Credentials, TO_HELP, pause};
use crate::cli::admin_client::{self, Address};
use crate::cli::offline::give_to_owner;
use crate::cli::zookeeper_limits::{oversized_znode, unsupported_znode_types};
use anyhow::Context as _;
use clap::{ArgAction, Args};
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::takeover::Fences;
use ringkeeper_core::tree::{Applied, ENDED_PATH, Tree};
use ringkeeper_core::txn::{self, TxnType, v1};
use ringkeeper_daemon::takeover::fence::{Fence, OldServer};
use ringkeeper_daemon::takeover::record::is_successor;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_offline::source::read_snapshot;
use ringkeeper_offline::zookeeper::{VERSION, unresumable_sessions};
use ringkeeper_txnlog::snapshot::snapshot_name;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Time in which a server must have applied the end of the service.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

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
    let server = OldServer::open(&arguments.file)?;
    let (id, force) = (server.id(), arguments.force);
    let fence = server.fence()?.with_context(|| format!("server {id} is not fenced: there is nothing to roll back"))?;
    server.wait_until_stopped()?;
    let Arguments { credentials, to, .. } = arguments;
    let addresses = if to.is_empty() { credentials.addresses(&fence.recipients) } else { credentials.addresses(to) };
    let mut survey = Survey::take(addresses?)?;
    let decided = decision(&fence, &survey, force)?;
    survey.check_release()?;
    let has_ended = |server: &NewServer| server.facts["has_ended"] == true;
    let source = wait_for(&mut survey, decided.as_ref(), |server| server.is_serving() || has_ended(server))?;
    let is_final =
        survey.servers.iter().any(|server| server.address.authority == source.authority && has_ended(server));
    let tree = state(&source, !is_final)?;
    check_state(&server, &tree, force)?;
    // Once Ringkeeper has stopped, a refusal would save no session.
    if !is_final && !arguments.expire_sessions {
        let is_own = |server: &&NewServer| decided.as_ref().is_none_or(|fences| server.is_successor(fences));
        check_sessions(&tree, survey.servers.iter().filter(is_own))?;
    }
    if !is_final || arguments.dry_run {
        server.rehearse(&tree)?;
    }
    if arguments.dry_run {
        println!("checked    server {id} can take {} znodes at {}", tree.node_count(), tree.last_zxid());
        report_differences(&tree);
        println!("ready      nothing was changed");
        return Ok(ExitCode::SUCCESS);
    }
    let tree = if is_final {
        tree
    } else {
        drop(tree);
        let rejection = std::cell::Cell::new(None);
        let end = |server: &NewServer| {
            // A server that has just failed is asked again.
            if server.is_serving() && !has_ended(server) {
                let answer = admin_client::request(&server.address, "POST", "takeover?back", None, &mut |_| {});
                rejection.set(answer.ok().and_then(|answer| answer.or_refusal().err()));
            }
            has_ended(server)
        };
        let source = wait_for(&mut survey, decided.as_ref(), end).map_err(|error| rejection.take().unwrap_or(error))?;
        state(&source, false).context("Ringkeeper has stopped: run this command again")?
    };
    println!("stopped    Ringkeeper accepts no more writes");
    let kept = server.replace(&tree).context("Ringkeeper has stopped: fix this, and run the command again")?;
    // The new files get the owner of the old ones, unless that was not permitted.
    if server.config.data.join(VERSION).metadata().is_ok_and(|found| found.uid() == 0) {
        give_to_owner(&server.config.data, &|name| name == VERSION);
    }
    println!("back       server {id} has {} znodes at {}: start ZooKeeper", tree.node_count(), tree.last_zxid());
    super::print_directory(&server.config.data);
    report_differences(&tree);
    for dir in kept {
        println!(
            "kept       {}: the server's previous data; remove it after you have verified the rollback",
            dir.display()
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the fences of the takeover that this fence belongs to; `None` if any ensemble is accepted.
fn decision(fence: &Fence, survey: &Survey, force: bool) -> anyhow::Result<Option<Fences>> {
    let decided = survey.standings().filter_map(|standing| standing.record.votes.decided.as_ref());
    let mut own =
        decided.filter(|fences| fences.contains(&fence.id()) || fence.after.is_some_and(|id| is_successor(id, fences)));
    match own.next() {
        Some(fences) => Ok(Some(fences.clone())),
        None if force => Ok(None),
        // Release 0.1 has recorded no decision.
        None if fence.disks.is_none() && survey.standings().next().is_none() => Ok(None),
        None => anyhow::bail!(
            "none of these servers has taken over with this server's fence{}: see `ringkeeper takeover status`. If all \
             servers of the takeover have been replaced since, add --force",
            survey.silence()
        ),
    }
}

/// Returns a server of the ensemble as soon as `is_found` holds for one.
fn wait_for(
    survey: &mut Survey,
    decided: Option<&Fences>,
    is_found: impl Fn(&NewServer) -> bool,
) -> anyhow::Result<Address> {
    let begun = Instant::now();
    loop {
        for server in survey.servers.iter().filter(|server| decided.is_none_or(|fences| server.is_successor(fences))) {
            if is_found(server) {
                return Ok(server.address.clone());
            }
        }
        anyhow::ensure!(
            begun.elapsed() < ENDS_WITHIN,
            "Ringkeeper has no quorum, so it cannot stop its writes{}: start a majority of its servers. Without one, \
             see docs/reference/takeover.md",
            survey.silence()
        );
        pause();
        survey.refresh("check")?;
    }
}

/// Checks that ZooKeeper can load the tree.
fn check_state(server: &OldServer, tree: &Tree, force: bool) -> anyhow::Result<()> {
    let (epoch, _) = server.epochs()?;
    if let Some(oversized) = oversized_znode(tree, Some(epoch)).filter(|_| !force) {
        anyhow::bail!("{oversized}, and add --force");
    }
    Ok(())
}

/// Checks that ZooKeeper will accept the passwords of all sessions, including those that are opened until the service ends.
fn check_sessions<'a>(tree: &Tree, mut servers: impl Iterator<Item = &'a NewServer>) -> anyhow::Result<()> {
    let lost = unresumable_sessions(tree);
    anyhow::ensure!(
        lost == 0 && servers.all(NewServer::derives_passwords),
        "{lost} of {} sessions, and possibly new ones, have random passwords, as after `ringkeeper members finalize`. \
         ZooKeeper would reject their clients, and delete their ephemeral znodes after the session timeout. Nothing was \
         changed: add --expire-sessions to roll back anyway",
        tree.session_count()
    );
    Ok(())
}

/// Reports what ZooKeeper will not keep.
fn report_differences(tree: &Tree) {
    for (kind, advice) in unsupported_znode_types(tree) {
        println!("{kind:<10} {advice}");
    }
    let (lost, all) = (unresumable_sessions(tree), tree.session_count());
    if lost > 0 {
        println!("sessions   {lost} of {all} will expire, because ZooKeeper does not accept their random passwords");
    }
}

/// Receives the present state for a rehearsal, or else the one with which the service has ended, without the znode that says so.
fn state(from: &Address, is_rehearsal: bool) -> anyhow::Result<Tree> {
    let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-back")?;
    let command = if is_rehearsal { "takeover?state&rehearsal" } else { "takeover?state" };
    let mut answer = from.get(command)?.or_refusal()?;
    let path = scratch.path().join(snapshot_name(answer.last_zxid()?));
    answer.save(&mut File::create(&path)?, &mut |_| {})?;
    let mut tree = read_snapshot(&path, &mut || ())?;
    if tree.get(ENDED_PATH).is_none() {
        return Ok(tree);
    }
    let (last, mut frame) = (tree.last_zxid(), FrameBuf::new());
    let header = FrameHeader {
        zxid: Zxid(last.0 + 1),
        prev_zxid: last,
        session: SessionId::NONE,
        wall: WallMs(0),
        cxid: 0,
        txn_type: TxnType::Delete as i32,
        tag: Tag::NONE,
    };
    encode(&mut frame, &header, |out| txn::write_delete(out, &v1::Delete { path: ENDED_PATH }));
    tree.apply(&Frame::trusted(&frame), &mut Applied::default())?;
    Ok(tree)
}
