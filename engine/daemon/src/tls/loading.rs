//! Turns the TLS settings and their files into the parameters of connections.

use super::protocols::{provider, versions};
use super::self_check::{Role, check_certificate};
use super::{Expiry, crl_file};
use ringkeeper_config::{ClientAuth, PeerKind, Store, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_credentials::certificate::{CertificateInfo, certificate_info};
use ringkeeper_credentials::store::StoreReader;
use ringkeeper_host::date;
use ringkeeper_net::{OwnPath, Revocations, TlsConfig, Trust};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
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
    pub(super) paths: OwnPaths,
    /// Lists of revoked certificates, if the configuration asks for them.
    pub(crate) revocations: Option<Arc<Revocations>>,
    /// Problems that do not stop TLS now, but may later.
    pub warnings: Vec<String>,
    /// Reasons, other than expiry, for which peers reject the certificate.
    pub rejections: Vec<String>,
    pub(super) acceptance: Acceptance,
    pub expiries: Vec<Expiry>,
}

/// The certification paths of this server's certificates.
#[derive(Debug)]
pub(super) struct OwnPaths {
    pub(super) server: OwnPath,
    /// `None` without a separate client certificate.
    pub(super) client: Option<OwnPath>,
}

/// Certificate that other parties see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServedCertificate {
    /// The kind of party that sees it.
    pub(crate) peer_kind: PeerKind,
    pub(crate) subject: String,
    /// End of its validity.
    pub expires_at: WallMs,
    /// Subject and expiry of the separate client certificate.
    client: Option<(String, WallMs)>,
    /// Hash of the certificates, to recognise a change.
    pub(crate) fingerprint: u32,
    /// Subjects of the CAs that sign the certificates of connecting parties.
    pub trusted_cas: Vec<String>,
}

impl fmt::Display for ServedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = date::minute(self.expires_at);
        write!(f, "certificate of {}, valid until {until} UTC; ", self.subject)?;
        if let Some((subject, expires_at)) = &self.client {
            write!(f, "client certificate of {subject}, valid until {} UTC; ", date::minute(*expires_at))?;
        }
        match self.trusted_cas.as_slice() {
            [] => write!(f, "{} need no certificates", self.peer_kind.name()),
            all => write!(f, "trusted CAs for {}: {}", self.peer_kind.name(), all.join(" and ")),
        }
    }
}

