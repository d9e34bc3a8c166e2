//! `ringkeeper takeover back`: runs on the machine of a fenced ZooKeeper server. Ends the service of Ringkeeper for good, and gives the
//! old server everything that was written since.

use super::{address, configuration, facts, servers};
use crate::cli::admin_client::{self, Address};
use crate::offline::source::read_snapshot;
use crate::scratch::Scratch;
use crate::takeover::fence::OldServer;
use anyhow::Context as _;
use clap::ArgMatches;
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::tree::{Applied, ENDED_PATH, Tree};
use ringkeeper_core::txn::{self, TxnType, v1};
use ringkeeper_txnlog::snapshot::snapshot_name;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(20);
/// Time in which a server must have applied the end of the service.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

pub(super) fn run(arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let file = arguments.get_one::<PathBuf>("file").expect("it is required");
    let server = OldServer::of(&configuration(file)?)?;
    let fence = server.fence()?;
    let fence = fence.with_context(|| format!("server {} is not fenced: there is nothing to roll back", server.id))?;
    server.wait_until_ended()?;
    let given = servers(arguments)?;
    let known = fence.told.iter().map(|url| address(arguments, url)).collect::<anyhow::Result<Vec<Address>>>()?;
    let to = if given.is_empty() { known } else { given };
    let source = end(&to)?;
    println!("stopped    Ringkeeper accepts no more writes");
    let scratch = Scratch::new(&std::env::temp_dir(), "ringkeeper-back")?;
    let tree = last_state(source, scratch.path())?;
    let old = server.replace(&tree)?;
    println!(
        "back       server {} has {} znodes at {}: start ZooKeeper",
        server.id,
        tree.node_count(),
        tree.last_zxid()
    );
    println!(
        "kept       {}: the server's previous data; remove it after you have verified the rollback",
        old.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Ends the service, and returns a server that knows of it.
fn end(to: &[Address]) -> anyhow::Result<&Address> {
    let (begun, mut failure) = (Instant::now(), None);
    loop {
        for server in to {
            match facts(server) {
                Ok(facts) if facts["has_ended"] == true => return Ok(server),
                Ok(facts) if facts["serving"] == true => {
                    let ended = admin_client::ask(server, "POST", "takeover?back", None, &mut |_| {})?;
                    drop(ended.or_refusal()?);
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        if begun.elapsed() > ENDS_WITHIN {
            let silent = failure.map_or_else(String::new, |error| format!(": {error:#}"));
            anyhow::bail!("no Ringkeeper server confirmed that the ensemble has stopped accepting writes{silent}");
        }
        thread::sleep(PAUSE);
    }
}

/// Receives the state with which the service has ended, without the node that says so.
fn last_state(from: &Address, dir: &Path) -> anyhow::Result<Tree> {
    let mut answer = admin_client::ask(from, "GET", "takeover?state", None, &mut |_| {})?.or_refusal()?;
    let path = dir.join(snapshot_name(answer.last_zxid()?));
    answer.save(&mut File::create(&path)?, &mut |_| {})?;
    let mut tree = read_snapshot(&path, &mut || ())?;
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
