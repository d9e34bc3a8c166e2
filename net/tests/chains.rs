//! Compares Ringkeeper's verdicts on generated certificate chains with those of `openssl verify`.
//!
//! Each scenario is tried with every kind of leaf, as a client and as a server. It states Ringkeeper's verdict. OpenSSL
//! must agree, unless the scenario has a reason in [`Scenario::unlike_openssl`]; then it must disagree.

mod scenarios;

use crate::pki::*;
use crate::skip::skipped;
use std::fs;
use std::path::Path;

const HOST: &str = "zk.example.com";
/// All leaves have this serial number, so that a scenario can revoke them.
const LEAF_SERIAL: u32 = 0x0100_0000;

/// Returns the kinds of leaf that ZooKeeper's users have.
fn leaf_kinds() -> Vec<(&'static str, Cert)> {
    let bare = Cert { serial: LEAF_SERIAL, ..Cert::new(HOST) };
    let ordinary = bare.clone().names(&[&dns(HOST)]).purposes(&[SERVER_AUTH, CLIENT_AUTH]);
    vec![
        ("ordinary", ordinary.clone().with(BASIC_CONSTRAINTS, true, &seq(&[])).key_usage(DIGITAL_SIGNATURE)),
        ("host in the common name", bare.clone()),
        ("version 1", Cert { is_v1: true, ..bare }),
        ("CA:TRUE", ordinary.clone().with(BASIC_CONSTRAINTS, true, &seq(&[&[1, 1, 0xff]]))),
        ("anyExtendedKeyUsage added", ordinary.clone().purposes(&[SERVER_AUTH, CLIENT_AUTH, ANY_PURPOSE])),
        // An intended difference in every scenario: Java accepts this kind, and OpenSSL never does.
        ("anyExtendedKeyUsage alone", ordinary.purposes(&[ANY_PURPOSE])),
    ]
}

struct Scenario {
    trusted: Vec<Cert>,
    /// Certificates that the peer sends after its own.
    sent: Vec<Cert>,
    /// `None`: each leaf is self-signed, and in the trust store.
    issuer: Option<Cert>,
    /// `None`: revocation is not checked.
    crls: Option<Vec<Vec<u8>>>,
    edit: Box<dyn Fn(Cert) -> Cert>,
    with_v1: bool,
    roles: Vec<Role>,
    /// Part of Ringkeeper's error; `None`: it accepts.
    error: Option<&'static str>,
    difference: Option<&'static str>,
}

impl Scenario {
    fn new(trusted: &[&Cert], sent: &[&Cert], issuer: Option<&Cert>) -> Scenario {
        let [trusted, sent] = [trusted, sent].map(|all| all.iter().copied().cloned().collect());
        let (issuer, edit, roles) = (issuer.cloned(), Box::new(|leaf| leaf), vec![Role::Client, Role::Server]);
        Scenario { trusted, sent, issuer, crls: None, edit, with_v1: true, roles, error: None, difference: None }
    }

    /// Each CA issues the next one. The first is trusted, and the last issues the leaves.
    fn chain(cas: impl IntoIterator<Item = Cert>) -> Scenario {
        let mut signed: Vec<Cert> = Vec::new();
        for ca in cas {
            let issuer = signed.last().unwrap_or(&ca).clone();
            signed.push(ca.by(&issuer));
        }
        Scenario::new(&[&signed[0]], &signed[1..].iter().rev().collect::<Vec<_>>(), signed.last())
    }

    /// Changes every leaf.
    fn leaf(self, edit: impl Fn(Cert) -> Cert + 'static) -> Scenario {
        Scenario { edit: Box::new(edit), ..self }
    }

    /// As [`Scenario::leaf`], for a change of extensions, which version 1 does not have.
    fn v3_leaf(self, edit: impl Fn(Cert) -> Cert + 'static) -> Scenario {
        Scenario { with_v1: false, ..self.leaf(edit) }
    }

