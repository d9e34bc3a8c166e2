//! Checks this machine for `config --check` and `doctor`: directories, TLS and Kerberos files, host names and listen
//! addresses. It changes no file and accepts no connection.

use super::config_loading::configure_kerberos;
use super::dns::resolve_all;
use crate::doctor::Certificates;
use ringkeeper_config::exit::Status;
use ringkeeper_config::{Config, Setting, keys};
use ringkeeper_daemon::{directory, sasl, start, tls};
use ringkeeper_host::clock;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// Reasons why the server would not start here. The first one determines the exit status.
    pub(super) errors: Vec<(Status, String)>,
    /// Problems that may not exist on another machine, or that may be temporary.
    pub(super) warnings: Vec<String>,
    pub(super) certificates: Certificates,
}

/// Checks the machine for a server with this configuration. Call it before any thread starts, because it applies the
/// Kerberos configuration to this process's environment.
pub(super) fn check(config: &Config) -> Findings {
    let mut findings = Findings { warnings: configure_kerberos(config).into_iter().collect(), ..Findings::default() };
    let directories = directory::examine(config).and_then(|()| directory::examine_access(config));
    findings.errors.extend(directories.err().map(|error| (error.status, error.to_string())));
    findings.errors.extend(check_audit_file(config).map(|error| (Status::Failed, error)));
    check_tls(config, &mut findings);
    match sasl::check(config) {
        Ok(warning) => findings.warnings.extend(warning),
        Err(error) => findings.errors.push((error.status(), error.to_string())),
    }
    findings.warnings.extend(check_secret_permissions(config));
    findings.warnings.extend(start::memory_bound(config).warning());
    let names = host_names(config);
    for (name, result) in names.iter().zip(resolve_all(&names.iter().map(|name| &*name.host).collect::<Vec<_>>())) {
        let Err(reason) = result else { continue };
        let HostName { host, setting, is_listener } = name;
        let message =
            format!("{setting}: the name {host} cannot be resolved: {reason}; correct it, or use an IP address");
        if *is_listener {
            findings.errors.push((Status::Name, message));
        } else {
            findings.warnings.push(message);
        }
    }
    // `check_addresses` has no DNS timeout, so it runs only after the listeners' names have resolved.
    if findings.errors.is_empty() {
        findings.errors.extend(start::check_addresses(config).err().map(|error| (error.status(), error.to_string())));
    }
    findings
}

fn check_tls(config: &Config, Findings { errors, warnings, certificates }: &mut Findings) {
    let (now, mut expiries) = (clock::wall(), Vec::new());
    let metrics_tls = config.admin.secure_metrics.as_ref().map(|(_, tls)| tls);
    for tls in [config.tls.as_ref(), config.peer_tls(), config.admin.tls.as_ref(), metrics_tls].into_iter().flatten() {
        match tls::load(tls, now) {
            Ok(loaded) => {
                warnings.extend(loaded.warnings);
                certificates.rejected.extend(loaded.rejections);
                expiries.extend(loaded.expiries);
            }
            Err(error) => errors.push((Status::Configuration, error.to_string())),
        }
    }
    let expiries = tls::Expiries::new(expiries);
    for expiry in expiries.due(now) {
        let list = if expiry.has_expired(now) { &mut certificates.rejected } else { &mut certificates.expiring };
        list.push(expiry.message(now));
    }
    certificates.first_expiry = expiries.first().filter(|first| !first.is_due(now)).map(|first| first.message(now));
}

/// Returns an error message if the audit log can be neither opened nor created.
fn check_audit_file(config: &Config) -> Option<String> {
    let file = config.audit.as_ref()?.file.as_ref()?;
    let error = match fs::File::options().append(true).open(file).err()? {
        error if error.kind() == ErrorKind::NotFound => {
            rustix::fs::access(Path::new(".").join(file.parent()?), rustix::fs::Access::WRITE_OK).err()?.into()
        }
        error => error,
    };
    Some(format!("cannot write the audit log {}: {error}; create its directory, or make it writable", file.display()))
}

