//! TLS settings for clients, for other servers and for the HTTP ports: keys, certificates, trusted CAs and protocols.

use super::store::Store;
use crate::settings::key_type::{Key, Kind};
use crate::settings::problem::{Problem, Problems};
use crate::settings::values::list;
use crate::settings::{Settings, keys, zookeeper};
use crate::typed::membership::Member;
use crate::typed::server_id::parse_server_id;
use crate::typed::store;
use std::path::PathBuf;
use std::time::Duration;

/// TLS settings for one kind of peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub peer_kind: PeerKind,
    /// Key and certificate of the server.
    pub key_store: Store,
    /// CAs that sign the peers' certificates; `None` only if no connection needs it.
    pub trust_store: Option<Store>,
    /// Replaces `key_store` on outgoing connections. Except between servers, only commands make those.
    pub client_key_store: Option<Store>,
    /// Replaces `trust_store` on incoming connections.
    pub server_trust_store: Option<Store>,
    /// Whether a connecting peer must present a certificate.
    pub client_auth: ClientAuth,
    /// Check for revoked certificates; `None`: they are accepted.
    pub revocation: Option<Revocation>,
    /// TLS 1.2 is enabled.
    pub v12: bool,
    /// TLS 1.3 is enabled.
    pub v13: bool,
    /// Cipher suites by their names in Java; `None`: all that the server supports.
    pub cipher_suites: Option<Vec<String>>,
    /// The certificate of a connecting peer must name its host: for a client the address that it connects from, for a
    /// server the host in its server entry.
    pub verify_accepted: bool,
    /// The certificate of a server that this one connects to must name the host in its server entry.
    pub verify_connected: bool,
    /// Key and certificate files are reloaded when they change, not only on SIGHUP.
    pub follow_files: bool,
    /// A handshake that takes longer is aborted.
    pub handshake_timeout: Duration,
    /// Maximum number of simultaneous handshakes; 0 means no limit.
    pub max_handshakes: u32,
    /// Hosts in this server's entry, which the other servers expect in its certificate. Empty except for TLS between
    /// servers.
    pub own_hosts: Vec<String>,
    /// Pattern that a name in each server's certificate must match. Only for TLS between servers.
    pub server_names: Option<String>,
}

impl Tls {
    /// Returns the store that verifies connecting peers.
    pub fn incoming_trust_store(&self) -> Option<&Store> {
        self.server_trust_store.as_ref().or(self.trust_store.as_ref())
    }
}

/// Kind of peer on a TLS connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerKind {
    Clients,
    Servers,
    /// Clients of the admin server.
    Admin,
    /// Clients of the port that serves only metrics.
    Metrics,
}

impl PeerKind {
    /// Returns the common prefix of the setting names.
    pub const fn prefix(self) -> &'static str {
        match self {
            PeerKind::Clients => "ssl.",
            PeerKind::Servers | PeerKind::Admin => "ssl.quorum.",
            PeerKind::Metrics => "metricsProvider.ssl.",
        }
    }

    /// Returns the name of these peers for messages.
    pub const fn name(self) -> &'static str {
        match self {
            PeerKind::Clients => "clients",
            PeerKind::Servers => "servers",
            PeerKind::Admin => "admin server clients",
            PeerKind::Metrics => "metrics clients",
        }
    }
}

/// TLS between servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTls {
    pub tls: Tls,
    /// This server uses TLS when it connects to others.
    pub dial: bool,
    /// Servers that connect without TLS are accepted, too.
    pub or_plain: bool,
}

impl PeerTls {
    /// Describes the use of TLS, for the startup log message.
    pub const fn describe(&self) -> &'static str {
        match (self.dial, self.or_plain) {
            (true, false) => " (TLS)",
            (true, true) => " (TLS, also accepts plaintext)",
            (false, _) => " (plaintext, also accepts TLS)",
        }
    }
}

/// Method of checking for revoked certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revocation {
    /// OCSP is used in addition to revocation lists.
    pub with_responders: bool,
    /// File with revocation lists. Lists are also fetched from the addresses in the certificates.
    pub file: Option<PathBuf>,
    /// The `crl.location` setting with its source, for messages.
    pub setting: String,
}

/// Certificate requirement for a connecting peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// The peer must present a certificate.
    Need,
    /// The peer may present a certificate.
    Want,
    None,
}

