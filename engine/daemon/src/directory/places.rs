//! Finds the two parts of a server, data and log, and takes them for a start.

use super::record::{self, Found, Identity, PairMismatch};
use super::{Diagnosis, DirectoryError, ZOOKEEPER, failed, look};
use ringkeeper_config::{Config, Problems, UnusablePath};
use ringkeeper_node::OnCorruption;
use ringkeeper_offline::Directories;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::{ViewDisk, is_full};
use ringkeeper_txnlog::epochs::{self, EPOCHS};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery, Summary, start_over};
use sd_notify::NotifyState;
use serde::Serialize;
use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, ptr};

/// The directories of a server. Both may be the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Places {
    /// Epoch record and snapshots.
    pub(crate) data: PathBuf,
    pub(crate) log: PathBuf,
    /// Whether other servers vote, and so have the data that may be missing here, and whether the operator allows the
    /// server to replace any lost part from them (`ensemble.repair`).
    pub(crate) on_corruption: OnCorruption,
}

/// Content with which a server starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    From(Found),
    /// Nothing: one part is lost for good, and the server gets everything from the others.
    Over,
}

impl Places {
    /// Returns the configured directories.
    pub(crate) fn of(config: &Config) -> Places {
        let on_corruption = match config.ensemble.as_ref().filter(|own| own.ids(true).any(|id| id != own.id)) {
            None => OnCorruption::Alone,
            Some(ensemble) if ensemble.repair => OnCorruption::Discard,
            Some(_) => OnCorruption::Refuse,
        };
        let (data, log) = (config.data.dir.clone(), config.data.log_dir.clone());
        // Two names of one directory count as one.
        let is_one = data.canonicalize().is_ok_and(|data| log.canonicalize().is_ok_and(|log| log == data));
        let log = if is_one { data.clone() } else { log };
        Places { data, log, on_corruption }
    }

    /// Returns true if log and data are in one directory.
    pub(crate) fn together(&self) -> bool {
        self.data == self.log
    }

    /// Decides how the server would start with these contents. Changes nothing.
    pub(super) fn compare(&self, data: &Contents, log: Option<&Contents>) -> Result<Start, PairMismatch> {
        let initialize = data.initialize || log.is_some_and(|log| log.initialize);
        let found = record::check_pair(data, log).and_then(|found| match found {
            Found::Nothing if !initialize => {
                self.expected_disk().map_or(Ok(found), |at| Err(PairMismatch::NotMounted(at)))
            }
            Found::Untied if !self.together() => self.prove().map(|()| found),
            _ => Ok(found),
        });
        match found {
            Ok(found) => Ok(Start::From(found)),
            Err(apart) if apart.may_be_given_up() && self.may_replace(&apart, initialize) => Ok(Start::Over),
            Err(apart) => Err(apart),
        }
    }

    fn expected_disk(&self) -> Option<String> {
        let missing = [&self.data, &self.log].into_iter().find_map(|dir| missing_above(dir));
        missing.map(|at| at.display().to_string())
    }

    /// Returns true if other servers have the missing part, and the operator has allowed to get it from them: for this
    /// start, or for a volume that loses its content by design.
    fn may_replace(&self, apart: &PairMismatch, initialize: bool) -> bool {
        match (self.on_corruption, apart) {
            (OnCorruption::Alone, _) => false,
            (OnCorruption::Discard, PairMismatch::LogMissing) => initialize || begins_anew(&self.log),
            (OnCorruption::Discard, PairMismatch::DataMissing) => initialize || begins_anew(&self.data),
            _ => initialize,
        }
    }

    /// Checks that files without identity records fit together. Damage is reported and repaired later, by recovery.
    fn prove(&self) -> Result<(), PairMismatch> {
        // The files of a running server change while they are read.
        if Directories::new(&self.data, Some(&self.log)).in_use() {
            return Ok(());
        }
        let dirs = Dirs { log: ViewDisk::new(&self.log), data: ViewDisk::new(&self.data) };
        let opened = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default());
        match opened.and_then(|mut recovery| recovery.replay(&mut Ignore)) {
            Err(OpenError::Incomplete(why)) => Err(PairMismatch::Unfit(why)),
            Ok(Summary { loss: Some(loss), .. }) => Err(PairMismatch::Unfit(loss.to_string())),
            _ => Ok(()),
        }
    }

    /// Records durably that this start has both parts. `dirs` are the same directories, locked by this process.
    /// Errors: the directories have changed since they were examined, or the system fails.
    pub(crate) fn take(&self, dirs: &Dirs) -> Result<(), OpenError> {
        let failed = |source| OpenError::Io { what: format!("opening {}", self.data.display()), source };
        let contents = |dir: &Path| Contents::of(dir).map_err(|(_, wrong, _)| failed(io::Error::other(wrong)));
        let data = contents(&self.data)?;
        let log = if self.together() { None } else { Some(contents(&self.log)?) };
        let changed = |apart| {
            failed(io::Error::other(format!("the contents of the directories changed during startup: {apart:?}")))
        };
        let before = match self.compare(&data, log.as_ref()).map_err(changed)? {
            Start::From(Found::Tied(identity)) => Some(identity),
            Start::From(_) => None,
            Start::Over => {
                error!(
                    "part of this server's data is permanently lost: it starts with an empty state, and cannot \
                     vote until it has caught up with a leader"
                );
                start_over(dirs)?;
                None
            }
        };
        match record::record_start(&self.data, &self.log, before) {
            // Interrupted records still fit each other. The server itself reports the full disk, and goes on when there is
            // room.
            Err(error) if is_full(&error) => warn!(%error, "cannot record this start in the identity files"),
            recorded => recorded.map_err(failed)?,
        }
        // The file was for this start only.
        for dir in [&self.data, &self.log] {
            match fs::remove_file(dir.join(INITIALIZE)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
                _ => {}
            }
        }
        Ok(())
    }
}

