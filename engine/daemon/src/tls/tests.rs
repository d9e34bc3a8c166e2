//! Tests certificates and stores as operators make them.

use super::*;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, DnValue, IsCa, KeyPair, SanType,
    date_time_ymd,
};
use ringkeeper_config::key_type::Group;
use ringkeeper_config::{AlternativeName, ClientAuth, Config, Inputs, Password, PeerKind, Store};
use ringkeeper_core::acl::Id;
use ringkeeper_credentials::certificate::certificate_info;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// An authority, and a directory for files.
struct Bench {
    dir: tempfile::TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

const NOW: WallMs = WallMs(1_795_000_000_000);

impl Bench {
    fn new() -> Bench {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer =
            CertifiedIssuer::self_signed(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap();
        Bench { dir: tempfile::tempdir().unwrap(), issuer }
    }

    fn file(&self, name: &str, contents: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, contents).unwrap();
        path
    }

    /// Returns a certificate and its key in PEM, valid until the first of January of the year `until`.
    fn certificate(&self, name: DistinguishedName, until: i32) -> (String, String) {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name = name;
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    fn tls(&self, key_store: PathBuf) -> Tls {
        let store = |path| Store {
            path,
            key_path: None,
            key_source: None,
            password: Password::None,
            setting: "zoo.cfg:1: store".to_owned(),
        };
        Tls {
            peer_kind: PeerKind::Clients,
            key_store: store(key_store),
            trust_store: Some(store(self.file("ca.pem", &self.issuer.pem()))),
            client_key_store: None,
            server_trust_store: None,
            client_auth: ClientAuth::Need,
            revocation: None,
            v12: true,
            v13: true,
            cipher_suites: None,
            verify_accepted: false,
            verify_connected: false,
            follow_files: false,
            handshake_timeout: std::time::Duration::from_secs(10),
            max_handshakes: 0,
            own_hosts: Vec::new(),
            server_names: None,
        }
    }

    /// Runs openssl in the directory. Returns false if that fails, or openssl is not installed.
    fn openssl(&self, arguments: &str) -> bool {
        let run = Command::new("openssl").args(arguments.split_whitespace()).current_dir(self.dir.path()).output();
        run.is_ok_and(|output| output.status.success())
    }
}

fn name(parts: &[(DnType, &str)]) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    parts.iter().for_each(|(kind, text)| name.push(kind.clone(), *text));
    name
}

fn server_name() -> DistinguishedName {
    name(&[(DnType::CommonName, "server")])
}

#[test]
fn pem_store_may_have_chain_and_key_in_any_order() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2040);
    for (at, text) in [format!("{certificate}{key}"), format!("{key}{certificate}")].iter().enumerate() {
        let loaded = load(&bench.tls(bench.file(&format!("{at}.pem"), text)), NOW).unwrap();
        assert_eq!((loaded.served.subject.as_str(), loaded.warnings.len()), ("CN=server", 0));
        assert_eq!(loaded.served.trusted_cas.len(), 1);
        assert!(loaded.served.to_string().contains("valid until 2040-01-01 00:00 UTC"), "{}", loaded.served);
    }
}

#[test]
fn unusable_key_stores_get_specific_errors() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2040);
    let (_, other) = bench.certificate(server_name(), 2040);
    let said = |file: &str, text: &str| load(&bench.tls(bench.file(file, text)), NOW).unwrap_err().to_string();
    assert!(said("a", &certificate).contains("contains no private key"));
    assert!(said("b", &key).contains("contains no certificate"));
    let wrong = said("c", &format!("{certificate}{other}"));
    assert!(wrong.contains("does not match its first certificate (CN=server)"), "{wrong}");
    assert!(said("d", "hello").contains("neither PEM nor PKCS12"));
    assert!(said("e", "-----BEGIN CERTIFICATE-----\nhello").contains("is not valid PEM"));
    assert!(said("f", "0 is how ASN.1 begins").contains("neither PEM nor PKCS12"));
    fs::write(bench.dir.path().join("g"), [0xCE, 0xCE, 0xCE, 0xCE, 0, 0]).unwrap();
    let java = load(&bench.tls(bench.dir.path().join("g")), NOW).unwrap_err().to_string();
    assert!(java.contains("JCEKS") && java.contains("keytool -importkeystore"), "{java}");
    let nowhere = load(&bench.tls(bench.dir.path().join("nowhere")), NOW).unwrap_err().to_string();
    assert!(nowhere.starts_with("zoo.cfg:1: store cannot be read"), "{nowhere}");
    assert!(nowhere.contains("correct the path"), "{nowhere}");
}

