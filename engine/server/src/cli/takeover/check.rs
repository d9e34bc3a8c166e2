//! `ringkeeper takeover check`: copies a ZooKeeper ensemble into memory, and reports what would affect a takeover.

use crate::cli::offline::{Lockout, tree_summary};
use crate::cli::zookeeper_limits::DEFAULT_MAX_BUFFER;
use anyhow::Context as _;
use clap::Args;
use ringkeeper_client::four_letter::{Fields, send_command};
use ringkeeper_config::{Origin, origin};
use ringkeeper_core::tree::Tree;
use ringkeeper_daemon::takeover::dial::Dialler;
use ringkeeper_daemon::takeover::follow::ORPHAN_TIMEOUT_MS;
use ringkeeper_daemon::takeover::members::OldMembers;
use ringkeeper_daemon::takeover::old_ensemble::OldEnsemble;
use ringkeeper_daemon::tls::TlsReloader;
use ringkeeper_zookeeper_files::{into_tree, nodes};
use ringkeeper_zookeeper_observer::{Joined, Learner, Start, State, Vote};
use std::collections::BTreeMap;
use std::net::ToSocketAddrs as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Observer ID of this command. It cannot clash with Ringkeeper's servers, whose IDs are at most 255.
const OBSERVER_ID: u16 = 1000;
const FOUR_LETTER_TIMEOUT: Duration = Duration::from_secs(2);
/// A server with the default quorum port is assumed to have the default client port too.
const DEFAULT_QUORUM_PORT: u16 = 2888;
const DEFAULT_CLIENT_PORT: u16 = 2181;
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
    let old = match &arguments.file {
        Some(file) => {
            let config = super::load_config(file)?;
            anyhow::ensure!(!config.takeover.is_empty(), "{}: takeover.from is not set", file.display());
            crate::cli::configure_kerberos(&config).iter().for_each(|warning| println!("{:<10} {warning}", "warning"));
            max_buffer = config.clients.max_frame as usize;
            let tls = TlsReloader::begin(&config)?.for_peers();
            OldEnsemble::new(config.takeover.clone(), OBSERVER_ID, Dialler::new(&config, tls))
        }
        None => {
            let from = arguments.from.clone().context("pass --from, or the configuration file of a new server")?;
            OldEnsemble::new(from, OBSERVER_ID, Dialler::plain())
        }
    };
    for (origin, vote) in old.servers.iter().zip(old.votes()) {
        match vote {
            Ok(vote) => println!("{:<10} {origin}   {}", role_name(vote.state), query_version(&vote, origin)),
            Err(error) => println!("{:<10} {origin}   {error}", "no reply"),
        }
    }
    // Ignore Ctrl-Z: the leader would queue every write for a suspended learner until its heap is full.
    signal_hook::flag::register(libc::SIGTSTP, std::sync::Arc::default())?;
    let started_at = Instant::now();
    let (leader, stream, _) = old.connect_to_leader()?;
    // Join with zxid 0, as a learner without data.
    let Joined { start, epoch, membership, .. } =
        Learner::join(stream, old.own, 0).with_context(|| format!("following {leader}"))?;
    let members = OldMembers::parse(&membership.unwrap_or_default());
    members.check_ids()?;
    let Start::State(mut state) = start else {
        anyhow::bail!("{leader} has no state yet: there is nothing to take over")
    };
    let digest = state.digest();
    state.adopt_orphans(ORPHAN_TIMEOUT_MS);
    let (tree, repairs) = into_tree(*state).context("Ringkeeper cannot load this tree")?;
    let (summary, seconds) = (tree_summary(&tree), started_at.elapsed().as_secs_f64());
    let [nodes, sessions, bytes] = ["nodes", "sessions", "bytes_of_paths_and_data"].map(|name| &summary[name]);
    let [ephemeral, containers, with_ttl] = ["ephemeral_nodes", "containers", "ttl_nodes"].map(|name| &summary[name]);
    let mib = bytes.as_f64().unwrap_or_default() / f64::from(1 << 20);
    println!("{:<10} {leader}, epoch {epoch}", "source");
    println!("{:<10} {nodes} znodes, {sessions} sessions, {mib:.1} MiB in {seconds:.1} s", "copy");
    println!("{:<10} {ephemeral} ephemeral, {containers} containers, {with_ttl} with a TTL", "");
    let is_same = tree.zookeeper_digest() == digest.value;
    anyhow::ensure!(is_same, "the copy differs from what the leader sent: please report this");
    print_acl_schemes(&tree);
    for warning in repairs.findings().into_iter().map(|finding| finding.text).chain(Lockout::scan(&tree).warning()) {
        println!("{:<10} {warning}", "warning");
    }
    let local_sessions = old.servers.iter().any(|origin| has_local_sessions(origin, &members));
    for warning in client_warnings(&tree, &members, max_buffer)
        .into_iter()
        .chain(local_sessions.then(|| LOCAL_SESSIONS_WARNING.into()))
    {
        println!("{:<10} {warning}", "warning");
    }
    println!("{:<10} nothing was changed", "ready");
    Ok(ExitCode::SUCCESS)
}

