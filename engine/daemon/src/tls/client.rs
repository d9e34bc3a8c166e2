//! TLS of the tools, from ZooKeeper's client properties or from files on the command line; and the loading of all TLS settings.

use super::certificate::{CertificateInfo, facts};
use super::store::{Identity, KINDS, StoreReader, objections};
use super::{Loaded, ServedCertificate, revocation};
use ringkeeper_config::{ClientAuth, Password, PeerKind, Store, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_host::date;
use ringkeeper_net::{Revocations, TlsConfig, Trust, crypto_provider};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion, version};
use std::path::PathBuf;
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

/// TLS settings of a tool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientTls {
    /// Authorities that sign the servers' certificates.
    trust_store: Store,
    /// Key and certificate of the tool.
    key_store: Option<Store>,
}

impl ClientTls {
    /// Takes files in PEM, or in PKCS12 without a password.
    pub fn of_files(authorities: PathBuf, identity: Option<PathBuf>) -> ClientTls {
        let store = |flag: &str, path: PathBuf| {
            let setting = format!("{flag} {}", path.display());
            Store { setting, path, key_path: None, password: Password::None }
        };
        let key_store = identity.map(|path| store("--tls-cert", path));
        ClientTls { trust_store: store("--tls-ca", authorities), key_store }
    }

    /// Reads the properties of ZooKeeper's client. Returns `None` if they do not ask for TLS.
    ///
    /// # Errors
    /// The mistake in them.
    pub fn of_properties<'a>(property: impl Fn(&str) -> Option<&'a str>) -> Result<Option<ClientTls>, String> {
        let get = |name: &str| property(&format!("zookeeper.{name}"));
        let is = |name: &str, value: &str| get(name).is_some_and(|given| given.eq_ignore_ascii_case(value));
        if !is("client.secure", "true") {
            return Ok(None);
        }
        if is("ssl.hostnameVerification", "false") {
            return Err(
            "zookeeper.ssl.hostnameVerification=false is not supported: anyone with a certificate from the same CA \
             could impersonate the server; issue the server a certificate for the host name that clients connect to"
                .to_owned(),
        );
        }
        let store = |which: &str| {
            let location = get(&format!("ssl.{which}.location"))?;
            let password = match (get(&format!("ssl.{which}.passwordPath")), get(&format!("ssl.{which}.password"))) {
                (Some(path), _) => Password::In(path.into()),
                (None, Some(password)) => Password::Is(password.into()),
                (None, None) => Password::None,
            };
            let setting = format!("zookeeper.ssl.{which}.location={location}");
            Some(Store { path: location.into(), key_path: None, password, setting })
        };
        let trust_store = store("trustStore")
            .ok_or("TLS needs zookeeper.ssl.trustStore.location, with the CA certificates that verify the servers")?;
        Ok(Some(ClientTls { trust_store, key_store: store("keyStore") }))
    }

    pub fn load(&self) -> Result<Arc<ClientConfig>, UnusablePath> {
        let unusable = |why: &dyn std::fmt::Display| {
            UnusablePath::file(
                &self.trust_store.setting,
                format!("cannot be used: {why}"),
                "provide valid CA certificates",
            )
        };
        let provider = Arc::new(crypto_provider());
        let trust =
            Trust::new(StoreReader(&self.trust_store).certificates()?, &provider).map_err(|why| unusable(&why))?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|why| unusable(&why))?
            .dangerous()
            .with_custom_certificate_verifier(trust.of_servers());
        let config = match &self.key_store {
            None => builder.with_no_client_auth(),
            Some(store) => {
                let certified = Arc::new(SingleCertAndKey::from(StoreReader(store).certified(&provider)?));
                builder.with_client_cert_resolver(certified)
            }
        };
        Ok(Arc::new(config))
    }
}

// Turns the configuration and its files into the parameters of connections.

/// Remaining validity below which a certificate gets a warning.
const SOON_MS: i64 = 14 * 86_400_000;

