//! Turns the TLS settings and their files into the parameters of connections.

use super::self_check::check_certificate;
use super::{Expiry, revocation};
use ringkeeper_config::{ClientAuth, PeerKind, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_credentials::certificate::{CertificateInfo, certificate_info};
use ringkeeper_credentials::store::StoreReader;
use ringkeeper_host::date;
use ringkeeper_net::{OwnPath, Revocations, TlsConfig, Trust, crypto_provider};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion, version};
use std::fmt;
use std::sync::Arc;

/// Value of `Loaded::rejected_until` for a rejection that waiting does not fix.
pub(super) const FOREVER: WallMs = WallMs(i64::MAX);

/// The contents of the TLS files of one port, and the problems found in them.
#[derive(Debug)]
pub struct Loaded {
    pub(crate) tls_config: TlsConfig,
    pub(crate) served: ServedCertificate,
    /// The certification path of this server's certificate.
    pub(super) path: OwnPath,
    /// Lists of revoked certificates, if the configuration asks for them.
    pub(crate) revocations: Option<Arc<Revocations>>,
    /// Problems that do not stop TLS now, but may later.
    pub warnings: Vec<String>,
    /// Reasons, other than expiry, for which peers reject the certificate.
    pub rejections: Vec<String>,
    /// The time until which those reasons apply.
    pub(super) rejected_until: WallMs,
    pub expiries: Vec<Expiry>,
}

/// Certificate that other parties see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServedCertificate {
    /// Parties that see it: clients or servers.
    pub(crate) peer_kind: PeerKind,
    pub(crate) subject: String,
    /// End of its validity.
    pub expires_at: WallMs,
    /// Hash of the certificate, to recognise a change.
    pub(crate) fingerprint: u32,
    /// Subjects of the CAs that sign the certificates of connecting parties.
    pub trusted_cas: Vec<String>,
}

impl fmt::Display for ServedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = ringkeeper_host::date::minute(self.expires_at);
        write!(f, "certificate of {}, valid until {until} UTC; ", self.subject)?;
        match self.trusted_cas.as_slice() {
            [] => write!(f, "{} need no certificates", self.peer_kind.name()),
            all => write!(f, "trusted CAs for {}: {}", self.peer_kind.name(), all.join(" and ")),
        }
    }
}

/// Reads the key store, the trust store and the CRLs, and checks them at the time `now`.
pub fn load(tls: &Tls, now: WallMs) -> Result<Loaded, UnusablePath> {
    let mut warnings = Vec::new();
    let provider = Arc::new(provider(tls, &mut warnings)?);
    let certified = StoreReader(&tls.key_store).certified(&provider)?;
    let info =
        certificate_info(&certified.cert[0]).expect("the certificate was parsed when it was matched with its key");
    let mut rejected_until = info.not_before;
    let mut rejections = Vec::from_iter(not_valid_yet(tls, info.clone(), now));
    let fingerprint = crc32c::crc32c(&certified.cert[0]);
    let revocations = tls.revocation.as_ref().map(revocation::read).transpose()?;
    let (trust, names) = load_trust(tls, &provider, revocations.clone())?;
    if let (Some(revocations), Some(config)) = (&revocations, &tls.revocation) {
        // The other servers mostly have certificates of the same CAs, so their CRLs are fetched before the first
        // connection. Issuers come first, since their keys verify the lists.
        certified.cert.iter().rev().for_each(|certificate| revocations.request_crl_for(certificate));
        let ignored = revocations.verify_configured(u64::try_from(now.0 / 1000).unwrap_or(0), &provider);
        warnings.extend(ignored.iter().map(|warning| format!("{}: {warning}", config.setting)));
    }
    let unusable = |problem: String, hint: &str| UnusablePath::file(&tls.key_store.setting, problem, hint);
    if tls.peer_kind == PeerKind::Servers
        && let Some(trust) = &trust
    {
        let problems = check_certificate(tls, trust, &certified.cert, now);
        if !problems.is_empty() {
            rejected_until = FOREVER;
        }
        rejections.extend(problems);
    }
    let path = own_path(tls, &certified.cert, trust.as_deref(), &provider);
    let expiries = Expiry::all(tls, &path, revocations.as_deref(), now);
    let no_usable_protocol = |reason: rustls::Error| {
        unusable(
            format!("cannot be used with the configured TLS protocols and cipher suites: {reason}"),
            "enable more cipher suites, or another protocol version",
        )
    };
    let certified = Arc::new(SingleCertAndKey::from(certified));
    let mut accept = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions(tls))
        .map_err(no_usable_protocol)?
        .with_client_cert_verifier(verifier(tls, trust.as_ref()))
        .with_cert_resolver(Arc::clone(&certified) as Arc<_>);
    // TLS sessions are never resumed: connections live long, and each must be checked by the current settings.
    accept.session_storage = Arc::new(NoServerSessionStorage {});
    accept.send_tls13_tickets = 0;
    // Only links between servers have outgoing connections.
    let peer_trust = if tls.peer_kind == PeerKind::Servers { trust } else { None };
    let connect = peer_trust.map(|trust| {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(versions(tls)).map_err(no_usable_protocol)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust.peer_verifier());
        let mut config = builder.with_client_cert_resolver(certified);
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    });
    let tls_config = TlsConfig {
        accept: Arc::new(accept),
        connect: connect.transpose()?,
        handshake_timeout: tls.handshake_timeout,
        max_handshakes: tls.max_handshakes,
        verify_accepted: tls.verify_accepted,
        verify_connected: tls.verify_connected,
    };
    let trusted_cas = if tls.client_auth == ClientAuth::None { Vec::new() } else { names };
    let served = ServedCertificate {
        peer_kind: tls.peer_kind,
        subject: info.subject,
        expires_at: info.not_after,
        fingerprint,
        trusted_cas,
    };
    Ok(Loaded { tls_config, served, path, revocations, warnings, rejections, rejected_until, expiries })
}

