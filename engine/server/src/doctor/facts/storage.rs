//! Examines the storage of data and log: file system, devices below it, free space.

use super::kernel::existing;
use super::{Wanted, chosen, numbers};
use ringkeeper_config::address::address;
use ringkeeper_config::{Config, Ensemble};
use ringkeeper_daemon::directory::Mount;
use ringkeeper_host::procfs::Files;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_net::listen;
use ringkeeper_txnlog::disk::FsDisk;
use rustix::fs::{AtFlags, CWD, StatxFlags, statvfs, statx};
use serde::Serialize;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A directory that the server uses.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Storage {
    /// `data`, `log`, or both.
    pub purpose: &'static str,
    pub dir: String,
    pub exists: bool,
    /// Path that was examined: the directory, or else its nearest existing parent.
    pub examined: String,
    pub mount: Option<Mount>,
    /// Devices that hold it, below partitions, volumes and arrays.
    pub devices: Vec<Device>,
    /// Free space for users other than root, bytes.
    pub free: Option<u64>,
    pub size: Option<u64>,
    /// Number of files that can still be created; `None` if the file system has no fixed limit.
    pub free_inodes: Option<u64>,
    /// Error that this user gets when writing there.
    pub not_writable: Option<String>,
    /// True if direct I/O works.
    pub direct: Option<bool>,
    /// Alignment that direct I/O needs, bytes; `None` before Linux 6.1, which does not tell.
    pub alignment: Option<u64>,
    /// Length of the largest existing snapshot, bytes.
    pub snapshot: Option<u64>,
    /// Bytes of the existing transaction log.
    #[serde(skip)]
    pub log: u64,
    /// Bytes of `*.damaged` files.
    #[serde(skip)]
    pub set_aside: u64,
    /// Process that has locked the directory.
    pub in_use_by: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(in crate::doctor) struct Device {
    pub name: String,
    /// `write back` if a sync has to flush a cache of the device, else `write through`.
    pub write_cache: Option<String>,
    /// True for a disk that turns. Virtual devices may report this without cause.
    pub rotational: Option<bool>,
    pub scheduler: Option<String>,
    /// Smallest unit of the device, bytes.
    pub block: Option<u64>,
}

impl Storage {
    pub(super) fn read(files: &dyn Files, purpose: &'static str, dir: &Path) -> Storage {
        let dir = dir.display().to_string();
        let examined = existing(files, &dir).unwrap_or_else(|| "/".to_owned());
        let mount = mount_of(&files.text("/proc/self/mountinfo").unwrap_or_default(), &examined);
        let devices = mount.as_ref().map(|mount| devices(files, mount)).unwrap_or_default();
        Storage { purpose, exists: files.resolve(&dir).is_some(), dir, examined, mount, devices, ..Storage::default() }
    }

    pub(super) fn try_out(&mut self, files: &dyn Files) {
        let path = PathBuf::from(&self.examined);
        if let Ok(space) = statvfs(&path) {
            self.free = Some(space.f_bavail.saturating_mul(space.f_frsize));
            self.size = Some(space.f_blocks.saturating_mul(space.f_frsize));
            self.free_inodes = Some(space.f_favail).filter(|_| space.f_files > 0);
        }
        match private_dir(&path, ".ringkeeper-doctor") {
            Ok(scratch) => self.try_direct(scratch.path()),
            Err(error) => self.not_writable = Some(error.to_string()),
        }
        self.snapshot = file_lengths(&path, |name| name.starts_with("snap.")).max();
        self.log = file_lengths(&path, |name| ringkeeper_txnlog::format::segment_sequence(name).is_some()).sum();
        self.set_aside = file_lengths(&path, |name| name.ends_with(".damaged")).sum();
        let locks = files.text("/proc/locks").unwrap_or_default();
        let lock = path.join("lock").metadata().ok();
        self.in_use_by = lock.and_then(|lock| holder(&locks, lock.dev(), lock.ino()));
    }

    fn try_direct(&mut self, scratch: &Path) {
        match FsDisk::open(scratch) {
            Ok(disk) => self.direct = Some(disk.direct()),
            Err(error) => self.not_writable = Some(error.to_string()),
        }
        let probe = scratch.join(ringkeeper_txnlog::disk::PROBE);
        let told = statx(CWD, &probe, AtFlags::empty(), StatxFlags::DIOALIGN).ok();
        let told = told.filter(|told| told.stx_mask & StatxFlags::DIOALIGN.bits() != 0);
        self.alignment = told.map(|told| u64::from(told.stx_dio_offset_align.max(told.stx_dio_mem_align)));
    }
}

/// Returns the mount with the longest path above `dir`. Of several at one place the last counts, since it hides the others.
fn mount_of(mounts: &str, dir: &str) -> Option<Mount> {
    let above = Mount::all(mounts).filter(|mount| Path::new(dir).starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.len())
}

/// Returns the devices below a mount. A file system without a device number of its own names a device as its source.
fn devices(files: &dyn Files, mount: &Mount) -> Vec<Device> {
    let by_number = files.resolve(&format!("/sys/dev/block/{}", mount.number));
    let by_name = || {
        let device = files.resolve(&mount.source).unwrap_or_else(|| mount.source.clone());
        files.resolve(&format!("/sys/class/block/{}", device.strip_prefix("/dev/")?))
    };
    let mut found = Vec::new();
    if let Some(dir) = by_number.or_else(by_name) {
        collect(files, &dir, 0, &mut found);
    }
    found
}

fn collect(files: &dyn Files, dir: &str, depth: u32, found: &mut Vec<Device>) {
    /// Limit on nested devices (volumes on arrays on partitions). No real machine has more.
    const DEEPEST: u32 = 8;
    let Some(dir) = whole(files, dir).filter(|_| depth < DEEPEST) else { return };
    let below = files.names(&format!("{dir}/slaves"));
    for name in &below {
        if let Some(slave) = files.resolve(&format!("/sys/class/block/{name}")) {
            collect(files, &slave, depth + 1, found);
        }
    }
    if below.is_empty() {
        let queue = |what: &str| files.text(&format!("{dir}/queue/{what}"));
        let device = Device {
            name: dir.rsplit('/').next().unwrap_or_default().to_owned(),
            write_cache: queue("write_cache"),
            rotational: queue("rotational").map(|text| text == "1"),
            scheduler: queue("scheduler").map(|text| chosen(&text).unwrap_or(text)),
            block: queue("logical_block_size").and_then(|text| text.parse().ok()),
        };
        if !found.contains(&device) {
            found.push(device);
        }
    }
}

/// Returns the directory of a device; for a partition, that of its whole device.
fn whole(files: &dyn Files, dir: &str) -> Option<String> {
    let candidates = [Some(dir), dir.rsplit_once('/').map(|(parent, _)| parent)];
    candidates.into_iter().flatten().find(|dir| !files.names(&format!("{dir}/queue")).is_empty()).map(str::to_owned)
}

fn file_lengths(dir: &Path, is_wanted: fn(&str) -> bool) -> impl Iterator<Item = u64> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let wanted = entries.filter(move |entry| is_wanted(&entry.file_name().to_string_lossy()));
    wanted.filter_map(|entry| Some(entry.metadata().ok()?.len()))
}