/// The other servers would refuse this one, although every server seems fine by itself.
#[test]
fn certificate_that_peers_would_reject_causes_a_warning() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2040);
    let key_store = bench.file("k.pem", &format!("{certificate}{key}"));
    let said = |own_host: &str, change: &dyn Fn(&mut Tls)| {
        let own_hosts = vec![own_host.to_owned()];
        let mut tls =
            Tls { peer_kind: PeerKind::Servers, verify_connected: true, own_hosts, ..bench.tls(key_store.clone()) };
        change(&mut tls);
        load(&tls, NOW).unwrap().rejections.join("; ")
    };
    assert_eq!(said("localhost", &|_| {}), "");
    assert_eq!(said("0.0.0.0", &|_| {}), "", "the others know it under a name of their own");
    let elsewhere = said("zk1", &|_| {});
    assert!(
        elsewhere.contains("for DnsName(\"localhost\"), but the other servers know this one as zk1"),
        "{elsewhere}"
    );
    assert_eq!(said("zk1", &|tls| tls.verify_connected = false), "");
    assert_eq!(said("localhost", &|tls| tls.server_names = Some("local.*".to_owned())), "");
    let unmatched = said("localhost", &|tls| tls.server_names = Some("zk[0-9]".to_owned()));
    assert!(unmatched.contains("no name that matches quorum.auth.serverNameRegex"), "{unmatched}");
    let stranger = Bench::new();
    let foreign = stranger.tls(key_store.clone()).trust_store;
    let refused = said("localhost", &|tls| tls.trust_store.clone_from(&foreign));
    assert!(refused.contains("servers with the same trust store will reject ("), "{refused}");
}

#[test]
fn an_expiry_is_logged_daily_for_two_weeks_and_when_it_happens() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2027);
    let loaded = load(&bench.tls(bench.file("k.pem", &format!("{certificate}{key}"))), NOW).unwrap();
    let (expires_at, expiries, mut reminders) =
        (loaded.served.expires_at, Expiries::new(loaded.expiries), Reminders::default());
    let mut logged = |hours: i64| reminders.take_due(&expiries, WallMs(expires_at.0 + hours * 3_600_000)).concat();
    assert_eq!(logged(-15 * 24), "");
    assert!(logged(-30).ends_with("expires on 2027-01-01 00:00 UTC: renew it"));
    assert_eq!(logged(-7), "");
    assert!(logged(-6).ends_with("renew it"));
    assert!(logged(0).ends_with("expired on 2027-01-01 00:00 UTC: clients will reject it"));
    assert_eq!(logged(1), "");
    assert_eq!(
        (expiries.rejoin_warning(expires_at), expiries.notes(expires_at).len()),
        (None, 1),
        "servers do not need it"
    );
}

type Ca<'a> = CertifiedIssuer<'static, &'a KeyPair>;

/// Returns a CA certificate that ends in the year `until`.
fn ca<'a>(common_name: &str, key: &'a KeyPair, issuer: Option<&Ca<'_>>, until: i32) -> Ca<'a> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name = name(&[(DnType::CommonName, common_name)]);
    params.not_after = date_time_ymd(until, 1, 1);
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// Returns settings with these stores. The first of the `chain` has the `key`.
fn with_stores(bench: &Bench, key: &KeyPair, chain: &[&Ca<'_>], trusted: &[&Ca<'_>]) -> Tls {
    let pem = |all: &[&Ca<'_>]| all.iter().map(|one| one.pem()).collect::<String>();
    let tls = bench.tls(bench.file("k.pem", &(pem(chain) + &key.serialize_pem())));
    bench.file("ca.pem", &pem(trusted));
    tls
}

fn year(time: Option<WallMs>) -> i32 {
    ringkeeper_host::date::minute(time.unwrap())[..4].parse().unwrap()
}

#[test]
fn only_certificates_that_peers_need_count_for_the_expiry() {
    let (bench, keys) =
        (Bench::new(), [(); 5].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()));
    let (old_root, root) = (ca("old", &keys[0], None, 2019), ca("root", &keys[1], None, 2020));
    let cross = ca("root", &keys[1], Some(&old_root), 2021);
    let [previous, issuing] = [2022, 2030].map(|until| ca("issuing", &keys[2], Some(&root), until));
    let other_key = ca("issuing", &keys[3], Some(&root), 2035);
    let own = ca("server", &keys[4], Some(&issuing), 2040);
    let years = |chain: &[&Ca<'_>], trusted: &[&Ca<'_>]| {
        [PeerKind::Servers, PeerKind::Clients].map(|peer_kind| {
            let tls = Tls { peer_kind, ..with_stores(&bench, &keys[4], chain, trusted) };
            year(Expiries::new(load(&tls, NOW).unwrap().expiries).first_certificate_expiry())
        })
    };
    assert_eq!(years(&[&own, &previous, &other_key, &issuing, &cross, &old_root], &[&old_root, &root]), [2030, 2030]);
    assert_eq!(years(&[&own, &previous], &[&root]), [2022, 2022]);
    assert_eq!(years(&[&own, &issuing, &cross, &root], &[&old_root]), [2021, 2030]);
    assert_eq!(years(&[&own, &issuing], &[&old_root]), [2030, 2030], "the peers must have another trust store");
    assert_eq!(years(&[&own], &[&issuing, &root]), [2040, 2030], "servers do not check a CA in the trust store");
    assert_eq!(years(&[&own, &previous], &[&issuing, &root]), [2040, 2022]);
    assert_eq!(years(&[&own, &issuing], &[&own]), [2040, 2030]);
}

