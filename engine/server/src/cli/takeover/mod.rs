//! `ringkeeper takeover`: takes over a running ZooKeeper ensemble.
//!
//! The *old* servers run ZooKeeper, and the *new* ones Ringkeeper. Each new server replicates ZooKeeper's data into its
//! *copy*. A *fence* keeps a stopped old server from restarting, and its *receipt* proves that to the new servers.

mod back;
mod check;
mod cutover;
mod fence;
mod new_server;
mod preflight;
mod requests;
mod status;
mod survey;
mod undo;

use super::Failure;
use super::admin_client::{Address, AdminCredentials};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use ringkeeper_config::Config;
use ringkeeper_connect::{CredentialArgs, directories};
use serde_json::Value;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_RETRY_DELAY_MS: u64 = 5;
const RETRY_JITTER_MS: u64 = 20;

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

See docs/guides/migration.md for the full procedure.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line.";

const TO_HELP: &str = "Comma-separated Ringkeeper admin servers: [http[s]://]HOST[:8080][/commands]";

/// Take over a running ZooKeeper ensemble, with its sessions and locks
#[derive(Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum Action {
    Check(check::Arguments),
    Status(status::Arguments),
    Fence(fence::Arguments),
    Back(back::Arguments),
}

#[derive(Args)]
struct Credentials {
    #[command(flatten)]
    flags: CredentialArgs,
}

impl Credentials {
    /// Returns the addresses of these admin servers.
    fn addresses<'a>(&self, urls: impl IntoIterator<Item = &'a String>) -> anyhow::Result<Vec<Address>> {
        let credentials = AdminCredentials::from_flags(&self.flags)?;
        let parse = |url: &String| Address::parse(url.trim(), &credentials);
        urls.into_iter().map(|url| Ok(Address { timeout: RESPONSE_TIMEOUT, ..parse(url)? })).collect()
    }
}

pub(super) fn run(action: &Action) -> Result<ExitCode, Failure> {
    let result = match action {
        Action::Check(arguments) => check::run(arguments),
        Action::Status(arguments) => status::run(arguments),
        Action::Fence(arguments) => fence::run(arguments),
        Action::Back(arguments) => back::run(arguments),
    };
    Ok(result?)
}

fn load_config(file: &Path) -> anyhow::Result<Config> {
    let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
    let mut inputs =
        directories::command_inputs(Some((file.to_owned(), bytes)), Vec::new()).map_err(anyhow::Error::msg)?;
    // On a ZooKeeper host, the other variables describe the old server.
    inputs.env.retain(|(name, _)| directories::is_variable(name));
    // No executors are started, so the number of cores does not matter.
    match Config::load(&inputs, 1) {
        Ok((config, _)) => Ok(config),
        Err(problems) => anyhow::bail!("{}", problems.to_string().trim_start_matches("error: ").trim_end()),
    }
}

/// Prints where a command has written.
fn print_directory(dir: &Path) {
    println!("directory  {}", std::path::absolute(dir).as_deref().unwrap_or(dir).display());
}

/// Sleeps before a retry. The jitter keeps concurrent commands from preempting each other's ballots forever.
fn sleep_with_jitter() {
    std::thread::sleep(Duration::from_millis(
        MIN_RETRY_DELAY_MS + ringkeeper_daemon::takeover::record::random() % RETRY_JITTER_MS,
    ));
}

/// Fetches a server's takeover status.
fn fetch_status(server: &Address) -> anyhow::Result<Value> {
    server.get("takeover")?.error_for_status()?.json()
}

/// Reads a hexadecimal zxid from a status. Returns 0 if it is missing.
fn zxid_field(status: &Value, name: &str) -> i64 {
    let text = status[name].as_str().and_then(|text| text.strip_prefix("0x"));
    text.and_then(|hex| i64::from_str_radix(hex, 16).ok()).unwrap_or(0)
}

/// Reads a list of server IDs from a status. It is empty if the field is missing.
fn ids_field(status: &Value, name: &str) -> Vec<i64> {
    status[name].as_array().into_iter().flatten().filter_map(Value::as_i64).collect()
}

fn format_ids(ids: &[i64]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