static ALL_VERSIONS: &[&SupportedProtocolVersion] = &[&version::TLS13, &version::TLS12];

fn versions(tls: &Tls) -> &'static [&'static SupportedProtocolVersion] {
    match (tls.v12, tls.v13) {
        (true, true) => ALL_VERSIONS,
        (true, false) => &ALL_VERSIONS[1..],
        _ => &ALL_VERSIONS[..1],
    }
}

fn not_valid_yet(
    tls: &Tls,
    CertificateInfo { subject, not_before, .. }: CertificateInfo,
    now: WallMs,
) -> Option<String> {
    let (setting, from) = (&tls.key_store.setting, date::minute(not_before));
    (now.0 < not_before.0).then(|| format!("{setting} has a certificate ({subject}) that is not valid before {from} UTC: until then, peers will reject it"))
}

fn own_path(tls: &Tls, chain: &[CertificateDer<'_>], trust: Option<&Trust>, provider: &CryptoProvider) -> OwnPath {
    // A trust store that this port does not need still shows which CAs are roots. It may be unreadable, though.
    let unneeded = || StoreReader(tls.trust_store.as_ref()?).certificates().ok();
    let store = trust.map(|trust| trust.certificates().to_vec()).or_else(unneeded).unwrap_or_default();
    match tls.peer_kind {
        PeerKind::Servers => OwnPath::for_servers(chain, &store, provider),
        _ => OwnPath::for_clients(chain, &store, provider),
    }
}

/// Returns the trusted CAs and their names. Those for clients are not read if clients need no certificates.
fn load_trust(
    tls: &Tls,
    provider: &CryptoProvider,
    revocations: Option<Arc<Revocations>>,
) -> Result<(Option<Arc<Trust>>, Vec<String>), UnusablePath> {
    let is_needed = tls.client_auth != ClientAuth::None || tls.peer_kind == PeerKind::Servers;
    let store = match &tls.trust_store {
        Some(store) if is_needed => store,
        _ => return Ok((None, Vec::new())),
    };
    let certificates = StoreReader(store).certificates()?;
    let names = certificates.iter().filter_map(|der| certificate_info(der)).map(|info| info.subject).collect();
    let trust = Trust::with_revocations(certificates, provider, revocations).map_err(|reason| {
        let hint = format!("provide the certificates of the CAs that issue certificates to {}", tls.peer_kind.name());
        UnusablePath::file(&store.setting, format!("cannot be used: {reason}"), hint)
    })?;
    Ok((Some(trust), names))
}

/// Returns the verifier for the certificates of connecting clients and servers.
fn verifier(tls: &Tls, trust: Option<&Arc<Trust>>) -> Arc<dyn ClientCertVerifier> {
    match (tls.client_auth, trust) {
        (ClientAuth::None, _) | (_, None) => Arc::new(NoClientAuth),
        (auth, Some(trust)) if tls.peer_kind == PeerKind::Servers => trust.client_verifier(auth == ClientAuth::Need),
        (auth, Some(trust)) => trust.application_verifier(auth == ClientAuth::Need),
    }
}

/// Returns the cryptography provider with the configured cipher suites.
fn provider(tls: &Tls, warnings: &mut Vec<String>) -> Result<CryptoProvider, UnusablePath> {
    let all = crypto_provider();
    let Some(wanted) = &tls.cipher_suites else { return Ok(all) };
    let name = format!("{}ciphersuites", tls.peer_kind.prefix());
    let suite = |name: &String| all.cipher_suites.iter().copied().find(|suite| java_name(suite) == *name);
    let suites: Vec<SupportedCipherSuite> = wanted.iter().filter_map(suite).collect();
    let missing: Vec<&str> = wanted.iter().filter(|name| suite(name).is_none()).map(String::as_str).collect();
    let known = || all.cipher_suites.iter().map(java_name).collect::<Vec<_>>().join(", ");
    if suites.is_empty() {
        let setting = format!("{name}={}", wanted.join(","));
        let hint = format!("use one or more of {}", known());
        return Err(UnusablePath::file(&setting, "contains no supported cipher suite", hint));
    }
    if !missing.is_empty() {
        warnings.push(format!(
            "{name} contains {}, which are unsupported and ignored; supported cipher suites: {}",
            missing.join(", "),
            known()
        ));
    }
    Ok(CryptoProvider { cipher_suites: suites, ..all })
}

/// Returns the standard name of a cipher suite, which Java uses.
fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
