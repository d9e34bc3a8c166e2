//! Writes the answer of each four-letter word, first of srvr, stat and hash.

use crate::metrics::{self, Depth, Family, Labels, Series, Unit, decimals};
use crate::model::{
    ClientLoad, Connection, ConnectionSession, Deadlines, Latency, Members, Mode, ServerStatus, WatchCounts,
};
use crate::version;
use ringkeeper_config::key_type::Key;
use ringkeeper_config::keys;
use ringkeeper_core::acl::host_address;
use ringkeeper_core::frontend::{HotPath, HotPaths, SAMPLE};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::text::{MemberIds, Notice};
use ringkeeper_host::date;
use ringkeeper_host::procfs::kib;
use ringkeeper_runtime::Runtime;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;

pub(super) fn srvr(server: &ServerStatus, out: &mut String) {
    head(server, out);
    body(server, out);
    if let Some(ids) = member_ids(server) {
        line!(out, "{ids}");
    }
}

/// ZooKeeper has no such line. So it appears only if there is a problem, or if `ringkeeper status` may lack the port or
/// the credentials to ask each member.
fn member_ids(server: &ServerStatus) -> Option<MemberIds> {
    let (all, own) = (&server.consensus.members.as_ref()?.all, server.consensus.server_id);
    let learners = server.consensus.learners.iter().map(|learner| &learner.status);
    let present: BTreeSet<u8> = learners.filter(|it| it.up_to_date).map(|it| it.id.0).chain([own]).collect();
    let members: Vec<u8> = all.iter().map(|member| member.id).collect();
    let absent = members.iter().copied().filter(|id| server.mode == Mode::Leader && !present.contains(id)).collect();
    let ids = MemberIds { own, members, absent };

    let is_secured = server.clients.secure_client_port.is_some()
        || [&keys::SESSION_REQUIRE_SASL, &keys::ENFORCE_AUTH].iter().any(|key| server.settings.is_on(key));
    (is_secured || !ids.absent.is_empty() || !ids.is_member()).then_some(ids)
}

pub(super) fn stat(server: &ServerStatus, out: &mut String) {
    head(server, out);
    line!(out, "Clients:");
    connections(server, false, out);
    body(server, out);
}

pub(super) fn hash(server: &ServerStatus, out: &mut String) {
    for (zxid, digest) in &server.tree.digests {
        line!(out, "{:x}: {digest}", zxid.0);
    }
}

fn head(server: &ServerStatus, out: &mut String) {
    line!(out, "Zookeeper version: {}", version::zookeeper());
    if server.mode == Mode::ReadOnly {
        line!(out, "READ-ONLY mode; serving only read-only clients");
    }
}

fn body(server: &ServerStatus, out: &mut String) {
    let Latency { min_us, avg_us, max_us } = server.clients.latency;
    line!(out, "Latency min/avg/max: {}/{}/{}", min_us / 1000, decimals(avg_us / 1000.0), max_us / 1000);
    line!(out, "Received: {}", server.clients.received);
    line!(out, "Sent: {}", server.clients.sent);
    line!(out, "Connections: {}", server.clients.alive_connections);
    line!(out, "Outstanding: {}", server.clients.outstanding);
    line!(out, "Zxid: {}", server.tree.zxid);
    line!(out, "Mode: {}", server.mode.name());
    line!(out, "Node count: {}", server.shown_node_count());
    if server.mode == Mode::Leader {
        let sizes = server.consensus.proposal_size;
        line!(out, "Proposal sizes last/min/max: {}/{}/{}", sizes.last, sizes.min, sizes.max);
    }
    // ZooKeeper has no such lines. They appear only while there is a problem.
    server.warnings.iter().for_each(|warning| line!(out, "{}", Notice::Warning(warning)));
    server.notes.iter().for_each(|note| line!(out, "{}", Notice::Note(note)));
    if server.consensus.is_upgrade_pending {
        line!(out, "{}", Notice::UpgradePending);
    }
    if server.consensus.is_takeover_pending && server.serving {
        line!(out, "{}", Notice::TakeoverPending);
    }
}

// conf and dirs.

/// This server's own settings, which conf shows after ZooKeeper's.
const OWN: [&Key; 10] = [
    &keys::PROFILE,
    &keys::CLIENT_CORES,
    &keys::LOG_DRIVER,
    &keys::LOG_DURABILITY,
    &keys::LOG_BATCH_MAX_BYTES,
    &keys::LOG_BATCH_MAX_DELAY,
    &keys::LOG_SEGMENT_BYTES,
    &keys::SNAP_COUNT,
    &keys::ADMIN_ENABLE,
    &keys::ADMIN_PORT,
];

