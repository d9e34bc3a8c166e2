//! The state of one server, parsed from its responses to four-letter words.

use crate::clients::Clients;
use crate::hot_paths::HotPaths;
use crate::model::{PollResult, epoch};
use crate::namespaces::Namespaces;
use ringkeeper_certificates::HandshakeFailure;
use ringkeeper_client::four_letter::{self, Fields};
use ringkeeper_client::{ProbeError, Tls, io_error_message};
use ringkeeper_protocol::text::{MemberIds, NotServing, Notice, PRODUCT};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

/// State of one server at one time. A field that the server does not report is `None`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Sample {
    /// Version, without the date of the build.
    pub version: Option<String>,
    /// `leader`, `follower`, `observer`, `standalone`, `read-only`.
    pub role: Option<String>,
    /// The newest transaction that is applied.
    pub zxid: Option<u64>,
    /// The current epoch. Ringkeeper's zxid has it only after the next transaction, so it needs `mntr`.
    pub epoch: Option<u64>,
    /// Requests since the start, or since the statistics were reset.
    pub received: Option<u64>,
    /// Replies and events since then.
    pub sent: Option<u64>,
    /// Latency since then, in milliseconds.
    pub latency: Latency,
    pub connections: Option<u64>,
    pub outstanding: Option<u64>,
    pub nodes: Option<u64>,
    pub watches: Option<u64>,
    pub ephemerals: Option<u64>,
    pub sessions: Option<u64>,
    /// Bytes of paths and data.
    pub data_bytes: Option<u64>,
    /// Memory in use: of the process, or of the JVM's heap.
    pub memory_bytes: Option<u64>,
    /// Usage of the server's memory limit.
    pub memory_usage: Option<MemoryUsage>,
    pub hot: HotPaths,
    pub namespaces: Namespaces,
    pub clients: Clients,
    /// Open file descriptors.
    pub descriptors: Option<u64>,
    pub uptime_ms: Option<u64>,
    /// Milliseconds by which the server's clock is ahead of those of most servers.
    pub clock_ms: Option<i64>,
    /// Counts of learners; only a leader reports them.
    pub followers: Option<Followers>,
    /// Number of synced followers that are not members; only a leader reports it.
    pub non_voting_followers: Option<u64>,
    /// Problems of a server that serves, each with advice; only Ringkeeper's servers report them.
    pub warnings: Vec<String>,
    /// What needs attention, but leaves the ensemble healthy.
    pub notes: Vec<String>,
    /// True if the ensemble can still be downgraded; only Ringkeeper's servers report it.
    pub is_upgrade_pending: bool,
    /// True if session passwords are ZooKeeper's, so that the rollback of a takeover keeps the sessions.
    pub is_takeover_pending: bool,
    /// The IDs of this server and of the members; only Ringkeeper's servers report them.
    pub member_ids: Option<MemberIds>,
    /// True if the server could not be polled, and only the leader reports that it is serving.
    pub is_leaders_view: bool,
}

/// Latency in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Latency {
    pub avg: Option<f64>,
    pub max: Option<f64>,
}

/// Number of servers that follow a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Followers {
    /// All of them, voting or not.
    pub learners: u64,
    /// Voters that have caught up with the leader.
    pub synced: u64,
}

/// Memory that counts against a limit, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryUsage {
    pub used: u64,
    pub limit: u64,
    /// True under memory pressure, when the server rejects requests that add data.
    pub short: bool,
}

/// A server's responses to four-letter words; empty for a word that was not sent, or is optional and has failed.
#[derive(Clone, Default, Debug)]
pub struct Responses {
    pub srvr: String,
    pub mntr: String,
    pub envi: String,
    pub hotp: String,
    pub hotc: String,
}

