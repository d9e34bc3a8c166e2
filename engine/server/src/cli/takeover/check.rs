//! `ringkeeper takeover check`: copies a ZooKeeper ensemble into memory, and reports what would affect a takeover.

use super::old_status::{query_has_local_sessions, query_version};
use crate::cli::offline::lockout::Lockout;
use crate::cli::offline::tree::count_by_kind;
use crate::cli::zookeeper_limits::DEFAULT_MAX_BUFFER;
use anyhow::Context as _;
use clap::Args;
use ringkeeper_config::{Config, Origin, origin, user_file};
use ringkeeper_connect::directories;
use ringkeeper_core::text::escape_controls;
use ringkeeper_core::tree::Tree;
use ringkeeper_daemon::takeover::dial::Dialler;
use ringkeeper_daemon::takeover::follow::ORPHAN_TIMEOUT_MS;
use ringkeeper_daemon::takeover::members::OldMembers;
use ringkeeper_daemon::takeover::old_ensemble::OldEnsemble;
use ringkeeper_daemon::tls::TlsReloader;
use ringkeeper_offline::stop_marker;
use ringkeeper_zookeeper::observer::{Joined, Learner, Start, State};
use ringkeeper_zookeeper::{into_tree, nodes};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Observer ID of this command. It cannot clash with Ringkeeper's servers, whose IDs are at most 255.
const OBSERVER_ID: u16 = 1000;
const SUPPORTED_SCHEMES: [&str; 5] = ["world", "digest", "ip", "x509", "sasl"];
pub(super) const LOCAL_SESSIONS_WARNING: &str =
    "local sessions (localSessionsEnabled) are not replicated, and expire at the cutover: their clients must reconnect";

/// Dry run: copy a ZooKeeper ensemble into memory, and report what to expect
#[derive(Args)]
pub(in crate::cli) struct Arguments {
    /// Configuration file of a new server with takeover.from, for TLS and SASL between servers
    #[arg(value_name = "ZOO_CFG")]
    file: Option<PathBuf>,
    /// ZooKeeper servers, with their quorum and election ports
    #[arg(long, value_name = "HOST:2888:3888,...", value_parser = origin::parse, conflicts_with = "file")]
    // With the full path, clap takes the list for a single value.
    from: Option<std::vec::Vec<Origin>>,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut max_buffer = DEFAULT_MAX_BUFFER;
    let old_ensemble = match &arguments.file {
        Some(file) => {
            let config = load_config(file)?;
            anyhow::ensure!(!config.takeover.is_empty(), "{}: takeover.from is not set", file.display());
            crate::cli::configure_kerberos(&config).iter().for_each(|warning| println!("{:<10} {warning}", "warning"));
            max_buffer = config.clients.max_frame as usize;
            let tls = TlsReloader::load(&config)?.for_peers();
            OldEnsemble::new(config.takeover.clone(), OBSERVER_ID, Dialler::new(&config, tls))
        }
        None => {
            let from = arguments.from.clone().context("pass --from, or the configuration file of a new server")?;
            OldEnsemble::new(from, OBSERVER_ID, Dialler::plain())
        }
    };
    for (origin, vote) in old_ensemble.servers.iter().zip(old_ensemble.request_votes()) {
        match vote {
            Ok(vote) => {
                println!("{:<10} {origin}   {}", role_name(vote.state), escape_controls(&query_version(&vote, origin)))
            }
            Err(error) => println!("{:<10} {origin}   {error}", "no reply"),
        }
    }
    // Ignore Ctrl-Z: the leader would queue every write for a suspended learner until its heap is full.
    signal_hook::flag::register(libc::SIGTSTP, std::sync::Arc::default())?;
    let started_at = Instant::now();
    let (leader, stream, _) = old_ensemble.connect_to_leader()?;
    // Join with zxid 0, as a learner without data.
    let Joined { start, epoch, membership, .. } =
        Learner::join(stream, old_ensemble.observer_id, 0).with_context(|| format!("following {leader}"))?;
    let members = OldMembers::parse(&membership.unwrap_or_default());
    members.check_ids()?;
    let Start::Snapshot(mut state) = start else {
        anyhow::bail!("{leader} has no state yet: there is nothing to take over")
    };
    let digest = state.digest();
    state.adopt_orphans(ORPHAN_TIMEOUT_MS);
    let (tree, repairs) = into_tree(*state).context("Ringkeeper cannot load this tree")?;
    stop_marker::check_absent_from_zookeeper(&tree)?;
    println!("{:<10} {leader}, epoch {epoch}", "source");
    print_size(&tree, started_at.elapsed());
    let is_same = tree.zookeeper_digest() == digest.value;
    anyhow::ensure!(is_same, "the copy differs from what the leader sent: please report this");
    print_acl_schemes(&tree);
    for warning in repairs.findings().into_iter().map(|finding| finding.text).chain(Lockout::scan(&tree).warning()) {
        println!("{:<10} {warning}", "warning");
    }
    let has_local_sessions = old_ensemble.servers.iter().any(|origin| query_has_local_sessions(origin, &members));
    let mut warnings = client_warnings(&tree, &members, max_buffer);
    if has_local_sessions {
        warnings.push(LOCAL_SESSIONS_WARNING.to_owned());
    }
    for warning in warnings {
        println!("{:<10} {warning}", "warning");
    }
    println!("{:<10} nothing was changed", "ready");
    Ok(ExitCode::SUCCESS)
}