/// conf: ZooKeeper's lines in their order, then those of this server alone.
pub(super) fn conf(server: &ServerStatus, out: &mut String) {
    let directories = &server.storage.directories;
    let value = |key: &Key| server.settings.text(key).unwrap_or_default().to_owned();
    let setting = |key: &Key, out: &mut String| line!(out, "{}={}", key.name, value(key));
    line!(out, "{}={}", keys::CLIENT_PORT.name, server.clients.client_port.map_or(-1, i32::from));
    line!(out, "{}={}", keys::SECURE_CLIENT_PORT.name, server.clients.secure_client_port.map_or(-1, i32::from));
    line!(out, "{}={}", keys::DATA_DIR.name, directories.data.display());
    line!(out, "dataDirSize={}", directories.data_bytes);
    line!(out, "{}={}", keys::DATA_LOG_DIR.name, directories.log.display());
    line!(out, "dataLogSize={}", directories.log_bytes);
    for key in [
        &keys::TICK_TIME,
        &keys::MAX_CLIENT_CNXNS,
        &keys::MIN_SESSION_TIMEOUT,
        &keys::MAX_SESSION_TIMEOUT,
        &keys::CLIENT_PORT_LISTEN_BACKLOG,
    ] {
        setting(key, out);
    }
    line!(out, "serverId={}", server.consensus.server_id);
    if let Some(all) = &server.consensus.members {
        members(all, server, out);
    }
    OWN.iter().for_each(|key| setting(key, out));
}

/// Adds the lines of an ensemble's member: its limits and ports, and the list of all members.
fn members(members: &Members, server: &ServerStatus, out: &mut String) {
    let me = &members.me;
    for key in [&keys::INIT_LIMIT, &keys::SYNC_LIMIT] {
        line!(out, "{}={}", key.name, server.settings.text(key).unwrap_or_default());
    }
    line!(out, "electionAlg=3");
    line!(out, "electionPort={}", me.elections[0]);
    line!(out, "quorumPort={}", me.peer.first().map_or(0, |(_, port)| *port));
    line!(out, "peerType={}", u8::from(!me.votes));
    line!(out, "membership: ");
    line!(out, "{}", members.text());
}

pub(super) fn dirs(server: &ServerStatus, out: &mut String) {
    line!(out, "datadir_size: {}", server.storage.directories.data_bytes);
    line!(out, "logdir_size: {}", server.storage.directories.log_bytes);
}

// dump: sessions, ephemeral nodes and connections.

pub(super) fn dump(server: &ServerStatus, out: &mut String) {
    line!(out, "SessionTracker dump:");
    let session = |session: &SessionId, out: &mut String| line!(out, "\t{session}");
    if let Some(own) = &server.listings.local_sessions {
        sets("Local Session", own, out, session);
    }
    match server.mode {
        Mode::Standalone | Mode::Leader => {
            let title = if server.listings.local_sessions.is_some() { "Global Session" } else { "Session" };
            sets(title, &server.listings.sessions, out, session);
        }
        // Only the leader knows when a session ends.
        Mode::Follower | Mode::Observer | Mode::ReadOnly => {
            line!(out, "Global Sessions({}):", server.listings.session_timeouts.len());
            for (session, timeout_ms) in &server.listings.session_timeouts {
                line!(out, "{session}\t{timeout_ms}ms");
            }
        }
    }
    line!(out, "ephemeral nodes dump:");
    line!(out, "Sessions with Ephemerals ({}):", server.listings.ephemerals.len());
    for (session, paths) in &server.listings.ephemerals {
        line!(out, "{session}:");
        paths.iter().for_each(|path| line!(out, "\t{path}"));
    }
    line!(out, "Connections dump:");
    sets("Connections", &server.listings.connection_deadlines, out, |(peer, session), out| {
        line!(out, "\tip: {} sessionId: {session}", java_address(*peer))
    });
}

/// Writes items by the time at which they end: the number of times, the number of items, then the items of each time.
fn sets<T>(title: &str, deadlines: &Deadlines<T>, out: &mut String, mut one: impl FnMut(&T, &mut String)) {
    let total: usize = deadlines.0.iter().map(|(_, things)| things.len()).sum();
    line!(out, "{title} Sets ({})/({total}):", deadlines.0.len());
    for (at, things) in &deadlines.0 {
        line!(out, "{} expire at {}:", things.len(), date::java(*at));
        things.iter().for_each(|thing| one(thing, out));
    }
}

