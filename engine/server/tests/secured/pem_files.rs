//! Tests that each part of a PEM file is read or reported, by the server and by the commands.

use super::expect;
use crate::support::pki::{CertificateAuthority, TlsFiles};
use crate::support::program::command;
use crate::support::server::{Server, Target};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ringkeeper_test_harness::canary::pem_body;
use ringkeeper_test_harness::ports::free_port;
use std::fs;

/// Starts a server, and returns it with the address of its TLS port.
fn start(files: &TlsFiles) -> (Server, String) {
    let port = free_port().to_string();
    let server = Server::start(
        Target::Ringkeeper,
        &[
            ("secureClientPort", &port),
            ("secureClientPortAddress", "127.0.0.1"),
            ("ssl.keyStore.location", &files.path("server.pem")),
            ("ssl.trustStore.location", &files.path("ca.pem")),
        ],
    );
    (server, format!("127.0.0.1:{port}"))
}

fn der(block: &str) -> Vec<u8> {
    STANDARD.decode(pem_body(block)).unwrap()
}

#[test]
fn each_part_of_a_file_is_read_or_reported() {
    let files = TlsFiles::new();
    let (_server, address) = start(&files);
    let check = |flags: &str, content: &[u8], status: i32, message: &str| {
        fs::write(files.path("input"), content).unwrap();
        let mut cli = command(&[&"cli", &"-s", &address, &"--tls-cert", &"server.pem"]);
        expect(cli.args(flags.split(' ')).args(["ls", "/"]).current_dir(files.dir.path()), status, message)
    };
    let (as_ca, as_key) = ("--tls-ca input", "--tls-ca ca.pem --tls-key input");
    let (other, ca) = (CertificateAuthority::new("other").pem(), files.ca.pem());
    let both = format!("{other}{ca}");
    let utf16: Vec<u8> = format!("\u{feff}{ca}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    let store = fs::read_to_string(files.path("server.pem")).unwrap();
    let key = &store[store.rfind("-----BEGIN").unwrap()..];
    let complete: [(&str, Vec<u8>); 13] = [
        (as_ca, format!("# Front-end certificate\n{other}Back-end certificate\n{ca}").into()),
        (as_ca, format!("--- Begin certificate ---\n{ca}--- End certificate ---\n").into()),
        (as_ca, format!("# Paste from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----\n{ca}").into()),
        (as_ca, format!("\u{feff}{other}\u{feff}{ca}").replace('\n', "\r\n").into()),
        (as_ca, format!("{}{ca}", other.trim()).into()),
        (as_ca, both.replace('\n', "").into()),
        (as_ca, both.replace('\n', "\\n").into()),
        (as_ca, format!("{other}--- begin of the new CA ---\n{ca}").into()),
        (as_ca, utf16.clone()),
        (as_ca, der(&ca)),
        (as_ca, [der(&other), der(&ca)].concat()),
        (as_key, key.replace('\n', " ").into()),
        (as_key, format!("{parameters}{key}").into()),
    ];
    for (flags, content) in complete {
        let output = check(flags, &content, 0, "zookeeper");
        assert!(!output.contains("warning"), "{output}");
    }
    let reported: [(&str, Vec<u8>, i32, &str); 19] = [
        (as_ca, format!("{other}{}", &ca[1..]).into(), 2, "has a malformed marker"),
        (as_ca, format!("{}{ca}", other.replace("-----", "—–")).into(), 2, "line 1) has a malformed marker"),
        (as_ca, [other.as_bytes(), &utf16].concat(), 2, "is not UTF-8 text"),
        (as_ca, [utf16.as_slice(), other.as_bytes()].concat(), 2, "is not UTF-8 text"),
        (as_ca, [utf16.as_slice(), b"\n", &utf16].concat(), 2, "is not UTF-8 text"),
        (as_ca, format!("{}{ca}", other.replace('-', "\u{2010}")).into(), 2, "line 1) has a malformed marker"),
        (as_ca, utf16[2..].to_vec(), 2, "UTF-16 without a byte order mark"),
        (as_ca, format!("{ca}{}", &other[40..]).into(), 2, "has no BEGIN marker"),
        (as_ca, format!("{ca}\u{feff}{}", &other[..99]).into(), 2, "has no END marker"),
        (as_ca, format!("{ca}{}", other.replace("CERTIFICATE", "PKCS7")).into(), 2, "openssl pkcs7"),
        (as_ca, [ca.as_bytes(), &der(&other)].concat(), 2, "openssl x509"),
        (as_key, format!("{key}{}", files.ca.issue("second").pem).into(), 0, "has 2 private keys"),
        (as_ca, format!("{ca}{}", &other[..99]).into(), 2, "block 2 (certificate, line "),
        (as_ca, both.replacen("MII", "M!I", 1).into(), 2, "block 1 (certificate, line 1) is not valid base64"),
        (as_ca, ca.replace("-----BEGIN", "# -----BEGIN").into(), 2, "contains no certificates"),
        (as_ca, b"\x30\x0B\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x02".into(), 2, "openssl pkcs7 -inform DER"),
        (as_ca, pem_body(&ca).into(), 2, "base64 -d"),
        (as_key, der(key), 2, "openssl pkey -inform DER"),
        (as_key, key[..99].into(), 2, "block 1 (private key, line 1) has no END marker"),
    ];
    for (flags, content, status, message) in reported {
        check(flags, &content, status, message);
    }
}

#[test]
fn a_reload_rejects_a_file_with_a_defect_and_reads_joined_files() {
    let files = TlsFiles::new();
    let (ca, new) = (files.ca.pem(), CertificateAuthority::new("new"));
    let (mut server, _) = start(&files);
    files.write("ca.pem", &format!("{ca}{}", &ca[40..]));
    server.signal(libc::SIGHUP);
    server.wait_for("is not valid PEM: block 2");
    expect(&mut command(&[&"config", &"--check", &server.config_file()]), 78, "has no BEGIN marker");

    files.write("ca.pem", &format!("{ca}\u{feff}{}", new.pem()));
    files.write("crl.pem", &format!("{}\u{feff}{}", files.ca.crl_for_days(-1, 90), new.crl_for_days(-9, -1)));
    server.reconfigure(&[("ssl.crl", "true"), ("ssl.crl.location", &files.path("crl.pem"))]);
    server.wait_for("and CN=new");
    // Only the second CRL has expired.
    expect(&mut command(&[&"config", &"--check", &server.config_file()]), 0, "expired");
}

#[test]
fn crls_in_der_can_be_joined() {
    let (files, new) = (TlsFiles::new(), CertificateAuthority::new("new"));
    files.write("ca.pem", &format!("{}{}", files.ca.pem(), new.pem()));
    let (server, _) = start(&files);
    let (valid, expired) = (files.ca.crl_for_days(-1, 90), new.crl_for_days(-9, -1));
    for (parts, status, message) in [
        ([der(&valid), der(&expired)], 0, "expired"),
        ([der(&expired), valid.clone().into()], 0, "expired"),
        ([der(&valid), expired.clone().into()], 0, "expired"),
        ([der(&valid), der(&expired)[..50].into()], 78, "cannot be used: CRL 2"),
        ([der(&valid), expired[..50].into()], 78, "has no END marker"),
        ([valid.clone().into(), der(&expired)], 78, "openssl crl"),
    ] {
        fs::write(files.path("crls"), parts.concat()).unwrap();
        let mut check = command(&[&"config", &"--check", &server.config_file(), &"--set", &"ssl.crl=true", &"--set"]);
        expect(check.arg(format!("ssl.crl.location={}", files.path("crls"))), status, message);
    }
}
