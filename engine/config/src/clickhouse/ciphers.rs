//! Translates OpenSSL's restrictions on TLS versions and cipher suites into the names that Java uses.

use super::Loss;
use super::output::Output;
use super::tracked::Node;

const TLS13_SUITES: [&str; 3] = ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"];
/// The supported TLS 1.2 cipher suites, by their names in OpenSSL and in Java.
const TLS12_SUITES: [(&str, &str); 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("ECDHE-RSA-AES256-GCM-SHA384", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"),
    ("ECDHE-RSA-AES128-GCM-SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
    ("ECDHE-RSA-CHACHA20-POLY1305", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
];
/// OpenSSL's keywords for sets that contain all supported suites.
const ALL_SUITES_KEYWORDS: [&str; 3] = ["ALL", "DEFAULT", "HIGH"];
/// OpenSSL's keywords for sets that contain no supported suite.
const WEAK_SUITES_KEYWORDS: [&str; 17] = [
    "ADH", "aNULL", "eNULL", "NULL", "LOW", "MEDIUM", "EXP", "EXPORT", "MD5", "DES", "3DES", "RC4", "SHA1", "PSK",
    "SRP", "DSS", "kRSA",
];

/// Returns the supported TLS versions that `openSSL.server` leaves enabled.
pub(super) fn take_versions(server: &Node<'_>, output: &mut Output) -> Vec<&'static str> {
    let disabled = server.take_at("disableProtocols").unwrap_or_default();
    let is_enabled = |name: &str| !disabled.split([',', ';']).any(|entry| entry.trim() == name);
    let requires_tls13 = output.take_boolean(server, "requireTLSv1_3") == Some(true);
    let versions = [("TLSv1.2", is_enabled("tlsv1_2") && !requires_tls13), ("TLSv1.3", is_enabled("tlsv1_3"))];
    versions.into_iter().filter_map(|(version, is_on)| is_on.then_some(version)).collect()
}

/// Returns the allowed cipher suites. `None` means no restriction. A list that cannot be translated also gives
/// `None`, and is recorded as a loss.
pub(super) fn take_suites(server: &Node<'_>, versions: &[&str], output: &mut Output) -> Option<Vec<&'static str>> {
    let entries =
        |path| Some(server.take_at(path)?.split([':', ',', ' ']).filter(|e| !e.is_empty()).collect::<Vec<_>>());
    let mut suites = TLS13_SUITES.to_vec();
    if let Some(tls13_entries) = entries("cipherSuites") {
        suites.retain(|suite| tls13_entries.contains(suite));
    }
    let tls12_entries = entries("cipherList").unwrap_or_else(|| vec!["ALL"]);
    let is_suite_name = |entry: &str| entry.contains('-') && !entry.contains('+');
    // A list of names can be translated. Of OpenSSL's expressions, only those that exclude nothing supported can.
    let is_understood = |entry: &&str| match entry.strip_prefix(['!', '-']) {
        Some(excluded) => WEAK_SUITES_KEYWORDS.contains(&excluded),
        None => ALL_SUITES_KEYWORDS.contains(entry) || *entry == "@STRENGTH" || is_suite_name(entry),
    };
    let allows_all = tls12_entries.iter().any(|entry| ALL_SUITES_KEYWORDS.contains(entry));
    suites.extend(
        TLS12_SUITES.iter().filter(|(name, _)| allows_all || tls12_entries.contains(name)).map(|(_, java)| *java),
    );
    let version = |suite: &str| if TLS13_SUITES.contains(&suite) { "TLSv1.3" } else { "TLSv1.2" };
    let is_usable = suites.iter().any(|suite| versions.contains(&version(suite)));
    if !is_usable && !versions.contains(&"TLSv1.2") {
        let message = "has no TLS 1.3 suite that Ringkeeper supports: list one with AES-GCM or ChaCha20";
        output.record_loss(Loss::Ciphers, "openSSL.server.cipherSuites", message);
        return None;
    }
    if !is_usable || !tls12_entries.iter().all(is_understood) {
        let message =
            "cannot be translated: list ECDHE suites with AES-GCM or ChaCha20 by name, or set ssl.ciphersuites";
        output.record_loss(Loss::Ciphers, "openSSL.server.cipherList", message);
        return None;
    }
    if versions.contains(&"TLSv1.2") && !suites.iter().any(|suite| version(suite) == "TLSv1.2") {
        output.warn_difference(
            "openSSL.server.cipherList",
            "has no suite that Ringkeeper supports, so only TLS 1.3 works",
        );
    }
    (suites.len() < TLS13_SUITES.len() + TLS12_SUITES.len()).then_some(suites)
}