// envi: the environment of the process. There is no Java here, and the lines about it say so; they stay because tools expect
// them.

/// Java's text for a property that does not exist.
const NOT_THERE: &str = "<NA>";

/// Facts that envi shows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Environment {
    /// Name of the machine.
    pub host_name: String,
    /// Version of the kernel.
    pub os_version: String,
    /// User who runs the server.
    pub user_name: String,
    pub user_home: String,
    /// Working directory.
    pub user_dir: String,
    /// Directory of temporary files.
    pub temp_dir: String,
    /// Available memory of the machine, in MiB.
    pub memory_free_mib: u64,
    /// Memory of the machine, in MiB.
    pub memory_total_mib: u64,
}

impl Environment {
    /// Asks the system. Values that it does not tell stay empty.
    pub fn gather() -> Environment {
        let file = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let kernel = |name: &str| file(&format!("/proc/sys/kernel/{name}")).trim().to_owned();
        let variable = |name: &str| std::env::var(name).unwrap_or_default();
        let meminfo = file("/proc/meminfo");
        let mib = |name: &str| kib(&meminfo, name).unwrap_or(0) >> 20;
        Environment {
            host_name: kernel("hostname"),
            os_version: kernel("osrelease"),
            user_name: user_name(),
            user_home: variable("HOME"),
            user_dir: std::env::current_dir().map(|dir| dir.display().to_string()).unwrap_or_default(),
            temp_dir: std::env::temp_dir().display().to_string(),
            memory_free_mib: mib("MemAvailable"),
            memory_total_mib: mib("MemTotal"),
        }
    }

    /// Writes the answer to envi.
    pub(super) fn write(&self, out: &mut String) {
        line!(out, "Environment:");
        for (name, value) in self.entries() {
            line!(out, "{name}={value}");
        }
    }

    /// Returns names and values in ZooKeeper's order.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let mib = |number: u64| format!("{number}MB");
        let mut all =
            vec![("zookeeper.version", version::zookeeper().to_owned()), ("host.name", self.host_name.clone())];
        let java = ["java.version", "java.vendor", "java.home", "java.class.path", "java.library.path"];
        all.extend(java.map(|name| (name, NOT_THERE.to_owned())));
        all.extend([
            ("java.io.tmpdir", self.temp_dir.clone()),
            ("java.compiler", NOT_THERE.to_owned()),
            ("os.name", "Linux".to_owned()),
            ("os.arch", if std::env::consts::ARCH == "x86_64" { "amd64" } else { std::env::consts::ARCH }.to_owned()),
            ("os.version", self.os_version.clone()),
            ("user.name", self.user_name.clone()),
            ("user.home", self.user_home.clone()),
            ("user.dir", self.user_dir.clone()),
            ("os.memory.free", mib(self.memory_free_mib)),
            ("os.memory.max", mib(self.memory_total_mib)),
            ("os.memory.total", mib(self.memory_total_mib)),
        ]);
        all
    }
}

/// Returns the name of the user who runs this process, or the user's number if there is no name.
fn user_name() -> String {
    let Ok(own) = std::fs::metadata("/proc/self") else { return String::new() };
    let number = own.uid().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    named(&users, &number).unwrap_or(&number).to_owned()
}

/// Returns the name for a user's number in a text of the format passwd(5).
fn named<'a>(users: &'a str, number: &str) -> Option<&'a str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == number).then_some(name)
    })
}

// hotp and hotc: the most requested paths, and the busiest clients. ZooKeeper has no such words.

const PATHS: usize = 50;

/// Path with its request rates. They are estimates: only samples that were certainly of this path count.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HotRate {
    pub path: HotPath,
    pub reads_per_second: f64,
    pub writes_per_second: f64,
}

/// Returns the paths with the most requests, the most frequent first.
pub(crate) fn rates(hot: &HotPaths) -> Vec<HotRate> {
    let seconds = hot.period.as_secs_f64();
    let rate = |samples: u64| match seconds > 0.0 {
        true => (samples as f64 * f64::from(SAMPLE) / seconds * 10.0).round() / 10.0,
        false => 0.0,
    };
    let rated =
        |path: HotPath| HotRate { reads_per_second: rate(path.reads), writes_per_second: rate(path.writes), path };
    hot.clone().hottest().into_iter().take(PATHS).map(rated).collect()
}