impl Sample {
    /// Parses the responses. The error says why they give no sample; the server may still be serving.
    pub fn parse(responses: &Responses) -> Result<Sample, ProbeError> {
        let Responses { srvr, mntr, envi, hotp, hotc } = responses;
        match ProbeError::from_srvr(srvr) {
            // The response to `mntr` is enough for a sample.
            Some(ProbeError::NotAllowed | ProbeError::Foreign) if mntr.starts_with("zk_") => {}
            Some(reason) => return Err(reason),
            None => {}
        }
        let server = Fields::from_srvr(srvr);
        let monitor = Fields::from_mntr(mntr);
        let mntr_decimal = |name: &str| monitor.number::<f64>(name);
        let mntr_number = |name: &str| mntr_decimal(name).map(|number| number as u64);
        let srvr_number = |name: &str| server.number::<u64>(name);
        let role = monitor.mode().or_else(|| server.mode());
        if role.is_none() && server.get("Zookeeper version").is_none() {
            return Err(ProbeError::Foreign);
        }
        let version = monitor.get("zk_version").or_else(|| server.get("Zookeeper version"));
        let latency = server.get("Latency min/avg/max").map(|text| text.split('/').collect::<Vec<_>>());
        let latency_part = |at: usize| latency.as_ref().and_then(|parts| parts.get(at)?.parse::<f64>().ok());
        let warning = |notice| if let Notice::Warning(text) = notice { Some(text.to_owned()) } else { None };
        let note = |notice| if let Notice::Note(text) = notice { Some(text.to_owned()) } else { None };
        let (hotp, usage) = hotp.split_once("\n\n").unwrap_or((hotp, hotp));
        Ok(Sample {
            member_ids: MemberIds::find(srvr),
            is_leaders_view: false,
            is_upgrade_pending: Notice::all(srvr).any(|notice| notice == Notice::UpgradePending),
            is_takeover_pending: Notice::all(srvr).any(|notice| notice == Notice::TakeoverPending),
            warnings: Notice::all(srvr).filter_map(warning).collect(),
            notes: Notice::all(srvr).filter_map(note).collect(),
            version: version.map(|text| text.split([',', ' ']).next().unwrap_or(text).to_owned()),
            role: role.map(str::to_owned),
            zxid: server.zxid(),
            epoch: if srvr.contains(PRODUCT) { mntr_number("zk_epoch") } else { server.zxid().map(epoch) },
            received: mntr_number("zk_packets_received").or_else(|| srvr_number("Received")),
            sent: mntr_number("zk_packets_sent").or_else(|| srvr_number("Sent")),
            latency: Latency {
                avg: mntr_decimal("zk_avg_latency").or_else(|| latency_part(1)),
                max: mntr_decimal("zk_max_latency").or_else(|| latency_part(2)),
            },
            connections: mntr_number("zk_num_alive_connections").or_else(|| srvr_number("Connections")),
            outstanding: mntr_number("zk_outstanding_requests").or_else(|| srvr_number("Outstanding")),
            nodes: mntr_number("zk_znode_count").or_else(|| srvr_number("Node count")),
            watches: mntr_number("zk_watch_count"),
            ephemerals: mntr_number("zk_ephemerals_count"),
            sessions: mntr_number("zk_global_sessions"),
            data_bytes: mntr_number("zk_approximate_data_size"),
            memory_bytes: mntr_number("zk_process_resident_memory_bytes").or_else(|| java_heap_bytes(envi)),
            memory_usage: mntr_number("zk_memory_used")
                .zip(mntr_number("zk_memory_limit"))
                .map(|(used, limit)| MemoryUsage { used, limit, short: mntr_number("zk_memory_short") == Some(1) }),
            hot: HotPaths::parse(hotp),
            namespaces: Namespaces::parse(usage),
            clients: Clients::parse(hotc),
            descriptors: mntr_number("zk_open_file_descriptor_count"),
            uptime_ms: mntr_number("zk_uptime"),
            clock_ms: mntr_decimal("zk_clock_difference_ms").map(|ms| ms as i64),
            non_voting_followers: mntr_number("zk_synced_non_voting_followers"),
            followers: mntr_number("zk_learners")
                .or_else(|| mntr_number("zk_followers"))
                .zip(mntr_number("zk_synced_followers"))
                .map(|(learners, synced)| Followers { learners, synced }),
        })
    }
}

/// Returns the heap in use of a Java server. Ringkeeper's `envi` has the machine's memory in these fields, so it gives
/// `None`.
fn java_heap_bytes(envi: &str) -> Option<u64> {
    let environment = Fields::from_envi(envi);
    if environment.get("zookeeper.version").is_none_or(|version| version.contains(PRODUCT)) {
        return None;
    }
    let mib = |name: &str| environment.get(name)?.trim_end_matches("MB").parse::<u64>().ok();
    Some(mib("os.memory.total")?.saturating_sub(mib("os.memory.free")?) << 20)
}

/// Sends a four-letter word to the server at `host:port`. `timeout` does not cover the DNS lookup.
pub fn send_command(server: &str, tls: Option<&Tls>, command: &str, timeout: Duration) -> io::Result<String> {
    four_letter::send_command_tls(tls, (host_of(server), resolve(server)?), command, timeout)
}

