//! Translates `openSSL` into the `ssl.*` settings for clients and the `ssl.quorum.*` settings for servers and HTTPS.
//!
//! Keeper's defaults depend on the port. For clients and HTTPS, `verificationMode` is `relaxed` and the system's CAs
//! are trusted. Between servers it is `none` and they are not (`KeeperServer.cpp` in ClickHouse).

use super::output::Output;
use super::source::Source;
use super::tracked::Node;
use super::{Loss, ciphers};
use crate::settings::keys;
use crate::{ClientAuth, PeerKind};
use std::path::Path;

/// Usual locations of the system's CA certificates.
const SYSTEM_CAS: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];
/// Keeper's default of `loadDefaultCAFile` for clients and HTTPS.
const CLIENT_PORT_LOADS_SYSTEM_CAS: bool = true;
/// Keeper's default of `loadDefaultCAFile` between servers.
const PEER_PORT_LOADS_SYSTEM_CAS: bool = false;

const NO_KEY: &str = "needs TLS, but openSSL.server has no certificateFile and privateKeyFile: add them";
const NO_CA: &str = "is strict, but caConfig does not name a file: put the CA certificates into one PEM file";

/// Writes the settings for the secure client port. Returns false if that port cannot be opened.
pub(super) fn translate_for_clients(source: &Source<'_>, output: &mut Output) -> bool {
    let Some(server) = translate_common(source, PeerKind::Clients, &["keeper_server.tcp_port_secure"], output) else {
        return false;
    };
    output.set(&keys::CLIENT_CERT_RELOAD, true);
    let mode = take_verification_mode(server, output).unwrap_or(ClientAuth::Want);
    let trust_store = match mode {
        ClientAuth::None => None,
        ClientAuth::Want => take_ca_file(source, server),
        ClientAuth::Need => take_ca_file(source, server)
            .or_else(|| take_system_cas(source, server, CLIENT_PORT_LOADS_SYSTEM_CAS, output)),
    };
    if let Some(file) = trust_store {
        output.set(&keys::SSL_TRUST_STORE, file);
    }
    let mode = enforceable_mode(mode, trust_store.is_some(), output);
    output.set(&keys::SSL_CLIENT_AUTH, mode_name(mode));
    true
}

/// The connections that need the `ssl.quorum.*` settings.
pub(super) struct QuorumTlsUse {
    pub peers: bool,
    pub https: bool,
}

/// Writes the settings for TLS between servers and for HTTPS, which share them. Returns false if TLS is off for both.
pub(super) fn translate_for_servers(source: &Source<'_>, used_for: QuorumTlsUse, output: &mut Output) -> bool {
    let QuorumTlsUse { peers, https } = used_for;
    let dependent_paths =
        [(peers, "keeper_server.raft_configuration.secure"), (https, "keeper_server.http_control.secure_port")];
    let dependent_paths: Vec<&str> =
        dependent_paths.into_iter().filter_map(|(is_on, path)| is_on.then_some(path)).collect();
    if dependent_paths.is_empty() {
        return false;
    }
    let Some(server) = translate_common(source, PeerKind::Servers, &dependent_paths, output) else { return false };
    output.set(&keys::QUORUM_CERT_RELOAD, true);
    let mode = take_verification_mode(server, output).unwrap_or(ClientAuth::None);
    // The lookup marks the section as visited, even if only HTTPS uses TLS.
    let client = source.root.find("openSSL.client");
    let client = if peers { client } else { None };
    let incoming_cas = take_ca_file(source, server).or_else(|| match mode {
        ClientAuth::Need if peers => take_system_cas(source, server, PEER_PORT_LOADS_SYSTEM_CAS, output),
        ClientAuth::Need => take_system_cas(source, server, CLIENT_PORT_LOADS_SYSTEM_CAS, output),
        ClientAuth::Want | ClientAuth::None => None,
    });
    // Ringkeeper presents its server certificate in both directions, so the CA of the server certificates comes first.
    let trust_store = client.and_then(|client| take_ca_file(source, client)).or(incoming_cas);
    let trust_store = trust_store.or_else(|| take_system_cas(source, client?, PEER_PORT_LOADS_SYSTEM_CAS, output));
    if incoming_cas.is_some() && incoming_cas != trust_store {
        let message =
            "differs from the CAs of openSSL.client, which Ringkeeper trusts in both directions: use one file";
        match mode {
            ClientAuth::Need => output.record_loss(Loss::Verification, "openSSL.server.caConfig", message),
            ClientAuth::Want | ClientAuth::None => output.warn_difference("openSSL.server.caConfig", message),
        }
    }
    if peers && trust_store.is_some_and(|file| SYSTEM_CAS.contains(&file)) {
        // Older versions of Keeper skip the verification unless `openSSL.server` asks for it.
        let message = "trusts only the system's CAs, and Ringkeeper always verifies the servers that it connects to: \
                   unless those CAs issued the certificates, set ssl.quorum.trustStore.location";
        output.warn_difference("keeper_server.raft_configuration.secure", message);
    }
    let mode = enforceable_mode(mode, incoming_cas.is_some(), output);
    if https && mode == ClientAuth::Need {
        output.set(&keys::ADMIN_NEED_CLIENT_AUTH, true);
    }
    if let Some(file) = trust_store {
        output.set(&keys::QUORUM_TRUST_STORE, file);
    }
    if peers {
        translate_peer_links(server, client, mode, trust_store.is_some(), output);
    }
    true
}