/// Returns a warning for each world-readable JAAS file, key store or key file. `zoo.cfg` itself is not checked.
fn check_secret_permissions(config: &Config) -> Vec<String> {
    let settings = config.settings.effective();
    // A key store whose key is in a separate file has only certificates.
    let has_key_file = |prefix: &str| {
        settings
            .iter()
            .any(|setting| setting.name == format!("{prefix}keyStore.keyPath") && Path::new(&setting.value).is_file())
    };
    let has_secrets = |name: &str| {
        name == keys::JAAS_FILE.name
            || name.ends_with("keyStore.keyPath")
            || name.strip_suffix("keyStore.location").is_some_and(|prefix| !has_key_file(prefix))
    };
    let secret_files = settings.iter().filter(|setting| has_secrets(&setting.name));
    // A file that cannot be examined is reported by the check that loads it.
    let is_world_readable =
        |path: &str| fs::metadata(path).is_ok_and(|file| file.is_file() && file.mode() & libc::S_IROTH != 0);
    let exposed = secret_files.filter(|setting| is_world_readable(&setting.value));
    exposed
        .map(|Setting { name, value, .. }| {
            format!("{name}={value}: the file contains passwords or keys and is world-readable; run chmod o= {value}")
        })
        .collect()
}

/// A host name of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
struct HostName {
    host: String,
    /// The setting that contains the name, with its file and line.
    setting: String,
    /// The server listens on this name, and does not start if it cannot be resolved.
    is_listener: bool,
}

fn host_names(config: &Config) -> Vec<HostName> {
    let mut names = Vec::new();
    for (key, _, address) in config.listeners() {
        names.extend(address.host.clone().map(|host| HostName {
            host,
            setting: config.settings.named(key),
            is_listener: true,
        }));
    }
    if let Some(ensemble) = &config.ensemble {
        for member in &ensemble.members {
            let key = format!("{}{}", keys::SERVER.name, member.id);
            let entry = config.settings.members(&keys::SERVER).find(|entry| entry.name == key);
            let setting = entry.map_or(key, ToString::to_string);
            let is_listener = member.id == ensemble.id && !ensemble.listen_on_all;
            names.extend(member.peer.iter().map(|(host, _)| HostName {
                host: host.clone(),
                setting: setting.clone(),
                is_listener,
            }));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::Inputs;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn secrets_that_all_users_can_read_are_warned_about() {
        let (dir, jaas) = (std::env::temp_dir(), tempfile::NamedTempFile::new().unwrap());
        let text = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };";
        fs::write(jaas.path(), text).unwrap();
        let warnings = |mode: u32| {
            fs::set_permissions(jaas.path(), fs::Permissions::from_mode(mode)).unwrap();
            let settings = [("dataDir", dir.as_path()), (keys::JAAS_FILE.name, jaas.path())];
            let lines: String = settings.map(|(name, path)| format!("{name}={}\n", path.display())).concat();
            let file = Some(("zoo.cfg".into(), lines.into_bytes()));
            check(&Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0).warnings
        };
        assert_eq!(warnings(0o640), Vec::<String>::new());
        let exposed = warnings(0o644);
        assert!(exposed.len() == 1 && exposed[0].contains("world-readable"), "{exposed:?}");
    }

    #[test]
    fn unusable_host_is_an_error_for_this_server_and_a_warning_for_peers() {
        let check_hosts = |own: &str, other: &str| {
            let dir = std::env::temp_dir();
            let text = format!("dataDir={}\nserver.1={own}:1:2\nserver.2={other}:1:2\nserver.id=1\n", dir.display());
            let file = Some(("zoo.cfg".into(), text.into_bytes()));
            check(&Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0)
        };
        assert_eq!(check_hosts("127.0.0.1", "127.0.0.2"), Findings::default());
        let other = check_hosts("127.0.0.1", "nowhere.invalid");
        assert_eq!(other.errors, []);
        assert!(other.warnings[0].starts_with("zoo.cfg:3: server.2=nowhere.invalid:1:2: the name"), "{other:?}");
        let own = check_hosts("nowhere.invalid", "127.0.0.1");
        assert_eq!(own.errors[0].0, Status::Name);
        let (status, elsewhere) = &check_hosts("192.0.2.1", "127.0.0.1").errors[0];
        assert!(*status == Status::Address && elsewhere.contains("server ID (myid)"), "{elsewhere}");
        let anywhere = check_hosts("nowhere.invalid", "127.0.0.1:1:2\nquorumListenOnAllIPs=true\nserver.3=127.0.0.3");
        assert_eq!((anywhere.errors, anywhere.warnings.len()), (vec![], 1), "only the others need that name");
    }
}