// Contents of a directory: its owner, and the parts of a server that it holds.

/// File with which the operator allows the server to begin without the missing part. ZooKeeper has the same file for the same
/// purpose.
pub(crate) const INITIALIZE: &str = "initialize";

/// One of the two parts of a server: its data, or its log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Part {
    /// True if there are files of this part, even if they were put aside as damaged.
    pub(super) files: bool,
    /// Its identity record.
    pub(super) identity: Option<Identity>,
}

/// Contents of a directory; empty if it does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// Epoch record and snapshots.
    pub(super) data: Part,
    /// Segments.
    pub(super) log: Part,
    /// True if an identity record fails its checksum.
    pub(super) damaged_record: bool,
    /// True if the data shows that there has been a log.
    pub(super) history: bool,
    /// True if there are snapshots or logs of a ZooKeeper server.
    pub(super) zookeeper: bool,
    /// Owner record.
    pub(super) owner: Option<Vec<u8>>,
    /// True if there is a file [`INITIALIZE`].
    pub(super) initialize: bool,
}

impl Contents {
    /// Reads the names in a directory, and its small records.
    pub(super) fn of(dir: &Path) -> Result<Contents, Diagnosis> {
        let mut contents = Contents { owner: read(dir, record::FILE)?, ..Contents::default() };
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(contents),
            entries => entries.map_err(|error| failed(&error))?,
        };
        for entry in entries {
            let name = entry.map_err(|error| failed(&error))?.file_name();
            let name = name.to_string_lossy();
            let snapshot = name.starts_with("snap.");
            contents.history |= snapshot && !name.ends_with(".damaged") && !name.ends_with(".tmp");
            contents.data.files |= snapshot || name.starts_with(EPOCHS);
            contents.log.files |= name.starts_with("segment.");
            contents.initialize |= name == INITIALIZE;
        }
        for (part, name) in [(&mut contents.data, record::DATA), (&mut contents.log, record::LOG)] {
            if let Some(bytes) = read(dir, name)? {
                part.identity = record::parse(name, &bytes)?;
                contents.damaged_record |= part.identity.is_none();
            }
        }
        // Recovery reports an epoch record that is damaged or newer.
        let epochs = epochs::load(&*ViewDisk::new(dir)).ok().flatten();
        contents.history |= epochs.is_some_and(|epochs| epochs.current.0 > 0);
        let below = fs::read_dir(dir.join(ZOOKEEPER)).into_iter().flatten().flatten();
        contents.zookeeper = below.map(|entry| entry.file_name()).any(|name| {
            let name = name.to_string_lossy();
            name.starts_with("snapshot.") || name.starts_with("log.")
        });
        Ok(contents)
    }

    pub(super) fn without_records(&self) -> Contents {
        let part = |part: Part| Part { identity: None, ..part };
        Contents { data: part(self.data), log: part(self.log), damaged_record: false, ..self.clone() }
    }

    /// Returns true if there are files of a Ringkeeper server.
    pub(super) fn ringkeeper(&self) -> bool {
        self.data.files || self.log.files
    }
}

fn read(dir: &Path, name: &str) -> Result<Option<Vec<u8>>, Diagnosis> {
    match fs::read(dir.join(name)) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(failed(&error)),
    }
}

// Waits for a disk that is mounted after the server has started. Nothing is written meanwhile.

/// Shortest pause between two checks. A check is quick unless it has to read a whole log.
const PAUSE: Duration = Duration::from_millis(500);
/// A pause is at least this many times as long as the check before it.
const LOOKS: u32 = 10;
/// Interval at which the unchanged problem is logged again.
const ASK_EVERY: Duration = Duration::from_secs(60);