/// hotp: a line of column names, then reads per second, writes per second and path, separated by tabs. The path extends to the
/// end of its line. Paths with a single sample are left out, since it says nothing about the rate.
pub(super) fn hotp(server: &ServerStatus, out: &mut String) {
    line!(out, "reads_per_second\twrites_per_second\tpath");
    let sure = rates(&server.clients.hot).into_iter().filter(|rate| rate.path.samples() > 1);
    for HotRate { path, reads_per_second, writes_per_second } in sure {
        line!(out, "{reads_per_second}\t{writes_per_second}\t{}", on_one_line(&path.path));
    }
}

/// Escapes control characters, as in `\n`: clients may send any text as a path, and it must stay on one line.
fn on_one_line(path: &str) -> String {
    let shown = |letter: char| if letter.is_control() { letter.escape_default().to_string() } else { letter.into() };
    path.chars().map(shown).collect()
}

/// hotc: a line of column names, then the busiest client addresses with their load and connections, separated by tabs.
pub(super) fn hotc(server: &ServerStatus, out: &mut String) {
    line!(out, "estimated_load\tconnections\taddress");
    for ClientLoad { address, connections, load } in &server.clients.busiest_clients {
        line!(out, "{load}\t{connections}\t{address}");
    }
}

// mntr: one `zk_<name>` and value a line, separated by a tab.

pub(super) fn mntr(server: &ServerStatus, out: &mut String) {
    let mut values = values(server);
    if server.has_clickhouse_form() {
        super::clickhouse::adapt_mntr(server, &mut values);
    }
    for (name, value) in values {
        // Monitoring agents expect numbers, except for versions and states.
        let value = if name == "runtime" { u8::from(value == Runtime::Glommio.name()).to_string() } else { value };
        line!(out, "zk_{name}\t{value}");
    }
}

/// Returns names and values as mntr shows them.
pub fn values(server: &ServerStatus) -> Vec<(String, String)> {
    let mut all = vec![
        ("version".to_owned(), version::zookeeper().to_owned()),
        ("server_state".to_owned(), server.mode.name().to_owned()),
    ];
    all.extend(peer_state(server).map(|state| ("peer_state".to_owned(), state.to_owned())));
    let source = server.consensus.source.filter(|_| server.mode == Mode::Observer);
    all.extend(source.map(|source| ("observer_master_id".to_owned(), source.0.to_string())));
    all.extend(metrics::gauges(server).into_iter().map(|(name, _, value)| (name.to_owned(), value)));
    metrics::zookeeper_families(server).iter().for_each(|family| of_family(family, &mut all));
    if !server.process.runtime.is_empty() {
        all.push(("runtime".to_owned(), server.process.runtime.to_owned()));
    }
    all.extend(server.metrics.iter().map(|(name, count)| (name.clone(), count.to_string())));
    all
}

/// Returns ZooKeeper's term for the state of an ensemble's member.
fn peer_state(server: &ServerStatus) -> Option<&'static str> {
    match server.mode {
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Standalone | Mode::ReadOnly => None,
    }
}

fn of_family(family: &Family, all: &mut Vec<(String, String)>) {
    match &family.series {
        Series::Counter(numbers) | Series::Gauge(numbers) => {
            // The label's value stands before the metric's name.
            let name =
                |labels: &Labels| labels.iter().map(|(_, of)| format!("{of}_")).collect::<String>() + family.name;
            all.extend(numbers.iter().map(|(labels, number)| (name(labels), format!("{number:.0}"))));
        }
        Series::Summary(seen, unit, depth) => summary(family.name, &seen.all, *unit, *depth, all),
        Series::Histogram(..) => {}
    }
}

/// Adds five lines for a distribution, and four quantiles at [`Depth::Advanced`]. ZooKeeper counts whole milliseconds.
fn summary(name: &str, seen: &Histogram, unit: Unit, depth: Depth, all: &mut Vec<(String, String)>) {
    let whole = |value: u128| format!("{:.0}", unit.shown(value as f64).floor());
    let mut add = |prefix: &str, value: String| all.push((format!("{prefix}_{name}"), value));
    add("avg", decimals(unit.shown(seen.mean())));
    add("min", whole(seen.min().into()));
    add("max", whole(seen.max().into()));
    add("cnt", seen.count().to_string());
    add("sum", whole(seen.sum()));
    if depth == Depth::Advanced {
        for (prefix, part) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            add(prefix, whole(seen.quantile(part).into()));
        }
    }
}

// cons, and the clients of stat.

