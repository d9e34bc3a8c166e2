//! The typed configuration, which the rest of the server reads. `build` derives it from the settings.

mod access;
pub mod admin;
mod build;
mod client_address;
pub mod client_view;
pub mod credentials;
pub mod ensemble;
mod entries;
mod groups;
mod jaas;
pub(crate) mod jaas_section;
mod jaas_source;
pub mod limits;
mod log;
pub mod membership;
pub mod peer_sasl;
mod ports;
pub mod reconfig;
pub mod sasl;
mod server_id;
pub mod store;
mod takeover;
pub mod tls;

pub use access::{Access, AlternativeName};
pub use log::{Log, driver_name, needs_uring};

use crate::address::Address;
use crate::four_letter::Whitelist;
use crate::origin::Origin;
use crate::settings::problem::Problems;
use crate::settings::{Inputs, Settings, values};
use crate::{Key, keys};
use admin::Admin;
use ensemble::Ensemble;
use limits::Limits;
use ringkeeper_core::frontend::ClickHouseConfig;
use ringkeeper_core::sasl::NameRules;
use std::path::PathBuf;
use std::time::Duration;
use tls::Tls;

/// Typed configuration of the server.
#[derive(Debug, Clone)]
pub struct Config {
    pub data: Data,
    pub clients: Clients,
    /// TLS for clients; `None` if no port speaks it.
    pub tls: Option<Tls>,
    pub limits: Limits,
    pub sessions: Sessions,
    pub tree: TreeRules,
    pub access: Access,
    /// Rules that turn Kerberos principals into the user names of ACLs.
    pub names: NameRules,
    pub log: Log,
    pub snapshots: Snapshots,
    pub executors: Executors,
    pub runtime: RuntimeChoice,
    /// The ensemble; `None` if the server is standalone.
    pub ensemble: Option<Ensemble>,
    /// Servers of a ZooKeeper ensemble that is to be taken over; empty if there is none.
    pub takeover: Vec<Origin>,
    /// The allowed four-letter words.
    pub words: Whitelist,
    pub admin: Admin,
    /// Requests that take at least this long are reported; `None`: none is.
    pub slow_request: Option<Duration>,
    pub logging: Logging,
    /// Audit log of the clients' changes; `None`: none is written.
    pub audit: Option<Audit>,
    /// Settings that this configuration was built from, for `ringkeeper config` and the command `conf`.
    pub settings: Settings,
}

/// Directories of the server's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Data {
    /// Snapshots and the server's own records.
    pub dir: PathBuf,
    /// The transaction log; equal to `dir` unless given.
    pub log_dir: PathBuf,
    /// Missing directories are created.
    pub create: bool,
    /// An empty server may begin a new ensemble without the file `initialize`.
    pub creates_tree: bool,
}

/// Settings of the client ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clients {
    /// Address of the client port; unused if `plain` is false.
    pub address: Address,
    /// The client port is open; false if clients have only the TLS port.
    pub plain: bool,
    /// The client port accepts TLS, too.
    pub unified: bool,
    /// Address of the port that accepts only TLS.
    pub secure: Option<Address>,
    /// Length of the accept queue; `None` leaves it to the server.
    pub backlog: Option<u32>,
    /// TCP keepalive is enabled.
    pub keepalive: bool,
    /// Largest request in bytes, without its length prefix.
    pub max_frame: u32,
    /// Limit in bytes on a connection's backlog of unsent output (`connection.unsent.bytes`).
    pub max_unsent: usize,
    /// ClickHouse Keeper's dialect, if it is served.
    pub clickhouse: Option<ClickHouseConfig>,
}

impl Clients {
    /// Lists the addresses that clients can connect to, for messages.
    fn display_all(&self) -> String {
        let plain = self.plain.then(|| {
            if self.unified { format!("{} (TLS or plaintext)", self.address) } else { self.address.to_string() }
        });
        let secure = self.secure.as_ref().map(|secure| format!("{secure} (TLS)"));
        plain.into_iter().chain(secure).collect::<Vec<_>>().join(" and ")
    }
}

/// `tickTime`, and the bounds of the session timeout that a client can negotiate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sessions {
    pub tick: Duration,
    pub min_timeout: Duration,
    pub max_timeout: Duration,
}

/// Settings for quotas, containers and TTL znodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeRules {
    /// Znodes with a time to live are allowed.
    pub extended_types: bool,
    /// Hard quotas reject writes.
    pub enforce_quota: bool,
    /// Interval between searches for empty containers and expired znodes.
    pub container_check_interval: Duration,
    /// Maximum number of containers and expired znodes deleted in a minute.
    pub container_max_per_minute: u32,
    /// Age at which a container that was never used is deleted; `None` is never.
    pub container_max_never_used: Option<Duration>,
}