pub fn load(tls: &Tls, now: WallMs) -> Result<Loaded, UnusablePath> {
    let mut warnings = Vec::new();
    let provider = Arc::new(provider(tls, &mut warnings)?);
    let certified = StoreReader(&tls.key_store).certified(&provider)?;
    let facts = facts(&certified.cert[0]).expect("it was read to find the key's");
    warnings.extend(validity(&facts, now, tls.peer_kind).map(|said| format!("{} {said}", tls.key_store.setting)));
    let fingerprint = crc32c::crc32c(&certified.cert[0]);
    let revocations = tls.revocation.as_ref().map(revocation::read).transpose()?;
    let (trust, names) = trust(tls, &provider, revocations.clone())?;
    if let (Some(revocations), Some(config)) = (&revocations, &tls.revocation) {
        // The other servers mostly have certificates of the same CAs, so their CRLs are fetched before the first
        // connection. Issuers come first, since their keys verify the lists.
        certified.cert.iter().rev().for_each(|certificate| revocations.want_for(certificate));
        let ignored = revocations.verify_configured(u64::try_from(now.0 / 1000).unwrap_or(0), &provider);
        warnings.extend(ignored.iter().map(|warning| format!("{}: {warning}", config.setting)));
    }
    let unusable = |wrong: String, remedy: &str| UnusablePath::file(&tls.key_store.setting, wrong, remedy);
    if let Some(trust) = trust.as_ref().filter(|_| tls.peer_kind == PeerKind::Servers) {
        warnings.extend(objections(tls, trust, &certified.cert, now));
    }
    let nothing_to_speak = |why: rustls::Error| {
        unusable(
            format!("cannot be used with the configured TLS protocols and cipher suites: {why}"),
            "enable more cipher suites, or another protocol version",
        )
    };
    let certified = Arc::new(SingleCertAndKey::from(certified));
    let mut accept = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions(tls))
        .map_err(nothing_to_speak)?
        .with_client_cert_verifier(verifier(tls, trust.as_ref()))
        .with_cert_resolver(Arc::clone(&certified) as Arc<_>);
    // TLS sessions are never resumed: connections live long, and each must be checked by the current settings.
    accept.session_storage = Arc::new(NoServerSessionStorage {});
    accept.send_tls13_tickets = 0;
    let connect = trust.filter(|_| tls.peer_kind == PeerKind::Servers).map(|trust| {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(versions(tls)).map_err(nothing_to_speak)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust.of_peers());
        let mut config = builder.with_client_cert_resolver(certified);
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    });
    let terms = TlsConfig {
        accept: Arc::new(accept),
        connect: connect.transpose()?,
        handshake_timeout: tls.handshake_timeout,
        max_handshakes: tls.max_handshakes,
        verify_accepted: tls.verify_accepted,
        verify_connected: tls.verify_connected,
    };
    let authorities = if tls.client_auth == ClientAuth::None { Vec::new() } else { names };
    let served = ServedCertificate {
        peer_kind: tls.peer_kind,
        subject: facts.subject,
        ends: facts.ends,
        fingerprint,
        authorities,
    };
    Ok(Loaded { terms, served, revocations, warnings })
}

static BOTH: &[&SupportedProtocolVersion] = &[&version::TLS13, &version::TLS12];

fn versions(tls: &Tls) -> &'static [&'static SupportedProtocolVersion] {
    match (tls.v12, tls.v13) {
        (true, true) => BOTH,
        (true, false) => &BOTH[1..],
        _ => &BOTH[..1],
    }
}

/// Returns a warning if the certificate has expired, expires soon, or is not valid yet.
fn validity(facts: &CertificateInfo, now: WallMs, peer_kind: PeerKind) -> Option<String> {
    let CertificateInfo { subject, begins, ends } = facts;
    if now.0 >= ends.0 {
        let at = date::minute(*ends);
        return Some(format!(
            "has a certificate ({subject}) that expired on {at} UTC: {} will reject it",
            peer_kind.name()
        ));
    }
    if now.0 < begins.0 {
        return Some(format!("has a certificate ({subject}) that is not valid before {} UTC", date::minute(*begins)));
    }
    let soon = ends.0 - now.0 < SOON_MS;
    soon.then(|| format!("has a certificate ({subject}) that expires on {} UTC: renew it", date::minute(*ends)))
}

/// Returns the trusted authorities and their names. Those for clients are not read if clients need no certificates.
fn trust(
    tls: &Tls,
    provider: &CryptoProvider,
    revocations: Option<Arc<Revocations>>,
) -> Result<(Option<Arc<Trust>>, Vec<String>), UnusablePath> {
    let is_needed = tls.client_auth != ClientAuth::None || tls.peer_kind == PeerKind::Servers;
    let Some(store) = tls.trust_store.as_ref().filter(|_| is_needed) else { return Ok((None, Vec::new())) };
    let certificates = StoreReader(store).certificates()?;
    let names = certificates.iter().filter_map(|der| facts(der)).map(|facts| facts.subject).collect();
    let trust = Trust::with_revocations(certificates, provider, revocations).map_err(|why| {
        let remedy = format!("provide the certificates of the CAs that issue certificates to {}", tls.peer_kind.name());
        UnusablePath::file(&store.setting, format!("cannot be used: {why}"), remedy)
    })?;
    Ok((Some(trust), names))
}

