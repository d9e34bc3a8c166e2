//! SASL authentication of a tool, with a password or with Kerberos.

use ringkeeper_client::Login;
use ringkeeper_config::OwnCredentials;
use ringkeeper_credentials::kerberos::{Name, TicketLogin};
use ringkeeper_credentials::random::nonce;
use ringkeeper_protocol::sasl::Initiator;
use ringkeeper_protocol::sasl::digest_md5::DigestMd5Login;
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::net::ToSocketAddrs as _;

/// The host name that is tried first in a server's principal. The other one is the fallback.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HostName {
    /// The name of the server's address, which ZooKeeper's client uses by default.
    Canonical,
    /// The one in the connection string.
    Given,
}

/// SASL credentials from a JAAS file.
#[derive(Clone, Debug)]
pub struct SaslLogin {
    pub(crate) credentials: OwnCredentials,
    pub(crate) preferred_name: HostName,
    /// Kerberos names of servers, by host.
    pub(crate) resolved: BTreeMap<String, Vec<Name>>,
}

impl SaslLogin {
    /// Looks these hosts up now, so that [`SaslLogin::begin`] does not wait for DNS on each connection to them.
    #[must_use]
    pub fn with_resolved<'a>(mut self, hosts: impl Iterator<Item = &'a str>) -> SaslLogin {
        if let OwnCredentials::Kerberos { service, .. } = &self.credentials {
            self.resolved
                .extend(hosts.map(|host| (host.to_owned(), resolve_server_names(service, host, self.preferred_name))));
        }
        self
    }

    /// Begins the exchange on one connection. With Kerberos it blocks, for DNS and the KDC.
    pub fn begin(&self, host: &str) -> Box<dyn Initiator> {
        match &self.credentials {
            OwnCredentials::Password { user, password } => {
                Box::new(DigestMd5Login::new(user, password.expose(), nonce()))
            }
            OwnCredentials::Kerberos { client, service } => {
                let names = self
                    .resolved
                    .get(host)
                    .cloned()
                    .unwrap_or_else(|| resolve_server_names(service, host, self.preferred_name));
                Box::new(TicketLogin::new(client, names))
            }
        }
    }
}

impl From<SaslLogin> for Login {
    fn from(login: SaslLogin) -> Login {
        Login::new(move |host| Ok(Box::new(ErrorPrinter(login.begin(host)))))
    }
}

/// Returns the Kerberos names that the server may have, in the order in which to try them.
fn resolve_server_names(service: &str, host: &str, preferred_name: HostName) -> Vec<Name> {
    let principal_for = |host: &str| service.replace("_HOST", &host.to_lowercase());
    let mut names = vec![Name::Principal(principal_for(host))];
    let canonical_host = if service.contains("_HOST") { lookup_canonical_name(host) } else { None };
    let canonical = principal_for(canonical_host.as_deref().unwrap_or(host));
    // Like Java's client, this leaves the realm to `domain_realm` in `krb5.conf`.
    if let Some((user, host)) = canonical.split('@').next().and_then(|name| name.split_once('/')) {
        let name = Name::Service(format!("{user}@{host}"));
        match preferred_name {
            HostName::Canonical => names.insert(0, name),
            HostName::Given => names.push(name),
        }
    }
    names
}

/// Looks up the name of a host's address. If DNS has none or fails, the caller uses the host as it was given.
fn lookup_canonical_name(host: &str) -> Option<String> {
    let address = socket2::SockAddr::from((host, 0).to_socket_addrs().ok()?.next()?);
    let mut name = [0_u8; libc::NI_MAXHOST as usize];
    // SAFETY: both buffers are valid for their lengths, and null omits the name of the port.
    let status = unsafe {
        let (buffer, no_port) = (name.as_mut_ptr().cast(), std::ptr::null_mut());
        libc::getnameinfo(
            address.as_ptr().cast(),
            address.len(),
            buffer,
            libc::NI_MAXHOST,
            no_port,
            0,
            libc::NI_NAMEREQD,
        )
    };
    if status != 0 {
        return None;
    }
    CStr::from_bytes_until_nul(&name).ok()?.to_str().ok().map(str::to_owned)
}

/// Prints the reason for a failure on this side: the client library only returns `AuthFailed`.
#[derive(Debug)]
struct ErrorPrinter(Box<dyn Initiator>);

impl Initiator for ErrorPrinter {
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        self.0.answer(token).inspect_err(|error| eprintln!("error: {error}"))
    }

    fn has_said_all(&self) -> bool {
        self.0.has_said_all()
    }

    fn finish(&mut self, token: &[u8]) -> Result<(), String> {
        self.0.finish(token).inspect_err(|error| eprintln!("error: {error}"))
    }
}