fn load_config(file: &Path) -> anyhow::Result<Config> {
    let bytes = user_file::read(file).with_context(|| file.display().to_string())?;
    let mut inputs =
        directories::command_inputs(Some((file.to_owned(), bytes)), Vec::new()).map_err(anyhow::Error::msg)?;
    // On a ZooKeeper host, the other variables describe the old server.
    inputs.env.retain(|(name, _)| directories::is_directory_variable(name));
    // No executors are started, so the number of cores does not matter.
    match Config::load(&inputs, 1) {
        Ok((config, _)) => Ok(config),
        Err(problems) => anyhow::bail!("{}", problems.to_string().trim_start_matches("error: ").trim_end()),
    }
}

fn print_size(tree: &Tree, copy_time: Duration) {
    let (nodes, sessions, ephemeral) = (tree.node_count(), tree.session_count(), tree.ephemeral_count());
    let kinds = count_by_kind(tree);
    let [containers, with_ttl] = ["container", "ttl"].map(|kind| kinds.get(kind).copied().unwrap_or(0));
    let mib = tree.approximate_data_size() as f64 / f64::from(1 << 20);
    let seconds = copy_time.as_secs_f64();
    println!("{:<10} {nodes} znodes, {sessions} sessions, {mib:.1} MiB in {seconds:.1} s", "copy");
    println!("{:<10} {ephemeral} ephemeral, {containers} containers, {with_ttl} with a TTL", "");
}

/// Prints the ACL schemes in use, with a warning for each unsupported one.
fn print_acl_schemes(tree: &Tree) {
    let schemes = count_acl_schemes(tree);
    let counts: Vec<String> = schemes.iter().map(|(scheme, count)| format!("{scheme} {count}")).collect();
    let counts = if counts.is_empty() { "no restrictions".to_owned() } else { counts.join(", ") };
    println!("{:<10} {}", "access", escape_controls(&counts));
    for (scheme, count) in schemes.iter().filter(|(scheme, _)| !SUPPORTED_SCHEMES.contains(&scheme.as_ref())) {
        let scheme = escape_controls(scheme);
        println!(
            "{:<10} {count} ACL entries use the scheme {scheme}, which Ringkeeper does not support: no client can \
             authenticate as these users",
            "warning"
        );
    }
}

/// Returns what clients will notice of a takeover.
fn client_warnings(tree: &Tree, members: &OldMembers, max_buffer: usize) -> Vec<String> {
    let mut warnings = Vec::from_iter(curator_warning(members).map(str::to_owned));
    let mut large = nodes(tree).filter(|(_, node)| node.data().is_some_and(|data| data.len() > max_buffer));
    if let Some((path, _)) = large.next() {
        warnings.push(format!(
            "{} znodes, such as {path:?}, are larger than jute.maxbuffer ({max_buffer}): raise it on the new servers, \
             or clients cannot write them",
            1 + large.count()
        ));
    }
    warnings
}

/// Curator's ensemble tracker reads the entries from `/zookeeper/config`, and ignores those without a client port.
pub(super) fn curator_warning(members: &OldMembers) -> Option<&'static str> {
    members.servers.values().any(|member| member.client_port.is_some()).then_some(
        "default Curator clients never find new addresses: they replace their connection string with the client \
         addresses in ZooKeeper's server.N entries. Before the cutover, restart them with ensembleTracker(false) \
         (Curator 5; see docs/guides/migration.md), unless the new servers take over on ZooKeeper's own addresses",
    )
}

/// Counts ACL entries by scheme, ignoring open ACLs and the `/zookeeper` subtree.
fn count_acl_schemes(tree: &Tree) -> BTreeMap<Box<str>, u64> {
    let mut schemes = BTreeMap::new();
    let is_reserved = |path: &str| path == "/zookeeper" || path.starts_with("/zookeeper/");
    for (_, node) in nodes(tree).filter(|(path, _)| !is_reserved(path)) {
        let list = node.acl();
        for entry in list.as_deref().unwrap_or_default() {
            *schemes.entry(entry.scheme.clone()).or_default() += 1;
        }
    }
    schemes
}

fn role_name(state: State) -> &'static str {
    match state {
        State::Looking => "looking",
        State::Following => "follower",
        State::Leading => "leader",
        State::Observing => "observer",
    }
}
