//! Reads the directories and the members from a ZooKeeper server's configuration. Other settings are not validated,
//! because Ringkeeper need not support them.

use super::members::OldMembers;
use anyhow::Context as _;
use ringkeeper_config::{properties, user_file};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The settings of a ZooKeeper ensemble member that a takeover needs.
pub struct ZooCfg {
    /// The server's ID, from `myid` or else from the key `server.id`.
    pub id: i64,
    /// `dataDir`.
    pub data: PathBuf,
    /// `dataLogDir`; `None` if the transaction logs are in `data`.
    pub log: Option<PathBuf>,
    pub members: OldMembers,
    entries: BTreeMap<String, String>,
}

impl ZooCfg {
    pub fn read(file: &Path) -> anyhow::Result<ZooCfg> {
        let entries = read_entries(file)?;
        let path = |key: &str| entries.get(key).filter(|path| !path.is_empty()).map(PathBuf::from);
        // A relative path depends on where ZooKeeper was started, which is often the directory of the file.
        let locate = |path: PathBuf| if path.exists() { path } else { file.with_file_name("").join(path) };
        let dynamic = path("dynamicConfigFile").map(|path| read_entries(&locate(path))).transpose()?;
        let member_entries = dynamic.as_ref().unwrap_or(&entries).iter();
        let mut members = OldMembers::from_entries(member_entries.map(|(key, value)| (key.as_str(), value.as_str())));
        // ZooKeeper puts the version of the membership into the name of the dynamic file.
        let suffix = entries.get("dynamicConfigFile").and_then(|name| name.rsplit_once(".dynamic."));
        members.version = suffix.and_then(|(_, hex)| i64::from_str_radix(hex, 16).ok()).unwrap_or(members.version);
        anyhow::ensure!(
            !members.servers.is_empty(),
            "this configuration is for a standalone server: stop it, and use `ringkeeper import`, which converts all \
             of its data"
        );
        let data = path("dataDir").with_context(|| format!("{}: dataDir is not set", file.display()))?;
        let myid = data.join("myid");
        let text = user_file::read_to_string(&myid).or_else(|error| match entries.get("server.id") {
            Some(id) if error.kind() != ErrorKind::FileTooLarge => Ok(id.clone()),
            _ => Err(error),
        });
        let text = text.with_context(|| myid.display().to_string())?;
        let id = text.lines().next().and_then(|line| line.trim().parse().ok());
        let id = id.with_context(|| format!("{} does not contain a server ID", myid.display()))?;
        // A path that cannot be resolved is compared as it is written. Its first use reports the error.
        let resolve = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
        let log = path("dataLogDir").filter(|log| resolve(log) != resolve(&data));
        Ok(ZooCfg { id, data, log, members, entries })
    }

    pub fn is_on(&self, key: &str) -> bool {
        self.entries.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

fn read_entries(file: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let read = || anyhow::Ok(properties::parse(&user_file::read_to_string(file)?)?);
    let entries = read().with_context(|| file.display().to_string())?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_ringkeeper_would_reject_do_not_matter() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        let data = dir.path().display();
        write("myid", "300\r\n");
        write("zoo.cfg.dynamic.200000001", "server.300 = a:2888:3888;2181\nserver.0:b:2888:3888\n");
        write(
            "zoo.cfg",
            &format!(
                "\u{feff}dataDir={data}\r\ndataLogDir={data}/\nquorum.auth.enableSasl=true\nsslQuorum=true\ntickTime=x\n\
                 dynamicConfigFile=zoo.cfg.dynamic.200000001\n"
            ),
        );
        let ZooCfg { id, log, members, .. } = ZooCfg::read(&dir.path().join("zoo.cfg")).unwrap();
        assert_eq!((id, log, members.voters(), members.version), (300, None, [0, 300].into(), 0x2_0000_0001));
    }
}
