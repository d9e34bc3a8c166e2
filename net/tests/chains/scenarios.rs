//! The chains that are given to Ringkeeper and to OpenSSL.

use super::{HOST, LEAF_SERIAL, Scenario};
use crate::pki::*;

type Scenarios = Vec<(&'static str, Scenario)>;

const OUTSIDE: &str = "NameConstraints";
const UNKNOWN_STATUS: &str = "UnknownRevocationStatus";
const POLICY: &str = "1.2.3.4";
const OTHER_POLICY: &str = "1.2.3.5";
const ANY_POLICY: &str = "2.5.29.32.0";

fn root() -> Cert {
    Cert::ca("root")
}

fn ca() -> Cert {
    Cert::ca("intermediate")
}

/// A root and this intermediate.
fn through(intermediate: Cert) -> Scenario {
    Scenario::chain([root(), intermediate])
}

/// This root alone.
fn under(root: Cert) -> Scenario {
    Scenario::chain([root])
}

fn v1(certificate: Cert) -> Cert {
    Cert { is_v1: true, ..certificate }
}

fn path_length(ca: Cert, length: u8) -> Cert {
    ca.with(BASIC_CONSTRAINTS, true, &seq(&[&[1, 1, 0xff], &[2, 1, length]]))
}

fn unknown_extension(certificate: Cert, critical: bool) -> Cert {
    certificate.with("1.2.3.99", critical, &[5, 0])
}

fn directory(components: &[&[u8]]) -> Vec<u8> {
    der(0xa4, &[&seq(components)])
}

fn email(address: &str) -> Vec<u8> {
    der(0x81, &[address.as_bytes()])
}

fn ip(bytes: &[u8]) -> Vec<u8> {
    der(0x87, &[bytes])
}

/// Leaves with this common name and no alternative names.
fn only_common_name(name: &'static str) -> impl Fn(Cert) -> Cert {
    move |leaf| Cert { name: Cert::new(name).name, ..leaf.without(ALTERNATIVE_NAMES) }
}

fn with_policy(certificate: Cert, id: &str) -> Cert {
    certificate.with("2.5.29.32", true, &seq(&[&seq(&[&oid(id)])]))
}

fn any_leaf() -> Cert {
    Cert { serial: LEAF_SERIAL, ..Cert::new(HOST) }
}

pub(super) fn paths() -> Scenarios {
    let (trusted, foreign) = (root().self_signed(), Cert::ca("foreign").self_signed());
    let (good, cross_signed) = (ca().by(&trusted), foreign.renewed().by(&trusted));
    let (expired, unrelated) = (good.renewed().valid(PAST).by(&trusted), Cert::ca("unrelated").by(&foreign));
    let lower = Cert::ca("lower").by(&good);
    let sending = |sent: &[&Cert], issuer: &Cert| Scenario::new(&[&trusted], sent, Some(issuer));
    let empty_subject = |leaf: Cert| Cert { name: seq(&[]), ..leaf.with(ALTERNATIVE_NAMES, true, &seq(&[&dns(HOST)])) };
    let no_ca = ca().with(BASIC_CONSTRAINTS, true, &seq(&[]));
    vec![
        ("issued by the root", under(root())),
        ("one intermediate", through(ca())),
        ("six intermediates", Scenario::chain((0..7).map(|n| Cert::ca(&n.to_string())))),
        ("root of version 1", under(v1(root()))),
        ("leaf in the trust store", Scenario::new(&[], &[], None)),
        (
            "expired leaf in the trust store",
            Scenario::new(&[], &[], None).leaf(|leaf| leaf.valid(PAST)).rejected("Expired"),
        ),
        ("intermediate in the trust store", Scenario::new(&[&good], &[], Some(&good))),
        ("any order, with extras", sending(&[&unrelated, &trusted, &good, &lower], &lower)),
        ("cross-signed root", sending(&[&cross_signed, &foreign], &foreign)),
        ("expired intermediate before its renewal", sending(&[&expired, &good], &good)),
        ("empty subject", through(ca()).v3_leaf(empty_subject)),
        ("unknown root", sending(&[&foreign], &foreign).rejected("UnknownIssuer")),
        ("missing intermediate", sending(&[], &good).rejected("UnknownIssuer")),
        ("forged leaf", sending(&[&good], &ca()).rejected("BadSignature")),
        ("forged intermediate", sending(&[&good.renewed().by(&root())], &good).rejected("BadSignature")),
        ("expired leaf", through(ca()).leaf(|leaf| leaf.valid(PAST)).rejected("Expired")),
        ("future leaf", through(ca()).leaf(|leaf| leaf.valid(FUTURE)).rejected("NotValidYet")),
        ("expired intermediate", through(ca().valid(PAST)).rejected("Expired")),
        ("future intermediate", through(ca().valid(FUTURE)).rejected("NotValidYet")),
        ("intermediate with CA:FALSE", through(no_ca.clone()).rejected("IssuerIsNoCa")),
        ("intermediate without basic constraints", through(Cert::new("plain")).rejected("IssuerIsNoCa")),
        ("intermediate of version 1", through(v1(ca())).rejected("IssuerIsNoCa")),
        ("root with CA:FALSE", under(no_ca).rejected("UnknownIssuer")),
        ("path length kept", through(path_length(ca(), 0))),
        (
            "path length exceeded",
            Scenario::chain([root(), path_length(ca(), 0), Cert::ca("lower")]).rejected("PathLength"),
        ),
    ]
}

pub(super) fn usages() -> Scenarios {
    let leaf_for = |purpose| through(ca()).v3_leaf(move |leaf| leaf.purposes(&[purpose]));
    let ca_for = |purpose| through(ca().purposes(&[purpose]));
    // Active Directory adds a certificate template and application policies.
    let microsoft = |leaf: Cert| {
        let leaf = leaf.with("1.3.6.1.4.1.311.21.7", false, &seq(&[&oid(POLICY)]));
        leaf.with("1.3.6.1.4.1.311.21.10", false, &seq(&[&seq(&[&oid(CLIENT_AUTH)])])).crl_at(&uri("ldap:///CN=ca"))
    };
    vec![
        ("serverAuth for a server", leaf_for(SERVER_AUTH).only_as(Role::Server)),
        ("serverAuth for a client", leaf_for(SERVER_AUTH).only_as(Role::Client).rejected("InvalidPurpose")),
        ("clientAuth for an application", leaf_for(CLIENT_AUTH).only_as(Role::Application)),
        ("clientAuth for a server", leaf_for(CLIENT_AUTH).only_as(Role::Server).rejected("InvalidPurpose")),
        ("intermediate for clients, client", ca_for(CLIENT_AUTH).only_as(Role::Client)),
        ("intermediate for clients, server", ca_for(CLIENT_AUTH).only_as(Role::Server).rejected("InvalidPurpose")),
        ("intermediate for servers, client", ca_for(SERVER_AUTH).only_as(Role::Client).rejected("InvalidPurpose")),
        ("no digitalSignature", through(ca()).v3_leaf(|leaf| leaf.key_usage(CRL_SIGN)).rejected("InvalidPurpose")),
        ("intermediate without key usage", through(ca().without(KEY_USAGE))),
        ("intermediate without keyCertSign", through(ca().key_usage(DIGITAL_SIGNATURE)).rejected("IssuerKeyUsage")),
        ("root without keyCertSign", under(root().key_usage(DIGITAL_SIGNATURE)).rejected("UnknownIssuer")),
        ("Active Directory", through(unknown_extension(ca(), false)).v3_leaf(microsoft)),
        (
            "critical extension in the leaf",
            through(ca()).v3_leaf(|leaf| unknown_extension(leaf, true)).rejected("1.2.3.99"),
        ),
        ("critical extension in the intermediate", through(unknown_extension(ca(), true)).rejected("1.2.3.99")),
        (
            "critical extension in a leaf in the trust store",
            Scenario::new(&[], &[], None).v3_leaf(|leaf| unknown_extension(leaf, true)).rejected("1.2.3.99"),
        ),
    ]
}

pub(super) fn name_constraints() -> Scenarios {
    let (inside, outside) = (dns("example.com"), dns(".apps.example.com"));
    let (example, other) = (directory(&[&organization("Example")]), directory(&[&organization("Other")]));
    let printable = directory(&[&component("2.5.4.10", 0x13, b" EXAMPLE ")]);
    let wide = directory(&[&component("2.5.4.10", 0x1e, b"\0E\0x\0a\0m\0p\0l\0e")]);
    let network = ip(&[10, 0, 0, 0, 255, 0, 0, 0]);
    let adding = |base: &[u8], name: Vec<u8>| {
        through(ca().permitting(base)).v3_leaf(move |leaf| leaf.names(&[&dns(HOST), &name]))
    };
    let mail_in_subject = |address: &'static str| {
        let name = seq(&[&common_name(HOST), &component("1.2.840.113549.1.9.1", 0x16, address.as_bytes())]);
        through(ca().permitting(&email("example.com"))).leaf(move |leaf| Cert { name: name.clone(), ..leaf })
    };
    let both = |host: &str| {
        let subtrees = der(0xa0, &[&seq(&[&example]), &seq(&[&dns(host)])]);
        through(ca().with("2.5.29.30", true, &seq(&[&subtrees])))
    };
    let foreign_ca = Cert { name: seq(&[&organization("Other")]), ..ca() };
    let user = |name| through(ca().permitting(&outside)).leaf(only_common_name(name));
    vec![
        ("DNS permitted by the intermediate", through(ca().permitting(&inside))),
        ("DNS permitted by the root", under(root().permitting(&inside))),
        ("DNS not permitted by the intermediate", through(ca().permitting(&outside)).rejected(OUTSIDE)),
        ("DNS not permitted by the root", under(root().permitting(&outside)).rejected(OUTSIDE)),
        ("DNS not permitted two levels up", Scenario::chain([root().permitting(&outside), ca()]).rejected(OUTSIDE)),
        ("malformed constraints", through(ca().with("2.5.29.30", true, &[5, 0])).rejected("UnknownIssuer")),
        ("DNS excluded", through(ca().excluding(&dns(HOST))).rejected(OUTSIDE)),
        ("DNS, other name excluded", through(ca().excluding(&outside))),
        ("one of two DNS names outside", adding(&inside, dns("example.org")).rejected(OUTSIDE)),
        (
            "common name beside DNS names",
            through(ca().permitting(&inside))
                .v3_leaf(|leaf| only_common_name("example.org")(leaf).names(&[&dns(HOST)])),
        ),
        (
            "common name beside an IP address",
            through(ca().permitting(&outside)).v3_leaf(|leaf| leaf.names(&[&ip(&[10, 0, 0, 1])])).rejected(OUTSIDE),
        ),
        (
            "common name beside a truncated alternative name",
            through(ca().permitting(&outside))
                .v3_leaf(|leaf| leaf.names(&[&[0x88, dns(HOST).len() as u8]]))
                .rejected("BadEncoding"),
        ),
        ("common name that is no host", user("Alice Smith")),
        ("user name of an application", user("alice").only_as(Role::Application)),
        ("host name of an application", user(HOST).only_as(Role::Application).rejected(OUTSIDE)),
        ("IP address inside", adding(&network, ip(&[10, 0, 0, 1]))),
        ("IP address outside", adding(&network, ip(&[11, 0, 0, 1])).rejected(OUTSIDE)),
        ("directory name permitted", through(ca().permitting(&example))),
        ("directory name in another spelling", through(ca().permitting(&printable))),
        ("directory name not permitted", through(ca().permitting(&other)).rejected(OUTSIDE)),
        ("directory name not permitted by the root", under(root().permitting(&other)).rejected(OUTSIDE)),
        ("directory name excluded", through(ca().excluding(&example)).rejected(OUTSIDE)),
        ("directory name excluded as a BMPString", through(ca().excluding(&wide)).rejected(OUTSIDE)),
        ("other directory name excluded", through(ca().excluding(&other))),
        ("alternative directory name outside", adding(&example, other.clone()).rejected(OUTSIDE)),
        ("intermediate's name outside", Scenario::chain([root().permitting(&example), foreign_ca]).rejected(OUTSIDE)),
        ("directory name and DNS permitted", both("example.com")),
        ("directory name permitted, DNS not", both("example.org").rejected(OUTSIDE)),
        ("email at the host", adding(&email("example.com"), email("a@EXAMPLE.com"))),
        ("email in the domain", adding(&email(".example.com"), email("a@mail.example.com"))),
        ("email outside", adding(&email("example.com"), email("a@mail.example.com")).rejected(OUTSIDE)),
        ("other mailbox", adding(&email("a@example.com"), email("b@example.com")).rejected(OUTSIDE)),
        ("email in the subject", mail_in_subject("a@example.com")),
        ("email in the subject outside", mail_in_subject("a@example.org").rejected(OUTSIDE)),
        ("URI constraint without URIs", through(ca().permitting(&uri("example.com")))),
        ("URI outside", adding(&uri("example.com"), uri("spiffe://example.org/a")).rejected(OUTSIDE)),
    ]
}