/// Reads the key stores, the trust stores and the CRLs, and checks them at the time `now`.
pub fn load(tls: &Tls, now: WallMs) -> Result<Loaded, UnusablePath> {
    let mut warnings = Vec::new();
    let provider = Arc::new(provider(tls, &mut warnings)?);
    let certified = StoreReader(&tls.key_store).load_certified_key(&provider, &mut warnings)?;
    let server = OwnCertificate::new(&tls.key_store, certified);
    let client = load_client_certificate(tls, &provider, &mut warnings)?;
    let own = || std::iter::once(&server).chain(&client);
    let mut acceptance =
        Acceptance::From(own().fold(server.info.not_before, |from, own| from.max(own.info.not_before)));
    let mut rejections: Vec<String> = own().filter_map(|own| own.not_yet_valid_warning(now)).collect();
    let fingerprint = own().fold(0, |hash, own| crc32c::crc32c_append(hash, &own.certified.cert[0]));
    let revocations = tls.revocation.as_ref().map(crl_file::load).transpose()?;
    let trusts = Trusts::load(tls, &provider, revocations.as_ref())?;
    if let (Some(revocations), Some(config)) = (&revocations, &tls.revocation) {
        // The other servers mostly have certificates of the same CAs, so their CRLs are fetched before the first
        // connection. Issuers come first, since their keys verify the lists.
        own()
            .flat_map(|own| own.certified.cert.iter().rev())
            .for_each(|certificate| revocations.request_crl_for(certificate));
        let ignored = revocations.verify_configured(u64::try_from(now.0 / 1000).unwrap_or(0), &provider);
        warnings.extend(ignored.iter().map(|warning| format!("{}: {warning}", config.setting)));
    }
    let as_client = client.as_ref().unwrap_or(&server);
    if tls.peer_kind == PeerKind::Servers {
        let mut problems = Vec::new();
        for (role, own, trust) in
            [(Role::Server, &server, &trusts.outgoing), (Role::Client, as_client, &trusts.incoming)]
        {
            let Some(trust) = trust else { continue };
            let mut found = check_certificate(tls, role, &own.store.setting, trust, &own.certified.cert, now);
            // A certificate for both roles mostly fails in both for the same reason.
            found.retain(|problem| !problems.contains(problem));
            problems.extend(found);
        }
        if !problems.is_empty() {
            acceptance = Acceptance::Never;
        }
        rejections.extend(problems);
    }
    // Decrypting a store is slow, so it is not read again if either direction has loaded it.
    let general_trust =
        trusts.outgoing.as_deref().or(trusts.incoming.as_deref().filter(|_| tls.server_trust_store.is_none()));
    let paths = OwnPaths {
        server: server.path(tls.peer_kind, tls.trust_store.as_ref(), general_trust, &provider),
        // Only servers verify a client certificate.
        client: client.as_ref().map(|client| {
            client.path(PeerKind::Servers, tls.incoming_trust_store(), trusts.incoming.as_deref(), &provider)
        }),
    };
    let expiries = Expiry::all(tls, &paths, revocations.as_deref(), now);
    let tls_config = build_tls_config(tls, &provider, &server, as_client, &trusts).map_err(|reason| {
        UnusablePath::file(
            &tls.key_store.setting,
            format!("cannot be used with the configured TLS protocols and cipher suites: {reason}"),
            "enable more cipher suites, or another protocol version",
        )
    })?;
    let cas = trusts.incoming.iter().flat_map(|trust| trust.certificates());
    let trusted_cas = cas.filter_map(|der| certificate_info(der)).map(|info| info.subject).collect();
    let served = ServedCertificate {
        peer_kind: tls.peer_kind,
        subject: server.info.subject,
        expires_at: server.info.not_after,
        client: client.map(|client| (client.info.subject, client.info.not_after)),
        fingerprint,
        trusted_cas,
    };
    Ok(Loaded { tls_config, served, paths, revocations, warnings, rejections, acceptance, expiries })
}

/// Builds the rustls configurations. Fails if no cipher suite fits the enabled protocol versions.
fn build_tls_config(
    tls: &Tls,
    provider: &Arc<CryptoProvider>,
    server: &OwnCertificate<'_>,
    client: &OwnCertificate<'_>,
    trusts: &Trusts,
) -> Result<TlsConfig, rustls::Error> {
    let resolver = |own: &OwnCertificate<'_>| Arc::new(SingleCertAndKey::from(own.certified.clone()));
    let mut accept = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions(tls))?
        .with_client_cert_verifier(incoming_verifier(tls, trusts.incoming.as_ref()))
        .with_cert_resolver(resolver(server));
    // TLS sessions are never resumed: connections live long, and each must be checked by the current settings.
    accept.session_storage = Arc::new(NoServerSessionStorage {});
    accept.send_tls13_tickets = 0;
    let connect = trusts.outgoing.as_ref().map(|trust| {
        let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
        let builder = builder.with_protocol_versions(versions(tls))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust.peer_verifier());
        let mut config = builder.with_client_cert_resolver(resolver(client));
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

/// The content of a key store.
struct OwnCertificate<'a> {
    store: &'a Store,
    certified: CertifiedKey,
    info: CertificateInfo,
}

