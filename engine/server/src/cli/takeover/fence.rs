//! `ringkeeper takeover fence`: runs on the machine of a ZooKeeper server that has ended. Makes its directories unusable for
//! ZooKeeper, and hands the end of its log to Ringkeeper's servers; or undoes that.

use super::{address, configuration, facts, list, numbers, servers, zxid};
use crate::cli::admin_client::{self, Address, Body};
use crate::takeover::fence::{Fence, OldServer};
use anyhow::Context as _;
use clap::ArgMatches;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

/// Time between two questions to Ringkeeper's servers.
const PAUSE: Duration = Duration::from_millis(20);
/// Time for which the command waits for servers that do not take part yet.
const JOINS_WITHIN: Duration = Duration::from_secs(15);
/// Time that a complete takeover has until a server is serving.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

pub(super) fn run(arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let file = arguments.get_one::<PathBuf>("file").expect("it is required");
    let server = OldServer::of(&configuration(file)?)?;
    if arguments.get_flag("undo") { undo(&server, arguments) } else { fence(&server, arguments) }
}

fn fence(server: &OldServer, arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let to = servers(arguments)?;
    let gone: BTreeSet<i64> =
        arguments.get_many::<u8>("without").into_iter().flatten().map(|id| i64::from(*id)).collect();
    let mut copies = Copies::default();
    copies.ask(&to);
    let ensemble = copies.ensemble()?;
    let before = server.fence()?;
    let is_foreign = before.as_ref().is_some_and(|fence| fence.ensemble != ensemble);
    if let Some(fence) = before.as_ref().filter(|_| is_foreign) {
        let told: Vec<&str> = fence.told.iter().map(String::as_str).collect();
        anyhow::bail!(
            "server {} is already fenced for another ensemble, at {}: undo that fence first",
            server.id,
            told.join(" ")
        );
    }
    server.wait_until_ended()?;
    let mut fence = before.unwrap_or_else(|| Fence { name: random(), ensemble, told: BTreeSet::new() });
    fence.told.extend(arguments.get_many::<String>("to").into_iter().flatten().cloned());
    // The record names every server that can know of the fence: an undo needs the word of each.
    server.make(&fence)?;
    server.wait_until_ended().context("ZooKeeper was started again")?;
    let (copied, log) = (copies.last(), server.log_end(copies.first())?);
    let receipt = server.receipt(&fence, &log, copied, &gone);
    println!("fenced     server {} (epoch {}, 0x{:x})", server.id, receipt.epoch, receipt.last);
    let (since, mut has_served) = (Instant::now(), false);
    loop {
        let wanting =
            to.iter().enumerate().filter_map(|(at, to)| Some((to, copies.wants(at, server.id, &fence.name)?)));
        let bodies: Vec<(&Address, Vec<u8>)> =
            wanting.map(|(to, last)| (to, receipt.encode(log.behind(last)))).collect();
        let told: Vec<anyhow::Result<()>> = thread::scope(|scope| {
            let told: Vec<_> = bodies.into_iter().map(|(to, body)| scope.spawn(move || tell(to, body))).collect();
            told.into_iter().map(|told| told.join().unwrap_or(Ok(()))).collect()
        });
        // A server that has just ended is brought up to date by the others.
        let refusal = told.into_iter().find_map(|told| told.err().filter(|error| !error.is::<std::io::Error>()));
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        copies.ask(&to);
        match copies.progress() {
            Progress::Serving => {
                if !has_served {
                    println!("serving    Ringkeeper has taken over");
                }
                has_served = true;
            }
            Progress::Missing(missing) => {
                println!("missing    server {}: also needs to be fenced", list(&missing));
                return Ok(ExitCode::SUCCESS);
            }
            Progress::Trouble(trouble) => anyhow::bail!("{trouble}"),
            Progress::Completing => {}
        }
        if has_served && copies.are_over(to.len()) {
            return Ok(ExitCode::SUCCESS);
        }
        if has_served && since.elapsed() > JOINS_WITHIN {
            let silent = copies.silent.join("; ");
            eprintln!("warning: not every server has joined yet; the others will join once they are running {silent}");
            return Ok(ExitCode::SUCCESS);
        }
        anyhow::ensure!(
            since.elapsed() < SERVES_WITHIN,
            "Ringkeeper is not serving: see `ringkeeper takeover status` and `ringkeeper status`"
        );
        thread::sleep(PAUSE);
    }
}

/// Gives a receipt to a server of Ringkeeper.
fn tell(to: &Address, receipt: Vec<u8>) -> anyhow::Result<()> {
    admin_client::send_body(to, "POST", "takeover", Some(Body::bytes(receipt)), &mut |_| {})?.or_refusal().map(drop)
}

/// Ringkeeper's servers, by their place on the command line.
#[derive(Default)]
struct Copies {
    facts: BTreeMap<usize, Value>,
    /// Errors of servers that did not answer.
    silent: Vec<String>,
}

