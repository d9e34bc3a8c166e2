//! Finds reasons for which other servers will reject this server's certificate, as far as its own files show them: an
//! ensemble whose servers reject each other has no leader, although every server seems fine by itself.

use ringkeeper_config::{Tls, keys, server_names};
use ringkeeper_core::ids::WallMs;
use ringkeeper_net::links::certificate_matches;
use ringkeeper_net::{Trust, certificate_has_address, verify_hosts};
use rustls::Error;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use x509_parser::parse_x509_certificate;

/// The side of a TLS connection on which a certificate is presented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Server,
    Client,
}

/// Returns a warning for each reason. The certificate's expiry is reported elsewhere. `chain` must not be empty.
pub(super) fn check_certificate(
    tls: &Tls,
    role: Role,
    setting: &str,
    trust: &Arc<Trust>,
    chain: &[CertificateDer<'_>],
    now: WallMs,
) -> Vec<String> {
    let untrusted =
        verify(role, trust, chain, now).err().filter(|reason| !is_time_dependent(reason) && !is_self_signed(&chain[0]));
    let untrusted = untrusted.map(|reason| {
        format!(
            "{setting} has a certificate that servers with the same trust store will reject ({reason}): use a \
             certificate {}",
            requirements(tls, role)
        )
    });
    // The configuration has already rejected an invalid pattern.
    let pattern = tls.server_names.as_deref().and_then(|text| server_names(text).ok());
    let unmatched = pattern.filter(|pattern| !certificate_matches(&chain[0], pattern)).map(|_| {
        format!(
            "{setting} has a certificate with no name that matches quorum.auth.serverNameRegex, so servers with the \
             same pattern will reject its next connection: correct the pattern (the wildcard *.example.com matches \
             [*][.]example[.]com)"
        )
    });
    untrusted.into_iter().chain(host_mismatch(tls, role, setting, &chain[0])).chain(unmatched).collect()
}

/// Describes the certificate that this role needs.
fn requirements(tls: &Tls, role: Role) -> String {
    let store = if role == Role::Client && tls.server_trust_store.is_some() {
        &keys::QUORUM_SERVER_TRUST_STORE
    } else {
        &keys::QUORUM_TRUST_STORE
    };
    let usage = match (role, &tls.client_key_store) {
        (_, None) => {
            "usages serverAuth and clientAuth (or a second one for clientAuth in ssl.quorum.client.keyStore.location)"
        }
        (Role::Server, _) => "usage serverAuth",
        (Role::Client, _) => "usage clientAuth",
    };
    format!("issued by a CA in {}, with the key usage digitalSignature and the extended key {usage}", store.name)
}

/// Verifies the certificate as other servers will.
fn verify(role: Role, trust: &Arc<Trust>, chain: &[CertificateDer<'_>], now: WallMs) -> Result<(), Error> {
    let now = UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(now.0).unwrap_or(0)));
    let (leaf, intermediates) = (&chain[0], &chain[1..]);
    // The verifier ignores the name; `host_mismatch` checks it.
    let any_name = ServerName::from(IpAddr::from([127, 0, 0, 1]));
    match role {
        Role::Server => trust.peer_verifier().verify_server_cert(leaf, intermediates, &any_name, &[], now).map(drop),
        Role::Client => trust.client_verifier(true).verify_client_cert(leaf, intermediates, now).map(drop),
    }
}

/// Returns true for errors that depend on the current time, or on CRLs that are not downloaded yet.
fn is_time_dependent(reason: &Error) -> bool {
    use rustls::CertificateError as Reason;
    let Error::InvalidCertificate(reason) = reason else { return false };
    let lacks_current_crl = matches!(reason, Reason::UnknownRevocationStatus | Reason::ExpiredRevocationList);
    lacks_current_crl
        || matches!(
            reason,
            Reason::Expired | Reason::ExpiredContext { .. } | Reason::NotValidYet | Reason::NotValidYetContext { .. }
        )
}

/// The other servers may trust a self-signed certificate that is missing in this server's trust store, which has only
/// theirs.
fn is_self_signed(certificate: &CertificateDer<'_>) -> bool {
    let parsed = parse_x509_certificate(certificate);
    parsed.is_ok_and(|(_, certificate)| certificate.issuer().as_raw() == certificate.subject().as_raw())
}

/// Returns a warning if the certificate is not for the host by which the other servers know this one.
fn host_mismatch(tls: &Tls, role: Role, setting: &str, certificate: &CertificateDer<'_>) -> Option<String> {
    let is_wildcard = |host: &String| host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    let hosts: Vec<String> = tls.own_hosts.iter().filter(|host| !is_wildcard(host)).cloned().collect();
    let is_verified = if role == Role::Server { tls.verify_connected } else { tls.verify_accepted };
    if hosts.is_empty() || !is_verified {
        return None;
    }
    let names = verify_hosts(certificate, &hosts).err()?;
    // The host names may resolve to the addresses in the certificate.
    if certificate_has_address(certificate) && hosts.iter().any(|host| host.parse::<IpAddr>().is_err()) {
        return None;
    }
    let only_as_client = role == Role::Client && (tls.client_key_store.is_some() || !tls.verify_connected);
    let check = if only_as_client { &keys::QUORUM_VERIFY_CLIENT_NAME } else { &keys::QUORUM_VERIFY_NAME };
    Some(format!(
        "{setting} has a certificate for {names}, but the other servers know this one as {} and will reject it: issue \
         a certificate with that host as subjectAltName, or set {}=false on all servers",
        hosts.join(" and "),
        check.name
    ))
}
