//! Table of the starts that are refused.

use super::Obstacle;
use crate::support::server::scratch;
use ringkeeper_config::exit::Status;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

/// Directory of one case, and a port that is taken.
pub struct Fixture {
    dir: Arc<TempDir>,
    taken: TcpListener,
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture { dir: scratch(), taken: TcpListener::bind(("127.0.0.1", 0)).unwrap() }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn port(&self) -> u16 {
        self.taken.local_addr().unwrap().port()
    }

    pub fn config(&self) -> PathBuf {
        self.dir().join("zoo.cfg")
    }

    pub fn data(&self) -> PathBuf {
        self.dir().join("data")
    }

    /// Every file and directory with its length.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let (mut pending, mut files) = (vec![self.dir().to_owned()], Vec::new());
        while let Some(dir) = pending.pop() {
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                let metadata = entry.metadata().unwrap();
                if metadata.is_dir() {
                    pending.push(entry.path());
                }
                files.push((entry.path(), metadata.len()));
            }
        }
        files.sort();
        files
    }

    pub fn configure_bytes(&self, bytes: &[u8]) {
        fs::write(self.config(), bytes).unwrap();
    }

    /// Returns `serve` with a configuration file, in which `DIR` and `PORT` stand for those of this place.
    fn serve(&self, text: &str) -> Command {
        let text = text.replace("DIR", self.dir().to_str().unwrap()).replace("PORT", &self.port().to_string());
        self.configure_bytes(text.as_bytes());
        let mut command = self.command(&["serve"]);
        command.arg(self.config());
        command
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringkeeper"));
        command.args(args).current_dir(self.dir());
        super::without_settings(&mut command);
        command
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.dir().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    /// Writes the record of the server's accepted epochs in format `version`, corrupt if `corruption` is not 0.
    fn write_epochs(&self, version: u32, corruption: u8) {
        let mut block = vec![0; 4096];
        block[0..8].copy_from_slice(b"RK-EPOCH");
        block[8..12].copy_from_slice(&version.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&block[0..12]), &block[16..]);
        block[12..16].copy_from_slice(&crc.to_le_bytes());
        block[20] ^= corruption;
        self.write("data/epochs", &block);
    }
}

/// A start that must be refused.
pub struct Case {
    pub name: &'static str,
    pub status: Status,
    /// Expected message, with `DIR` and `PORT`; `*` stands for anything.
    pub message: &'static str,
    pub start: fn(&Fixture) -> Command,
    pub obstacle: Obstacle,
    /// True if `config --check` finds the mistake, too.
    pub checkable: bool,
}

const fn case(name: &'static str, status: Status, start: fn(&Fixture) -> Command, message: &'static str) -> Case {
    Case { name, status, message, start, obstacle: super::none, checkable: true }
}

impl Case {
    /// Marks a mistake that only a starting server finds.
    const fn at_start(self) -> Case {
        Case { checkable: false, ..self }
    }

    const fn behind(self, obstacle: Obstacle) -> Case {
        Case { obstacle, checkable: false, ..self }
    }
}

/// A file with a data directory and these lines.
macro_rules! lines {
    ($text:literal) => {
        |fixture: &Fixture| fixture.serve(concat!("dataDir=DIR/data\nclientPort=0\n", $text))
    };
}

/// A file of an ensemble of three, with these lines.
macro_rules! ensemble {
    ($text:literal) => {
        |fixture: &Fixture| {
            fixture.serve(concat!(
                "dataDir=DIR/data\nclientPort=0\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\n",
                $text
            ))
        }
    };
}

