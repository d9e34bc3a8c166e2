//! `ringkeeper takeover`: takes over a running ZooKeeper ensemble.

mod back;
mod check;
mod checks;
mod fence;
mod status;
mod survey;
mod undo;

use super::admin_client::{self, Address};
use super::{option, switch, tls_arguments, tls_given};
use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command, value_parser};
use ringkeeper_config::exit::Status;
use ringkeeper_config::origin::parse;
use ringkeeper_config::{Config, Inputs};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Time limit for the answer of an admin server.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

const EXAMPLES: &str = "\
Examples:
  Dry run: show what would be copied, and whether Ringkeeper supports it:
    ringkeeper takeover check --from zk1:2888:3888,zk2:2888:3888,zk3:2888:3888
  Show the progress of the new servers, which have takeover.from in their configuration:
    ringkeeper takeover status --to rk1:8080,rk2:8080,rk3:8080
  On each old machine, while ZooKeeper is still running:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --to rk1:8080,rk2:8080,rk3:8080 --dry-run
  On each old machine, after stopping ZooKeeper:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --to rk1:8080,rk2:8080,rk3:8080
  Roll back before Ringkeeper has taken over, then start ZooKeeper again:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --undo
  Roll back after the takeover: run this on each old machine, then start ZooKeeper again:
    ringkeeper takeover back /etc/zookeeper/conf/zoo.cfg
  Make session passwords random, once a rollback no longer has to keep the sessions:
    ringkeeper members -s rk1:2181 finalize

See docs/takeover.md for the full procedure.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line.";

pub(super) fn command() -> Command {
    let to = "Comma-separated Ringkeeper admin servers: [http[s]://]HOST[:8080][/commands]";
    let to = || option("to", "URL,...", to).value_delimiter(',');
    let access = || {
        let auth =
            option("auth", "SCHEME:CREDENTIAL", "Credentials: digest:user:password, ip, or x509 (with `--tls-cert`)");
        let [authorities, certificate] = tls_arguments();
        [auth.env("RINGKEEPER_AUTH").hide_env_values(true), authorities, certificate]
    };
    let from = "ZooKeeper servers, with their quorum and election ports";
    let from = option("from", "HOST:2888:3888,...", from).value_parser(parse).conflicts_with("file");
    let file = || Arg::new("file").value_name("ZOO_CFG").value_parser(value_parser!(PathBuf));
    let without = "Comma-separated IDs of ZooKeeper servers whose machines are permanently lost";
    let without = option("without", "ID,...", without).value_delimiter(',').value_parser(value_parser!(i64));
    Command::new("takeover")
        .about("Take over a running ZooKeeper ensemble, with its sessions and locks")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([
            Command::new("check")
                .about("Dry run: copy a ZooKeeper ensemble into memory, and report what to expect")
                .arg(
                    file().help(
                        "Configuration file of a new server with takeover.from, for TLS and SASL between servers",
                    ),
                )
                .arg(from),
            Command::new("status")
                .about("Show the replication progress and the next step")
                .arg(to().default_value("localhost:8080"))
                .args(access())
                .arg(switch("json", "Print a JSON object for each server")),
            Command::new("fence")
                .about(
                    "Prevent a stopped ZooKeeper server from restarting, and send the tail of its transaction log to \
                     Ringkeeper",
                )
                .arg(file().required(true).help("Configuration file of the ZooKeeper server on this machine"))
                .arg(to().required_unless_present("undo"))
                .args(access())
                .arg(without.conflicts_with("undo"))
                .arg(switch("dry-run", "Run the checks while ZooKeeper is running, and change nothing").conflicts_with("undo"))
                .arg(switch("undo", "Let the ZooKeeper server start again, unless Ringkeeper has taken over"))
                .arg(
                    switch(
                        "force",
                        "Undo without a majority of the Ringkeeper servers; those that do not respond must never start again \
                         with their data",
                    )
                    .requires("undo"),
                ),
            Command::new("back")
                .about(
                    "Roll back: permanently stop Ringkeeper from serving, and give a fenced ZooKeeper server \
                     everything written since the takeover",
                )
                .arg(file().required(true).help("Configuration file of the ZooKeeper server on this machine"))
                .arg(to())
                .args(access())
                .arg(switch("dry-run", "Run the checks while Ringkeeper is serving, and change nothing"))
                .arg(switch(
                    "force",
                    "Roll back although no server has the record of this takeover, or ZooKeeper may be unable to load a \
                     large znode",
                ))
                .arg(switch("expire-sessions", "Roll back although sessions with random passwords will expire, as after `members finalize`")),
        ])
        .after_help(EXAMPLES)
}

pub(super) fn run(arguments: &ArgMatches) -> ExitCode {
    let done = match arguments.subcommand() {
        Some(("check", given)) => check::run(given),
        Some(("status", given)) => status::run(given),
        Some(("back", given)) => back::run(given),
        Some((_, given)) => fence::run(given),
        None => unreachable!("clap demands one of the subcommands"),
    };
    done.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        Status::Failed.into()
    })
}

fn configuration(file: &Path) -> anyhow::Result<Config> {
    let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
    let inputs = Inputs { file: Some((file.to_owned(), bytes)), env: Vec::new(), flags: Vec::new() };
    match Config::load(&inputs, 1) {
        Ok((config, _)) => Ok(config),
        Err(problems) => anyhow::bail!("{}", problems.to_string().trim_start_matches("error: ").trim_end()),
    }
}

/// Returns the admin servers that are given.
fn urls(arguments: &ArgMatches) -> impl Iterator<Item = &String> {
    arguments.get_many::<String>("to").into_iter().flatten()
}

/// Waits before the next question. The time varies, so that commands that run at once do not keep outbidding each other.
fn pause() {
    std::thread::sleep(Duration::from_millis(5 + ringkeeper_daemon::takeover::record::random() % 20));
}

fn address(arguments: &ArgMatches, url: &str) -> anyhow::Result<Address> {
    let auth = arguments.get_one::<String>("auth").map(String::as_str);
    let address = Address::parse(url.trim(), auth, tls_given(arguments).as_ref())?;
    Ok(Address { timeout: ANSWERS_WITHIN, ..address })
}

/// Asks a server how far its takeover is.
fn facts(server: &Address) -> anyhow::Result<Value> {
    admin_client::request(server, "GET", "takeover", None, &mut |_| {})?.or_refusal()?.json()
}

/// Reads a zxid as the admin server writes it.
fn zxid(facts: &Value, name: &str) -> i64 {
    let text = facts[name].as_str().and_then(|text| text.strip_prefix("0x"));
    text.and_then(|hex| i64::from_str_radix(hex, 16).ok()).unwrap_or(0)
}

fn numbers(facts: &Value, name: &str) -> Vec<i64> {
    facts[name].as_array().into_iter().flatten().filter_map(Value::as_i64).collect()
}

/// Lists numbers of servers for people.
fn list(numbers: &[i64]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
