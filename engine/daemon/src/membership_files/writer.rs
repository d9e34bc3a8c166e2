//! Writes the ensemble's membership next to the configuration file or, if that cannot be updated, to the data
//! directory.

use super::contradiction::written_version;
use super::static_file::{escaped, with_dynamic_file, with_missing_settings};
use super::steps::{Step, run, with_path};
use ringkeeper_config::{Ensemble, Inputs, Settings, Source, dynamic_file_path, keys, user_file};
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::membership::{Member, Membership, QuorumAddress};
use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, access, statx};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::{fs, io};
use tracing::{info, warn};

/// Writes the files of one server.
pub(super) struct Writer {
    local_id: ServerId,
    inputs: Inputs,
    /// Configuration file that names the file with the members. `None` if there is no file, or if flags or
    /// environment variables define members: these would be mixed with those in the files.
    config: Option<PathBuf>,
    /// Directory for the members if the configuration file stays as it is.
    data_dir: PathBuf,
    /// This server's addresses, if they are wildcards. It keeps listening on them, whatever the others know it as.
    wildcard_addresses: Option<Vec<QuorumAddress>>,
    is_tls_only: bool,
    /// This server's TLS client port, which its `server.N` entry may name.
    tls_port: Option<u16>,
    /// Settings of the TLS port that only this server's entry had. The written entries do not have them.
    tls_settings: Vec<(&'static str, String)>,
    /// True once this server has been a member. Until then, its files are those with which the operator made it join.
    was_member: bool,
    /// True once the reason for not updating the configuration file has been logged, until an update succeeds.
    has_logged_fallback: bool,
}

impl Writer {
    pub(super) fn new(settings: &Settings, ensemble: &Ensemble) -> io::Result<Writer> {
        let inputs: Inputs = settings.inputs().clone();
        let mut member_settings = settings.members(&keys::SERVER).chain(settings.given(&keys::DYNAMIC_CONFIG_FILE));
        let only_in_files = member_settings.all(|given| matches!(given.source, Source::File { .. }));
        let config = match &inputs.file {
            Some((path, _)) if only_in_files => Some(std::path::absolute(path)?),
            _ => None,
        };
        let data_dir: &str = settings.text(&keys::DATA_DIR).unwrap_or_default();
        let entry = Membership::read(&ensemble.me().zookeeper_line())
            .and_then(|(members, _)| members.get(ServerId(ensemble.id)).cloned());
        let derived_settings =
            [&keys::SECURE_CLIENT_PORT, &keys::SECURE_CLIENT_PORT_ADDRESS].into_iter().filter_map(|key| {
                let derived = settings.given(key).filter(|given| matches!(given.source, Source::Derived(_)))?;
                Some((key.name, derived.value.clone()))
            });
        Ok(Writer {
            is_tls_only: settings.is_tls_only(),
            tls_port: settings.tls_entry_port(),
            tls_settings: derived_settings.collect(),
            wildcard_addresses: entry.filter(|entry| entry.is_wildcard()).map(|entry| entry.peers),
            was_member: written_version(settings).is_some(),
            local_id: ServerId(ensemble.id),
            config,
            data_dir: std::path::absolute(data_dir)?,
            has_logged_fallback: false,
            inputs,
        })
    }

    /// Writes the members to a new file, and its name to the configuration file. A removed server's file has no entry
    /// for it, which operators' scripts rely on. Falls back to the data directory, and only logs errors. Does nothing
    /// until this server has been a member.
    pub(super) fn write(&mut self, members: &Membership, version: Zxid) {
        self.was_member |= members.get(self.local_id).is_some();
        if !self.was_member {
            return;
        }
        let members = &match &self.wildcard_addresses {
            Some(wildcard_addresses) => members.clone().with_peers(self.local_id, wildcard_addresses),
            None => members.clone(),
        };
        if let Some(config) = &self.config {
            let config_path = config.display();
            let fallback_dir = self.data_dir.display();
            if let Some(reason) = read_only_reason(config) {
                if !self.has_logged_fallback {
                    info!(
                        "{config_path} {reason}, so it is not updated; membership changes are written to {fallback_dir}"
                    );
                }
            } else {
                let Err(error) = self.rewrite(config, members, version) else {
                    self.has_logged_fallback = false;
                    return;
                };
                if !self.has_logged_fallback {
                    warn!("cannot update {config_path}: {error}; membership changes are written to {fallback_dir}");
                }
            }
            self.has_logged_fallback = true;
        }
        self.write_to_data_dir(members, version);
    }

    fn write_to_data_dir(&self, members: &Membership, version: Zxid) {
        let name: &OsStr = self.config.as_deref().and_then(Path::file_name).unwrap_or(OsStr::new("zoo.cfg"));
        let path: PathBuf = dynamic_file_path(&self.data_dir.join(name), &version_text(version));
        if let Err(error) = run(&self.steps_for_members(&path, members, version, None)) {
            warn!("cannot write the ensemble membership to {}: {error}", path.display());
        }
    }