/// Prints the ACL schemes in use, with a warning for each unsupported one.
fn print_acl_schemes(tree: &Tree) {
    let schemes = count_acl_schemes(tree);
    let counts: Vec<String> = schemes.iter().map(|(scheme, count)| format!("{scheme} {count}")).collect();
    let counts = if counts.is_empty() { "no restrictions".to_owned() } else { counts.join(", ") };
    println!("{:<10} {counts}", "access");
    for (scheme, count) in schemes.iter().filter(|(scheme, _)| !SUPPORTED_SCHEMES.contains(&scheme.as_ref())) {
        println!(
            "{:<10} {count} ACL entries use the scheme {scheme}, which Ringkeeper does not support: no client can \
             authenticate as these users",
            "warning"
        );
    }
}

/// Returns what clients will notice of a takeover.
fn client_warnings(tree: &Tree, members: &OldMembers, max_buffer: usize) -> Vec<String> {
    let mut warnings = Vec::new();
    if members.servers.values().any(|member| member.client_port.is_some()) {
        warnings.push(
            "the server.N entries have client ports, so Curator replaces its connection string by the old servers. \
             Unless the new servers get the same addresses, set ensembleTracker(false), or those clients lose their \
             sessions"
                .to_owned(),
        );
    }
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

/// Returns true if the server reports local sessions. It can do so only if it allows `mntr`.
fn has_local_sessions(origin: &Origin, members: &OldMembers) -> bool {
    let text = send_four_letter_word(origin, members, "mntr").unwrap_or_default();
    Fields::from_mntr(&text).get("zk_local_sessions").is_some_and(|count| count != "0")
}

/// Counts ACL entries by scheme, ignoring open ACLs and the `/zookeeper` subtree.
fn count_acl_schemes(tree: &Tree) -> BTreeMap<Box<str>, u64> {
    let mut schemes = BTreeMap::new();
    for (_, node) in nodes(tree).filter(|(path, _)| !path.starts_with("/zookeeper")) {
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

/// Returns the version that `srvr` reports, or else what the format of the vote implies.
fn query_version(vote: &Vote, origin: &Origin) -> String {
    let Some(membership) = &vote.membership else { return "3.4".to_owned() };
    let text = send_four_letter_word(origin, &OldMembers::parse(membership), "srvr").unwrap_or_default();
    let version = Fields::from_srvr(&text).version().and_then(|version| version.split(['-', ',']).next());
    version.unwrap_or("3.5 or later").to_owned()
}

/// Sends a four-letter word to a server. Returns `None` if its client port is unknown or the request fails: the
/// response only adds detail to the report.
fn send_four_letter_word(origin: &Origin, members: &OldMembers, command: &str) -> Option<String> {
    let has_ports = |address: &Origin| (address.quorum, address.election) == (origin.quorum, origin.election);
    let port = members.servers.values().find(|member| member.addresses.iter().any(has_ports));
    let port = port
        .and_then(|member| member.client_port)
        .or((origin.quorum == DEFAULT_QUORUM_PORT).then_some(DEFAULT_CLIENT_PORT))?;
    (&*origin.host, port)
        .to_socket_addrs()
        .ok()?
        .find_map(|address| send_command(address, command, FOUR_LETTER_TIMEOUT).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{self, Read as _};
    use std::net::TcpListener;

    /// Sends `srvr` to a server that responds with so many bytes, and returns the length of the result.
    fn accepted_length(bytes: u64) -> Option<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let members = OldMembers::parse(&format!("server.1=127.0.0.1:2888:3888;{port}"));
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.read_exact(&mut [0; 4])?;
            io::copy(&mut io::repeat(b'x').take(bytes), &mut stream)
        });
        send_four_letter_word(&members.servers[&1].addresses[0], &members, "srvr").map(|response| response.len())
    }

    #[test]
    fn an_oversized_four_letter_response_is_dropped() {
        assert_eq!(accepted_length(1000), Some(1000));
        assert_eq!(accepted_length(65 << 20), None);
    }
}