/// Returns the process that holds a lock on a file. Fields of `/proc/locks`: number, kind, mode, access, process,
/// `major:minor:inode`, range.
fn holder(locks: &str, device: u64, inode: u64) -> Option<u32> {
    let file = format!("{:02x}:{:02x}:{inode}", rustix::fs::major(device), rustix::fs::minor(device));
    locks.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(4);
        let process = fields.next()?.parse().ok()?;
        (fields.next()? == file).then_some(process)
    })
}

// Addresses: whether the server can listen on its own, and the distance to the other servers.

/// Timeout for connecting to a server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Number of connections that are timed for each address.
const TRIPS: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Network {
    /// Addresses that the server listens on.
    pub listening: Vec<Listening>,
    pub peers: Vec<Peer>,
    /// Range of local ports that the kernel gives to outgoing connections.
    pub ephemeral: Option<(u16, u16)>,
    /// Ports in this range that the kernel leaves out.
    pub reserved: Vec<u16>,
    /// Longest queue of connections that are not yet accepted.
    pub somaxconn: Option<u64>,
}

/// An address that the server listens on.
#[derive(Clone, Debug, Serialize)]
pub(in crate::doctor) struct Listening {
    /// Use of the address: clients, peers, the admin server, metrics.
    pub purpose: &'static str,
    /// As configured.
    pub address: String,
    pub port: u16,
    /// Error when listening on it.
    pub refused: Option<String>,
    /// True if another process listens on it.
    pub taken: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(in crate::doctor) struct Peer {
    pub id: u8,
    /// `host:port`.
    pub address: String,
    /// Time to resolve its name, microseconds.
    pub resolve_us: f64,
    /// Result of connecting to it.
    pub outcome: Reached,
    /// Median time of a TCP handshake, microseconds.
    pub round_trip_us: Option<f64>,
}

/// Result of connecting to another server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::doctor) enum Reached {
    /// A process listens there.
    Open,
    /// The machine answers, but no process listens.
    Refused,
    /// No answer: a wrong address, a firewall, or a machine that is off.
    Unreachable(String),
    /// The name has no address.
    Unresolved(String),
}