pub(super) fn policies() -> Scenarios {
    let constrained = |ca: Cert, fields: &[u8]| ca.with("2.5.29.36", true, &seq(&[fields]));
    let explicit = |policy, skip: u8| constrained(with_policy(ca(), policy), &[0x80, 1, skip]);
    let inhibit_any = |ca: Cert| ca.with("2.5.29.54", true, &[2, 1, 0]);
    let mapping = |ca: Cert, to| ca.with("2.5.29.33", true, &seq(&[&seq(&[&oid(POLICY), &oid(to)])]));
    let leaf = |policy: &'static str| move |leaf| with_policy(leaf, policy);
    let mapped_below =
        |upper| Scenario::chain([root(), upper, mapping(with_policy(Cert::ca("lower"), POLICY), OTHER_POLICY)]);
    let no_mapping = constrained(with_policy(ca(), POLICY), &[0x80, 1, 0, 0x81, 1, 0]);
    let not_critical = with_policy(ca(), POLICY).with("2.5.29.36", false, &seq(&[&[0x80, 1, 0]]));
    vec![
        ("critical policies", through(with_policy(ca(), ANY_POLICY))),
        ("critical policies in the leaf", through(ca()).v3_leaf(leaf(POLICY))),
        (
            "inhibited mapping and anyPolicy",
            through(inhibit_any(constrained(with_policy(ca(), POLICY), &[0x81, 1, 0]))),
        ),
        ("required policy", through(explicit(POLICY, 0)).v3_leaf(leaf(POLICY))),
        ("required policy missing", through(explicit(POLICY, 0)).rejected("Policies")),
        ("required policy missing, not critical", through(not_critical).rejected("Policies")),
        ("required after one certificate", through(explicit(POLICY, 1)).rejected("Policies")),
        ("required after two certificates", through(explicit(POLICY, 2))),
        ("another policy", through(explicit(POLICY, 0)).v3_leaf(leaf(OTHER_POLICY)).rejected("Policies")),
        ("anyPolicy in the intermediate", through(explicit(ANY_POLICY, 0)).v3_leaf(leaf(POLICY))),
        ("anyPolicy in the leaf", through(explicit(POLICY, 0)).v3_leaf(leaf(ANY_POLICY))),
        (
            "anyPolicy inhibited",
            through(inhibit_any(explicit(POLICY, 0))).v3_leaf(leaf(ANY_POLICY)).rejected("Policies"),
        ),
        ("mapped policy", mapped_below(explicit(POLICY, 0)).v3_leaf(leaf(OTHER_POLICY))),
        ("policy that was mapped away", mapped_below(explicit(POLICY, 0)).v3_leaf(leaf(POLICY)).rejected("Policies")),
        ("mapping inhibited", mapped_below(no_mapping).v3_leaf(leaf(OTHER_POLICY)).rejected("Policies")),
        ("mapping to anyPolicy", through(mapping(with_policy(ca(), POLICY), ANY_POLICY)).rejected("Policies")),
    ]
}

