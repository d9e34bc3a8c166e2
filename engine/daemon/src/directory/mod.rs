//! Examines the data directories before anything in them is changed: whether the server can use them, and whose data
//! they hold.

pub(crate) mod addresses;
mod contents;
mod diagnosis;
pub(crate) mod ensemble_key;
pub(crate) mod former_ensembles;
mod identity;
mod mismatch_message;
mod mounts;
mod owner;
mod pairing;
mod record;
mod storage_dirs;
mod wait;

use contents::Contents;
use diagnosis::{Diagnosis, diagnose_io_error};
use ringkeeper_config::exit::Status;
use ringkeeper_config::{Config, UnusablePath, keys};
use ringkeeper_offline::{Directories, unfinished};
use rustix::fs::Access;
use std::path::Path;
use std::{fs, io};

pub use diagnosis::io_error_hint;
pub use owner::Owner;
pub(crate) use storage_dirs::StorageDirs;
pub(crate) use wait::wait_until_usable;

/// Subdirectory in which ZooKeeper keeps its snapshots and its log.
const ZOOKEEPER_DIR: &str = "version-2";

/// Directory that the server needs.
struct RequiredDirectory<'a> {
    path: &'a Path,
    /// The setting that names it, with its source and value.
    setting: String,
}

impl RequiredDirectory<'_> {
    fn unusable(&self, Diagnosis { status, reason, hint }: Diagnosis) -> UnusablePath {
        UnusablePath { setting: self.setting.clone(), reason, hint, status }
    }

    fn io_error(&self, error: &io::Error) -> UnusablePath {
        self.unusable(diagnose_io_error(error))
    }
}

/// Reason why the server cannot use its directories.
struct DirectoryError {
    unusable: UnusablePath,
    /// True if mounting a disk can solve it.
    is_transient: bool,
}

impl From<UnusablePath> for DirectoryError {
    fn from(unusable: UnusablePath) -> DirectoryError {
        DirectoryError { unusable, is_transient: false }
    }
}

/// Checks that the directories have no other owner, and belong together. Changes nothing.
pub fn examine(config: &Config) -> Result<(), UnusablePath> {
    check_directories(config).map_err(|failure| failure.unusable)
}

fn check_directories(config: &Config) -> Result<(), DirectoryError> {
    let expected_owner = Owner::from_config(config);
    let dirs = StorageDirs::from_config(config);
    let mut dir_contents = Vec::new();
    for required in required_directories(config) {
        match fs::metadata(required.path) {
            Ok(metadata) if !metadata.is_dir() => {
                return Err(required.io_error(&io::Error::from(io::ErrorKind::NotADirectory)).into());
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => check_autocreate(config, &required)?,
            Err(error) => return Err(required.io_error(&error).into()),
        }
        if *required.path == dirs.data && unfinished::is_unfinished(required.path) {
            // What such a run has left is not examined, because the server deletes it.
            return if may_abandon(config) { Ok(()) } else { Err(unfinished_error(config, None).into()) };
        }
        let contents = Contents::read(required.path).map_err(|diagnosis| required.unusable(diagnosis))?;
        check_contents(&contents, expected_owner.as_ref()).map_err(|diagnosis| required.unusable(diagnosis))?;
        dir_contents.push(contents);
    }
    // `required_directories` always returns the data directory first.
    let log = if dirs.is_single_directory() { None } else { dir_contents.get(1) };
    match dirs.choose_start_mode(&dir_contents[0], log) {
        Ok(_) => Ok(()),
        Err(mismatch) => Err(DirectoryError {
            is_transient: mismatch.is_transient(),
            unusable: mismatch_message::describe(&mismatch, config, &dirs),
        }),
    }
}

/// Returns true if this server can get its data from other voters, although its own import or restore has not finished.
fn may_abandon(config: &Config) -> bool {
    let ensemble = config.ensemble.as_ref();
    ensemble.is_some_and(|ensemble| !ensemble.bootstrap && ensemble.voter_ids().any(|id| id != ensemble.id))
}

/// Deletes what an unfinished import or restore has left, if the server can follow another one instead.
pub(crate) fn abandon_unfinished(config: &Config) -> Result<(), UnusablePath> {
    let StorageDirs { data, log, .. } = StorageDirs::from_config(config);
    if may_abandon(config) {
        unfinished::abandon(&Directories { data, log }).map_err(|error| unfinished_error(config, Some(error)))?;
    }
    Ok(())
}

fn unfinished_error(config: &Config, cause: Option<anyhow::Error>) -> UnusablePath {
    let reason = format!("{}{}", unfinished::REASON, cause.map(|cause| format!(" ({cause:#})")).unwrap_or_default());
    required_directories(config)[0].unusable(Diagnosis::new(Status::Damaged, reason, unfinished::REMEDY.to_owned()))
}

/// Checks that the directories can be written, or made if they are missing. Changes nothing.
pub fn examine_access(config: &Config) -> Result<(), UnusablePath> {
    for required in required_directories(config) {
        let ancestors =
            required.path.ancestors().map(|path| if path.as_os_str().is_empty() { Path::new(".") } else { path });
        let nearest = ancestors.into_iter().find(|path| path.exists()).unwrap_or(Path::new("/"));
        if nearest != required.path && !nearest.is_dir() {
            return Err(required.io_error(&io::Error::from(io::ErrorKind::NotADirectory)));
        }
        let access = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
        rustix::fs::access(nearest, access).map_err(|error| required.io_error(&error.into()))?;
    }
    Ok(())
}

/// Returns the data directory, followed by the log directory if that has another path.
fn required_directories(config: &Config) -> Vec<RequiredDirectory<'_>> {
    let mut required =
        vec![RequiredDirectory { path: &config.data.dir, setting: config.settings.named(&keys::DATA_DIR) }];
    if config.data.log_dir != config.data.dir {
        required.push(RequiredDirectory {
            path: &config.data.log_dir,
            setting: config.settings.named(&keys::DATA_LOG_DIR),
        });
    }
    required
}

