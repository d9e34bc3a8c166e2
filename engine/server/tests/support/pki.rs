//! CAs, certificates, the files that servers and clients get of them, and connections with TLS.

use super::TIMEOUT;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    DistinguishedName, DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

pub struct CertificateAuthority(CertifiedIssuer<'static, KeyPair>);

/// A certificate of a CA, and its key.
pub struct Identity {
    pub certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
    /// Both in PEM.
    pub pem: String,
}

pub type Stream = StreamOwned<ClientConnection, TcpStream>;

impl CertificateAuthority {
    pub fn new(name: &str) -> CertificateAuthority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = named(name);
        CertificateAuthority(
            CertifiedIssuer::self_signed(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap(),
        )
    }

    /// Issues a CA whose certificate ends this many days from now.
    pub fn intermediate(&self, name: &str, days: i64) -> CertificateAuthority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = named(name);
        params.not_after = in_days(days).into();
        CertificateAuthority(
            CertifiedIssuer::signed_by(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &self.0)
                .unwrap(),
        )
    }

    /// Returns an empty CRL in PEM that is valid between these days from now.
    pub fn crl_for_days(&self, from: i64, until: i64) -> String {
        let params = CertificateRevocationListParams {
            this_update: in_days(from).into(),
            next_update: in_days(until).into(),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: Vec::new(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.0).unwrap().pem().unwrap()
    }

    /// Issues a certificate for a server or a client on this machine.
    pub fn issue(&self, name: &str) -> Identity {
        self.issue_for(name, &["localhost", "127.0.0.1"])
    }

    /// Issues a certificate with this serial number, by which it can be revoked, and with the address of the revocation list.
    pub fn issue_numbered(&self, name: &str, number: u64, lists: &str) -> Identity {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.serial_number = Some(SerialNumber::from(number));
        params.crl_distribution_points = vec![CrlDistributionPoint { uris: vec![lists.to_owned()] }];
        self.sign(name, params)
    }

    /// Returns a list that revokes the certificates with these serial numbers, in DER and in PEM.
    pub fn revoked(&self, numbers: &[u64]) -> (Vec<u8>, String) {
        let revoked = numbers.iter().map(|number| RevokedCertParams {
            serial_number: SerialNumber::from(*number),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = params.signed_by(&self.0).unwrap();
        (list.der().to_vec(), list.pem().unwrap())
    }

    /// Issues a certificate for these hosts.
    pub fn issue_for(&self, name: &str, hosts: &[&str]) -> Identity {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        self.sign(name, CertificateParams::new(hosts).unwrap())
    }

    /// Issues a certificate for these hosts whose only extended key usage is clientAuth.
    pub fn issue_client_only(&self, name: &str, hosts: &[&str]) -> Identity {
        let mut params = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(name, params)
    }

    /// Issues a certificate for this machine whose only extended key usage is serverAuth.
    pub fn issue_server_only(&self, name: &str) -> Identity {
        let mut params = CertificateParams::new(["localhost", "127.0.0.1"].map(str::to_owned)).unwrap();
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        self.sign(name, params)
    }

    fn sign(&self, name: &str, mut params: CertificateParams) -> Identity {
        params.distinguished_name = named(name);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Identity {
            certificate: certificate.der().clone(),
            pem: format!("{}{}", certificate.pem(), key.serialize_pem()),
            key: PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        }
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Opens a connection as a client that trusts this CA and has this certificate, or none.
    pub fn connect(&self, addr: SocketAddr, identity: Option<&Identity>) -> io::Result<Stream> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(ringkeeper_net::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match identity {
            Some(one) => builder.with_client_auth_cert(vec![one.certificate.clone()], one.key.clone_key()).unwrap(),
            None => builder.with_no_client_auth(),
        };
        let stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        let conn = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap();
        let mut stream = StreamOwned::new(conn, stream);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock)?;
        }
        Ok(stream)
    }

    /// Returns the certificate that a server shows.
    pub fn certificate_of(&self, addr: SocketAddr) -> CertificateDer<'static> {
        let stream = self.connect(addr, Some(&self.issue("looker"))).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    }
}

fn named(name: &str) -> DistinguishedName {
    let mut all = DistinguishedName::new();
    all.push(DnType::OrganizationName, "Example");
    all.push(DnType::CommonName, name);
    all
}

/// Directory with the TLS files of a server.
pub struct TlsFiles {
    pub ca: CertificateAuthority,
    pub dir: TempDir,
}

impl TlsFiles {
    /// Creates `server.pem`, a certificate with its key, and `ca.pem`, the trusted CA.
    pub fn new() -> TlsFiles {
        let tls_files = TlsFiles { ca: CertificateAuthority::new("authority"), dir: tempfile::tempdir().unwrap() };
        tls_files.write("server.pem", &tls_files.ca.issue("server").pem);
        tls_files.write("ca.pem", &tls_files.ca.pem());
        tls_files
    }

    /// Replaces a file in one step, as a renewal of certificates should: readers always find a whole file.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join("new"), text).unwrap();
        fs::rename(self.dir.path().join("new"), self.dir.path().join(name)).unwrap();
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

fn in_days(days: i64) -> SystemTime {
    let distance = Duration::from_secs(days.unsigned_abs() * 86_400);
    if days < 0 { SystemTime::now() - distance } else { SystemTime::now() + distance }
}