impl OwnCertificate<'_> {
    fn new(store: &Store, certified: CertifiedKey) -> OwnCertificate<'_> {
        let info =
            certificate_info(&certified.cert[0]).expect("the certificate was parsed when it was matched with its key");
        OwnCertificate { store, certified, info }
    }

    fn not_yet_valid_warning(&self, now: WallMs) -> Option<String> {
        (now < self.info.not_before).then(|| {
            format!(
                "{} has a certificate ({}) that is not valid before {} UTC: until then, peers will reject it",
                self.store.setting,
                self.info.subject,
                date::minute(self.info.not_before)
            )
        })
    }

    /// Returns the path by which `verifiers` reach the trust store. `trust` is its content, if that is loaded.
    fn path(
        &self,
        verifiers: PeerKind,
        store: Option<&Store>,
        trust: Option<&Trust>,
        provider: &CryptoProvider,
    ) -> OwnPath {
        // A trust store that this port does not need still shows which CAs are roots. Errors in it are ignored.
        let read_store = || StoreReader(store?).certificates().ok();
        let cas = trust.map(|trust| trust.certificates().to_vec()).or_else(read_store).unwrap_or_default();
        match verifiers {
            PeerKind::Servers => OwnPath::for_servers(&self.certified.cert, &cas, provider),
            _ => OwnPath::for_clients(&self.certified.cert, &cas, provider),
        }
    }
}

/// Reads the client key store, if there is one. Where only commands present it, an unusable one is just a warning.
fn load_client_certificate<'a>(
    tls: &'a Tls,
    provider: &CryptoProvider,
    warnings: &mut Vec<String>,
) -> Result<Option<OwnCertificate<'a>>, UnusablePath> {
    let Some(store) = &tls.client_key_store else { return Ok(None) };
    match StoreReader(store).load_certified_key(provider, warnings) {
        Ok(certified) => Ok(Some(OwnCertificate::new(store, certified))),
        Err(unusable) if tls.peer_kind == PeerKind::Servers => Err(unusable),
        Err(unusable) => {
            warnings.push(unusable.to_string());
            Ok(None)
        }
    }
}

/// The trusted CAs for each direction. A store that no connection needs may be unusable.
struct Trusts {
    /// `None` if connecting peers are not asked for a certificate.
    incoming: Option<Arc<Trust>>,
    /// `None` except between servers: the other ports have no outgoing connections.
    outgoing: Option<Arc<Trust>>,
}

impl Trusts {
    fn load(
        tls: &Tls,
        provider: &CryptoProvider,
        revocations: Option<&Arc<Revocations>>,
    ) -> Result<Trusts, UnusablePath> {
        let load = |store: &Store| {
            let certificates = StoreReader(store).certificates()?;
            Trust::with_revocations(certificates, provider, revocations.cloned()).map_err(|reason| {
                let peers = tls.peer_kind.name();
                let hint = format!("provide the certificates of the CAs that issue certificates to {peers}");
                UnusablePath::file(&store.setting, format!("cannot be used: {reason}"), hint)
            })
        };
        let outgoing = tls.trust_store.as_ref().filter(|_| tls.peer_kind == PeerKind::Servers).map(load).transpose()?;
        let incoming = match &outgoing {
            _ if tls.client_auth == ClientAuth::None => None,
            Some(shared) if tls.server_trust_store.is_none() => Some(Arc::clone(shared)),
            _ => tls.incoming_trust_store().map(load).transpose()?,
        };
        Ok(Trusts { incoming, outgoing })
    }
}

/// Returns the verifier for the certificates of connecting clients and servers.
fn incoming_verifier(tls: &Tls, trust: Option<&Arc<Trust>>) -> Arc<dyn ClientCertVerifier> {
    match (tls.client_auth, trust) {
        (ClientAuth::None, _) | (_, None) => Arc::new(NoClientAuth),
        (auth, Some(trust)) if tls.peer_kind == PeerKind::Servers => trust.client_verifier(auth == ClientAuth::Need),
        (auth, Some(trust)) => trust.application_verifier(auth == ClientAuth::Need),
    }
}