pub(super) fn algorithms() -> Scenarios {
    let generate =
        |options: &str| openssl(&format!("genpkey -algorithm {options}").split(' ').collect::<Vec<_>>(), b"");
    let (rsa, short) = (generate("RSA"), generate("RSA -pkeyopt rsa_keygen_bits:1024"));
    let (pss_key, p521) = (generate("RSA-PSS"), generate("EC -pkeyopt ec_paramgen_curve:P-521"));
    let limited = generate("RSA-PSS -pkeyopt rsa_pss_keygen_md:sha256 -pkeyopt rsa_pss_keygen_mgf1_md:sha256");
    let with_key = |key| under(Cert { key, ..root() });
    let pkcs1 = |key: &[u8], id, digest| with_key(Key::of_openssl(key, seq(&[&oid(id), &[5, 0]]), digest));
    // `stated` is the salt length in the certificate, `used` that of the signature.
    let pss = |key: &[u8], stated: &[u8], used: &str| {
        let hash = seq(&[&oid("2.16.840.1.101.3.4.2.1"), &[5, 0]]);
        let mask = seq(&[&oid("1.2.840.113549.1.1.8"), &hash]);
        let parameters = seq(&[&der(0xa0, &[&hash]), &der(0xa1, &[&mask]), &der(0xa2, &[&der(2, &[stated])])]);
        let options = format!("-sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:{used}");
        with_key(Key::of_openssl(key, seq(&[&oid("1.2.840.113549.1.1.10"), &parameters]), &options))
    };
    vec![
        ("Ed25519", with_key(Key::ed25519())),
        (
            "P-521",
            with_key(Key::of_openssl(&p521, seq(&[&oid("1.2.840.10045.4.3.4")]), "-sha512")).only_as(Role::Client),
        ),
        ("RSA", pkcs1(&rsa, "1.2.840.113549.1.1.11", "-sha256")),
        ("RSA with SHA-1", pkcs1(&rsa, "1.2.840.113549.1.1.5", "-sha1").rejected("UnsupportedSignatureAlgorithm")),
        (
            "RSA of 1024 bits",
            pkcs1(&short, "1.2.840.113549.1.1.11", "-sha256").rejected("UnsupportedSignatureAlgorithm"),
        ),
        (
            "RSA of 2047 bits",
            pkcs1(&generate("RSA -pkeyopt rsa_keygen_bits:2047"), "1.2.840.113549.1.1.11", "-sha256")
                .rejected("UnsupportedSignatureAlgorithm")
                .unlike_openssl("it rounds a key's strength up"),
        ),
        ("RSA-PSS", pss(&rsa, &[32], "32")),
        ("RSA-PSS with the longest salt", pss(&rsa, &[0, 222], "max")),
        ("RSA-PSS with another salt than stated", pss(&rsa, &[32], "max").rejected("BadSignature")),
        ("key of type RSASSA-PSS", pss(&pss_key, &[0, 222], "max")),
        ("key of type RSASSA-PSS with parameters", pss(&limited, &[32], "32")),
    ]
}