/// Writes a line for each connection. Only cons includes the sessions.
pub(super) fn connections(server: &ServerStatus, with_sessions: bool, out: &mut String) {
    for Connection { peer, interest, queued, received, sent, session, .. } in &server.listings.connections {
        let _ = write!(out, " {}[{interest:x}](queued={queued},recved={received},sent={sent}", java_address(*peer));
        if let Some(session) = session.as_ref().filter(|_| with_sessions) {
            session_fields(session, out);
        }
        out.push_str(")\n");
    }
    out.push('\n');
}

fn session_fields(session: &ConnectionSession, out: &mut String) {
    let ConnectionSession { id, last_operation, established, timeout_ms, .. } = session;
    let _ = write!(out, ",sid={id},lop={last_operation},est={},to={timeout_ms}", established.0);
    if let Some(cxid) = session.last_cxid.filter(|cxid| *cxid >= 0) {
        let _ = write!(out, ",lcxid=0x{cxid:x}");
    }
    let latency = &session.latency;
    let _ = write!(
        out,
        ",lzxid={},lresp={},llat={},minlat={},avglat={:.0},maxlat={}",
        session.last_zxid,
        session.last_response_ms,
        session.last_latency_us / 1000,
        latency.min_us / 1000,
        (latency.avg_us / 1000.0).floor(),
        latency.max_us / 1000,
    );
}

/// Formats an address as Java does: `/127.0.0.1:2181`, `/[0:0:0:0:0:0:0:1]:2181`. An IPv4 client of an IPv6 socket is shown as
/// IPv4.
pub fn java_address(address: SocketAddr) -> String {
    let (host, port) = (host_address(address), address.port());
    if host.contains(':') { format!("/[{host}]:{port}") } else { format!("/{host}:{port}") }
}

// wchs, wchc and wchp.

pub(super) fn watch_summary(server: &ServerStatus, out: &mut String) {
    let WatchCounts { sessions, paths, watches } = watch_counts(server);
    line!(out, "{sessions} connections watching {paths} paths");
    line!(out, "Total watches:{watches}");
}

pub fn watch_counts(server: &ServerStatus) -> WatchCounts {
    let sessions = &server.listings.watches.by_session;
    server.listings.watch_counts.unwrap_or_else(|| WatchCounts {
        sessions: sessions.len(),
        paths: sessions_by_path(server).len(),
        watches: sessions.iter().map(|(_, paths)| paths.len()).sum(),
    })
}

pub(super) fn by_session(server: &ServerStatus, out: &mut String) {
    for (session, paths) in &server.listings.watches.by_session {
        line!(out, "{session}");
        paths.iter().for_each(|path| line!(out, "\t{path}"));
    }
    out.push('\n');
}

pub(super) fn by_path(server: &ServerStatus, out: &mut String) {
    for (path, sessions) in sessions_by_path(server) {
        line!(out, "{path}");
        sessions.iter().for_each(|session| line!(out, "\t{session}"));
    }
    out.push('\n');
}

/// Returns the sessions that watch each path.
pub fn sessions_by_path(server: &ServerStatus) -> BTreeMap<&str, Vec<SessionId>> {
    let mut by_path: BTreeMap<&str, Vec<SessionId>> = BTreeMap::new();
    for (session, paths) in &server.listings.watches.by_session {
        for path in paths {
            by_path.entry(path).or_default().push(*session);
        }
    }
    by_path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_names_are_looked_up_by_uid() {
        let users = "root:x:0:0:root:/root:/bin/sh\n\nbroken\nzk:x:107:110::/var/lib/zk:/bin/false\n";
        assert_eq!((named(users, "107"), named(users, "0"), named(users, "110")), (Some("zk"), Some("root"), None));
    }

    #[test]
    fn environment_has_memory_kernel_and_user() {
        let environment = Environment::gather();
        assert!(environment.memory_total_mib > 0 && !environment.os_version.is_empty());
        assert!(!environment.user_name.is_empty());
    }

    #[test]
    fn addresses_are_written_as_java_does() {
        for (address, text) in [
            ("127.0.0.1:2181", "/127.0.0.1:2181"),
            ("[::ffff:10.0.0.1]:7", "/10.0.0.1:7"),
            ("[::1]:2181", "/[0:0:0:0:0:0:0:1]:2181"),
            ("[fe80::12:ab]:1", "/[fe80:0:0:0:0:0:12:ab]:1"),
            ("[fe80::1%2]:7", "/[fe80:0:0:0:0:0:0:1%2]:7"),
        ] {
            assert_eq!(java_address(address.parse().unwrap()), text);
        }
    }
}