    fn crls(self, crls: impl Into<Vec<Vec<u8>>>) -> Scenario {
        Scenario { crls: Some(crls.into()), ..self }
    }

    fn only_as(self, role: Role) -> Scenario {
        Scenario { roles: vec![role], ..self }
    }

    fn rejected(self, error: &'static str) -> Scenario {
        Scenario { error: Some(error), ..self }
    }

    fn unlike_openssl(self, reason: &'static str) -> Scenario {
        Scenario { difference: Some(reason), ..self }
    }

    /// Returns a line for each verdict that is not the expected one.
    fn mismatches(mut self, name: &str) -> Vec<String> {
        let kinds = leaf_kinds().into_iter().filter(|(_, leaf)| self.with_v1 || !leaf.is_v1);
        let leaves: Vec<(&str, Cert)> = kinds
            .map(|(kind, leaf)| match &self.issuer {
                Some(issuer) => (kind, (self.edit)(leaf).by(issuer)),
                None => {
                    (kind, (self.edit)(Cert { name: Cert::new(kind).name, key: Key::p256(), ..leaf }).self_signed())
                }
            })
            .collect();
        if self.issuer.is_none() {
            self.trusted.extend(leaves.iter().map(|(_, leaf)| leaf.clone()));
        }
        let trust = trust(&self.trusted, self.crls.as_ref().map(|crls| revocations(false, crls)).as_ref());
        let mut mismatches = Vec::new();
        for role in &self.roles {
            for ((kind, leaf), by_openssl) in leaves.iter().zip(self.openssl_accepts(*role, &leaves)) {
                let ours = verdict(&trust, *role, leaf, &self.sent);
                let is_expected = match self.error {
                    None => ours.is_ok(),
                    Some(part) => ours.as_ref().is_err_and(|error| error.contains(part)),
                };
                let any_alone = seq(&[&oid(ANY_PURPOSE)]);
                let has_any_alone = leaf.extensions.iter().any(|(_, extension)| extension.ends_with(&any_alone));
                let openssl_should = !has_any_alone && self.error.is_none() == self.difference.is_none();
                if !is_expected || by_openssl != openssl_should {
                    mismatches.push(format!("{name}; {kind}; {role:?}: {ours:?}, and OpenSSL accepts: {by_openssl}"));
                }
            }
        }
        mismatches
    }

    /// Verifies all leaves with one process.
    fn openssl_accepts(&self, role: Role, leaves: &[(&str, Cert)]) -> Vec<bool> {
        let dir = tempfile::tempdir().unwrap();
        let certificates =
            |name: &str, all: &[Cert]| write_pem(&dir.path().join(name), "CERTIFICATE", all.iter().map(|one| &one.der));
        let purpose = if role == Role::Server { "sslserver" } else { "sslclient" };
        // As in a TLS handshake with Debian's settings, and with Java's rules for trust anchors and policies.
        let options =
            format!("verify -attime {NOW} -purpose {purpose} -auth_level 2 -partial_chain -policy 2.5.29.32.0");
        let mut arguments: Vec<String> = options.split(' ').map(str::to_owned).collect();
        arguments.extend(["-trusted".to_owned(), certificates("trusted", &self.trusted)]);
        if !self.sent.is_empty() {
            arguments.extend(["-untrusted".to_owned(), certificates("sent", &self.sent)]);
        }
        if let Some(crls) = &self.crls {
            let file = write_pem(&dir.path().join("crls"), "X509 CRL", crls.iter());
            arguments.extend(["-crl_check_all".to_owned(), "-CRLfile".to_owned(), file]);
        }
        let files: Vec<String> =
            leaves.iter().map(|(kind, leaf)| certificates(kind, std::slice::from_ref(leaf))).collect();
        let arguments: Vec<&str> = arguments.iter().chain(&files).map(String::as_str).collect();
        let output = String::from_utf8(openssl(&arguments, b"")).unwrap();
        files.iter().map(|file| output.contains(&format!("{file}: OK"))).collect()
    }
}

