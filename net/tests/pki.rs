//! Generates certificates, CRLs and OCSP responses, including kinds that `rcgen` does not make.

use rcgen::{KeyPair, PublicKeyData, SigningKey};
use ringkeeper_net::{RevocationList, Revocations, Trust, crypto_provider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::NamedTempFile;

/// The time of all checks: 2030-06-01, 00:00 UTC. Dates are written as `YYMMDDhhmm`.
pub const NOW: u64 = 1_906_502_400;
pub const CURRENT: [&str; 2] = ["3005010000", "3007010000"];
pub const PAST: [&str; 2] = ["2901010000", "3001010000"];
pub const FUTURE: [&str; 2] = ["3007010000", "3008010000"];

pub const KEY_USAGE: &str = "2.5.29.15";
pub const ALTERNATIVE_NAMES: &str = "2.5.29.17";
pub const BASIC_CONSTRAINTS: &str = "2.5.29.19";
pub const SERVER_AUTH: &str = "1.3.6.1.5.5.7.3.1";
pub const CLIENT_AUTH: &str = "1.3.6.1.5.5.7.3.2";
pub const ANY_PURPOSE: &str = "2.5.29.37.0";
pub const DIGITAL_SIGNATURE: u8 = 0x80;
pub const KEY_CERT_SIGN: u8 = 0x04;
pub const CRL_SIGN: u8 = 0x02;

pub fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, short @ ..0x80] => vec![short],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [vec![tag], length, content].concat()
}

pub fn seq(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, parts)
}