    fn rewrite(&self, config: &Path, members: &Membership, version: Zxid) -> io::Result<()> {
        let steps: Vec<Step> = self.steps(config, members, version)?;
        run(&steps)?;
        if !steps.is_empty() {
            let (path, _) = self.dynamic_file(config, members, version);
            info!("wrote the ensemble membership to {}, referenced from {}", path.display(), config.display());
        }
        Ok(())
    }

    /// Returns the path and the members of the dynamic file for the next start. This server's entry keeps its client
    /// port only if that is an open plaintext port: otherwise the next start would open it, and earlier releases do not
    /// start with their TLS port there. A file without the port gets another name, because an earlier release would
    /// write the port back into the usual file.
    fn dynamic_file(&self, config: &Path, members: &Membership, version: Zxid) -> (PathBuf, Membership) {
        let omits_port = |entry: &&Member| {
            entry.client.as_ref().is_some_and(|client| self.is_tls_only || Some(client.port) == self.tls_port)
        };
        let Some(entry) = members.get(self.local_id).filter(omits_port) else {
            return (dynamic_file_path(config, &version_text(version)), members.clone());
        };
        let members = members.clone().with_addresses(self.local_id, &Member { client: None, ..entry.clone() });
        (dynamic_file_path(&config.with_added_extension("tls"), &version_text(version)), members)
    }

    /// Returns the steps to a configuration file that names a file with these members; none if it already does.
    pub(super) fn steps(&self, config: &Path, members: &Membership, version: Zxid) -> io::Result<Vec<Step>> {
        let (path, ref members) = self.dynamic_file(config, members, version);
        let name: &str = path.to_str().ok_or_else(|| io::Error::other("its path is not valid UTF-8"))?;
        let has_client_address = members.members().any(|(id, member)| id == self.local_id && member.client.is_some());
        let before: Vec<u8> = user_file::read(config)?;
        let after: Vec<u8> = with_dynamic_file(&before, name, has_client_address)
            .and_then(|after| with_missing_settings(&after, &self.tls_settings))
            .ok_or_else(|| {
                io::Error::other("it no longer contains server.N entries or dynamicConfigFile, or cannot be parsed")
            })?;

        let mut steps: Vec<Step> = self.steps_for_members(&path, members, version, Some(config));
        if after == before {
            return Ok(steps);
        }
        let inputs = Inputs { file: Some((config.to_owned(), after.clone())), ..self.inputs.clone() };
        steps.push(Step::Check { inputs: Box::new(inputs), members: members.clone() });
        let temporary: PathBuf = self.temporary_path(config);
        let mut backup: OsString = config.as_os_str().to_owned();
        backup.push(".bak");
        // Only the first rewrite makes a backup, so that the operator's original file is kept.
        match fs::symlink_metadata(&backup) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                steps.extend(Step::replace(Path::new(&backup), before, Some(config), &temporary));
            }
            Err(error) => return Err(with_path(&error, Path::new(&backup))),
        }
        steps.extend(Step::replace(config, after, Some(config), &temporary));
        Ok(steps)
    }

    /// Returns the steps to a file with these members; none if it is there.
    fn steps_for_members(
        &self,
        path: &Path,
        members: &Membership,
        version: Zxid,
        template: Option<&Path>,
    ) -> Vec<Step> {
        let text: String = members.text(version);
        // ZooKeeper rejects the file if it has the version, which is the last line.
        let lines: Vec<String> = text.lines().filter(|line| !line.starts_with("version=")).map(escaped).collect();
        let bytes: Vec<u8> = lines.join("\n").into_bytes();
        // A file that cannot be read is replaced.
        if user_file::read(path).is_ok_and(|before| before == bytes) {
            return Vec::new();
        }
        Step::replace(path, bytes, template, &self.temporary_path(path)).into()
    }

    /// Returns the name of the temporary file for `path`. It includes the server ID, because servers on one machine may
    /// share a directory.
    fn temporary_path(&self, path: &Path) -> PathBuf {
        path.with_file_name(format!(".ringkeeper-{}.tmp", self.local_id.0))
    }
}

fn version_text(version: Zxid) -> String {
    format!("{:x}", version.0)
}

/// Returns the reason why a configuration file must not be replaced, as far as it can be known in advance.
fn read_only_reason(path: &Path) -> Option<&'static str> {
    let directory = path.parent().unwrap_or(path);
    let metadata = fs::symlink_metadata(path).ok()?;
    let is_mount_point = || {
        let stat = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
        stat.is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
    };
    // Root may write any file, but a read-only mode shows that the operator wants it unchanged.
    let is_writable = |path: &Path, needed: Access| {
        access(path, needed).is_ok() && fs::metadata(path).is_ok_and(|metadata| !metadata.permissions().readonly())
    };
    if metadata.is_symlink() {
        Some("is a symbolic link")
    } else if is_mount_point() {
        Some("is a mount point")
    } else if !is_writable(path, Access::WRITE_OK) {
        Some("is not writable")
    } else if !is_writable(directory, Access::WRITE_OK | Access::EXEC_OK) {
        Some("is in a directory that is not writable")
    } else {
        None
    }
}