fn host_of(server: &str) -> &str {
    server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']'])
}

/// Polls the server at `host:port`. A poll opens several connections one after another, and each gets the full
/// `timeout`. After a TLS failure it may probe the port in plaintext.
pub fn poll(server: &str, tls: Option<&Tls>, timeout: Duration) -> PollResult {
    // The name is resolved once, so that a failure is diagnosed at the address where it occurred.
    match resolve(server) {
        Ok(address) => poll_address(host_of(server), address, tls, timeout),
        Err(error) => PollResult::Unreachable(io_error_message(&error)),
    }
}

fn poll_address(host: &str, address: SocketAddr, tls: Option<&Tls>, timeout: Duration) -> PollResult {
    let responses = match fetch_responses(tls, (host, address), timeout) {
        Ok(responses) => responses,
        Err(error) if tls.is_some() => return diagnose_tls_failure(host, address, &error, timeout),
        Err(error) => {
            let reason = ProbeError::from_io_error(&error, address, timeout);
            return reason.map_or_else(|| PollResult::Unreachable(io_error_message(&error)), PollResult::Unavailable);
        }
    };
    match Sample::parse(&responses) {
        Ok(sample) => PollResult::Serving(Box::new(sample)),
        // The server closed the connection without a response. Another connection may reveal why.
        Err(ProbeError::Foreign) if responses.srvr.is_empty() => match tls {
            Some(_) => diagnose_tls_failure(host, address, &ErrorKind::UnexpectedEof.into(), timeout),
            None => PollResult::Unavailable(ProbeError::from_empty_response(address, timeout)),
        },
        Err(reason) => PollResult::Unavailable(reason),
    }
}

/// Classifies a failed TLS connection. A close without an alert has several causes, which a plaintext request
/// distinguishes.
fn diagnose_tls_failure(host: &str, address: SocketAddr, error: &io::Error, timeout: Duration) -> PollResult {
    let reason = io_error_message(error);
    if let Some(failure) = HandshakeFailure::of(error) {
        return PollResult::Rejected(failure, reason);
    }
    if !matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof) {
        return PollResult::Unreachable(reason);
    }
    match poll_address(host, address, None, timeout) {
        PollResult::Unavailable(ProbeError::Tls | ProbeError::Foreign) => {
            PollResult::Rejected(HandshakeFailure::UntrustedClient, reason)
        }
        PollResult::Serving(_) | PollResult::Unavailable(ProbeError::NotServing(_) | ProbeError::NotAllowed) => {
            PollResult::Rejected(HandshakeFailure::Plaintext, "the port does not accept TLS".to_owned())
        }
        other => other,
    }
}

fn fetch_responses(tls: Option<&Tls>, server: (&str, SocketAddr), timeout: Duration) -> io::Result<Responses> {
    let send = |command| four_letter::send_command_tls(tls, server, command, timeout);
    let srvr = send("srvr")?;
    // A server that is still starting responds only to `srvr`.
    if matches!(Notice::reason(&srvr).map(NotServing::parse), Some(NotServing::Starting(_))) {
        return Ok(Responses { srvr, ..Responses::default() });
    }
    let mntr = send("mntr")?;
    // Only Ringkeeper has `hotp` and `hotc`, and only ZooKeeper needs `envi`, for its heap size. These words only add
    // details, so a failure leaves those out instead of failing the poll.
    let details = |command| send(command).unwrap_or_default();
    let (envi, hotp, hotc) = match srvr.contains(PRODUCT) {
        true => (String::new(), details("hotp --usage"), details("hotc")),
        false => (details("envi"), String::new(), String::new()),
    };
    Ok(Responses { srvr, mntr, envi, hotp, hotc })
}

