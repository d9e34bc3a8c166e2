//! The address of an admin server, with the caller's credentials.

use super::{AdminCredentials, HttpResponse, request};
use anyhow::Context as _;
use ringkeeper_config::secret::Secret;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Maximum time without data from a server, which may be replacing a large tree.
const IO_TIMEOUT: Duration = Duration::from_secs(1800);
/// Default port of ZooKeeper's admin server.
const DEFAULT_PORT: u16 = 8080;
/// Default path of the commands.
const DEFAULT_COMMAND_PATH: &str = "/commands";

/// An admin server.
#[derive(Debug, Clone)]
pub(in crate::cli) struct Address {
    /// `host:port`.
    pub(in crate::cli) authority: String,
    /// URL path prefix of the commands.
    pub(in crate::cli) command_path: String,
    /// Value of the header `Authorization`, if the caller has credentials.
    pub(in crate::cli) authorization: Option<Secret>,
    /// True once the server has responded like an admin server. Clones share the flag. Relaxed ordering is enough: a
    /// stale value only repeats the probe.
    pub(in crate::cli) is_identified: Arc<AtomicBool>,
    /// TLS settings, and the name that the server's certificate must have; `None` for plain HTTP.
    pub(in crate::cli) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    /// Timeout of each socket read and write, not of a whole request. It also caps each connection attempt.
    pub(in crate::cli) timeout: Duration,
}

impl Address {
    /// Sends a command with the method GET; see [`request`].
    pub(in crate::cli) fn get(&self, command: &str) -> anyhow::Result<HttpResponse> {
        request(self, "GET", command, None, &mut |_| {})
    }

    /// Parses `http://host:port/commands`, in which only the host is required. The default scheme is HTTPS if there is
    /// a CA.
    pub(in crate::cli) fn parse(url: &str, credentials: &AdminCredentials) -> anyhow::Result<Address> {
        // This check comes first, because the other errors would print the URL with its password.
        anyhow::ensure!(!url.contains('@'), "the URL of an admin server cannot contain credentials: use --auth");
        let secure = url.strip_prefix("https://");
        let is_secure = secure.is_some() || credentials.tls.is_some() && !url.starts_with("http://");
        anyhow::ensure!(is_secure || !credentials.requires_https, "{url}: --tls-ca requires an https:// URL");
        let rest = secure.or_else(|| url.strip_prefix("http://")).unwrap_or(url).trim_end_matches('/');
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let is_usable = !authority.is_empty() && !authority.contains([' ', '?', '#']) && !rest.contains("://");
        anyhow::ensure!(is_usable, "{url}: expected an address such as http://host:8080");
        let (host, has_port) = match authority.rsplit_once(':') {
            Some((host, port)) if port.parse::<u16>().is_ok() => (host, true),
            _ => (authority, false),
        };
        let tls = is_secure.then(|| tls_for(url, host, credentials)).transpose()?;
        Ok(Address {
            tls,
            authority: if has_port { authority.to_owned() } else { format!("{authority}:{DEFAULT_PORT}") },
            command_path: if path.is_empty() { DEFAULT_COMMAND_PATH.to_owned() } else { format!("/{path}") },
            authorization: credentials.authorization.clone(),
            is_identified: Arc::default(),
            timeout: IO_TIMEOUT,
        })
    }
}

fn tls_for(
    url: &str,
    host: &str,
    credentials: &AdminCredentials,
) -> anyhow::Result<(Arc<ClientConfig>, ServerName<'static>)> {
    let tls = credentials
        .tls
        .clone()
        .with_context(|| format!("{url}: pass the CA certificates that verify the server with --tls-ca FILE"))?;
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .with_context(|| format!("{url}: {host} is not a valid TLS server name"))?;
    Ok((tls, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_connect::CredentialArgs;

    #[test]
    fn omitted_port_and_path_get_their_defaults() {
        let parsed = |url| {
            Address::parse(url, &AdminCredentials::default())
                .map(|address| (address.authority, address.command_path))
                .ok()
        };
        let expected = |authority: &str, command_path: &str| Some((authority.to_owned(), command_path.to_owned()));
        assert_eq!(parsed("http://zk1:9000/zk/"), expected("zk1:9000", "/zk"));
        assert_eq!(parsed("zk1"), expected("zk1:8080", "/commands"));
        assert_eq!(parsed("http://[::1]"), expected("[::1]:8080", "/commands"));
        for bad in ["", "http://", "https://zk1", "http://a@b"] {
            assert_eq!(parsed(bad), None, "{bad}");
        }
    }

    #[test]
    fn https_needs_a_readable_ca_file() {
        let error = |url, credentials| Address::parse(url, &credentials).unwrap_err().to_string();
        assert!(error("https://zk1", AdminCredentials::default()).contains("--tls-ca FILE"));
        assert!(
            error("http://zk1", AdminCredentials { requires_https: true, ..Default::default() }).contains("https://")
        );
        let nowhere = CredentialArgs { tls_ca: Some("/nowhere/ca.pem".into()), ..CredentialArgs::default() };
        let unreadable = AdminCredentials::from_flags(&nowhere).err().unwrap().to_string();
        assert!(unreadable.contains("--tls-ca /nowhere/ca.pem cannot be read"), "{unreadable}");
    }
}
