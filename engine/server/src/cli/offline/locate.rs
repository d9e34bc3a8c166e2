//! Finds a server's directories from an argument that is either its dataDir or its configuration file.

use super::output::display_absolute;
use anyhow::Context as _;
use ringkeeper_config::{Inputs, Problems, Settings, keys, properties, user_file};
use ringkeeper_connect::directories::command_inputs;
use ringkeeper_offline::Directories;
use ringkeeper_offline::source::is_snapshot_file;
use ringkeeper_offline::subtree_file::is_subtree_file;
use std::path::Path;

/// Returns the directories of a Ringkeeper server. `log` is the directory of the log, if the command line has one.
/// Prints a note if the environment overrides the configuration file.
pub(in crate::cli) fn ringkeeper_dirs(path: &Path, log: Option<&Path>) -> anyhow::Result<Directories> {
    let Some(inputs) = read_configuration(path)? else { return Ok(Directories::new(path, log)) };
    let in_file = configured_dirs(path, &inputs, log);
    let effective = configured_dirs(path, &command_inputs(inputs.file, Vec::new()).map_err(anyhow::Error::msg)?, log)?;
    // A file without a dataDir has nothing that the environment could override.
    if in_file.is_ok_and(|in_file| in_file != effective) {
        let dirs: Vec<String> = effective.each().map(display_absolute).collect();
        eprintln!(
            "note: the environment overrides the directories in {} (variables, volumes or the systemd unit): using {}",
            path.display(),
            dirs.join(" and ")
        );
    }
    Ok(effective)
}

/// Returns the directories of a ZooKeeper server, for which the environment is ignored.
pub(in crate::cli) fn zookeeper_dirs(path: &Path, log: Option<&Path>) -> anyhow::Result<Directories> {
    read_configuration(path)?
        .map_or_else(|| Ok(Directories::new(path, log)), |inputs| configured_dirs(path, &inputs, log))
}

/// Returns true for a file that is not a snapshot, and is named like a configuration or sets `dataDir`.
pub(in crate::cli) fn is_configuration(path: &Path) -> bool {
    // The dataDir may come from the environment.
    let has_settings = || is_named_like_configuration(path) || zookeeper_dirs(path, None).is_ok();
    path.is_file() && !is_snapshot_file(path) && !is_subtree_file(path) && has_settings()
}

/// Reads the argument as a configuration if it is a regular file. Otherwise returns `None`, for a directory that need
/// not exist yet. Fails for a missing path that is named like a configuration, and for an empty directory `zoo.cfg`.
fn read_configuration(path: &Path) -> anyhow::Result<Option<Inputs>> {
    let name = path.display();
    if path.is_file() {
        let bytes = user_file::read(path).with_context(|| format!("cannot read a configuration from {name}"))?;
        return Ok(Some(Inputs { file: Some((path.to_owned(), bytes)), ..Inputs::default() }));
    }
    if is_named_like_configuration(path) {
        if let Err(error) = path.metadata() {
            anyhow::bail!("{name}: {error}: correct the name of the file, or write {name}/ for a directory");
        }
        anyhow::ensure!(
            !(path.ends_with("zoo.cfg") && path.read_dir().is_ok_and(|mut entries| entries.next().is_none())),
            "{name} is an empty directory, which Docker creates if the file to mount is missing: check the mount"
        );
    }
    Ok(None)
}

/// Returns true for the usual names of configuration files, also with one typing error.
fn is_named_like_configuration(path: &Path) -> bool {
    // Unlike `file_name`, this is empty after a final slash.
    let name = path.to_string_lossy().rsplit('/').next().unwrap_or_default().to_lowercase();
    let resembles = |text: &str, usual: &str| strsim::osa_distance(text, usual) <= 1;
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    resembles(&name, "zoo.cfg")
        || name.contains(".cfg.")
        || ["cfg", "conf", "config", "properties"].iter().any(|usual| resembles(extension, usual))
}

fn configured_dirs(path: &Path, inputs: &Inputs, log: Option<&Path>) -> anyhow::Result<Directories> {
    if let Some((_, bytes)) = &inputs.file {
        properties::parse(&user_file::decode(bytes))
            .with_context(|| format!("cannot read {} as a zoo.cfg; pass one, or a directory", path.display()))?;
    }
    // Other settings do not matter here, and may be wrong.
    let settings = Settings::resolve(inputs, &mut Problems::default());
    let dir = |key| settings.text(key).map(Path::new);
    let data = dir(&keys::DATA_DIR).with_context(|| {
        format!("{} is a file without a dataDir setting: pass a zoo.cfg or a directory", path.display())
    })?;
    Ok(Directories::new(data, log.or(dir(&keys::DATA_LOG_DIR))))
}
