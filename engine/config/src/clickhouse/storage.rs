//! Chooses the data directories. They are below Keeper's, so that they are on the same volumes. If Keeper's directory
//! is not set explicitly, an existing directory that an earlier release chose is kept instead.

use super::Loss;
use super::output::Output;
use super::source::Source;
use super::tracked::Node;
use crate::settings::keys;
use std::path::Path;

/// Maximum length of a chain of disks that wrap each other. The limit guards against cycles.
const MAX_WRAPPERS: usize = 8;

pub(super) fn translate(source: &Source<'_>, output: &mut Output) {
    // The last column is the default of earlier releases.
    let directories = [
        (&keys::DATA_DIR, "snapshot", "/var/lib/clickhouse/coordination/snapshots/ringkeeper"),
        (&keys::DATA_LOG_DIR, "log", "/var/lib/clickhouse/coordination/log/ringkeeper"),
    ];
    for (key, kind, legacy_dir) in directories {
        let setting = format!("{kind}_storage_path");
        if let Some(directory) = source.keeper_server.take_at(&setting) {
            output.set(key, join_path(directory, "ringkeeper"));
        } else if source.machine.is_directory(Path::new(legacy_dir)) {
            // A script that converts before each start must not move a server away from its data.
            output.set(key, legacy_dir);
            let message =
                "is not set, and the directory that an earlier release chose for it exists, so that one is kept";
            output.warn_difference(&format!("keeper_server.{setting}"), message);
        } else {
            output.set(key, join_path(&take_implied_directory(source, kind), "ringkeeper"));
        }
    }
    for setting in source.keeper_server.children_matching(|name| name.contains("_storage_disk")) {
        if is_encrypted(source, setting.peek().text.trim()) {
            setting.take();
            let message = "is an encrypted disk, but Ringkeeper does not encrypt its files: use an encrypted volume";
            output.record_loss(Loss::EncryptedDisk, &setting.path, message);
        }
    }
}

/// Returns Keeper's directory for `kind`, which is "log" or "snapshot", if no setting names it directly.
fn take_implied_directory(source: &Source<'_>, kind: &str) -> String {
    let disks = [format!("{kind}_storage_disk"), format!("latest_{kind}_storage_disk")];
    if let Some(directory) = disks.iter().find_map(|setting| take_local_disk(source, setting)) {
        return directory.to_owned();
    }
    let base = match source.keeper_server.take_at("storage_path") {
        Some(base) => base.to_owned(),
        None if source.is_embedded => {
            join_path(source.root.take_at("path").unwrap_or("/var/lib/clickhouse"), "coordination")
        }
        None => source.root.take_at("path").unwrap_or("/var/lib/clickhouse-keeper").to_owned(),
    };
    join_path(&base, &format!("{kind}s"))
}

/// Returns the directory of the disk that a setting names, if it is a local disk.
fn take_local_disk<'a>(source: &Source<'a>, setting: &str) -> Option<&'a str> {
    let setting = source.keeper_server.find(setting)?;
    let disk = find_disk(source, setting.peek().text.trim())?;
    if disk.child("type").is_some() {
        disk.take_if("type", |disk_type| disk_type == "local")?;
    }
    let directory = disk.take_at("path")?;
    setting.take();
    Some(directory)
}

fn is_encrypted(source: &Source<'_>, name: &str) -> bool {
    let child_text = |disk: &Node<'_>, name| disk.child(name).map(|node| node.peek().text.trim().to_owned());
    let chain = std::iter::successors(find_disk(source, name), |outer| find_disk(source, &child_text(outer, "disk")?));
    chain.take(MAX_WRAPPERS).any(|disk| child_text(disk, "type").as_deref() == Some("encrypted"))
}

fn find_disk<'a>(source: &Source<'a>, name: &str) -> Option<&'a Node<'a>> {
    source.root.find("storage_configuration.disks")?.child(name)
}

fn join_path(directory: &str, name: &str) -> String {
    format!("{}/{name}", directory.trim_end_matches('/'))
}
