//! Matches the names in certificates with hosts, and lists the implicit matches to which name constraints must apply.
//!
//! Between servers there are two checks. The handshake checks that a trusted CA has issued the certificate. The names
//! are checked afterwards, once the peer's server ID is known: the certificate must be for one of that server's hosts.
//! So both sides are checked alike, and a server may have several hosts.

use super::der;
use super::x509::X509;
use rustls::pki_types::{CertificateDer, ServerName};
use std::fmt;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;

/// Checks that a certificate is for one of these hosts: names or addresses.
///
/// # Errors
/// The names in the certificate, as text for the operator.
pub fn verify_hosts(certificate: &CertificateDer<'_>, hosts: &[String]) -> Result<(), String> {
    // A host that is neither a valid DNS name nor an address can match no certificate.
    let names = hosts.iter().filter_map(|host| ServerName::try_from(host.trim_matches(['[', ']'])).ok());
    verify_server_names(certificate, &names.collect::<Vec<_>>())
}

/// Returns true if an IP address is among the alternative names of a certificate.
pub fn certificate_has_address(certificate: &CertificateDer<'_>) -> bool {
    X509::read(certificate).is_some_and(|x509| !PresentedNames::read(&x509).addresses.is_empty())
}

/// Checks that a certificate is for one of these names.
///
/// # Errors
/// The names in the certificate, as text for the operator.
pub fn verify_server_names(certificate: &CertificateDer<'_>, names: &[ServerName<'_>]) -> Result<(), String> {
    let Some(presented) = X509::read(certificate).map(|x509| PresentedNames::read(&x509)) else {
        return Err("no readable name".to_owned());
    };
    match names.iter().any(|name| presented.includes(name)) {
        true => Ok(()),
        false => Err(presented.to_string()),
    }
}

/// Names in a certificate.
///
/// Source: ZooKeeper's `ZKHostnameVerifier` and Java's `HostnameChecker`. Where these differ, a name that either
/// accepts is enough: many certificates of clusters were made for one of them and never checked by the other.
struct PresentedNames {
    hosts: Vec<String>,
    addresses: Vec<IpAddr>,
    /// Matches a host name only if `hosts` is empty, and an address only if `addresses` is empty too.
    common_name: Option<String>,
}

impl PresentedNames {
    fn read(x509: &X509<'_>) -> PresentedNames {
        let (mut hosts, mut addresses) = (Vec::new(), Vec::new());
        for name in x509.alternative_names() {
            match name {
                GeneralName::DNSName(host) => hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => addresses.extend(parse_address(bytes)),
                _ => {}
            }
        }
        PresentedNames { hosts, addresses, common_name: x509.common_name() }
    }

    fn includes(&self, name: &ServerName<'_>) -> bool {
        let common_name = self.common_name.as_deref();
        match name {
            ServerName::DnsName(host) if self.hosts.is_empty() => {
                common_name.is_some_and(|presented| matches_host(presented, host.as_ref()))
            }
            ServerName::DnsName(host) => self.hosts.iter().any(|presented| matches_host(presented, host.as_ref())),
            ServerName::IpAddress(address) => {
                let address = IpAddr::from(*address).to_canonical();
                let is_match = |presented: IpAddr| presented.to_canonical() == address;
                if self.hosts.is_empty() && self.addresses.is_empty() {
                    common_name.and_then(|name| name.parse().ok()).is_some_and(is_match)
                } else {
                    self.addresses.iter().copied().any(is_match)
                }
            }
            _ => false,
        }
    }
}

impl fmt::Display for PresentedNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = self.hosts.iter().map(|host| format!("DnsName({host:?})"));
        let addresses = self.addresses.iter().map(|address| format!("IpAddress({address})"));
        let all: Vec<String> = hosts.chain(addresses).collect();
        match &self.common_name {
            _ if !all.is_empty() => f.write_str(&all.join(", ")),
            Some(common_name) => write!(f, "CommonName({common_name:?})"),
            None => f.write_str("no name"),
        }
    }
}

fn parse_address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

/// Returns true if a name in a certificate matches this host. The name may have one asterisk, which stands for a
/// non-empty part without dots.
fn matches_host(name: &str, host: &str) -> bool {
    let normalize = |name: &str| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    let (name, host) = (normalize(name), normalize(host));
    match name.split_once('*') {
        None => name == host,
        // A bare asterisk would match every host.
        Some((prefix, suffix)) if prefix.is_empty() && suffix.is_empty() => false,
        Some((prefix, suffix)) => {
            let wildcard = host.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
            wildcard.is_some_and(|wildcard| !wildcard.is_empty() && !wildcard.contains('.'))
        }
    }
}

/// Returns the hosts that a certificate matches beyond its literal alternative names, as `GeneralName`s in DER. Name
/// constraints must hold for them too, so this has to agree with [`PresentedNames::includes`].
///
/// `may_be_host`: the certificate may be matched with host names. If not, a common name without a dot is taken for a
/// user name, as by OpenSSL.
pub(super) fn implied_names(x509: &X509<'_>, may_be_host: bool) -> Vec<u8> {
    const DNS_NAME: u8 = 0x82;
    const IP_ADDRESS: u8 = 0x87;
    let PresentedNames { hosts, addresses, common_name } = PresentedNames::read(x509);
    let common_name = if hosts.is_empty() { common_name.as_deref() } else { None };
    let common_address = common_name.and_then(|name| name.parse::<IpAddr>().ok());

    // An IPv4-mapped IPv6 address also matches the IPv4 address.
    let mapped = addresses.iter().copied().filter(|address| address.to_canonical() != *address);
    let implied = mapped.chain(if addresses.is_empty() { common_address } else { None });
    let encoded = implied.flat_map(|address| match address.to_canonical() {
        IpAddr::V4(address) => der::encode(IP_ADDRESS, &[&address.octets()]),
        IpAddr::V6(address) => der::encode(IP_ADDRESS, &[&address.octets()]),
    });
    let mut names: Vec<u8> = encoded.collect();

    let Some(common_name) = common_name else { return names };
    let host = common_name.strip_suffix('.').unwrap_or(common_name);
    let is_host = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte));
    if is_host && common_address.is_none() && (may_be_host || host.contains('.')) {
        names.extend(der::encode(DNS_NAME, &[host.as_bytes()]));
    }
    names
}