/// Returns the host's first address. The others are not tried: they may belong to other servers of the ensemble, whose
/// response would hide that this one is down.
fn resolve(server: &str) -> io::Result<SocketAddr> {
    let address = server.to_socket_addrs()?.next();
    address.ok_or_else(|| io::Error::other("the host name does not resolve to an address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SRVR: &str = "Zookeeper version: 3.8.0-x, built on 2024-12-29 17:54 UTC\nLatency min/avg/max: 0/1.5/6\nReceived: 16\n\
        Sent: 15\nConnections: 4\nOutstanding: 1\nZxid: 0x500000006\nMode: leader\nNode count: 9\n\
        Proposal sizes last/min/max: 36/36/1048\n";
    const MNTR: &str = "zk_version\t3.8.0-x, built on 2024-12-29 17:54 UTC\nzk_server_state\tleader\nzk_ephemerals_count\t3\n\
        zk_avg_latency\t1.8182\nzk_max_latency\t6\nzk_packets_received\t17\nzk_packets_sent\t16\nzk_watch_count\t4\n\
        zk_learners\t2\nzk_synced_followers\t2\nzk_approximate_data_size\t73\nzk_uptime\t32987\n";
    const ENVI: &str =
        "Environment:\nzookeeper.version=3.8.0\nos.memory.free=372MB\nos.memory.max=6028MB\nos.memory.total=388MB\n";

    fn parse(srvr: &str, mntr: &str, envi: &str) -> Result<Sample, ProbeError> {
        Sample::parse(&Responses { srvr: srvr.into(), mntr: mntr.into(), envi: envi.into(), ..Responses::default() })
    }

    #[test]
    fn srvr_mntr_and_envi_are_merged_into_one_sample() {
        let sample = parse(SRVR, MNTR, ENVI).unwrap();
        assert_eq!(sample.version.as_deref(), Some("3.8.0-x"));
        assert_eq!(sample.role.as_deref(), Some("leader"));
        assert_eq!(sample.zxid, Some(0x5_0000_0006));
        assert_eq!((sample.received, sample.sent), (Some(17), Some(16)));
        assert_eq!(sample.latency, Latency { avg: Some(1.8182), max: Some(6.0) });
        assert_eq!((sample.connections, sample.outstanding, sample.nodes), (Some(4), Some(1), Some(9)));
        assert_eq!((sample.watches, sample.ephemerals, sample.sessions), (Some(4), Some(3), None));
        assert_eq!(sample.followers, Some(Followers { learners: 2, synced: 2 }));
        assert_eq!(sample.memory_bytes, Some(16 << 20));
    }

    #[test]
    fn srvr_alone_yields_a_sample() {
        let refused = "mntr is not executed because it is not in the whitelist.\n";
        let sample = parse(SRVR, refused, "").unwrap();
        assert_eq!((sample.role.as_deref(), sample.received), (Some("leader"), Some(16)));
        assert_eq!(sample.latency.avg, Some(1.5));
        assert_eq!(sample.watches, None);
    }

    #[test]
    fn error_responses_map_to_probe_errors() {
        let error = |srvr, mntr| parse(srvr, mntr, "").unwrap_err();
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(error(not_serving, not_serving), ProbeError::NotServing(String::new()));
        let refused = "srvr is not executed because it is not in the whitelist.\n";
        assert_eq!(error(refused, refused), ProbeError::NotAllowed);
        assert_eq!(error("HTTP/1.1 400 Bad Request\r\n", ""), ProbeError::Foreign);
        assert_eq!(error("", ""), ProbeError::Foreign);
        assert_eq!(error("Zxid: 0xffffffffffffffffffff\nMode\n", "zk_uptime\t-1e99\n"), ProbeError::Foreign);
    }

    #[test]
    fn host_memory_from_envi_is_not_shown_as_server_memory() {
        let ringkeeper = ENVI.replace("3.8.0", "3.9.5-ringkeeper-0.1.0");
        assert_eq!(parse(SRVR, MNTR, &ringkeeper).unwrap().memory_bytes, None);
    }

    #[test]
    fn ringkeeper_memory_metrics_are_parsed() {
        let mntr = format!(
            "{MNTR}zk_process_resident_memory_bytes\t9000\nzk_memory_used\t70\nzk_memory_limit\t100\nzk_memory_short\t0\n"
        );
        let sample = parse(SRVR, &mntr, "").unwrap();
        assert_eq!(sample.memory_bytes, Some(9_000));
        assert_eq!(sample.memory_usage, Some(MemoryUsage { used: 70, limit: 100, short: false }));
        assert_eq!(parse(SRVR, MNTR, ENVI).unwrap().memory_usage, None);
    }

    #[test]
    fn connection_reset_means_too_many_connections_not_down() {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let server = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
                // Closing a socket with unread bytes resets the connection.
                let _ = stream.peek(&mut [0]);
            }
        });
        let result = poll(&server, None, Duration::from_secs(5));
        assert!(matches!(result, PollResult::Unavailable(ProbeError::TooManyConnections)), "{result:?}");
    }
}