/// Writes the settings that apply only between servers. `server` and `client` are the sections of `openSSL`.
fn translate_peer_links(
    server: &Node<'_>,
    client: Option<&Node<'_>>,
    mode: ClientAuth,
    has_trust_store: bool,
    output: &mut Output,
) {
    output.set(&keys::SSL_QUORUM, true);
    output.set(&keys::QUORUM_CLIENT_AUTH, mode_name(mode));
    // Keeper's certificates often do not name the hosts, since it does not require that.
    output.set(&keys::QUORUM_VERIFY_NAME, false);
    if let Some(certificate) = take_certificate(server)
        && !has_trust_store
    {
        output.set(&keys::QUORUM_TRUST_STORE, certificate);
        let message = "has no caConfig file, but Ringkeeper always verifies the servers that it connects to: unless \
                   all have the same certificate, set ssl.quorum.trustStore.location to a file with their CAs";
        output.warn_difference("keeper_server.raft_configuration.secure", message);
    }
    // Client files that equal the server's need no warning, so they are marked as translated.
    for file in ["certificateFile", "privateKeyFile"] {
        let server_file = server.find(file).map(|node| node.peek().text.trim());
        if let Some(client) = client {
            client.take_if(file, |text| Some(text) == server_file);
        }
    }
    let client_certificate = client.and_then(|client| client.find("certificateFile"));
    if mode != ClientAuth::None && !client_certificate.is_some_and(Node::is_taken) {
        let message = "is also presented in connections to other servers: if it has extended key usages, they must \
                   include clientAuth";
        output.warn_difference("openSSL.server.certificateFile", message);
    }
}