/// Waits until the directories hold parts that belong together. SIGHUP reads the configuration again, since the mistake may be
/// there. Returns `None` if the server is asked to stop.
/// Errors: [`UnusablePath`], for a problem that mounting a disk does not solve.
pub(crate) fn until_there(
    mut config: Config,
    read_again: &dyn Fn() -> Result<(Config, Problems), Vec<String>>,
) -> Result<Option<Config>, UnusablePath> {
    let Some(mut failure) = passing(&config)? else { return Ok(Some(config)) };
    let signals = Signals::hold();
    let mut asked: Option<(Instant, String)> = None;
    let mut pause = PAUSE;
    loop {
        let question = failure.unusable.to_string();
        if asked.as_ref().is_none_or(|(at, before)| *before != question || at.elapsed() >= ASK_EVERY) {
            error!("{question}. The server is waiting, and will start automatically once this is fixed");
            // The server goes on if the process manager cannot be notified.
            let _ = sd_notify::notify(&[NotifyState::Status(&format!("waiting: {question}"))]);
            asked = Some((Instant::now(), question));
        }
        match signals.next(pause) {
            Some(libc::SIGHUP) => match read_again() {
                Ok((again, _)) => config = again,
                Err(said) => said.iter().for_each(|line| error!("{line}")),
            },
            Some(_) => {
                info!("stopping");
                return Ok(None);
            }
            None => {}
        }
        let began = Instant::now();
        let Some(still) = passing(&config)? else {
            info!("transaction log and data found: continuing startup");
            return Ok(Some(config));
        };
        (failure, pause) = (still, PAUSE.max(began.elapsed() * LOOKS));
    }
}

/// Returns the problem with the directories if mounting a disk can solve it.
fn passing(config: &Config) -> Result<Option<DirectoryError>, UnusablePath> {
    match look(config) {
        Ok(()) => Ok(None),
        Err(failure) if failure.may_pass => Ok(Some(failure)),
        Err(failure) => Err(failure.unusable),
    }
}

/// Blocks SIGTERM, SIGINT and SIGHUP for its lifetime, and returns them one by one. A signal that arrives between two calls of
/// `next` is not lost; one that is still pending at the end takes its usual effect.
struct Signals {
    held: libc::sigset_t,
    before: libc::sigset_t,
}

impl Signals {
    fn hold() -> Signals {
        let (mut held, mut before) = (MaybeUninit::uninit(), MaybeUninit::uninit());
        // SAFETY: both sets are written before they are read, and live through the calls.
        unsafe {
            libc::sigemptyset(held.as_mut_ptr());
            for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
                libc::sigaddset(held.as_mut_ptr(), signal);
            }
            libc::pthread_sigmask(libc::SIG_BLOCK, held.as_ptr(), before.as_mut_ptr());
            Signals { held: held.assume_init(), before: before.assume_init() }
        }
    }

    /// Returns the next signal, or `None` if none arrives `within` this time.
    fn next(&self, within: Duration) -> Option<i32> {
        let until = Instant::now() + within;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let left = libc::timespec { tv_sec: left.as_secs() as _, tv_nsec: left.subsec_nanos().into() };
            // SAFETY: the set and the time live through the call; nothing is asked about the signal's sender.
            let signal = unsafe { libc::sigtimedwait(&raw const self.held, ptr::null_mut(), &raw const left) };
            if signal > 0 {
                return Some(signal);
            }
            // Any other signal interrupts the wait.
            if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
                return None;
            }
        }
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        // SAFETY: the set was filled by the kernel.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.before, ptr::null_mut()) };
    }
}

// Mounts of this machine: disks that should be mounted, and volumes that lose their content by design.

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Mount {
    /// Directory within its file system that is mounted.
    #[serde(skip)]
    pub root: String,
    pub point: String,
    /// Type of the file system, such as ext4.
    pub kind: String,
    /// The device, as the mount names it.
    pub source: String,
    /// Options of the mount and of the file system.
    pub options: Vec<String>,
    /// Number of the device, `major:minor`.
    pub number: String,
}

impl Mount {
    /// Parses `/proc/self/mountinfo`. A line has numbers, device, root, mount point, options, optional fields, a dash, type,
    /// source, more options.
    pub fn all(mountinfo: &str) -> impl Iterator<Item = Mount> {
        mountinfo.lines().filter_map(|line| {
            let (front, back) = line.split_once(" - ")?;
            let front: Vec<&str> = front.split(' ').collect();
            let [_, _, number, root, point, options, ..] = front[..] else { return None };
            let mut back = back.split(' ');
            let (kind, source) = (back.next()?.to_owned(), back.next()?.to_owned());
            let options = options.split(',').chain(back.next().unwrap_or_default().split(','));
            let options = options.filter(|option| !option.is_empty()).map(str::to_owned).collect();
            let (root, point, number) = (unescape(root), unescape(point), number.to_owned());
            Some(Mount { root, point, kind, source, options, number })
        })
    }
}

