//! Tests with a server that requires TLS and client certificates.

use crate::support::{Ran, free_port, loadgen, number, ringkeeper, wait_until, word};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

struct Server {
    process: Child,
    secure_port: u16,
    dir: tempfile::TempDir,
}

impl Server {
    /// Starts a server. `ca.pem` is the authority of the server and of `client.pem`; `other.pem` is another one.
    fn start() -> Option<Server> {
        let program = ringkeeper()?;
        let dir = tempfile::tempdir().unwrap();
        let [ca, other] = [authority(), authority()];
        fs::write(dir.path().join("ca.pem"), ca.pem()).unwrap();
        fs::write(dir.path().join("other.pem"), other.pem()).unwrap();
        issue(&ca, "localhost", &dir.path().join("server.pem"));
        issue(&ca, "client", &dir.path().join("client.pem"));
        let (port, secure_port, at) = (free_port(), free_port(), dir.path().display());
        let config = format!(
            "dataDir={at}/data\nclientPort={port}\nsecureClientPort={secure_port}\nclientPortAddress=127.0.0.1\n\
             secureClientPortAddress=127.0.0.1\nssl.keyStore.location={at}/server.pem\nssl.trustStore.location={at}/ca.pem\n\
             admin.enableServer=false\n"
        );
        fs::write(dir.path().join("zoo.cfg"), config).unwrap();
        let process = Command::new(program)
            .arg("serve")
            .arg(dir.path().join("zoo.cfg"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let server = Server { process, secure_port, dir };
        wait_until("a server", || word(&format!("127.0.0.1:{port}"), "srvr").contains("Mode: "));
        Some(server)
    }

    /// Runs loadgen with TLS. `@/` in the flags stands for the directory of the files.
    fn loadgen(&self, command: &str, server: &str, flags: &str) -> Ran {
        let flags = flags.replace("@/", &format!("{}/", self.dir.path().display()));
        loadgen(&format!("{command} -s {server}:{} {flags}", self.secure_port))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue(ca: &CertifiedIssuer<'static, KeyPair>, name: &str, into: &Path) {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, ca).unwrap();
    fs::write(into, certificate.pem() + &key.serialize_pem()).unwrap();
}

#[test]
fn a_load_goes_through_tls() {
    let Some(server) = Server::start() else { return };
    let ours = "--tls-ca @/ca.pem --tls-cert @/client.pem";
    // Values and pipelines that are longer than a TLS record, and than a socket takes at a time.
    let load = "-c 4 -d 64 --keys 100 -v 1k..40k -w 0s -n 20000 --cleanup";
    let ran = server.loadgen("run", "localhost", &format!("{ours} {load}")).expect(0);
    assert_eq!(number(ran.result(), "operations"), 20_000.0);
    assert!(ran.json.unwrap()["settings"]["tls_ca"].as_str().unwrap().ends_with("/ca.pem"));
    server.loadgen("watch", "localhost", &format!("{ours} --watchers 20 --rounds 3")).expect(0);
    server.loadgen("fill", "localhost", &format!("{ours} -n 1000")).expect(0);
}

#[test]
fn who_is_not_who_was_meant_is_not_measured() {
    let Some(server) = Server::start() else { return };
    let load = "-c 1 -n 10 -w 0s";
    for (host, flags, says) in [
        ("localhost", "--tls-ca @/other.pem --tls-cert @/client.pem", "certificate"),
        // The certificate is for a name, not for this address.
        ("127.0.0.1", "--tls-ca @/ca.pem --tls-cert @/client.pem", "certificate"),
        ("localhost", "--tls-ca @/ca.pem", "CertificateRequired"),
        ("localhost", "", "--tls-ca"),
    ] {
        let ran = server.loadgen("run", host, &format!("{flags} {load}")).expect(1);
        assert!(ran.stderr.contains(says), "{host} {flags}: {ran:#?}");
    }
    for (flags, says) in [
        ("--tls-ca @/none.pem", "No such file"),
        ("--tls-ca @/zoo.cfg", "no certificate found"),
        ("--tls-ca @/ca.pem --tls-cert @/other.pem", "no private key"),
        ("--tls-cert @/client.pem", "--tls-ca"),
    ] {
        let ran = server.loadgen("run", "localhost", &format!("{flags} {load}")).expect(2);
        assert!(ran.stderr.contains(says), "{flags}: {ran:#?}");
    }
}