/// Reads the TLS settings between servers; `None` in the same cases as for [`build`].
pub(super) fn build_for_peers(settings: &mut Settings, problems: &mut Problems) -> Option<PeerTls> {
    let (verify_outgoing, verify_incoming) = (&keys::QUORUM_VERIFY_NAME, &keys::QUORUM_VERIFY_CLIENT_NAME);
    if settings.given(verify_incoming).is_none() {
        settings.derive(verify_incoming, settings.is_on(verify_outgoing).to_string(), verify_outgoing.name);
    }
    let tls = build(settings, PeerKind::Servers, problems)?;
    Some(PeerTls { tls, dial: settings.is_on(&keys::SSL_QUORUM), or_plain: settings.is_on(&keys::PORT_UNIFICATION) })
}

/// Reads the TLS settings for one kind of peer. `None` if TLS is not enabled for it, or if the key store is missing, or
/// a trust store that the metrics port needs. Missing stores and other errors are added to `problems`, so `Some` does
/// not mean that the settings are valid.
pub(super) fn build(settings: &Settings, peer_kind: PeerKind, problems: &mut Problems) -> Option<Tls> {
    // As in ZooKeeper, the admin server shares the settings of TLS between servers, except for those about client
    // certificates.
    let prefix = peer_kind.prefix();
    let (follow_files, handshake_timeout) = match peer_kind {
        PeerKind::Clients | PeerKind::Metrics => (&keys::CLIENT_CERT_RELOAD, &keys::SSL_HANDSHAKE_TIMEOUT),
        PeerKind::Servers | PeerKind::Admin => (&keys::QUORUM_CERT_RELOAD, &keys::QUORUM_HANDSHAKE_TIMEOUT),
    };
    let key = enabling_key(settings, peer_kind)?;
    let client_auth = client_auth(settings, peer_kind);
    let key_store = store::build(settings, &format!("{prefix}keyStore"), problems);
    if key_store.is_none() {
        let hint = format!(
            "set {prefix}keyStore.location to a PEM file with the certificate chain (the server's own certificate \
             first) and the private key"
        );
        problems.reject(settings.problem(key, "requires the server's key and certificate", hint));
    }
    let trust_store = store::build(settings, &format!("{prefix}trustStore"), problems);
    let client_key_store = store::build(settings, &format!("{prefix}client.keyStore"), problems);
    let server_trust_store = store::build(settings, &format!("{prefix}server.trustStore"), problems);
    let is_needed_for_incoming = client_auth != ClientAuth::None && server_trust_store.is_none();
    // Each server connects to the others and must verify their certificates.
    if trust_store.is_none() && (is_needed_for_incoming || peer_kind == PeerKind::Servers) {
        let peers = if peer_kind == PeerKind::Servers { "the other servers" } else { peer_kind.name() };
        let reason = format!("requires a trust store to verify the certificates of {peers}");
        problems.reject(settings.problem(key, reason, trust_store_hint(peer_kind)));
        if peer_kind == PeerKind::Metrics {
            return None;
        }
    }
    let Versions { v12, v13 } = enabled_versions(settings, prefix, problems);
    reject_reverse_dns(settings, peer_kind, problems);
    Some(Tls {
        peer_kind,
        key_store: key_store?,
        trust_store,
        client_key_store,
        server_trust_store,
        client_auth,
        revocation: revocation(settings, peer_kind),
        v12,
        v13,
        cipher_suites: settings
            .text(key_for(peer_kind, "ciphersuites"))
            .map(|text| list(text).map(str::to_owned).collect()),
        verify_accepted: matches!(peer_kind, PeerKind::Clients | PeerKind::Servers)
            && settings.is_on(key_for(peer_kind, "clientHostnameVerification")),
        verify_connected: peer_kind == PeerKind::Servers && settings.is_on(&keys::QUORUM_VERIFY_NAME),
        follow_files: settings.is_on(follow_files),
        handshake_timeout: settings.millis(handshake_timeout),
        max_handshakes: match peer_kind {
            // -1 means no limit, as does 0.
            PeerKind::Clients => u32::try_from(settings.int(&keys::TLS_HANDSHAKES_MAX)).unwrap_or(0),
            PeerKind::Servers | PeerKind::Admin | PeerKind::Metrics => 0,
        },
        own_hosts: if peer_kind == PeerKind::Servers { local_hosts(settings) } else { Vec::new() },
        server_names: if peer_kind == PeerKind::Servers {
            settings.text(&keys::QUORUM_SERVER_NAMES).map(str::to_owned)
        } else {
            None
        },
    })
}