pub(super) fn revocation() -> Scenarios {
    let (trusted, leaf) = (root().self_signed(), any_leaf());
    let (good, successor) = (ca().by(&trusted), root().self_signed());
    let (expired, no_crl_sign) = (good.renewed().valid(PAST).by(&trusted), ca().key_usage(KEY_CERT_SIGN).by(&trusted));
    let (of_root, empty) = (trusted.crl(CURRENT, &[]), good.crl(CURRENT, &[]));
    let (revoking_ca, revoking_leaf) = (trusted.crl(CURRENT, &[&good]), good.crl(CURRENT, &[&leaf]));
    let sending = |sent: &[&Cert]| Scenario::new(&[&trusted], sent, Some(&good));
    let with = |crls: &[&Vec<u8>]| {
        sending(&[&good]).crls([&of_root].iter().chain(crls).map(|crl| crl.to_vec()).collect::<Vec<_>>())
    };
    let (newer, later) = (["3005150000", CURRENT[1]], ["3005200000", CURRENT[1]]);
    // Without key identifiers OpenSSL cannot tell two CAs of one name apart.
    let two_roots = |issuer, revoked: &[&Cert]| {
        let crls = [trusted.crl(CURRENT, revoked), successor.crl(newer, &[])];
        Scenario::new(&[&trusted, &successor], &[], Some(issuer)).v3_leaf(|leaf| leaf).crls(crls)
    };
    let scoped = |scope: &[u8]| with(&[&good.scoped_crl(CURRENT, &[], scope)]);
    let partition = |of_crl: Vec<u8>, of_leaf: Vec<u8>| {
        scoped(&distribution_point(&of_crl)).v3_leaf(move |leaf| leaf.crl_at(&of_leaf))
    };
    let (first, second) = (uri("http://ca.example.com/1.crl"), uri("http://ca.example.com/2.crl"));
    let (one, two) = (directory(&[&common_name("CRL1")]), directory(&[&common_name("CRL2")]));
    vec![
        ("not revoked", with(&[&empty])),
        ("revoked leaf", with(&[&revoking_leaf]).rejected("Revoked")),
        ("revoked intermediate", sending(&[&good]).crls([revoking_ca.clone(), empty.clone()]).rejected("Revoked")),
        (
            "revoked renewal after its expired predecessor",
            sending(&[&expired, &good]).crls([revoking_ca, empty.clone()]).rejected("Revoked"),
        ),
        ("no CRL of the intermediate", with(&[]).rejected(UNKNOWN_STATUS)),
        ("no CRL of the root", sending(&[&good]).crls([empty.clone()]).rejected(UNKNOWN_STATUS)),
        ("expired CRL", with(&[&good.crl(PAST, &[])]).rejected("ExpiredRevocationList")),
        ("future CRL", with(&[&good.crl(FUTURE, &[])]).rejected(UNKNOWN_STATUS)),
        ("future CRL beside one that revokes", with(&[&revoking_leaf, &good.crl(FUTURE, &[])]).rejected("Revoked")),
        ("forged CRL", with(&[&ca().crl(CURRENT, &[])]).rejected(UNKNOWN_STATUS)),
        ("newer forged CRL beside a real one", with(&[&empty, &ca().crl(later, &[&leaf])])),
        ("newer CRL revokes", with(&[&good.crl(newer, &[&leaf]), &empty]).rejected("Revoked")),
        ("newer CRL lifts a hold", with(&[&good.crl(newer, &[]), &revoking_leaf])),
        (
            "CRL of a CA without cRLSign",
            Scenario::new(&[&trusted], &[&no_crl_sign], Some(&no_crl_sign))
                .crls([of_root.clone(), no_crl_sign.crl(CURRENT, &[])])
                .rejected("IssuerCannotSignCrls"),
        ),
        ("two roots of one name, old key", two_roots(&trusted, &[])),
        ("two roots of one name, old key, revoked", two_roots(&trusted, &[&leaf]).rejected("Revoked")),
        ("two roots of one name, new key", two_roots(&successor, &[&leaf])),
        ("CRL for end entities", scoped(&[0x81, 1, 0xff]).leaf(|leaf| leaf.without(BASIC_CONSTRAINTS))),
        ("CRL for CAs", scoped(&[0x82, 1, 0xff]).leaf(|leaf| leaf.without(BASIC_CONSTRAINTS)).rejected(UNKNOWN_STATUS)),
        ("the leaf's partition", partition(first.clone(), first.clone())),
        ("another partition", partition(first.clone(), second).rejected(UNKNOWN_STATUS)),
        ("another partition in LDAP", partition(first, uri("ldap:///CN=2")).rejected(UNKNOWN_STATUS)),
        ("the leaf's partition by directory name", partition(one.clone(), one.clone())),
        ("another partition by directory name", partition(one, two).rejected(UNKNOWN_STATUS)),
    ]
}