fn write_pem<'a>(path: &Path, label: &str, all: impl Iterator<Item = &'a Vec<u8>>) -> String {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let block = |der: &Vec<u8>| {
        let lines: Vec<String> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
    };
    fs::write(path, all.map(block).collect::<String>()).unwrap();
    path.to_str().unwrap().to_owned()
}

fn compare(scenarios: fn() -> Vec<(&'static str, Scenario)>) {
    let version = std::process::Command::new("openssl").arg("version").output();
    if !version.is_ok_and(|output| output.stdout.starts_with(b"OpenSSL 3")) {
        return skipped("the comparison with OpenSSL", "openssl 3 is not installed");
    }
    let mismatches: Vec<String> = scenarios().into_iter().flat_map(|(name, one)| one.mismatches(name)).collect();
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn paths_agree_with_openssl() {
    compare(scenarios::paths);
}

#[test]
fn key_usage_and_extensions_agree_with_openssl() {
    compare(scenarios::usages);
}

#[test]
fn name_constraints_agree_with_openssl() {
    compare(scenarios::name_constraints);
}

#[test]
fn policies_agree_with_openssl() {
    compare(scenarios::policies);
}

#[test]
fn signature_algorithms_agree_with_openssl() {
    compare(scenarios::algorithms);
}

#[test]
fn revocation_agrees_with_openssl() {
    compare(scenarios::revocation);
}

#[test]
fn intended_differences_from_openssl_hold() {
    compare(scenarios::differences);
}

#[test]
fn chain_with_too_many_paths_is_rejected_as_too_complex() {
    let trust = trust(&[Cert::ca("root").self_signed()], None);
    let sent: Vec<Cert> = (0..30).map(|_| Cert::ca("loop").self_signed()).collect();
    let leaf = Cert::new(HOST).by(&sent[0]);
    assert!(verdict(&trust, Role::Client, &leaf, &sent[..2]).unwrap_err().contains("UnknownIssuer"));
    // 325 paths: none is too long, and all are within the library's own limit.
    assert!(verdict(&trust, Role::Client, &leaf, &sent[..5]).unwrap_err().contains("TooComplex"));
    assert!(verdict(&trust, Role::Client, &leaf, &sent).unwrap_err().contains("TooComplex"));
}

/// The path builder is given copies of certificates. No byte that a copy leaves out may escape the signature check.
#[test]
fn a_change_to_any_signed_byte_of_a_chain_is_rejected() {
    let root = Cert::ca("root").self_signed();
    let ca = Cert::ca("ca").permitting(&der(0xa4, &[&seq(&[&organization("Example")])])).by(&root);
    let trust = trust(&[root], None);
    let changes = |original: &Cert| {
        let (_, parsed) = x509_parser::parse_x509_certificate(&original.der).unwrap();
        let end = 4 + parsed.tbs_certificate.as_ref().len();
        let change = |at: usize| {
            let mut changed = original.clone();
            changed.der[at] ^= 1;
            (at, changed)
        };
        (4..end).map(change).collect::<Vec<_>>()
    };
    for (kind, leaf) in leaf_kinds().into_iter().filter(|(kind, _)| ["version 1", "CA:TRUE"].contains(kind)) {
        let (leaf, sent) = (leaf.by(&ca), [ca.clone()]);
        assert_eq!(verdict(&trust, Role::Client, &leaf, &sent), Ok(()));
        for (at, changed) in changes(&leaf) {
            assert!(verdict(&trust, Role::Client, &changed, &sent).is_err(), "{kind}, byte {at}");
        }
        for (at, changed) in changes(&ca) {
            assert!(verdict(&trust, Role::Client, &leaf, &[changed]).is_err(), "{kind}, byte {at} of the CA");
        }
    }
}