enum Progress {
    /// These ZooKeeper servers must be fenced, too.
    Missing(Vec<i64>),
    Completing,
    Serving,
    Trouble(String),
}

impl Copies {
    fn ask(&mut self, to: &[Address]) {
        let told: Vec<anyhow::Result<Value>> = thread::scope(|scope| {
            let asked: Vec<_> = to.iter().map(|server| scope.spawn(move || facts(server))).collect();
            asked
                .into_iter()
                .map(|facts| facts.join().unwrap_or_else(|_| Err(anyhow::anyhow!("no response"))))
                .collect()
        });
        self.silent = told.iter().filter_map(|told| told.as_ref().err()).map(|error| format!("{error:#}")).collect();
        self.facts = told.into_iter().enumerate().filter_map(|(at, told)| Some((at, told.ok()?))).collect();
    }

    /// Returns the name of the ensemble that all servers belong to.
    fn ensemble(&self) -> anyhow::Result<String> {
        let names: BTreeSet<&str> = self.facts.values().filter_map(|facts| facts["ensemble"].as_str()).collect();
        match names.iter().collect::<Vec<_>>()[..] {
            [] => anyhow::bail!(
                "no Ringkeeper server is replicating a ZooKeeper ensemble (takeover.from) {}",
                self.silent.join("; ")
            ),
            [name] => Ok((*name).to_owned()),
            _ => anyhow::bail!("--to: these servers belong to different ensembles"),
        }
    }

    /// Last transaction that any server has copied.
    fn last(&self) -> i64 {
        self.facts.values().map(|facts| zxid(facts, "last_zxid")).max().unwrap_or(0)
    }

    /// Last transaction that every server has that still copies. Without any, nobody needs the log.
    fn first(&self) -> i64 {
        let copying = self.facts.values().filter(|facts| facts["state"] == "copying");
        copying.map(|facts| zxid(facts, "last_zxid")).min().unwrap_or(i64::MAX - 1)
    }

    /// Returns the last transaction of a server that needs this one's receipt, or more of its log.
    fn wants(&self, at: usize, id: i64, fence: &str) -> Option<i64> {
        let facts = self.facts.get(&at).filter(|facts| facts["state"] == "copying")?;
        let has_it = facts["fenced"].as_array().into_iter().flatten().any(|fenced| fenced["fence"] == fence);
        let wants_log = numbers(facts, "missing") == [id];
        (!has_it || wants_log).then(|| zxid(facts, "last_zxid"))
    }

    /// Returns true if all servers take part in their ensemble.
    fn are_over(&self, count: usize) -> bool {
        self.facts.values().filter(|facts| facts["state"] == "over" && facts["serving"] == true).count() == count
    }

    fn progress(&self) -> Progress {
        let states = || self.facts.values();
        if states().any(|facts| facts["state"] == "over" && facts["serving"] == true) {
            return Progress::Serving;
        }
        if states().any(|facts| facts["state"] != "copying") {
            return Progress::Completing;
        }
        let missing: BTreeSet<i64> = states().flat_map(|facts| numbers(facts, "missing")).collect();
        let trouble = states().find_map(|facts| facts["contradiction"].as_str());
        match trouble {
            Some(trouble) => Progress::Trouble(trouble.to_owned()),
            None if missing.is_empty() => Progress::Completing,
            None => Progress::Missing(missing.into_iter().collect()),
        }
    }
}

/// Removes a fence, if every server of Ringkeeper that may know of it gives it up.
fn undo(server: &OldServer, arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let Some(fence) = server.fence()? else {
        server.remove()?;
        println!("undone     server {} is not fenced", server.id);
        return Ok(ExitCode::SUCCESS);
    };
    // A server that has undone a fence takes it no more, so none may do that before it is known that all can.
    for url in &fence.told {
        let state = address(arguments, url).and_then(|address| facts(&address)).map(|facts| facts["state"].clone());
        anyhow::ensure!(
            !state.is_ok_and(|state| state == "over" || state == "completing"),
            "{url}: Ringkeeper has taken over: its servers may have acknowledged writes"
        );
    }
    for url in &fence.told {
        let asked = address(arguments, url).and_then(|address| {
            admin_client::ask(&address, "POST", &format!("takeover?undo={}", fence.name), None, &mut |_| {})
        });
        match asked {
            Ok(answer) => drop(answer.or_refusal().with_context(|| url.clone())?),
            Err(error) if arguments.get_flag("force") => {
                eprintln!("warning: {url}: {error:#}: this server must never start again")
            }
            Err(error) => return Err(error.context("a server that does not respond may have taken over")),
        }
    }
    server.remove()?;
    println!("undone     start ZooKeeper server {}", server.id);
    Ok(ExitCode::SUCCESS)
}

fn random() -> String {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    format!("{:016x}", u64::from_be_bytes(bytes))
}