impl Network {
    pub(super) fn read(files: &dyn Files) -> Network {
        let range = files.text("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
        let mut ends = range.split_ascii_whitespace().filter_map(|port| port.parse().ok());
        let reserved = files.text("/proc/sys/net/ipv4/ip_local_reserved_ports").unwrap_or_default();
        let reserved = numbers(&reserved).into_iter().filter_map(|port| u16::try_from(port).ok());
        Network {
            ephemeral: ends.next().zip(ends.next()),
            reserved: reserved.collect(),
            somaxconn: files.number("/proc/sys/net/core/somaxconn"),
            ..Network::default()
        }
    }

    /// Tries to listen on the server's own addresses, and to connect to all other servers at once.
    pub(super) fn try_out(&mut self, config: &Config) {
        let addresses = [
            ("clients", config.clients.plain.then_some(&config.clients.address)),
            ("clients with TLS", config.clients.secure.as_ref()),
            ("the admin server", config.admin.listen.as_ref()),
            ("metrics", config.admin.metrics.as_ref()),
        ];
        for (purpose, address) in addresses {
            self.listening.extend(address.map(|at| Listening::try_out(purpose, at.to_string(), at.port, at.resolve())));
        }
        let Some(ensemble) = &config.ensemble else { return };
        let port = ensemble.me().peer.first().map_or(0, |(_, port)| *port);
        match ensemble.resolve() {
            Ok(own) => self.listening.extend(own.into_iter().map(|addresses| {
                let port = addresses.first().map_or(port, SocketAddr::port);
                Listening::try_out("peers", ensemble.me().peer_text(), port, Ok(addresses))
            })),
            Err(error) => self.listening.push(Listening::try_out("peers", ensemble.me().peer_text(), port, Err(error))),
        }
        self.peers = peers(ensemble);
    }
}

impl Listening {
    fn try_out(purpose: &'static str, address: String, port: u16, resolved: io::Result<Vec<SocketAddr>>) -> Listening {
        // One usable address is enough, as when the server starts.
        let tried = resolved.and_then(|addresses| {
            let none = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
            addresses.into_iter().fold(none, |before, address| before.or_else(|_| listen(address, 1).map(drop)))
        });
        let taken = tried.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        Listening { purpose, address, port, refused: tried.err().map(|error| error.to_string()), taken }
    }
}

fn peers(ensemble: &Ensemble) -> Vec<Peer> {
    let others = ensemble.members.iter().filter(|member| member.id != ensemble.id);
    let ways = others.flat_map(|member| member.peer.iter().map(|(host, port)| (member.id, host.as_str(), *port)));
    std::thread::scope(|scope| {
        let trials: Vec<_> = ways.map(|(id, host, port)| scope.spawn(move || Peer::try_out(id, host, port))).collect();
        trials.into_iter().filter_map(|trial| trial.join().ok()).collect()
    })
}

impl Peer {
    /// Returns the silence that a packet causes that is lost twice, in milliseconds.
    pub fn longest_silence_ms(&self, wanted: &Wanted) -> u64 {
        let round_trip_ms = self.round_trip_us.map_or(0, |us| (us / 1e3).ceil() as u64);
        wanted.silence_min_ms + 4 * round_trip_ms
    }