/// Every intended difference from OpenSSL, apart from the kind of leaf that has `anyExtendedKeyUsage` alone.
pub(super) fn differences() -> Scenarios {
    const ANCHOR: &str = "as in Java, a trust anchor's dates and extensions do not limit it; its name constraints do";
    const BACKTRACKING: &str = "OpenSSL tries only the first issuer that fits; Java tries all";
    const HOSTS: &str = "name constraints apply to every host that the certificate can match";
    const SIGNS: &str = "every supported key exchange needs digitalSignature";
    let (trusted, foreign) = (root().self_signed(), Cert::ca("foreign").self_signed());
    let (good, old) = (ca().by(&trusted), v1(ca()).by(&trusted));
    let (revoked, cross) = (good.renewed().by(&trusted), good.renewed().by(&foreign));
    let behind = |first: &Cert| {
        let crls = [trusted.crl(CURRENT, &[&revoked]), good.crl(CURRENT, &[])];
        Scenario::new(&[&trusted], &[first, &good], Some(&good)).crls(crls).unlike_openssl(BACKTRACKING)
    };
    let with_crl = |crl| Scenario::new(&[&trusted], &[], Some(&trusted)).crls([crl]);
    let network = ip(&[10, 0, 0, 0, 255, 0, 0, 0]);
    let mapped = ip(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 10, 0, 0, 1]);
    let excluded = |base: &[u8]| through(ca().excluding(base)).rejected(OUTSIDE).unlike_openssl(HOSTS);
    let key_usage = |bits| through(ca()).v3_leaf(move |leaf| leaf.key_usage(bits)).rejected("InvalidPurpose");
    let pinned = || Scenario::new(&[], &[], None);
    let partition = distribution_point(&uri("http://ca.example.com/1.crl"));
    vec![
        ("expired root", under(root().valid(PAST)).unlike_openssl(ANCHOR)),
        ("root's path length", Scenario::chain([path_length(root(), 0), ca()]).unlike_openssl(ANCHOR)),
        ("root's extended key usage", under(root().purposes(&["1.3.6.1.5.5.7.3.3"])).unlike_openssl(ANCHOR)),
        ("root's critical extension", under(unknown_extension(root(), true)).unlike_openssl(ANCHOR)),
        ("trusted intermediate of version 1", Scenario::new(&[&old], &[], Some(&old)).unlike_openssl(ANCHOR)),
        (
            "purpose of a leaf in the trust store",
            pinned().v3_leaf(|leaf| leaf.key_usage(CRL_SIGN)).unlike_openssl(ANCHOR),
        ),
        ("intermediate for any purpose", through(ca().purposes(&[ANY_PURPOSE])).unlike_openssl("Java accepts it")),
        (
            "Netscape certificate type",
            through(ca())
                .v3_leaf(|leaf| leaf.with("2.16.840.1.113730.1.1", false, &[3, 2, 4, 0x10]))
                .unlike_openssl("the extension is obsolete, and ignored"),
        ),
        (
            "critical Netscape certificate type",
            through(ca())
                .v3_leaf(|leaf| leaf.with("2.16.840.1.113730.1.1", true, &[3, 2, 6, 0xc0]))
                .rejected("2.16.840.1.113730.1.1")
                .unlike_openssl("the extension is not processed"),
        ),
        (
            "path length above 255",
            through(ca().with(BASIC_CONSTRAINTS, true, &seq(&[&[1, 1, 0xff], &[2, 2, 1, 0]])))
                .v3_leaf(|leaf| leaf)
                .rejected("InvalidCertificate")
                .unlike_openssl("the builder's limit"),
        ),
        (
            "CA:TRUE that is not in DER",
            through(ca().with(BASIC_CONSTRAINTS, true, &seq(&[&[1, 1, 1]])))
                .v3_leaf(|leaf| leaf)
                .rejected("InvalidCertificate")
                .unlike_openssl("the builder requires DER"),
        ),
        ("valid intermediate behind a revoked one", behind(&revoked)),
        ("valid intermediate behind a cross-certificate", behind(&cross)),
        (
            "CRL from five minutes ahead",
            with_crl(trusted.crl(["3006010005", CURRENT[1]], &[])).unlike_openssl("clock skew, as in Java"),
        ),
        (
            "CRL with a distribution point, leaf without",
            with_crl(trusted.scoped_crl(CURRENT, &[], &partition)).unlike_openssl("step-ca issues these"),
        ),
        ("host without a dot in the common name", excluded(&dns("zk1")).leaf(only_common_name("zk1"))),
        ("final dot in the common name", excluded(&dns(HOST)).leaf(only_common_name("zk1.zk.example.com."))),
        ("wildcard in the common name", excluded(&dns(HOST)).leaf(only_common_name("*.example.com"))),
        ("partial wildcard in the common name", excluded(&dns(HOST)).leaf(only_common_name("z*.example.com"))),
        (
            "wildcard that covers an excluded host",
            excluded(&dns(HOST)).v3_leaf(|leaf| leaf.names(&[&dns("*.example.com")])),
        ),
        ("IP address in the common name", excluded(&network).leaf(only_common_name("10.0.0.1"))),
        ("IPv4 address in IPv6 form", excluded(&network).v3_leaf(move |leaf| leaf.names(&[&mapped]))),
        ("keyAgreement alone", key_usage(0x08).unlike_openssl(SIGNS)),
        ("keyEncipherment alone", key_usage(0x20).only_as(Role::Server).unlike_openssl(SIGNS)),
        (
            "URI inside a constraint",
            through(ca().permitting(&uri("example.com")))
                .v3_leaf(|leaf| leaf.names(&[&uri("spiffe://example.com/a")]))
                .rejected(OUTSIDE)
                .unlike_openssl("constraints on URIs are not supported"),
        ),
        (
            "seven intermediates",
            Scenario::chain((0..8).map(|n| Cert::ca(&n.to_string())))
                .rejected("TooComplex")
                .unlike_openssl("the builder's limit"),
        ),
        (
            "self-issued intermediate within a path length",
            Scenario::chain([root(), path_length(ca(), 0), ca()])
                .v3_leaf(|leaf| leaf)
                .rejected("InvalidCertificate")
                .unlike_openssl("the builder counts self-issued certificates"),
        ),
    ]
}