#[rustfmt::skip]
pub fn all() -> Vec<Case> {
    use Status::{Address, Configuration, Damaged, Directory, File, Foreign, Identity, InUse, Machine, Mismatch, Name, Newer, Usage};
    vec![
        // The command line.
        case("unknown flag", Usage, |fixture| fixture.command(&["serve", "--tik-time", "5"]), "unexpected argument '--tik-time' found"),
        case("unknown key in --set", Configuration, |fixture| { let mut command = lines!("")(fixture); command.args(["--set", "tikTime=5"]); command },
            "flag --set tikTime: tikTime is not a known setting; did you mean tickTime?"),
        case("bad value of a flag", Configuration, |fixture| { let mut command = lines!("")(fixture); command.args(["--tick-time", "fast"]); command },
            "flag --tick-time: tickTime=fast is not an integer; expected an integer from 1 to 86400000 (ms), for example tickTime=3000"),
        case("bad value in the environment", Configuration, |fixture| { let mut command = lines!("")(fixture); command.env("RINGKEEPER_TICK_TIME", "0"); command },
            "environment RINGKEEPER_TICK_TIME: tickTime=0 is less than 1; expected an integer from 1 to 86400000 (ms), for example tickTime=3000"),
        // The file.
        case("no such file", File, |fixture| fixture.command(&["serve", "nowhere.cfg"]),
            "nowhere.cfg: the configuration file cannot be read: No such file or directory*; correct the path, or omit it and pass --data-dir *"),
        case("a directory instead of a file", File, |fixture| fixture.command(&["serve", "."]),
            ".: the configuration file cannot be read: Is a directory*; pass the path of the file, not of its directory"),
        case("a file that is no text", Configuration, |fixture| { fixture.configure_bytes(b"d\0a\0"); let mut command = fixture.command(&["serve", "zoo.cfg", "--data-dir"]); command.arg(fixture.data()); command },
            "zoo.cfg:1: the line is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD, or write \\u00e4 for ä"),
        case("an unparsable line", Configuration, |fixture| { fixture.configure_bytes(b"tickTime=5\nx=\\u12"); fixture.command(&["serve", "zoo.cfg", "--data-dir", "data"]) },
            "zoo.cfg:2: `\\u` must be followed by four hexadecimal digits; write a backslash as \\\\"),
        case("no data directory", Configuration, |fixture| fixture.serve("tickTime=5"),
            "dataDir is not set; pass --data-dir *, or set dataDir=* in the configuration file"),
        case("a duration with the unit of a size", Configuration, lines!("tickTime=2G"),
            "DIR/zoo.cfg:3: tickTime=2G has an unknown unit (use one of us, ms, s, m, h, d); expected an integer from 1 to 86400000 (ms), for example tickTime=3000"),
        case("a comment behind a number", Configuration, lines!("tickTime=2000 # ms"),
            "DIR/zoo.cfg:3: tickTime=2000 # ms has a trailing comment, which the properties format treats as part of the value; move the comment to its own line"),
        case("an interval that is none", Configuration, lines!("log.durability=interval:soon"),
            "DIR/zoo.cfg:3: log.durability=interval:soon has an interval that is not an integer from 1 to 60000 (ms); expected always | interval:<ms> | os, for example log.durability=always"),
        case("session limits that cross", Configuration, lines!("tickTime=1000\nmaxSessionTimeout=1500"),
            "DIR/zoo.cfg:4: minSessionTimeout=2000 is larger than maxSessionTimeout=1500; adjust one of the two settings"),
        case("heartbeats that are too rare", Configuration, ensemble!("ensemble.heartbeat.ms=800\nserver.id=1"),
            "DIR/zoo.cfg:6: ensemble.heartbeat.ms=800 makes the minimum failure-detection timeout shorter than two heartbeat intervals*"),
        case("what would weaken security", Configuration, lines!("ssl.authProvider=own"),
            "DIR/zoo.cfg:3: ssl.authProvider=own is not supported: certificates are verified only against the trust store, so clients that a custom provider rejects would be accepted; remove the setting"),
        case("TLS between servers without certificates", Configuration, ensemble!("sslQuorum=true\nssl.quorum.keyStore.location=DIR/nowhere.pem\nserver.id=1"),
            "DIR/zoo.cfg:6: sslQuorum=true requires a trust store to verify the certificates of the other servers; set ssl.quorum.trustStore.location to a PEM file with the CA certificates for servers"),
        case("no key for TLS between servers", Configuration, ensemble!("portUnification=true\nssl.quorum.keyStore.location=DIR/nowhere.pem\nssl.quorum.trustStore.location=DIR/nowhere.pem\nserver.id=1"),
            "DIR/zoo.cfg:7: ssl.quorum.keyStore.location=DIR/nowhere.pem cannot be read: No such file or directory (os error 2); correct the path"),
        case("no key for TLS", Configuration, lines!("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location=DIR/nowhere.pem"),
            "DIR/zoo.cfg:5: ssl.keyStore.location=DIR/nowhere.pem cannot be read: No such file or directory (os error 2); correct the path"),
        case("no such file of members", Configuration, lines!("dynamicConfigFile=nowhere.dynamic"),
            "DIR/zoo.cfg:3: dynamicConfigFile=nowhere.dynamic cannot be read: No such file*; correct the path, or put the server.N entries in the configuration file instead"),
        // The ensemble.
        case("a server line without ports", Configuration, lines!("server.1=localhost"),
            "DIR/zoo.cfg:3: server.1=localhost has no port after its host (an IPv6 address needs brackets); for example server.1=localhost:2888:3888;2181"),
        case("two servers of one number", Configuration, ensemble!("server.3=127.0.0.1:7:8\nserver.id=1"),
            "DIR/zoo.cfg:6: server.3=127.0.0.1:7:8 has the same server ID as another entry (DIR/zoo.cfg:5); give each server a unique ID"),
        case("a malformed observer", Configuration, ensemble!("server.4=127.0.0.1:7:8:obsever\nserver.id=1"),
            "DIR/zoo.cfg:6: server.4=127.0.0.1:7:8:obsever has the role obsever, which is neither participant nor observer; for example server.1=localhost:2888:3888;2181"),
        case("an observer alone", Configuration, lines!("server.1=127.0.0.1:1:2:observer"),
            "DIR/zoo.cfg:3: server.1=127.0.0.1:1:2:observer is an observer without an ensemble; make it a participant, or remove the line"),
        case("one port for two servers", Configuration, ensemble!("server.4=zk4:7:8\nserver.5=zk4:7:9\nserver.id=1"),
            "DIR/zoo.cfg:7: server.5=zk4:7:9 uses zk4:7, which server.4 (DIR/zoo.cfg:6) also uses; use different ports for each server on a machine"),
        case("one port for clients and servers", Configuration, |fixture| fixture.serve("dataDir=DIR/data\nclientPort=2888\nserver.1=127.0.0.1:2888:3888\nserver.2=127.0.0.2:2888:3888\nserver.3=127.0.0.3:2888:3888\nserver.id=1"),
            "DIR/zoo.cfg:2: clientPort=2888 is the same as the quorum port in server.1; use a different port"),
        case("servers of an image that are none", Configuration, |fixture| { let mut command = fixture.command(&["serve", "--data-dir", "data"]); command.env("ZOO_SERVERS", "zoo1 zoo2"); command },
            "environment ZOO_SERVERS: zoo1 is not a valid server entry; write server.N=host:2888:3888;2181 for each server, separated by spaces"),
        // Identity of this server.
        case("no myid", Identity, ensemble!(""),
            "the server ID is unknown: DIR/data/myid does not exist; check that the dataDir volume is mounted; if it is, pass --id N, or write the N of this server's server.N entry to that file"),
        case("myid is no number", Identity, |fixture| { fixture.write("data/myid", b"one\n"); ensemble!("")(fixture) },
            "DIR/data/myid:1: \"one\" is not an integer from 0 to 255; the file must contain only the N of this server's server.N entry"),
        case("myid out of range", Identity, |fixture| { fixture.write("data/myid", b"256"); ensemble!("")(fixture) },
            "DIR/data/myid:1: \"256\" is not an integer from 0 to 255; ZooKeeper accepts larger IDs, but the new servers need not keep them: renumber the server.N entries from 1, in the same way on every server, and write each server's new ID to its myid file"),
        case("not among the servers", Identity, |fixture| { fixture.write("data/myid", b"9"); ensemble!("")(fixture) },
            "DIR/data/myid: server.id=9 is not among the configured server IDs (1 2 3); use the ID of this server's entry, or add server.9 on every server"),
        case("two numbers", Identity, |fixture| { fixture.write("data/myid", b"1"); let mut command = ensemble!("")(fixture); command.args(["--id", "2"]); command },
            "flag --id: server.id=2 contradicts DIR/data/myid, which contains 1; correct whichever is wrong: a data directory belongs to exactly one server"),
        // Directories.
        case("a file instead of a directory", Directory, |fixture| { fixture.write("data", b""); lines!("")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data cannot be used: not a directory; a file is in the way of the directory: choose another directory, or move the file"),
        case("a file above the directory", Directory, |fixture| { fixture.write("file", b""); fixture.serve("dataDir=DIR/file/data") },
            "DIR/zoo.cfg:1: dataDir=DIR/file/data cannot be used: Not a directory*; a file is in the way of the directory: choose another directory, or move the file"),
        case("no directory, and none to be made", Directory, lines!("datadir.autocreate=false"),
            "DIR/zoo.cfg:1: dataDir=DIR/data does not exist; create it, or correct the path: with datadir.autocreate=false the server does not create directories"),
        case("no permission", Directory, lines!(""),
            "DIR/zoo.cfg:1: dataDir=DIR/data cannot be used: Permission denied*; make the user that the server runs as its owner (chown), with mode 700").behind(super::no_permission),
        case("mounted for reading", Directory, lines!(""),
            "DIR/zoo.cfg:1: dataDir=DIR/data cannot be used: Read-only file system*; under systemd, add the directory to ReadWritePaths= with `systemctl edit ringkeeper`; otherwise remount the file system read-write, or move the directory with its contents to another one").behind(super::read_only),
        // Owner of the data.
        case("ZooKeeper's data", Foreign, |fixture| { fixture.write("data/version-2/snapshot.0", b"ZKSN"); lines!("")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data holds the data of a ZooKeeper server (version-2/); use an empty directory to start without data, or convert this one with `ringkeeper import`"),
        case("another server's data", Foreign, |fixture| { fixture.write("data/owner", b"format=1\nensemble=ringkeeper\nserver=2\n"); ensemble!("server.id=1")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data holds the data of server 2 of ensemble ringkeeper, but this is server 1 of ensemble ringkeeper; correct the directory, myid or --id; if the data was moved here on purpose, remove the file owner"),
        case("another ensemble's data", Foreign, |fixture| { fixture.write("data/owner", b"format=1\nensemble=blue\nserver=1\n"); ensemble!("server.id=1")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data holds the data of server 1 of ensemble blue, but this is server 1 of ensemble ringkeeper; correct the directory or ensemble.name; if the ensemble was renamed, remove the file owner"),
        // Pairs of log and data.
        case("directories that have changed places", Mismatch, |fixture| { fixture.write("data/segment.1", b""); fixture.write("log/epochs", b""); lines!("dataLogDir=DIR/log")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data is swapped with dataLogDir=DIR/log: the data or the transaction log is in the directory meant for the other; swap the two settings, or the mounts; nothing was written"),
        case("a log directory that came later", Mismatch, |fixture| { fixture.write("data/segment.1", b""); fixture.write("data/snap.1", b""); lines!("dataLogDir=DIR/log")(fixture) },
            "DIR/zoo.cfg:3: dataLogDir=DIR/log does not contain the transaction log, which is in DIR/data with the data; remove the dataLogDir setting, or first move segment.* and identity.log from there to DIR/log"),
        case("a log directory that was left out", Mismatch, |fixture| { fixture.write("data/snap.1", b""); lines!("")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data has the data of a server but not its transaction log; is dataLogDir missing? Set it, or move segment.* and identity.log from there to DIR/data; if the transaction log is permanently lost, keep the remaining files, and restore a backup into new directories"),
        case("the directory of a log for data", Mismatch, |fixture| { fixture.write("data/segment.1", b""); lines!("")(fixture) },
            "DIR/zoo.cfg:1: dataDir=DIR/data has a transaction log but no data; is it a server's dataLogDir? If so, set it as dataLogDir, and set dataDir to the directory that contains identity.data or epochs"),
        case("a newer format", Newer, |fixture| { fixture.write_epochs(7, 0); lines!("")(fixture) },
            "epochs has format version 7, but this release reads version 2: use the release that wrote it").at_start(),
        case("damaged data", Damaged, |fixture| { fixture.write_epochs(1, 1); lines!("")(fixture) },
            "stored data is corrupt: epochs at offset 0: the epoch record fails its checksum; this server is standalone, so no other server has the lost data: keep its directories, and restore a backup into new ones; *").at_start(),
        case("a directory in use", InUse, |fixture| { fixture.write("data/lock", b""); hold(&fixture.data().join("lock")); lines!("")(fixture) },
            "DIR/data is in use by another process; stop that process, or give each server its own directory").at_start(),
        // Addresses.
        case("client port in use", Address, |fixture| fixture.serve("dataDir=DIR/data\nclientPortAddress=127.0.0.1\nclientPort=PORT"),
            "DIR/zoo.cfg:3: clientPort=PORT: cannot listen for clients on 127.0.0.1:PORT: Address already in use*; another process is using the port: stop it (`ss -ltnp` shows which one), or choose another port").at_start(),
        case("peer port in use", Address, |fixture| fixture.serve("dataDir=DIR/data\nclientPort=0\nserver.1=127.0.0.1:PORT:2\nserver.2=127.0.0.1:3:4\nserver.id=1"),
            "DIR/zoo.cfg:3: server.1=127.0.0.1:PORT:2: cannot listen for the other servers on 127.0.0.1:PORT: Address already in use*; another process is using the port: stop it (`ss -ltnp` shows which one), or choose another port").at_start(),
        case("admin port in use", Address, lines!("admin.serverPort=PORT\nadmin.serverAddress=127.0.0.1"),
            "*cannot listen on 127.0.0.1:PORT (admin.serverPort)*choose another port*").at_start(),
        case("an address of another machine", Address, lines!("clientPortAddress=192.0.2.1"),
            "DIR/zoo.cfg:3: clientPortAddress=192.0.2.1: cannot listen for clients on 192.0.2.1:0: Cannot assign requested address*; this machine has no such address: correct it, or listen on all addresses").at_start(),
        case("no such client address", Name, lines!("clientPortAddress=nowhere.invalid"),
            "DIR/zoo.cfg:3: clientPortAddress=nowhere.invalid*cannot be resolved: *; correct *, or use an IP address"),
        case("no such own name", Name, |fixture| fixture.serve("dataDir=DIR/data\nclientPort=0\nserver.1=nowhere.invalid:1:2\nserver.2=127.0.0.1:3:4\nserver.id=1"),
            "DIR/zoo.cfg:3: server.1=nowhere.invalid:1:2*cannot be resolved: *; correct *, or use an IP address"),
        // The machine.
        case("little locked memory", Machine, lines!("runtime=glommio"),
            "DIR/zoo.cfg:3: runtime=glommio: the locked memory limit (RLIMIT_MEMLOCK) is 64 KiB, but 512 KiB are needed. Raise the limit with ulimit -l, LimitMEMLOCK= in a systemd unit, or docker run --ulimit memlock=-1. Alternatively, set runtime=auto, which selects epoll").behind(super::little_locked_memory),
        case("no io_uring", Machine, lines!("runtime=glommio"),
            "DIR/zoo.cfg:3: runtime=glommio: the kernel denies access to io_uring (Operation not permitted*). In a container, the usual cause is the seccomp profile: allow io_uring_setup,*. Alternatively, set runtime=auto, which selects epoll").behind(super::no_io_uring),
        case("no io_uring for the log", Machine, lines!("log.driver=uring-dsync"),
            "DIR/zoo.cfg:3: log.driver=uring-dsync: the kernel denies access to io_uring (Operation not permitted*). *. Alternatively, set log.driver=auto, which does not require io_uring").behind(super::no_io_uring),
    ]
}

/// Locks a file for as long as this test runs.
fn hold(path: &Path) {
    let file = fs::File::open(path).unwrap();
    file.lock().unwrap();
    std::mem::forget(file);
}