/// Returns the verifier for the certificates of connecting clients and servers.
fn verifier(tls: &Tls, trust: Option<&Arc<Trust>>) -> Arc<dyn ClientCertVerifier> {
    match (tls.client_auth, trust) {
        (ClientAuth::None, _) | (_, None) => Arc::new(NoClientAuth),
        (auth, Some(trust)) if tls.peer_kind == PeerKind::Servers => trust.of_clients(auth == ClientAuth::Need),
        (auth, Some(trust)) => trust.of_applications(auth == ClientAuth::Need),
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
        let (setting, remedy) = (format!("{name}={}", wanted.join(",")), format!("use one or more of {}", known()));
        return Err(UnusablePath::file(&setting, "contains no supported cipher suite", remedy));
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

// The chain of certificates that other parties see. It begins with the certificate of the key; the file may have any order.

impl StoreReader<'_> {
    /// Returns the key in the store with its certificate chain.
    pub(super) fn certified(&self, provider: &CryptoProvider) -> Result<CertifiedKey, UnusablePath> {
        let Identity { certificates, key } = self.identity()?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|why| self.unusable_key(format!("contains a key that cannot be used: {why}"), KINDS))?;
        let Some(first) = facts(&certificates[0]) else {
            return Err(self.unusable("does not begin with a valid certificate", "recreate the file"));
        };
        chain(&certificates, &key).map(|chain| CertifiedKey::new(chain, key)).ok_or_else(|| {
            let wrong = "has a private key that does not match its first certificate";
            let wrong = format!("{wrong} ({}) or any other certificate in the file", first.subject);
            let remedy = if self.0.key_path.is_some() {
                "set keyPath to the private key of the server's certificate"
            } else {
                "put the server's certificate, its private key and any intermediate CA certificates in the file"
            };
            self.unusable_key(wrong, remedy)
        })
    }
}

/// Returns the certificate of this key, and every certificate of the store that is an issuer of one before it. A CA may
/// have several, such as a root and its cross-certificate. Roots come last: OpenSSL stops at the first one it meets.
fn chain(certificates: &[CertificateDer<'static>], key: &Arc<dyn SigningKey>) -> Option<Vec<CertificateDer<'static>>> {
    let public = key.public_key()?;
    let mut rest: Vec<_> = certificates
        .iter()
        .filter_map(|der| parse_x509_certificate(der).ok().map(|(_, certificate)| (der, certificate)))
        .collect();
    let own = rest.iter().position(|(_, certificate)| certificate.public_key().raw == &*public)?;
    let mut chain = vec![rest.remove(own)];
    let mut next = 0;
    while let Some((_, last)) = chain.get(next) {
        let issuer = (!is_root(last)).then(|| last.issuer().as_raw().to_vec());
        for found in rest.extract_if(.., |(_, other)| issuer.as_deref() == Some(other.subject().as_raw())) {
            if chain.iter().all(|(known, _)| *known != found.0) {
                chain.push(found);
            }
        }
        next += 1;
    }
    chain[1..].sort_by_key(|(_, certificate)| is_root(certificate));
    Some(chain.into_iter().map(|(der, _)| der.clone()).collect())
}

/// Returns true if the certificate names itself as its issuer, and no other key. One that links a CA's new key to its
/// old key has the same name twice, but differs in the key identifiers.
fn is_root(certificate: &X509Certificate<'_>) -> bool {
    let (mut own, mut signer) = (None, None);
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => own = Some(id),
            ParsedExtension::AuthorityKeyIdentifier(id) => signer = id.key_identifier.as_ref(),
            _ => {}
        }
    }
    certificate.issuer().as_raw() == certificate.subject().as_raw() && signer.is_none_or(|signer| own == Some(signer))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Option<ClientTls>, String> {
        ClientTls::of_properties(|name| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')))
    }

    #[test]
    fn zookeepers_client_properties_are_understood() {
        assert_eq!(read("zookeeper.ssl.trustStore.location=/t"), Ok(None), "TLS is not asked for");
        let secure = "zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location=/t\n";
        let tls = read(secure).unwrap().unwrap();
        assert_eq!((tls.trust_store.path, tls.key_store), (PathBuf::from("/t"), None));
        let more = "zookeeper.ssl.keyStore.location=/k\nzookeeper.ssl.keyStore.password=p";
        let tls = read(&format!("{secure}{more}")).unwrap().unwrap();
        assert_eq!(tls.key_store.unwrap().password, Password::Is("p".into()));
        assert!(read("zookeeper.client.secure=true").unwrap_err().contains("trustStore"));
        assert!(
            read(&format!("{secure}zookeeper.ssl.hostnameVerification=false")).unwrap_err().contains("impersonate")
        );
        assert_eq!(read("zookeeper.sasl.client=true"), Ok(None));
    }
}
