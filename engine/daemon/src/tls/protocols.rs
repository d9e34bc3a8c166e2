//! Selects what a handshake may negotiate: protocol versions and cipher suites.

use ringkeeper_config::{Tls, UnusablePath};
use ringkeeper_net::crypto_provider;
use rustls::crypto::CryptoProvider;
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

static ALL_VERSIONS: &[&SupportedProtocolVersion] = &[&version::TLS13, &version::TLS12];
static ONLY_TLS12: &[&SupportedProtocolVersion] = &[&version::TLS12];
static ONLY_TLS13: &[&SupportedProtocolVersion] = &[&version::TLS13];

pub(super) fn versions(tls: &Tls) -> &'static [&'static SupportedProtocolVersion] {
    match (tls.v12, tls.v13) {
        (true, true) => ALL_VERSIONS,
        (true, false) => ONLY_TLS12,
        _ => ONLY_TLS13,
    }
}

/// Returns the cryptography provider with the configured cipher suites.
pub(super) fn provider(tls: &Tls, warnings: &mut Vec<String>) -> Result<CryptoProvider, UnusablePath> {
    let all = crypto_provider();
    let Some(wanted) = &tls.cipher_suites else { return Ok(all) };
    let key = format!("{}ciphersuites", tls.peer_kind.prefix());
    let find_suite = |name: &String| all.cipher_suites.iter().copied().find(|suite| java_name(suite) == *name);
    let suites: Vec<SupportedCipherSuite> = wanted.iter().filter_map(find_suite).collect();
    let unknown: Vec<&str> = wanted.iter().filter(|name| find_suite(name).is_none()).map(String::as_str).collect();
    let known = || all.cipher_suites.iter().map(java_name).collect::<Vec<_>>().join(", ");
    if suites.is_empty() {
        let setting = format!("{key}={}", wanted.join(","));
        let hint = format!("use one or more of {}", known());
        return Err(UnusablePath::file(&setting, "contains no supported cipher suite", hint));
    }
    if !unknown.is_empty() {
        warnings.push(format!(
            "{key} contains {}, which are unsupported and ignored; supported cipher suites: {}",
            unknown.join(", "),
            known()
        ));
    }
    Ok(CryptoProvider { cipher_suites: suites, ..all })
}

/// Returns the standard name of a cipher suite, which Java uses.
fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().expect("rustls names each suite that it implements").replace("TLS13_", "TLS_")
}