pub fn oid(text: &str) -> Vec<u8> {
    der(6, &[text.parse::<x509_parser::asn1_rs::Oid<'_>>().unwrap().as_bytes()])
}

pub fn dns(name: &str) -> Vec<u8> {
    der(0x82, &[name.as_bytes()])
}

pub fn uri(name: &str) -> Vec<u8> {
    der(0x86, &[name.as_bytes()])
}

/// Returns one component of a distinguished name. `tag` is the type of the string.
pub fn component(id: &str, tag: u8, text: &[u8]) -> Vec<u8> {
    der(0x31, &[&seq(&[&oid(id), &der(tag, &[text])])])
}

pub fn organization(name: &str) -> Vec<u8> {
    component("2.5.4.10", 0x0c, name.as_bytes())
}

pub fn common_name(name: &str) -> Vec<u8> {
    component("2.5.4.3", 0x0c, name.as_bytes())
}

fn utc_time(date: &str) -> Vec<u8> {
    der(0x17, &[date.as_bytes(), b"00Z"])
}

fn extension(id: &str, critical: bool, value: &[u8]) -> Vec<u8> {
    seq(&[&oid(id), if critical { &[1, 1, 0xff] } else { &[] }, &der(4, &[value])])
}

/// Runs `openssl`, and returns what it prints, whatever its exit status.
pub fn openssl(arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = Command::new("openssl");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap().stdout
}

type Sign = dyn Fn(&[u8]) -> Vec<u8>;

/// A key pair, and the way in which it signs.
#[derive(Clone)]
pub struct Key {
    info: Vec<u8>,
    algorithm: Vec<u8>,
    sign: std::rc::Rc<Sign>,
}

impl Key {
    pub fn p256() -> Key {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let (info, algorithm) = (pair.subject_public_key_info(), seq(&[&oid("1.2.840.10045.4.3.2")]));
        Key { info, algorithm, sign: std::rc::Rc::new(move |message| pair.sign(message).unwrap()) }
    }

    pub fn ed25519() -> Key {
        Key::of_ed25519(KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap())
    }

    pub fn of_ed25519(pair: KeyPair) -> Key {
        let (info, algorithm) = (pair.subject_public_key_info(), seq(&[&oid("1.3.101.112")]));
        Key { info, algorithm, sign: std::rc::Rc::new(move |message| pair.sign(message).unwrap()) }
    }

    /// Takes a private key in PEM. It signs by `openssl dgst` with these options, which must fit `algorithm`.
    pub fn of_openssl(pem: &[u8], algorithm: Vec<u8>, options: &str) -> Key {
        let (mut file, options) = (NamedTempFile::new().unwrap(), options.to_owned());
        file.write_all(pem).unwrap();
        let sign = move |message: &[u8]| {
            let key = ["-sign", file.path().to_str().unwrap()];
            let arguments: Vec<&str> = ["dgst"].into_iter().chain(options.split(' ')).chain(key).collect();
            let signature = openssl(&arguments, message);
            assert!(!signature.is_empty(), "openssl {arguments:?} failed");
            signature
        };
        Key { info: openssl(&["pkey", "-pubout", "-outform", "DER"], pem), algorithm, sign: std::rc::Rc::new(sign) }
    }

    fn identifier(&self) -> &[u8] {
        &self.info[self.info.len() - 20..]
    }

    /// Returns a certificate, CRL or OCSP response whose signed part is `message`.
    pub fn signed(&self, message: &[u8], attachment: &[u8]) -> Vec<u8> {
        seq(&[message, &self.algorithm, &der(3, &[&[0], &(self.sign)(message)]), attachment])
    }
}

/// A certificate. It has no `der` until it is signed.
#[derive(Clone)]
pub struct Cert {
    pub name: Vec<u8>,
    pub key: Key,
    pub serial: u32,
    pub validity: [&'static str; 2],
    pub is_v1: bool,
    pub extensions: Vec<(&'static str, Vec<u8>)>,
    pub der: Vec<u8>,
}

impl Cert {
    /// Begins a certificate for `O=Example,CN=name` with a new key.
    pub fn new(name: &str) -> Cert {
        static SERIAL: AtomicU32 = AtomicU32::new(0x1000_0000);
        let (name, serial) =
            (seq(&[&organization("Example"), &common_name(name)]), SERIAL.fetch_add(1, Ordering::Relaxed));
        Cert {
            name,
            key: Key::p256(),
            serial,
            validity: CURRENT,
            is_v1: false,
            extensions: Vec::new(),
            der: Vec::new(),
        }
    }

    pub fn ca(name: &str) -> Cert {
        Cert::new(name).with(BASIC_CONSTRAINTS, true, &seq(&[&[1, 1, 0xff]])).key_usage(KEY_CERT_SIGN | CRL_SIGN)
    }

    /// Begins another certificate with the same name, key and extensions.
    pub fn renewed(&self) -> Cert {
        Cert { serial: Cert::new("").serial, ..self.clone() }
    }

    pub fn with(self, id: &'static str, critical: bool, value: &[u8]) -> Cert {
        let mut new = self.without(id);
        new.extensions.push((id, extension(id, critical, value)));
        new
    }

    pub fn without(mut self, id: &str) -> Cert {
        self.extensions.retain(|(other, _)| *other != id);
        self
    }

    pub fn valid(self, validity: [&'static str; 2]) -> Cert {
        Cert { validity, ..self }
    }

    pub fn key_usage(self, bits: u8) -> Cert {
        self.with(KEY_USAGE, true, &[3, 2, bits.trailing_zeros() as u8, bits])
    }

    pub fn purposes(self, ids: &[&str]) -> Cert {
        self.with("2.5.29.37", false, &seq(&[&ids.iter().flat_map(|id| oid(id)).collect::<Vec<_>>()]))
    }

    pub fn names(self, names: &[&[u8]]) -> Cert {
        self.with(ALTERNATIVE_NAMES, false, &seq(names))
    }

    pub fn permitting(self, base: &[u8]) -> Cert {
        self.with("2.5.29.30", true, &seq(&[&der(0xa0, &[&seq(&[base])])]))
    }

    pub fn excluding(self, base: &[u8]) -> Cert {
        self.with("2.5.29.30", true, &seq(&[&der(0xa1, &[&seq(&[base])])]))
    }

    pub fn crl_at(self, name: &[u8]) -> Cert {
        self.with("2.5.29.31", false, &seq(&[&seq(&[&distribution_point(name)])]))
    }

    pub fn self_signed(self) -> Cert {
        self.clone().by(&self)
    }

    pub fn by(self, issuer: &Cert) -> Cert {
        let mut all: Vec<u8> = self.extensions.iter().flat_map(|(_, extension)| extension.clone()).collect();
        all.extend(extension("2.5.29.14", false, &der(4, &[self.key.identifier()])));
        all.extend(issuer.as_key_identifier());
        let (version, all) =
            if self.is_v1 { Default::default() } else { (vec![0xa0, 3, 2, 1, 2], der(0xa3, &[&seq(&[&all])])) };
        let validity = seq(&[&self.validity.map(utc_time).concat()]);
        let head = [version, self.serial_number(), issuer.key.algorithm.clone()].concat();
        let message = seq(&[&head, &issuer.name, &validity, &self.name, &self.key.info, &all]);
        Cert { der: issuer.key.signed(&message, &[]), ..self }
    }

    fn serial_number(&self) -> Vec<u8> {
        der(2, &[&self.serial.to_be_bytes()])
    }

    fn as_key_identifier(&self) -> Vec<u8> {
        extension("2.5.29.35", false, &seq(&[&der(0x80, &[self.key.identifier()])]))
    }

    /// Returns a CRL of this CA.
    pub fn crl(&self, dates: [&str; 2], revoked: &[&Cert]) -> Vec<u8> {
        self.scoped_crl(dates, revoked, &[])
    }

    /// Returns a CRL whose issuing distribution point has this content, if there is any.
    pub fn scoped_crl(&self, dates: [&str; 2], revoked: &[&Cert], scope: &[u8]) -> Vec<u8> {
        let entries: Vec<u8> =
            revoked.iter().flat_map(|one| seq(&[&one.serial_number(), &utc_time(PAST[0])])).collect();
        let entries = if entries.is_empty() { entries } else { seq(&[&entries]) };
        let scope = if scope.is_empty() { Vec::new() } else { extension("2.5.29.28", true, &seq(&[scope])) };
        let extensions = der(0xa0, &[&seq(&[&self.as_key_identifier(), &scope])]);
        let dates = dates.map(utc_time).concat();
        self.key.signed(&seq(&[&[2, 1, 1], &self.key.algorithm, &self.name, &dates, &entries, &extensions]), &[])
    }

    /// Returns an OCSP response to this request, with this certificate as its signer.
    pub fn ocsp_response(&self, request: &[u8], is_revoked: bool, this: &str, next: Option<&str>) -> Vec<u8> {
        let time = |date: &str| der(0x18, &[b"20", date.as_bytes(), b"00Z"]);
        let status = if is_revoked { der(0xa1, &[&time(PAST[0])]) } else { vec![0x80, 0] };
        let next = next.map(|date| der(0xa0, &[&time(date)])).unwrap_or_default();
        // The certificate's identifier is inside four sequences.
        let single = seq(&[&request[8..], &status, &time(this), &next]);
        let message = seq(&[&der(0xa1, &[&self.name]), &time(this), &seq(&[&single])]);
        let basic = self.key.signed(&message, &der(0xa0, &[&seq(&[&self.der])]));
        seq(&[&[0x0a, 1, 0], &der(0xa0, &[&seq(&[&oid("1.3.6.1.5.5.7.48.1.1"), &der(4, &[&basic])])])])
    }
}

/// Returns the field that names a distribution point, in a certificate or in a CRL.
pub fn distribution_point(name: &[u8]) -> Vec<u8> {
    der(0xa0, &[&der(0xa0, &[name])])
}

/// Returns revocation checks with these lists as the configured file.
pub fn revocations(with_ocsp: bool, lists: &[Vec<u8>]) -> Arc<Revocations> {
    let revocations = Revocations::new(with_ocsp);
    lists.iter().for_each(|der| revocations.add(RevocationList::read(der).unwrap()));
    Arc::new(revocations)
}

pub fn trust(store: &[Cert], revocations: Option<&Arc<Revocations>>) -> Arc<Trust> {
    Trust::with_revocations(encoded(store), &crypto_provider(), revocations.cloned()).unwrap()
}

fn encoded(certificates: &[Cert]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|one| one.der.clone().into()).collect()
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Role {
    Server,
    /// A server that connects to another.
    Client,
    Application,
}

/// Returns Ringkeeper's verdict on a leaf and the certificates sent with it.
pub fn verdict(trust: &Arc<Trust>, role: Role, leaf: &Cert, sent: &[Cert]) -> Result<(), String> {
    let (leaf, sent) = (CertificateDer::from(&leaf.der[..]), encoded(sent));
    let (now, name) = (UnixTime::since_unix_epoch(Duration::from_secs(NOW)), ServerName::try_from("unused").unwrap());
    let verdict = match role {
        Role::Server => trust.peer_verifier().verify_server_cert(&leaf, &sent, &name, &[], now).map(drop),
        Role::Client => trust.client_verifier(true).verify_client_cert(&leaf, &sent, now).map(drop),
        Role::Application => trust.application_verifier(true).verify_client_cert(&leaf, &sent, now).map(drop),
    };
    verdict.map_err(|error| format!("{error:?}"))
}