fn key_for(peer_kind: PeerKind, name: &str) -> &'static Key {
    keys::find(&format!("{}{name}", peer_kind.prefix()))
        .expect("every name with a TLS prefix is in the table, at least as a family")
}

/// Returns the setting that enables TLS for these peers; `None` if TLS is off.
fn enabling_key(settings: &Settings, peer_kind: PeerKind) -> Option<&'static Key> {
    let enabling_keys: &[&'static Key] = match peer_kind {
        PeerKind::Clients => &[&keys::SECURE_CLIENT_PORT, &keys::CLIENT_PORT_UNIFICATION],
        PeerKind::Servers => &[&keys::SSL_QUORUM, &keys::PORT_UNIFICATION],
        PeerKind::Admin => &[&keys::ADMIN_FORCE_HTTPS, &keys::ADMIN_PORT_UNIFICATION],
        PeerKind::Metrics => &[&keys::METRICS_HTTPS_PORT],
    };
    enabling_keys.iter().copied().find(|key| match key.kind {
        Kind::Bool => settings.is_on(key),
        _ => settings.given(key).is_some(),
    })
}

fn client_auth(settings: &Settings, peer_kind: PeerKind) -> ClientAuth {
    match peer_kind {
        PeerKind::Metrics if settings.is_on(&keys::METRICS_NEED_AUTH) => ClientAuth::Need,
        PeerKind::Metrics if settings.is_on(&keys::METRICS_WANT_AUTH) => ClientAuth::Want,
        PeerKind::Admin if settings.is_on(&keys::ADMIN_NEED_CLIENT_AUTH) => ClientAuth::Need,
        PeerKind::Metrics | PeerKind::Admin => ClientAuth::None,
        PeerKind::Clients | PeerKind::Servers if settings.is(key_for(peer_kind, "clientAuth"), "none") => {
            ClientAuth::None
        }
        PeerKind::Clients | PeerKind::Servers if settings.is(key_for(peer_kind, "clientAuth"), "want") => {
            ClientAuth::Want
        }
        PeerKind::Clients | PeerKind::Servers => ClientAuth::Need,
    }
}

fn reject_reverse_dns(settings: &Settings, peer_kind: PeerKind, problems: &mut Problems) {
    if let Some(key) = zookeeper::reverse_dns(settings)
        && peer_kind == PeerKind::Clients
        && settings.is_on(key_for(peer_kind, "clientHostnameVerification"))
    {
        let reason = "is not supported with ssl.clientHostnameVerification: clients whose certificates contain only \
                     host names would be rejected";
        problems.reject(settings.problem(
            key,
            reason,
            "put the clients' IP addresses in their certificates, and remove it",
        ));
    }
}

fn trust_store_hint(peer_kind: PeerKind) -> String {
    let (prefix, peers) = (peer_kind.prefix(), peer_kind.name());
    let hint = format!("set {prefix}trustStore.location to a PEM file with the CA certificates for {peers}");
    match peer_kind {
        PeerKind::Clients => format!("{hint}, or set ssl.clientAuth=none if clients do not need certificates"),
        PeerKind::Servers => hint,
        PeerKind::Admin => format!("{hint}, or set admin.needClientAuth=false if they do not need certificates"),
        PeerKind::Metrics => format!(
            "set {prefix}trustStore.location, or set {prefix}need.client.auth=false and {prefix}want.client.auth=false \
             if they do not need certificates"
        ),
    }
}

fn revocation(settings: &Settings, peer_kind: PeerKind) -> Option<Revocation> {
    let (crl, ocsp, file) = match peer_kind {
        PeerKind::Clients => (&keys::SSL_CRL, &keys::SSL_OCSP, &keys::SSL_CRL_FILE),
        PeerKind::Servers | PeerKind::Admin => (&keys::QUORUM_CRL, &keys::QUORUM_OCSP, &keys::QUORUM_CRL_FILE),
        PeerKind::Metrics => return None,
    };
    let with_responders = settings.is_on(ocsp);
    // OCSP also enables CRLs, as the fallback when a responder is unavailable. Java does the same.
    (settings.is_on(crl) || with_responders).then(|| Revocation {
        with_responders,
        file: settings.text(file).map(PathBuf::from),
        setting: settings.named(file),
    })
}