/// Returns the mount point of the disk for `dir` if `/etc/fstab` names it and it is not mounted.
pub(super) fn missing_above(dir: &Path) -> Option<PathBuf> {
    missing(&fs::read_to_string("/etc/fstab").ok()?, &mountinfo()?, &resolved(dir))
}

/// Returns true if `dir` is a volume that starts empty with its container: a tmpfs, or an emptyDir of Kubernetes.
pub(super) fn begins_anew(dir: &Path) -> bool {
    mountinfo().is_some_and(|mounts| is_volatile(&mounts, &resolved(dir)))
}

fn mountinfo() -> Option<String> {
    fs::read_to_string("/proc/self/mountinfo").ok()
}

/// Resolves the symbolic links in the existing part of a path.
fn resolved(dir: &Path) -> PathBuf {
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let there = absolute.ancestors().find_map(|above| Some((above, above.canonicalize().ok()?)));
    there.map_or(absolute.clone(), |(above, real)| match absolute.strip_prefix(above) {
        Ok(rest) if !rest.as_os_str().is_empty() => real.join(rest),
        _ => real,
    })
}

fn missing(fstab: &str, mountinfo: &str, dir: &Path) -> Option<PathBuf> {
    let mounted: Vec<PathBuf> = Mount::all(mountinfo).map(|mount| mount.point.into()).collect();
    let lines = fstab.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let points = lines.filter_map(|line| line.split_whitespace().nth(1)).map(|point| PathBuf::from(unescape(point)));
    let mut above = points.filter(|point| point.is_absolute() && dir.starts_with(point));
    above.find(|point| !mounted.contains(point))
}

fn is_volatile(mountinfo: &str, dir: &Path) -> bool {
    // The last mount at a place hides the others.
    let mount = Mount::all(mountinfo).filter(|mount| Path::new(&mount.point) == dir).last();
    mount.is_some_and(|mount| mount.kind == "tmpfs" || mount.root.contains("/kubernetes.io~empty-dir/"))
}

/// Decodes a path of these files: blanks and the like are written as a backslash and three octal digits.
fn unescape(text: &str) -> String {
    let mut parts = text.split('\\');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |plain, part| match part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
        Some(byte) => format!("{plain}{}{}", char::from(byte), &part[3..]),
        None => format!("{plain}\\{part}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_signal_stays_pending_until_it_is_read() {
        let signals = Signals::hold();
        assert_eq!(signals.next(Duration::from_millis(1)), None);
        // SAFETY: signals this thread alone, which holds the signal.
        unsafe { libc::pthread_kill(libc::pthread_self(), libc::SIGHUP) };
        assert_eq!(signals.next(Duration::from_secs(60)), Some(libc::SIGHUP));
        assert_eq!(signals.next(Duration::from_millis(1)), None);
    }

    const MOUNTED: &str = "\
28 1 254:0 / / rw,relatime - ext4 /dev/vda rw
30 28 254:16 / /srv/my\\040data rw - ext4 /dev/vdb rw
31 28 0:30 / /scratch rw - tmpfs tmpfs rw
32 28 254:0 /var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/log /datalog rw - ext4 /dev/vda rw";

    #[test]
    fn unmounted_fstab_entry_is_detected() {
        let fstab = "# <file system> <mount point>\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\n\
                     UUID=3 /srv/my\\040data ext4 nofail 0 2\n UUID=4\t/srv/log\text4 nofail 0 2\n";
        let missing = |dir: &str| missing(fstab, MOUNTED, Path::new(dir));
        assert_eq!(missing("/srv/log"), Some("/srv/log".into()));
        assert_eq!(missing("/srv/log/of/ringkeeper"), Some("/srv/log".into()));
        for there in ["/srv/my data/ringkeeper", "/srv/logs", "/var/lib/ringkeeper"] {
            assert_eq!(missing(there), None, "{there}");
        }
    }

    #[test]
    fn volatile_container_volumes_are_detected() {
        for (dir, volatile) in
            [("/datalog", true), ("/scratch", true), ("/scratch/log", false), ("/srv/my data", false)]
        {
            assert_eq!(is_volatile(MOUNTED, Path::new(dir)), volatile, "{dir}");
        }
    }

    #[test]
    fn symlinks_are_resolved_in_the_existing_part_of_a_path() {
        let top = tempfile::tempdir().unwrap();
        let real = top.path().canonicalize().unwrap();
        std::os::unix::fs::symlink(&real, real.join("link")).unwrap();
        assert_eq!(resolved(&real.join("link/not/there")), real.join("not/there"));
        assert_eq!(resolved(&real), real);
    }
}
