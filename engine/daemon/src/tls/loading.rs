//! Turns the TLS settings and their files into the parameters of connections.

use super::protocols::{provider, versions};
use super::self_check::check_certificate;
use super::{Expiry, crl_file};
use ringkeeper_config::{ClientAuth, PeerKind, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_credentials::certificate::{CertificateInfo, certificate_info};
use ringkeeper_credentials::store::StoreReader;
use ringkeeper_host::date;
use ringkeeper_net::{OwnPath, Revocations, TlsConfig, Trust};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};
use std::fmt;
use std::sync::Arc;

/// When peers with this server's TLS settings accept its certificate. Expiry is not considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acceptance {
    /// From the start of its validity.
    From(WallMs),
    /// It fails the self-check, which waiting does not fix.
    Never,
}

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
    pub(super) acceptance: Acceptance,
    pub expiries: Vec<Expiry>,
}

/// Certificate that other parties see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServedCertificate {
    /// The kind of party that sees it.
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
        let until = date::minute(self.expires_at);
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
    let certified = StoreReader(&tls.key_store).load_certified_key(&provider)?;
    let info =
        certificate_info(&certified.cert[0]).expect("the certificate was parsed when it was matched with its key");
    let mut acceptance = Acceptance::From(info.not_before);
    let mut rejections = Vec::from_iter(not_yet_valid_warning(tls, &info, now));
    let fingerprint = crc32c::crc32c(&certified.cert[0]);
    let revocations = tls.revocation.as_ref().map(crl_file::load).transpose()?;
    let (trust, ca_names) = load_trust(tls, &provider, revocations.clone())?;
    if let (Some(revocations), Some(config)) = (&revocations, &tls.revocation) {
        // The other servers mostly have certificates of the same CAs, so their CRLs are fetched before the first
        // connection. Issuers come first, since their keys verify the lists.
        certified.cert.iter().rev().for_each(|certificate| revocations.request_crl_for(certificate));
        let ignored = revocations.verify_configured(u64::try_from(now.0 / 1000).unwrap_or(0), &provider);
        warnings.extend(ignored.iter().map(|warning| format!("{}: {warning}", config.setting)));
    }
    if tls.peer_kind == PeerKind::Servers
        && let Some(trust) = &trust
    {
        let problems = check_certificate(tls, trust, &certified.cert, now);
        if !problems.is_empty() {
            acceptance = Acceptance::Never;
        }
        rejections.extend(problems);
    }
    let path = load_certification_path(tls, &certified.cert, trust.as_deref(), &provider);
    let expiries = Expiry::all(tls, &path, revocations.as_deref(), now);
    let tls_config = build_tls_config(tls, &provider, certified, trust).map_err(|reason| {
        UnusablePath::file(
            &tls.key_store.setting,
            format!("cannot be used with the configured TLS protocols and cipher suites: {reason}"),
            "enable more cipher suites, or another protocol version",
        )
    })?;
    let trusted_cas = if tls.client_auth == ClientAuth::None { Vec::new() } else { ca_names };
    let served = ServedCertificate {
        peer_kind: tls.peer_kind,
        subject: info.subject,
        expires_at: info.not_after,
        fingerprint,
        trusted_cas,
    };
    Ok(Loaded { tls_config, served, path, revocations, warnings, rejections, acceptance, expiries })
}

/// Builds the rustls configurations. Fails if no cipher suite fits the enabled protocol versions.
fn build_tls_config(
    tls: &Tls,
    provider: &Arc<CryptoProvider>,
    certified: CertifiedKey,
    trust: Option<Arc<Trust>>,
) -> Result<TlsConfig, rustls::Error> {
    let certified = Arc::new(SingleCertAndKey::from(certified));
    let mut accept = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions(tls))?
        .with_client_cert_verifier(incoming_verifier(tls, trust.as_ref()))
        .with_cert_resolver(Arc::clone(&certified) as Arc<_>);
    // TLS sessions are never resumed: connections live long, and each must be checked by the current settings.
    accept.session_storage = Arc::new(NoServerSessionStorage {});
    accept.send_tls13_tickets = 0;
    // Only links between servers have outgoing connections.
    let peer_trust = if tls.peer_kind == PeerKind::Servers { trust } else { None };
    let connect = peer_trust.map(|trust| {
        let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
        let builder = builder.with_protocol_versions(versions(tls))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust.peer_verifier());
        let mut config = builder.with_client_cert_resolver(certified);
        config.resumption = Resumption::disabled();
        Ok::<_, rustls::Error>(Arc::new(config))
    });
    Ok(TlsConfig {
        accept: Arc::new(accept),
        connect: connect.transpose()?,
        handshake_timeout: tls.handshake_timeout,
        max_handshakes: tls.max_handshakes,
        verify_accepted: tls.verify_accepted,
        verify_connected: tls.verify_connected,
    })
}

fn not_yet_valid_warning(tls: &Tls, info: &CertificateInfo, now: WallMs) -> Option<String> {
    (now < info.not_before).then(|| {
        format!(
            "{} has a certificate ({}) that is not valid before {} UTC: until then, peers will reject it",
            tls.key_store.setting,
            info.subject,
            date::minute(info.not_before)
        )
    })
}

fn load_certification_path(
    tls: &Tls,
    chain: &[CertificateDer<'_>],
    trust: Option<&Trust>,
    provider: &CryptoProvider,
) -> OwnPath {
    // A trust store that this port does not need still shows which CAs are roots. Errors in it are ignored.
    let read_unused_store = || StoreReader(tls.trust_store.as_ref()?).certificates().ok();
    let store = trust.map(|trust| trust.certificates().to_vec()).or_else(read_unused_store).unwrap_or_default();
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
    let ca_names = certificates.iter().filter_map(|der| certificate_info(der)).map(|info| info.subject).collect();
    let trust = Trust::with_revocations(certificates, provider, revocations).map_err(|reason| {
        let hint = format!("provide the certificates of the CAs that issue certificates to {}", tls.peer_kind.name());
        UnusablePath::file(&store.setting, format!("cannot be used: {reason}"), hint)
    })?;
    Ok((Some(trust), ca_names))
}

/// Returns the verifier for the certificates of connecting clients and servers.
fn incoming_verifier(tls: &Tls, trust: Option<&Arc<Trust>>) -> Arc<dyn ClientCertVerifier> {
    match (tls.client_auth, trust) {
        (ClientAuth::None, _) | (_, None) => Arc::new(NoClientAuth),
        (auth, Some(trust)) if tls.peer_kind == PeerKind::Servers => trust.client_verifier(auth == ClientAuth::Need),
        (auth, Some(trust)) => trust.application_verifier(auth == ClientAuth::Need),
    }
}