#[test]
fn only_the_newest_crls_of_trusted_cas_count_for_the_expiry() {
    let (bench, keys) =
        (Bench::new(), [(); 4].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()));
    let [root, other, retired] = [0, 1, 2].map(|at| ca(&at.to_string(), &keys[at], None, 2050));
    let own = ca("server", &keys[3], Some(&root), 2040);
    let crl = |(issuer, until): &(&Ca<'_>, i32)| {
        let params = rcgen::CertificateRevocationListParams {
            this_update: date_time_ymd(until - 10, 1, 1),
            next_update: date_time_ymd(*until, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: Vec::new(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        params.signed_by(issuer).unwrap().pem().unwrap()
    };
    let state = |lists: &[(&Ca<'_>, i32)]| {
        let file = Some(bench.file("crl.pem", &lists.iter().map(crl).collect::<String>()));
        let revocation = Some(ringkeeper_config::Revocation { with_responders: false, file, setting: String::new() });
        let tls = Tls {
            peer_kind: PeerKind::Servers,
            revocation,
            ..with_stores(&bench, &keys[3], &[&own], &[&root, &other])
        };
        let expiries = Expiries::new(load(&tls, NOW).unwrap().expiries);
        (year(expiries.first_crl_expiry()), expiries.is_crl_overdue(NOW), expiries.rejoin_warning(NOW).is_some())
    };
    assert_eq!(state(&[(&root, 2030), (&root, 2020), (&retired, 2021)]), (2030, false, false));
    assert_eq!(state(&[(&root, 2030), (&other, 2022)]), (2022, true, false));
    assert_eq!(state(&[(&root, 2020), (&other, 2030)]), (2020, true, true));
}

#[test]
fn passwords_open_keys_and_stores() {
    let bench = Bench::new();
    if !bench.openssl("version") {
        return crate::skip::skipped("passwords_open_keys_and_stores", "openssl is not installed");
    }
    let (certificate, key) = bench.certificate(server_name(), 2040);
    bench.file("cert.pem", &certificate);
    bench.file("key.pem", &key);
    assert!(bench.openssl("pkcs8 -topk8 -v2 aes-256-cbc -in key.pem -out enc.pem -passout pass:secret"));
    assert!(bench.openssl("pkcs12 -export -in cert.pem -inkey key.pem -out store.p12 -passout pass:secret"));
    let encrypted = fs::read_to_string(bench.dir.path().join("enc.pem")).unwrap();
    let pem = bench.file("both.pem", &format!("{certificate}{encrypted}"));
    let with = |path: &PathBuf, password| {
        let mut tls = bench.tls(path.clone());
        tls.key_store.password = password;
        load(&tls, NOW).map(|loaded| loaded.served.subject).map_err(|reason| reason.to_string())
    };
    let in_file = || Password::File(bench.file("password", "secret\n"));
    for path in [&pem, &bench.dir.path().join("store.p12")] {
        assert_eq!(with(path, Password::Literal("secret".into())).unwrap(), "CN=server", "{}", path.display());
        assert_eq!(with(path, in_file()).unwrap(), "CN=server");
        let wrong = with(path, Password::Literal("wrong".into())).unwrap_err();
        assert!(wrong.contains("password") && !wrong.contains("secret"), "{wrong}");
    }
    assert!(with(&pem, Password::None).unwrap_err().contains("passwordPath=FILE"));
}

#[test]
fn cipher_suites_have_javas_names() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2040);
    let path = bench.file("k.pem", &format!("{certificate}{key}"));
    let with = |suites: &[&str]| {
        let cipher_suites = Some(suites.iter().map(|name| (*name).to_owned()).collect());
        load(&Tls { cipher_suites, ..bench.tls(path.clone()) }, NOW)
            .map(|loaded| loaded.warnings)
            .map_err(|e| e.to_string())
    };
    let known = ["TLS_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"];
    assert_eq!(with(&known), Ok(vec![]));
    let warnings = with(&[known[0], "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256"]).unwrap();
    assert!(warnings[0].contains("CBC_SHA256, which are unsupported and ignored"), "{warnings:?}");
    assert!(with(&["TLS_NULL"]).unwrap_err().contains("no supported cipher suite"));
}

/// The texts are those of `X500Principal.getName` of Java 17 for the same subjects.
#[test]
fn subjects_are_spelt_as_java_does() {
    let bench = Bench::new();
    let subject = |parts: &[(DnType, DnValue)]| {
        let mut name = DistinguishedName::new();
        parts.iter().for_each(|(kind, value)| name.push(kind.clone(), value.clone()));
        let (pem, _) = bench.certificate(name, 2040);
        let der = x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap().1.contents;
        certificate_info(&der).unwrap().subject
    };
    let text = |text: &str| DnValue::Utf8String(text.to_owned());
    let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    assert_eq!(
        subject(&[
            (DnType::CountryName, DnValue::PrintableString("DE".try_into().unwrap())),
            (DnType::StateOrProvinceName, text("Berlin")),
            (DnType::OrganizationName, text("Example, Inc.")),
            (DnType::OrganizationalUnitName, text("Plus+ \"Quote\" <x>; #=\\")),
            (DnType::CommonName, text(" app é ")),
        ]),
        "CN=\\ app é\\ ,OU=Plus\\+ \\\"Quote\\\" \\<x\\>\\; \\#\\=\\\\,O=Example\\, Inc.,ST=Berlin,C=DE"
    );
    assert_eq!(
        subject(&[(email, DnValue::Ia5String("a@b".try_into().unwrap())), (DnType::CommonName, text("x"))]),
        "CN=x,1.2.840.113549.1.9.1=#1603614062"
    );
}

#[test]
fn certificate_yields_the_subject_identity() {
    let bench = Bench::new();
    let (pem, _) = bench.certificate(server_name(), 2040);
    let der = x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap().1.contents;
    let identities = |der| CertificateNames::new(None).identities(der);
    assert_eq!(identities(None), []);
    assert_eq!(identities(Some(&der)), [Id::new("x509", "CN=server")]);
    assert_eq!(identities(Some(b"no certificate")), []);
}

#[test]
fn an_alternative_name_is_an_identity_if_only_one_fits() {
    let uri = |text: &str| SanType::URI(text.try_into().unwrap());
    let certificate = |names: Vec<SanType>| {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names;
        params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap().der().to_vec()
    };
    let ours = certificate(vec![
        uri("spiffe://example.com/ns/shop/sa/cart"),
        uri("https://example.com"),
        SanType::DnsName("cart.example.com".try_into().unwrap()),
        SanType::IpAddress("10.0.0.7".parse().unwrap()),
        SanType::IpAddress("fe80::1".parse().unwrap()),
    ]);
    let name = |der: &[u8], kind, matching: &str, extract: &str, group| {
        let rule = AlternativeName { kind, matching: matching.to_owned(), extract: extract.to_owned(), group };
        let found = CertificateNames::new(Some(&rule)).identities(Some(der));
        found.iter().map(|id| format!("{}:{}", id.scheme, id.id)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(name(&ours, 6, "^spiffe:", ".*", 0), "x509:spiffe://example.com/ns/shop/sa/cart");
    assert_eq!(name(&ours, 6, "^spiffe:", "/ns/([^/]+)/sa/(.+)$", 1), "x509:shop");
    assert_eq!(name(&ours, 6, "^spiffe:", "/ns/([^/]+)/sa/(.+)$", 2), "x509:cart");
    assert_eq!(name(&ours, 2, ".*", ".*", 0), "x509:cart.example.com");
    assert_eq!(name(&ours, 7, "^10", ".*", 0), "x509:10.0.0.7");
    assert_eq!(name(&ours, 7, ":", ".*", 0), "x509:fe80:0:0:0:0:0:0:1", "as Java spells it");
    // No identity: two names fit, none fits, the pattern finds nothing, the found text is empty.
    let nobody = [(6, ".*", ".*"), (1, ".*", ".*"), (6, "^spiffe:", "^http"), (6, "^spiffe:", "x*$")];
    for (kind, matching, extract) in nobody {
        assert_eq!(name(&ours, kind, matching, extract, 0), "", "{kind} {matching} {extract}");
    }
    assert_eq!(name(&certificate(Vec::new()), 6, ".*", ".*", 0), "");
}

#[test]
fn only_peer_tls_gets_a_client_config_and_it_verifies_the_server() {
    let bench = Bench::new();
    let (certificate, key) = bench.certificate(server_name(), 2040);
    let path = bench.file("k.pem", &format!("{certificate}{key}"));
    let of = |peer_kind, client_auth, verify_accepted| {
        let tls = Tls { peer_kind, client_auth, verify_accepted, verify_connected: true, ..bench.tls(path.clone()) };
        load(&tls, NOW).unwrap()
    };
    assert!(of(PeerKind::Clients, ClientAuth::Need, true).tls_config.connect.is_none());
    let Loaded { tls_config, served, .. } = of(PeerKind::Servers, ClientAuth::None, false);
    assert!(tls_config.connect.is_some() && tls_config.verify_connected && !tls_config.verify_accepted);
    assert!(served.to_string().ends_with("servers need no certificates"), "{served}");
    let loaded = of(PeerKind::Servers, ClientAuth::Need, true);
    assert!(
        loaded.tls_config.verify_accepted && loaded.served.to_string().contains("trusted CAs for servers: CN="),
        "{}",
        loaded.served
    );
}

/// Returns the settings of an ensemble with certificates for clients and servers, and additional lines.
fn configured(bench: &Bench, lines: &str) -> Config {
    let dir = bench.dir.path().display();
    let stores = ["", "quorum."]
        .map(|of| format!("ssl.{of}keyStore.location={dir}/{of}pem\nssl.{of}trustStore.location={dir}/ca.pem\n"));
    let servers = "server.id=1\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
    let text = format!("dataDir=/d\n{servers}{}{lines}", stores.concat());
    let file = Some(("zoo.cfg".into(), text.into_bytes()));
    Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0
}

/// Creates the certificates. That for clients is valid until the first of January of the year `until`.
fn certify(bench: &Bench, until: i32) {
    for (of, until) in [("pem", until), ("quorum.pem", 2090)] {
        let (certificate, key) = bench.certificate(server_name(), until);
        bench.file(of, &format!("{certificate}{key}"));
    }
    bench.file("ca.pem", &bench.issuer.pem());
}

#[test]
fn certificate_reload_is_all_or_nothing() {
    let bench = Bench::new();
    certify(&bench, 2040);
    let config = configured(&bench, "secureClientPort=2281\nsslQuorum=true");
    let mut reloader = TlsReloader::load(&config).unwrap();
    certify(&bench, 2050);
    bench.file("quorum.pem", "nonsense");
    let wrong = reloader.reload(&config).unwrap_err().to_string();
    assert!(wrong.contains("ssl.quorum.keyStore.location") && wrong.contains("neither PEM nor"), "{wrong}");
    assert_eq!(year(reloader.collect_and_log_expiries(NOW).first_certificate_expiry()), 2040);
    certify(&bench, 2050);
    reloader.reload(&config).unwrap();
    assert_eq!(year(reloader.collect_and_log_expiries(NOW).first_certificate_expiry()), 2050);
}

#[test]
fn enabling_or_disabling_tls_needs_a_restart() {
    let bench = Bench::new();
    certify(&bench, 2040);
    let with = |lines: &str| configured(&bench, lines);
    let waiting =
        |running: &str, read: &str| TlsReloader::load(&with(running)).unwrap().waiting_for_restart(&with(read));
    let (clients, servers) = ("secureClientPort=2281", "sslQuorum=true");
    assert_eq!(waiting(clients, ""), [Group::Tls]);
    assert_eq!(waiting("", clients), [Group::Tls]);
    assert_eq!(waiting(clients, servers), [Group::Tls, Group::PeerTls]);
    assert_eq!(waiting(servers, "portUnification=true"), []);
}
