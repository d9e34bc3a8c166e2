//! Trust stores: handshakes of both versions, in which both sides show certificates. The verdicts are those of Java 17
//! for the same certificates in the same stores, except for expired ones.

use crate::pki::{der, oid, seq};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose as Purpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};
use ringkeeper_net::{Trust, crypto_provider, verify_hosts};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, NamedGroup, ServerConfig, ServerConnection, version};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Made with `openssl`, valid for a hundred years: an authority with a key on P-521, two certificates of version 1,
/// issued by it (`old`) and self-signed (`own`), and one for a key on P-521 (`wide`).
const AUTHORITY: &str = include_str!("certificates/authority.pem");
const OLD: &str = include_str!("certificates/old.pem");
const OWN: &str = include_str!("certificates/own.pem");
const WIDE: &str = include_str!("certificates/wide.pem");

/// A client or server with its certificate.
struct Identity {
    name: DistinguishedName,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

fn named(name: &str) -> DistinguishedName {
    let mut all = DistinguishedName::new();
    all.push(DnType::OrganizationName, "Example");
    all.push(DnType::CommonName, name);
    all
}

fn of_file(pem: &str) -> Identity {
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect();
    Identity { name: named("localhost"), chain, key: PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap() }
}

/// Makes a certificate with these changes: self-signed, or issued by `by`, even if that is no authority.
fn made(by: Option<&Identity>, change: impl FnOnce(&mut CertificateParams)) -> Identity {
    static MADE: AtomicUsize = AtomicUsize::new(0);
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name = named(&MADE.fetch_add(1, Ordering::Relaxed).to_string());
    change(&mut params);
    let (name, key) =
        (params.distinguished_name.clone(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let chain = match by {
        None => vec![params.self_signed(&key).unwrap().der().clone()],
        Some(by) => {
            let mut issuer = CertificateParams::default();
            issuer.distinguished_name = by.name.clone();
            let signing = KeyPair::from_der_and_sign_algo(&by.key, &rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let certificate = params.signed_by(&key, &Issuer::new(issuer, signing)).unwrap();
            [&[certificate.der().clone()], &by.chain[..]].concat()
        }
    };
    Identity { name, chain, key: PrivateKeyDer::try_from(key.serialize_der()).unwrap() }
}

fn self_signed(change: impl FnOnce(&mut CertificateParams)) -> Identity {
    made(None, change)
}

fn issued(by: &Identity, change: impl FnOnce(&mut CertificateParams)) -> Identity {
    made(Some(by), change)
}

fn authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

/// Checks that `who` is trusted with this store, as a client and as a server, in both versions of TLS.
fn is_trusted(who: &Identity, store: &[&CertificateDer<'static>]) -> Result<(), String> {
    let provider = Arc::new(crypto_provider());
    let trust = Trust::new(store.iter().copied().cloned().collect(), &provider).unwrap();
    let friend = self_signed(|_| {});
    let by_friend = Trust::new(vec![friend.chain[0].clone()], &provider).unwrap();
    for version in [&version::TLS12, &version::TLS13] {
        shake_hands(version, &provider, (&friend, &trust), (who, &by_friend))
            .map_err(|why| format!("as a client: {why}"))?;
        shake_hands(version, &provider, (who, &by_friend), (&friend, &trust))
            .map_err(|why| format!("as a server: {why}"))?;
    }
    Ok(())
}

type Side<'a> = (&'a Identity, &'a Arc<Trust>);

/// Returns the server's side of the connection. Only the client uses `provider`.
fn shake_hands(
    version: &'static rustls::SupportedProtocolVersion,
    provider: &Arc<CryptoProvider>,
    server: Side<'_>,
    client: Side<'_>,
) -> Result<ServerConnection, String> {
    let certified = |identity: &Identity| {
        let key = provider.key_provider.load_private_key(identity.key.clone_key()).unwrap();
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(identity.chain.clone(), key)))
    };
    let accept = ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_client_cert_verifier(server.1.client_verifier(true))
        .with_cert_resolver(certified(server.0));
    let connect = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(client.1.server_verifier())
        .with_client_cert_resolver(certified(client.0));
    let mut accept = ServerConnection::new(Arc::new(accept)).unwrap();
    let mut connect = ClientConnection::new(Arc::new(connect), ServerName::try_from("localhost").unwrap()).unwrap();
    while accept.is_handshaking() || connect.is_handshaking() {
        let mut wire = Vec::new();
        while connect.wants_write() {
            connect.write_tls(&mut wire).unwrap();
        }
        accept.read_tls(&mut &wire[..]).unwrap();
        accept.process_new_packets().map_err(|why| why.to_string())?;
        wire.clear();
        while accept.wants_write() {
            accept.write_tls(&mut wire).unwrap();
        }
        connect.read_tls(&mut &wire[..]).unwrap();
        connect.process_new_packets().map_err(|why| why.to_string())?;
    }
    Ok(accept)
}

/// docs/reference/certificates.md states these results.
#[test]
fn key_exchange_takes_a_second_hello_only_for_a_preferred_group() {
    use HandshakeKind::{Full, FullWithHelloRetryRequest as Retried};
    use NamedGroup::{X25519, X25519MLKEM768, secp256r1, secp384r1};
    let (who, all) = (self_signed(|_| {}), crypto_provider());
    let trust = Trust::new(who.chain.clone(), &all).unwrap();
    // The client sends a key share for its first group.
    for (supported, chosen, kind) in [
        (&[X25519MLKEM768, secp384r1, X25519, secp256r1][..], X25519MLKEM768, Full),
        (&[secp384r1, X25519, secp256r1], secp384r1, Full),
        (&[X25519, secp256r1], X25519, Full),
        (&[secp256r1, X25519], secp256r1, Full),
        (&[secp384r1], secp384r1, Full),
        (&[X25519, secp256r1, secp384r1], secp384r1, Retried),
    ] {
        let group = |name: &NamedGroup| *all.kx_groups.iter().find(|group| group.name() == *name).unwrap();
        let client = Arc::new(CryptoProvider { kx_groups: supported.iter().map(group).collect(), ..all.clone() });
        let server = shake_hands(&version::TLS13, &client, (&who, &trust), (&who, &trust)).unwrap();
        assert_eq!(server.negotiated_key_exchange_group().unwrap().name(), chosen, "{supported:?}");
        assert_eq!(server.handshake_kind(), Some(kind), "{supported:?}");
    }
}

#[test]
fn certificate_in_the_trust_store_is_trusted_directly() {
    let root = self_signed(authority);
    let own = [
        self_signed(|_| {}),
        self_signed(authority),
        of_file(OWN),
        of_file(OLD),
        of_file(WIDE),
        issued(&root, |params| params.extended_key_usages = vec![Purpose::ServerAuth]),
    ];
    for (at, who) in own.iter().enumerate() {
        assert_eq!(is_trusted(who, &[&who.chain[0]]), Ok(()), "{at}");
    }
}

#[test]
fn directly_trusted_certificate_needs_its_private_key() {
    let (who, other) = (self_signed(authority), self_signed(|_| {}));
    let thief = Identity { chain: who.chain.clone(), ..other };
    assert!(is_trusted(&thief, &[&who.chain[0]]).unwrap_err().contains("BadSignature"));
    let old = of_file(OWN);
    let thief = Identity { chain: old.chain.clone(), ..who };
    assert!(is_trusted(&thief, &[&old.chain[0]]).unwrap_err().contains("BadSignature"));
}

#[test]
fn directly_trusted_certificate_must_be_within_its_validity_period() {
    let expired = self_signed(|params| params.not_after = date_time_ymd(2020, 1, 1));
    assert!(is_trusted(&expired, &[&expired.chain[0]]).unwrap_err().contains("expired"));
    let coming = self_signed(|params| params.not_before = date_time_ymd(2100, 1, 1));
    assert!(is_trusted(&coming, &[&coming.chain[0]]).unwrap_err().contains("not valid yet"));
}

#[test]
fn only_ca_certificates_may_issue_others() {
    let (root, nobody) = (self_signed(authority), self_signed(|_| {}));
    assert_eq!(is_trusted(&issued(&root, |_| {}), &[&root.chain[0]]), Ok(()));
    assert!(is_trusted(&issued(&nobody, |_| {}), &[&nobody.chain[0]]).unwrap_err().contains("UnknownIssuer"));
    let signs_nothing = self_signed(|params| {
        authority(params);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    });
    let under_it = issued(&signs_nothing, |_| {});
    assert!(is_trusted(&under_it, &[&signs_nothing.chain[0]]).unwrap_err().contains("UnknownIssuer"));
    // The same name is not enough.
    let namesake = self_signed(authority);
    assert!(is_trusted(&issued(&root, authority), &[&namesake.chain[0]]).is_err());
}

#[test]
fn unusual_leaves_are_checked_by_the_same_rules() {
    let root = self_signed(authority);
    let between = issued(&root, authority);
    let store = [&root.chain[0]];
    let verdict = |change: fn(&mut CertificateParams)| is_trusted(&issued(&between, change), &store);
    assert_eq!(verdict(authority), Ok(()));
    assert_eq!(verdict(|params| params.extended_key_usages = vec![Purpose::Any]), Ok(()));
    let refused = |why: &str, change: fn(&mut CertificateParams)| {
        let verdict = is_trusted(
            &issued(&between, |params| {
                authority(params);
                change(params);
            }),
            &store,
        );
        assert!(verdict.as_ref().is_err_and(|said| said.contains(why)), "{why}: {verdict:?}");
    };
    refused("InvalidPurpose", |params| params.extended_key_usages = vec![Purpose::ServerAuth]);
    refused("InvalidPurpose", |params| params.key_usages = vec![KeyUsagePurpose::KeyCertSign]);
    refused("expired", |params| params.not_after = date_time_ymd(2020, 1, 1));
    // An authority that may have none below it, and a certificate that is not of an authority.
    let childless: fn(&mut CertificateParams) = |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    for (change, why) in [(childless, "PathLength"), (|_| {}, "IssuerIsNoCa")] {
        let last = issued(&issued(&issued(&root, change), authority), authority);
        assert!(is_trusted(&last, &store).unwrap_err().contains(why));
    }
}

#[test]
fn version_1_certificates_and_wide_keys_from_a_ca_are_accepted() {
    let authority = CertificateDer::from_pem_slice(AUTHORITY.as_bytes()).unwrap();
    assert_eq!(is_trusted(&of_file(OLD), &[&authority]), Ok(()));
    assert_eq!(is_trusted(&of_file(WIDE), &[&authority]), Ok(()));
    assert!(is_trusted(&of_file(OWN), &[&authority]).unwrap_err().contains("UnknownIssuer"));
    // One of version 1 may have been an authority: nothing in it could say so.
    let root = of_file(OWN);
    assert_eq!(is_trusted(&issued(&root, |_| {}), &[&root.chain[0]]), Ok(()));
}

/// Java stores them so.
#[test]
fn ecdsa_keys_load_without_their_public_half() {
    for (curve, len) in [("1.2.840.10045.3.1.7", 32), ("1.3.132.0.34", 48), ("1.3.132.0.35", 66)] {
        let secret = der(4, &[&vec![1; len]]);
        let sec1 = seq(&[&[2, 1, 1], &secret, &der(0xa0, &[&oid(curve)])]);
        let algorithm = seq(&[&oid("1.2.840.10045.2.1"), &oid(curve)]);
        let pkcs8 = seq(&[&[2, 1, 0], &algorithm, &der(4, &[&seq(&[&[2, 1, 1], &secret])])]);
        let [first, second] = [PrivateKeyDer::Sec1(sec1.into()), PrivateKeyDer::Pkcs8(pkcs8.into())]
            .map(|key| crypto_provider().key_provider.load_private_key(key).unwrap().public_key().unwrap().to_vec());
        assert!(first == second && first.len() > 2 * len, "{curve}");
    }
}

#[test]
fn certificate_request_lists_all_trusted_subjects() {
    let (root, own) = (self_signed(authority), of_file(OWN));
    let trust = Trust::new(vec![root.chain[0].clone(), own.chain[0].clone()], &crypto_provider()).unwrap();
    assert_eq!(
        trust.client_verifier(true).root_hint_subjects().len(),
        2,
        "Java's clients choose their certificate by it"
    );
}

/// Checks whether a certificate with this common name and these alternative names is for `host`.
fn names(common: Option<&str>, alternative: &[&str], host: &str) -> Result<(), String> {
    let mut params =
        CertificateParams::new(alternative.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    if let Some(common) = common {
        params.distinguished_name.push(DnType::CommonName, common);
    }
    let certificate = params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
    verify_hosts(certificate.der(), &[host.to_owned()])
}

#[test]
fn common_name_is_used_only_without_a_dns_alternative_name() {
    assert_eq!(names(Some("zk1.example.com"), &[], "zk1.example.com"), Ok(()));
    assert_eq!(names(Some("ZK1.Example.com."), &[], "zk1.example.com"), Ok(()));
    assert_eq!(names(Some("zk1"), &[], "zk1."), Ok(()));
    assert_eq!(names(Some("10.0.0.1"), &[], "10.0.0.1"), Ok(()));
    assert_eq!(names(Some("zk1"), &["10.0.0.1"], "zk1"), Ok(()), "there is no name of a host beside it");
    assert_eq!(names(Some("zk1"), &["zk2"], "zk1"), Err("DnsName(\"zk2\")".to_owned()));
    assert_eq!(names(Some("10.0.0.1"), &["zk1"], "10.0.0.1"), Err("DnsName(\"zk1\")".to_owned()));
    assert_eq!(names(Some("zookeeper"), &[], "zk1"), Err("CommonName(\"zookeeper\")".to_owned()));
    assert_eq!(names(None, &[], "zk1"), Err("no name".to_owned()));
}

#[test]
fn wildcard_does_not_match_across_dots() {
    for (name, host, fits) in [
        ("*.example.com", "zk1.example.com", true),
        ("*.example.com", "zk1.east.example.com", false),
        ("*.example.com", "example.com", false),
        ("*.local", "zk1.local", true),
        ("zk-*.example.com", "zk-1.example.com", true),
        ("zk-*.example.com", "kafka-1.example.com", false),
        ("zoo*", "zoo3", true),
        ("*", "zoo3", false),
    ] {
        assert_eq!(names(Some(name), &[], host).is_ok(), fits, "{name} for {host}");
        assert_eq!(names(None, &[name], host).is_ok(), fits, "{name} for {host}");
    }
}