/// Writes the key, protocol versions and cipher suites. Returns `openSSL.server`, or `None` if TLS is not possible,
/// which is then a loss for each of the settings that need it.
fn translate_common<'a>(
    source: &Source<'a>,
    peer_kind: PeerKind,
    dependent_paths: &[&str],
    output: &mut Output,
) -> Option<&'a Node<'a>> {
    let prefix = peer_kind.prefix();
    let server = source.root.find("openSSL.server");
    let Some((server, certificate)) = server.zip(server.and_then(take_certificate)) else {
        dependent_paths.iter().for_each(|path| output.record_loss(Loss::Tls, path, NO_KEY));
        return None;
    };
    let versions = ciphers::take_versions(server, output);
    if versions.is_empty() {
        let message = "needs TLS, but openSSL.server disables TLS 1.2 and 1.3, the only versions that Ringkeeper has";
        dependent_paths.iter().for_each(|path| output.record_loss(Loss::Tls, path, message));
        return None;
    }
    output.set_named(&format!("{prefix}keyStore.location"), certificate);
    if let Some(key) = server.take_at("privateKeyFile").filter(|key| *key != certificate) {
        output.set_named(&format!("{prefix}keyStore.keyPath"), key);
    }
    if let Some(password) = server.take_at("privateKeyPassphraseHandler.options.password") {
        output.set_named(&format!("{prefix}keyStore.password"), password);
        server.take_if("privateKeyPassphraseHandler.name", |name| name == "KeyFileHandler");
    }
    if let [only] = versions[..] {
        output.set_named(&format!("{prefix}enabledProtocols"), only);
    }
    if let Some(suites) = ciphers::take_suites(server, &versions, output) {
        output.set_named(&format!("{prefix}ciphersuites"), suites.join(","));
    }
    if output.take_boolean(server, "fips") == Some(true) {
        output.record_loss(Loss::Ciphers, "openSSL.server.fips", "has no equivalent: Ringkeeper has no FIPS mode");
    }
    if output.take_boolean(server, "extendedVerification") == Some(true) {
        let message = "has no exact equivalent: ssl.clientHostnameVerification checks the IP address of a client";
        output.record_loss(Loss::Verification, "openSSL.server.extendedVerification", message);
    }
    Some(server)
}

/// Returns the file with the certificate, which may be the one with the key.
fn take_certificate<'a>(server: &Node<'a>) -> Option<&'a str> {
    server.take_at("certificateFile").or_else(|| server.take_at("privateKeyFile"))
}

fn take_verification_mode(section: &Node<'_>, output: &mut Output) -> Option<ClientAuth> {
    let node = section.find("verificationMode")?;
    match node.take()?.to_ascii_lowercase().as_str() {
        "none" => Some(ClientAuth::None),
        "relaxed" | "once" => Some(ClientAuth::Want),
        "strict" => Some(ClientAuth::Need),
        _ => {
            output.reject(&node.path, "is not one of none, relaxed, strict and once");
            None
        }
    }
}

/// Returns the check of incoming certificates that is possible. Without a trust store there is none, which is
/// reported if Keeper had one.
fn enforceable_mode(mode: ClientAuth, has_trust_store: bool, output: &mut Output) -> ClientAuth {
    const PATH: &str = "openSSL.server.verificationMode";
    match mode {
        _ if has_trust_store => return mode,
        ClientAuth::Need => output.record_loss(Loss::Verification, PATH, NO_CA),
        // Keeper admits peers without a certificate in this mode, so no protection is lost.
        ClientAuth::Want => {
            output.warn_difference(PATH, "is relaxed without a caConfig file, so no certificate is requested")
        }
        ClientAuth::None => {}
    }
    ClientAuth::None
}

/// Returns `caConfig`, unless it is a directory, which Ringkeeper cannot use as a trust store.
fn take_ca_file<'a>(source: &Source<'_>, section: &Node<'a>) -> Option<&'a str> {
    section.take_if("caConfig", |path| !path.ends_with('/') && !source.machine.is_directory(Path::new(path)))
}

/// Returns the file with the system's CAs if they are the only ones that Keeper trusts.
fn take_system_cas(
    source: &Source<'_>,
    section: &Node<'_>,
    loads_by_default: bool,
    output: &mut Output,
) -> Option<&'static str> {
    if section.find("caConfig").is_some() {
        return None;
    }
    let file = SYSTEM_CAS.into_iter().find(|file| source.machine.is_file(Path::new(file)))?;
    // With `verificationMode` none Keeper never checks these CAs, so they may not have issued its certificates.
    let is_verifying = section.find("verificationMode").is_none_or(|mode| mode.peek().text.trim() != "none");
    (is_verifying && output.take_boolean(section, "loadDefaultCAFile").unwrap_or(loads_by_default)).then_some(file)
}

const fn mode_name(mode: ClientAuth) -> &'static str {
    match mode {
        ClientAuth::Need => "need",
        ClientAuth::Want => "want",
        ClientAuth::None => "none",
    }
}