fn check_autocreate(config: &Config, required: &RequiredDirectory<'_>) -> Result<(), UnusablePath> {
    if config.data.create {
        return Ok(());
    }
    let hint = "create it, or correct the path: with datadir.autocreate=false the server does not create directories"
        .to_owned();
    Err(required.unusable(Diagnosis::new(Status::Directory, "does not exist".to_owned(), hint)))
}

/// Checks that the directory is this server's, or has no owner. `expected_owner` is `None` for a standalone server,
/// which accepts any owner. Also rejects a directory that has ZooKeeper's data and none of Ringkeeper's.
fn check_contents(contents: &Contents, expected_owner: Option<&Owner>) -> Result<(), Diagnosis> {
    if contents.has_zookeeper_files && !contents.has_ringkeeper_files() {
        let hint = "use an empty directory to start without data, or convert this one with `ringkeeper import`";
        let reason = format!("holds the data of a ZooKeeper server ({ZOOKEEPER_DIR}/)");
        return Err(Diagnosis::new(Status::Foreign, reason, hint.to_owned()));
    }
    match (&contents.owner, expected_owner) {
        (Some(record), Some(expected_owner)) => owner::check_owner(record, expected_owner),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(dir: &Path, more: &str) -> Config {
        let text = format!("dataDir={}\nserver.1=a:1:2\nserver.2=b:1:2\nserver.id=1\n{more}", dir.display());
        let file = Some(("zoo.cfg".into(), text.into_bytes()));
        Config::load(&ringkeeper_config::Inputs { file, ..Default::default() }, 1).unwrap().0
    }

    #[test]
    fn empty_or_missing_directory_is_accepted_unless_autocreate_is_off() {
        let top = tempfile::tempdir().unwrap();
        assert_eq!(examine(&load(top.path(), "")), Ok(()));
        let missing = top.path().join("a/b");
        assert_eq!(examine(&load(&missing, "")), Ok(()));
        assert_eq!(examine_access(&load(&missing, "")), Ok(()));
        let error = examine(&load(&missing, "datadir.autocreate=false")).unwrap_err();
        assert_eq!((error.status, error.reason.as_str()), (Status::Directory, "does not exist"));
    }

    #[test]
    fn file_in_place_of_the_directory_is_reported() {
        let top = tempfile::tempdir().unwrap();
        let file = top.path().join("file");
        fs::write(&file, "").unwrap();
        for path in [file.clone(), file.join("below")] {
            let error = examine(&load(&path, "")).and_then(|()| examine_access(&load(&path, ""))).unwrap_err();
            assert_eq!(error.status, Status::Directory);
            assert!(error.to_string().starts_with(&format!("zoo.cfg:1: dataDir={} cannot be used", path.display())));
            assert!(error.hint.starts_with("a file is in the way"), "{error}");
        }
    }

    #[test]
    fn directory_with_only_zookeeper_data_is_rejected() {
        let top = tempfile::tempdir().unwrap();
        let below = top.path().join(ZOOKEEPER_DIR);
        fs::create_dir(&below).unwrap();
        assert_eq!(examine(&load(top.path(), "")), Ok(()), "nothing in it yet");
        fs::write(below.join("snapshot.0"), "").unwrap();
        let error = examine(&load(top.path(), "")).unwrap_err();
        assert_eq!(error.status, Status::Foreign);
        for file in ["epochs", "segment.1"] {
            fs::write(top.path().join(file), "").unwrap();
        }
        assert_eq!(examine(&load(top.path(), "")), Ok(()), "what is imported may stay beside");
    }

    #[test]
    fn owner_is_checked_in_data_and_log_directory() {
        let top = tempfile::tempdir().unwrap();
        let (data, log) = (top.path().join("data"), top.path().join("log"));
        fs::create_dir(&data).unwrap();
        fs::create_dir(&log).unwrap();
        let config = load(&data, &format!("dataLogDir={}", log.display()));
        Owner::from_config(&config).unwrap().record(&data).unwrap();
        Owner { ensemble: "ringkeeper".into(), server: 2 }.record(&log).unwrap();
        let error = examine(&config).unwrap_err();
        assert_eq!(error.status, Status::Foreign);
        assert!(error.to_string().contains("dataLogDir=") && error.to_string().contains("server 2"), "{error}");
    }
}