    fn try_out(id: u8, host: &str, port: u16) -> Peer {
        let began = Instant::now();
        let resolved = (host, port).to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        let resolve_us = micros(began.elapsed());
        let (outcome, round_trip_us) = match resolved {
            Ok(addresses) => reach(&addresses),
            Err(error) => (Reached::Unresolved(error.to_string()), None),
        };
        Peer { id, address: address(host, port), resolve_us, outcome, round_trip_us }
    }
}

fn reach(addresses: &[SocketAddr]) -> (Reached, Option<f64>) {
    let mut outcome = Reached::Unreachable("the host name resolves to no address".to_owned());
    for address in addresses {
        let mut trips = Vec::new();
        for _ in 0..TRIPS {
            let began = Instant::now();
            outcome = match TcpStream::connect_timeout(address, TIMEOUT) {
                Ok(_) => Reached::Open,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Reached::Refused,
                Err(error) => Reached::Unreachable(error.to_string()),
            };
            if matches!(outcome, Reached::Unreachable(_)) {
                break;
            }
            trips.push(micros(began.elapsed()));
        }
        if !trips.is_empty() {
            trips.sort_by(f64::total_cmp);
            return (outcome, trips.get(trips.len() / 2).copied());
        }
    }
    (outcome, None)
}

fn micros(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::super::kernel::Recorded;
    use super::*;
    use ringkeeper_host::procfs::Host;
    use std::net::TcpListener;

    const MOUNTS: &str = "22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw,discard\n\
                          23 22 0:5 / /proc rw - proc proc rw\n\
                          24 22 253:1 /x /var/lib/zoo\\040keeper rw,noatime master:2 shared:3 - xfs /dev/mapper/vg-zk rw\n";

    #[test]
    fn longest_matching_mount_point_wins() {
        let mount = mount_of(MOUNTS, "/var/lib").unwrap();
        assert_eq!((mount.kind.as_str(), mount.point.as_str(), mount.number.as_str()), ("ext4", "/", "254:0"));
        assert_eq!(mount.options, ["rw", "relatime", "rw", "discard"]);
        assert_eq!(mount_of(MOUNTS, "/var/lib/zoo keeper/log").unwrap().kind, "xfs");
        assert_eq!(mount_of("nonsense\n", "/"), None);
    }

    #[test]
    fn disks_are_found_below_volumes_and_partitions() {
        let files = Recorded::parse(
            "@ /sys/dev/block/253:1 -> /sys/devices/virtual/block/dm-1\n\
             @ /sys/devices/virtual/block/dm-1/queue/write_cache\nwrite back\n\
             @ /sys/devices/virtual/block/dm-1/slaves/sda2\n\n@ /sys/devices/virtual/block/dm-1/slaves/sdb2\n\n\
             @ /sys/class/block/sda2 -> /sys/devices/pci/ata1/block/sda/sda2\n\
             @ /sys/class/block/sdb2 -> /sys/devices/pci/ata2/block/sdb/sdb2\n\
             @ /sys/devices/pci/ata1/block/sda/sda2/size\n1\n@ /sys/devices/pci/ata2/block/sdb/sdb2/size\n1\n\
             @ /sys/devices/pci/ata1/block/sda/queue/rotational\n1\n\
             @ /sys/devices/pci/ata1/block/sda/queue/scheduler\nnone [mq-deadline] bfq\n\
             @ /sys/devices/pci/ata2/block/sdb/queue/rotational\n0\n",
        );
        let mount = mount_of(MOUNTS, "/var/lib/zoo keeper").unwrap();
        let found = devices(&files, &mount);
        let names: Vec<_> = found.iter().map(|device| (device.name.as_str(), device.rotational)).collect();
        assert_eq!(names, [("sda", Some(true)), ("sdb", Some(false))]);
        assert_eq!(found[0].scheduler.as_deref(), Some("mq-deadline"));
    }

    #[test]
    fn device_is_found_by_mount_source_if_its_number_is_unknown() {
        let files =
            Recorded::parse("@ /sys/class/block/nvme0n1 -> /sys/x/nvme0n1\n@ /sys/x/nvme0n1/queue/rotational\n0\n");
        let mount = Mount { source: "/dev/nvme0n1".into(), number: "0:33".into(), ..Mount::default() };
        assert_eq!(devices(&files, &mount)[0].name, "nvme0n1");
        assert!(devices(&files, &Mount { source: "tmpfs".into(), ..mount }).is_empty());
    }

    #[test]
    fn lock_holder_is_read_from_proc_locks() {
        let locks = "1: POSIX  ADVISORY  READ  812 fe:00:99 0 EOF\n2: FLOCK  ADVISORY  WRITE 4711 fe:00:1234 0 EOF\n";
        let device = rustix::fs::makedev(0xfe, 0);
        assert_eq!((holder(locks, device, 1234), holder(locks, device, 5)), (Some(4711), None));
    }

    #[test]
    fn directory_probe_leaves_no_files() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let mut storage = Storage::read(&Host, "data", &dir.path().join("not/yet"));
        storage.try_out(&Host);
        assert_eq!(Path::new(&storage.examined), dir.path());
        assert_eq!(storage.not_writable, None);
        assert!(storage.free.unwrap() > 0 && storage.direct.is_some() && storage.mount.is_some());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn ephemeral_and_reserved_ports_are_parsed() {
        let network = Network::read(&Recorded::parse(
            "@ /proc/sys/net/ipv4/ip_local_port_range\n1024\t60999\n@ /proc/sys/net/ipv4/ip_local_reserved_ports\n2181,2888-2889\n",
        ));
        assert_eq!((network.ephemeral, network.reserved), (Some((1024, 60999)), vec![2181, 2888, 2889]));
    }

    #[test]
    fn port_probe_distinguishes_used_and_free_ports() {
        // No other process uses this address, so the port is free again once it is closed.
        let taken = TcpListener::bind("127.0.0.9:0").unwrap();
        let address = taken.local_addr().unwrap();
        let tried = Listening::try_out("clients", "here".into(), address.port(), Ok(vec![address]));
        assert!(tried.taken && tried.refused.is_some());
        let open = Peer::try_out(2, "127.0.0.9", address.port());
        assert!(open.outcome == Reached::Open && open.round_trip_us.unwrap() > 0.0, "{open:?}");
        drop(taken);
        // A process that another test is starting may hold the port until it runs its own program.
        let mut tries = (0..500).map(|_| {
            std::thread::sleep(core::time::Duration::from_millis(10));
            Listening::try_out("clients", "here".into(), address.port(), Ok(vec![address]))
        });
        let tried = tries.find(|tried| !tried.taken).expect("the port is free");
        assert_eq!(tried.refused, None);
        let refused = Peer::try_out(2, "127.0.0.9", address.port());
        assert!(refused.outcome == Reached::Refused && refused.round_trip_us.is_some(), "{refused:?}");
    }

    #[test]
    fn unresolvable_peer_is_reported() {
        let peer = Peer::try_out(3, "no such host", 1);
        assert!(matches!(peer.outcome, Reached::Unresolved(_)), "{peer:?}");
    }
}