/// Returns the hosts in this server's entry.
fn local_hosts(settings: &Settings) -> Vec<String> {
    let id = settings.text(&keys::SERVER_ID).and_then(parse_server_id);
    // An invalid entry is reported where the ensemble is built.
    let mut members = settings.members(&keys::SERVER).filter_map(|line| Member::parse(&line.name, &line.value).ok());
    let member = members.find(|member| Some(member.id) == id);
    member.into_iter().flat_map(|member| member.peer).map(|(host, _)| host).collect()
}

/// The enabled TLS versions.
struct Versions {
    v12: bool,
    v13: bool,
}

fn enabled_versions(settings: &Settings, prefix: &str, problems: &mut Problems) -> Versions {
    let given = |name: &str| keys::find(&format!("{prefix}{name}")).and_then(|key| settings.given(key));
    let (enabled, newest) = (given("enabledProtocols"), given("protocol"));
    // `TLS` is Java's name for all versions, so it sets no limit.
    let newest = newest.filter(|given| !given.value.eq_ignore_ascii_case("TLS"));
    let Some(given) = enabled.or(newest) else { return Versions { v12: true, v13: true } };
    let is_known = |version: &&str| ["TLSv1.2", "TLSv1.3"].iter().any(|known| known.eq_ignore_ascii_case(version));
    let (known, others): (Vec<&str>, Vec<&str>) = list(&given.value).partition(is_known);
    if !others.is_empty() {
        let reason =
            format!("includes {}, which is ignored: only TLSv1.2 and TLSv1.3 are supported", others.join(", "));
        problems.warn(Problem::new(given, reason, ""));
    }
    if known.is_empty() {
        let hint = "use TLSv1.3, TLSv1.2 or both: older versions are insecure";
        problems.reject(Problem::new(given, "enables no supported TLS version", hint));
    }
    // `protocol` names the highest version, so TLSv1.3 there also enables TLSv1.2.
    let v13 = known.iter().any(|version| version.ends_with('3'));
    let v12 = known.iter().any(|version| version.ends_with('2')) || (v13 && enabled.is_none());
    Versions { v12, v13 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{refused, valid};
    use crate::{Address, Password};

    const STORES: &str = "secureClientPort=2281\nssl.keyStore.location=/k.pem\nssl.trustStore.location=/t.pem\n";

    const ENSEMBLE: &str = "dataDir=/d\nserver.id=1\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n\
        ssl.quorum.keyStore.location=/k.pem\nssl.quorum.trustStore.location=/t.pem\n";

    fn tls(text: &str) -> (Tls, Vec<String>) {
        let (config, warnings) = valid(&format!("dataDir=/d\n{STORES}{text}"));
        (config.tls.unwrap(), warnings)
    }

    /// Loads an ensemble of three with TLS between its servers.
    fn peers(text: &str) -> (PeerTls, Vec<String>) {
        let (config, warnings) = valid(&format!("{ENSEMBLE}{text}"));
        (config.ensemble.unwrap().tls.unwrap(), warnings)
    }

    #[test]
    fn zookeepers_settings_are_honoured() {
        let (config, warnings) = valid(&format!(
            "dataDir=/d\n{STORES}secureClientPortAddress=[::1]\nssl.keyStore.password=hunter2\n\
             ssl.trustStore.passwordPath=/p\nssl.clientAuth=want\nclient.certReload=true\n\
             netty.server.outstandingHandshake.limit=7\nssl.ciphersuites=TLS_AES_128_GCM_SHA256, X"
        ));
        assert_eq!(warnings, Vec::<String>::new());
        assert_eq!(config.clients.secure, Some(Address { host: Some("::1".to_owned()), port: 2281 }));
        assert!(!config.clients.plain, "as in ZooKeeper, secureClientPort alone opens no plaintext port");
        assert!(config.settings.effective().iter().all(|setting| !setting.value.contains("hunter2")));
        let tls = config.tls.unwrap();
        assert_eq!(tls.key_store.password, Password::Literal("hunter2".into()));
        assert_eq!(tls.trust_store.unwrap().password, Password::File("/p".into()));
        assert_eq!((tls.client_auth, tls.follow_files, tls.max_handshakes), (ClientAuth::Want, true, 7));
        assert_eq!(tls.cipher_suites.unwrap(), ["TLS_AES_128_GCM_SHA256", "X"]);
    }

    #[test]
    fn tls_is_off_by_default() {
        let (config, _) = valid("dataDir=/d\nssl.keyStore.location=/k.pem\nclient.portUnification=false");
        assert_eq!((config.tls, config.clients.plain, config.clients.unified), (None, true, false));
    }

    #[test]
    fn tls_uses_a_separate_or_a_unified_client_port() {
        let (config, _) = valid(&format!("dataDir=/d\n{STORES}clientPort=2181"));
        assert!(config.clients.plain && !config.clients.unified);
        let stores = STORES.replace("secureClientPort=2281", "client.portUnification=true");
        let (config, _) = valid(&format!("dataDir=/d\n{stores}"));
        assert!(config.clients.plain && config.clients.unified && config.tls.is_some());
        assert!(refused(&format!("dataDir=/d\n{STORES}clientPort=2281"))[0].contains("is the same as clientPort"));
    }

    #[test]
    fn missing_key_store_and_trust_store_are_reported() {
        let errors = refused("dataDir=/d\nsecureClientPort=2281").join("; ");
        assert!(errors.contains("requires the server's key") && errors.contains("ssl.clientAuth=none"), "{errors}");
        let errors = refused("dataDir=/d\nsecureClientPort=2281\nssl.clientAuth=none");
        assert_eq!(errors.len(), 1, "{errors:?}");
    }

    #[test]
    fn tls_versions_follow_protocol_and_enabled_protocols() {
        let enabled = |text: &str| {
            let (tls, warnings) = tls(text);
            ((tls.v12, tls.v13), warnings.len())
        };
        assert_eq!(enabled(""), ((true, true), 0));
        assert_eq!(enabled("ssl.protocol=TLSv1.3"), ((true, true), 0));
        assert_eq!(enabled("ssl.protocol=TLSv1.2"), ((true, false), 0));
        assert_eq!(enabled("ssl.enabledProtocols=TLSv1.3"), ((false, true), 0));
        assert_eq!(enabled("ssl.enabledProtocols=TLSv1.1,TLSv1.2"), ((true, false), 1));
        let errors = refused(&format!("dataDir=/d\n{STORES}ssl.enabledProtocols=TLSv1.1"));
        assert!(errors[0].contains("no supported TLS version"), "{errors:?}");
    }

    #[test]
    fn unsupported_tls_verification_settings_are_rejected() {
        let reverse = "ssl.allowReverseDnsLookup=true\nssl.clientHostnameVerification=true";
        assert!(tls("ssl.allowReverseDnsLookup=true").1[0].contains("has no effect"));
        for text in ["ssl.authProvider=mine", reverse, "ssl.context.supplier.class=x"] {
            assert!(refused(&format!("dataDir=/d\n{STORES}{text}"))[0].contains("is not supported"), "{text}");
        }
        let provider = "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider";
        for text in ["ssl.crl=false", "ssl.keyStore.type=PKCS12", "ssl.authProvider=x509", provider] {
            assert_eq!(tls(text).1, Vec::<String>::new(), "{text}");
        }
        let other_types = tls("ssl.trustStore.type=jks\nssl.keyStore.type=JKS").1;
        assert_eq!(other_types, Vec::<String>::new(), "the format is detected from the content");
        let errors = refused(&format!("dataDir=/d\n{STORES}ssl.trustStore.type=BCFKS"));
        assert!(errors[0].contains("keytool -importkeystore"), "{errors:?}");
        assert!(tls("ssl.sslProvider=OPENSSL").1[0].contains("has no effect"));
    }

    #[test]
    fn crl_and_ocsp_settings_enable_revocation_checks() {
        assert_eq!(tls("ssl.crl=false\nssl.crl.location=/lists.pem").0.revocation, None);
        assert_eq!(tls("ssl.crl=true").0.revocation.unwrap().file, None);
        assert!(tls("ssl.ocsp=true").0.revocation.unwrap().with_responders);
        assert_eq!(
            tls("ssl.crl=TRUE\nssl.crl.location=/lists.pem").0.revocation.unwrap().file,
            Some("/lists.pem".into())
        );
        let between = peers("sslQuorum=true\nssl.quorum.crl=true").0.tls;
        assert!(between.revocation.is_some() && peers("sslQuorum=true\nssl.crl=true").0.tls.revocation.is_none());
    }

    #[test]
    fn quorum_tls_has_its_own_settings() {
        let (peers, warnings) = peers(
            "sslQuorum=true\nssl.keyStore.location=/other\nssl.quorum.keyStore.password=hunter2\n\
             ssl.quorum.trustStore.passwordPath=/p\nsslQuorumReloadCertFiles=true\nssl.quorum.protocol=TLSv1.2\n\
             ssl.quorum.ciphersuites=X\nssl.quorum.handshakeDetectionTimeoutMillis=70\nssl.quorum.allowReverseDnsLookup=false",
        );
        assert_eq!((peers.dial, peers.or_plain, warnings), (true, false, Vec::<String>::new()));
        let tls = peers.tls;
        assert_eq!((tls.peer_kind, tls.client_auth, tls.follow_files), (PeerKind::Servers, ClientAuth::Need, true));
        assert_eq!(
            (tls.key_store.path, tls.key_store.password),
            ("/k.pem".into(), Password::Literal("hunter2".into()))
        );
        assert_eq!(tls.trust_store.unwrap().password, Password::File("/p".into()));
        assert_eq!((tls.v12, tls.v13, tls.cipher_suites), (true, false, Some(vec!["X".to_owned()])));
        assert_eq!((tls.handshake_timeout, tls.max_handshakes), (Duration::from_millis(70), 0));
        assert_eq!(tls.own_hosts, ["a"], "the hosts that peers expect in the certificate");
    }

    #[test]
    fn ssl_quorum_and_port_unification_select_the_peer_tls_mode() {
        let enabled = |text: &str| {
            let (config, _) = valid(&format!("{ENSEMBLE}{text}"));
            let ensemble = config.ensemble.unwrap();
            (ensemble.tls.as_ref().map(|tls| (tls.dial, tls.or_plain)), ensemble.describe().contains("TLS"))
        };
        assert_eq!(enabled("sslQuorum=false"), (None, false));
        assert_eq!(enabled("portUnification=true"), (Some((false, true)), true));
        assert_eq!(enabled("sslQuorum=true\nportUnification=true"), (Some((true, true)), true));
        assert_eq!(enabled("sslQuorum=true"), (Some((true, false)), true));
        let (_, warnings) = valid("dataDir=/d\nsslQuorum=true");
        assert!(warnings[0].contains("has no effect on a standalone server"), "{warnings:?}");
    }

    #[test]
    fn peer_hostname_verification_is_on_unless_disabled() {
        let verified = |text: &str| {
            let tls = peers(&format!("sslQuorum=true\n{text}")).0.tls;
            (tls.verify_connected, tls.verify_accepted)
        };
        assert_eq!(verified(""), (true, true));
        assert_eq!(verified("ssl.quorum.hostnameVerification=false"), (false, false));
        assert_eq!(verified("ssl.quorum.clientHostnameVerification=false"), (true, false));
        let only_clients = "ssl.quorum.hostnameVerification=false\nssl.quorum.clientHostnameVerification=true";
        assert_eq!(verified(only_clients), (false, true));
        assert!(peers("sslQuorum=true\nssl.quorum.clientAuth=none").1.is_empty(), "addresses are verified instead");
    }

    #[test]
    fn missing_quorum_key_store_and_trust_store_are_reported() {
        let without = |what: &str| {
            let text = ENSEMBLE.lines().filter(|line| !line.contains(what)).collect::<Vec<_>>().join("\n");
            refused(&format!("{text}\nportUnification=true")).join("; ")
        };
        let key = without("keyStore");
        assert!(key.contains("portUnification=true requires the server's key"), "{key}");
        assert!(key.contains("ssl.quorum.keyStore"), "{key}");
        let trust = without("trustStore");
        assert!(trust.contains("the certificates of the other servers"), "{trust}");
        assert!(trust.contains("ssl.quorum.trustStore.location"), "{trust}");
        let errors = refused(&format!("{ENSEMBLE}sslQuorum=true\nssl.quorum.context.supplier.class=x"));
        assert!(errors[0].contains("is not supported"), "{errors:?}");
    }

    #[test]
    fn the_local_entry_is_found_despite_a_leading_zero() {
        let (config, _) = valid("dataDir=/d\nserver.id=1\nserver.01=a:1:2\nserver.02=b:1:2");
        assert_eq!(local_hosts(&config.settings), ["a"]);
    }
}