/// What the executors run on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeChoice {
    Epoll,
    /// Requires io_uring; the server does not start without it.
    Glommio,
}

/// When snapshots are taken, and how they are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshots {
    /// Transactions between two snapshots, before jitter is applied. A large tree may wait for more.
    pub every_transactions: u32,
    /// Bytes of log between two snapshots; `None` is no limit.
    pub every_log_bytes: Option<u64>,
    /// Number of snapshots to keep.
    pub retain: u32,
    /// Bytes per second while a snapshot is written; `None` is no limit.
    pub max_rate: Option<u64>,
    pub zstd_level: i32,
}

/// The cores that the process may use.
#[derive(Clone, Copy, Debug)]
pub struct Cores {
    pub count: usize,
    /// True if they are all those of a host for containers, so that their number says nothing about this server's share.
    pub are_contended: bool,
}

impl From<usize> for Cores {
    fn from(count: usize) -> Cores {
        Cores { count, are_contended: false }
    }
}

/// Whether the server shares the machine's cores with other processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Few cores, or cores shared with other processes.
    Shared,
    /// The machine's cores are for this server, so executors are pinned.
    Dedicated,
}

impl Profile {
    pub const fn name(self) -> &'static str {
        match self {
            Profile::Shared => "shared",
            Profile::Dedicated => "dedicated",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executors {
    pub profile: Profile,
    /// Number of executors for clients, besides the replica's.
    pub client_cores: u16,
    /// Number of connections that the replica's executor takes before the client executors get any.
    pub replica_connections: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoggingFormat {
    Text,
    /// One JSON object a line.
    Json,
}

/// Settings of the server log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Logging {
    /// The level or filter directives in `logging.level`.
    pub filter: String,
    pub format: LoggingFormat,
}

/// Audit log of the clients' changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audit {
    /// `None`: the lines go to the server's own log.
    pub file: Option<PathBuf>,
    pub json: bool,
    /// Size in bytes at which the file is rotated.
    pub max_bytes: u64,
    /// Number of rotated files that are kept.
    pub files: u32,
}

impl Config {
    /// Returns one client or HTTP listener for each host setting in use, so that the hosts can be checked: the setting,
    /// a description for messages, and the address. The two metrics ports share a host, so one stands for both.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static Key, &'static str, &Address)> {
        let Admin { listen, metrics, secure_metrics, .. } = &self.admin;
        let all = [
            (&keys::CLIENT_PORT_ADDRESS, "clients", self.clients.plain.then_some(&self.clients.address)),
            (&keys::SECURE_CLIENT_PORT_ADDRESS, "TLS clients", self.clients.secure.as_ref()),
            (&keys::ADMIN_ADDRESS, "admin commands", listen.as_ref()),
            (&keys::METRICS_HOST, "metrics", metrics.as_ref().or(secure_metrics.as_ref().map(|(address, _)| address))),
        ];
        all.into_iter().filter_map(|(key, purpose, address)| Some((key, purpose, address?)))
    }

    pub fn executor_count(&self) -> usize {
        1 + usize::from(self.executors.client_cores)
    }

    /// Reads all settings, and the files that they depend on, such as `myid` and the JAAS file.
    ///
    /// Returns the configuration with its warnings, or all problems if one of them is an error.
    pub fn load(inputs: &Inputs, cores: impl Into<Cores>) -> Result<(Config, Problems), Problems> {
        let mut problems = Problems::default();
        let settings = Settings::resolve(inputs, &mut problems);
        let config = build::build(settings, cores.into(), &mut problems);
        match config {
            Some(config) if problems.errors.is_empty() => Ok((config, problems)),
            _ => Err(problems),
        }
    }

    /// Returns the TLS settings for connections to other servers; `None` if TLS is neither used nor accepted.
    pub fn peer_tls(&self) -> Option<&Tls> {
        self.ensemble.as_ref()?.tls.as_ref().map(|peers| &peers.tls)
    }

    /// Returns the line that the server logs at start: role, addresses, durability and directories.
    pub fn announcement(&self) -> String {
        let role = self.ensemble.as_ref().map_or_else(|| "standalone server".to_owned(), Ensemble::describe);
        format!(
            "{role}, clients on {}; durability {}; log driver {}, profile {}, client cores {}; data in {}, log in {}",
            self.clients.display_all(),
            values::describe_durability(self.log.durability),
            driver_name(self.log.driver),
            self.executors.profile.name(),
            self.executors.client_cores,
            self.data.dir.display(),
            self.data.log_dir.display(),
        )
    }
}
