//! `ringkeeper config --from-keeper` on real files, and servers that start from its output.

use crate::support::client::Client;
use crate::support::four_letter::mode;
use crate::support::pki::TlsFiles;
use crate::support::ports::free_port;
use crate::support::program::{command, ringkeeper, stdout_of};
use crate::support::server::{KillOnDrop, kill_with_parent};
use crate::support::wire::Acl;
use crate::support::{http, wait_until};
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Writes a new certificate and its key into separate files, and returns the certificate.
fn issue(tls_files: &TlsFiles, name: &str) -> Vec<u8> {
    let identity = tls_files.ca.issue(name);
    let (certificate, key) = identity.pem.split_at(identity.pem.find("-----BEGIN PRIVATE").unwrap());
    tls_files.write("tls.key", key);
    tls_files.write("tls.crt", certificate);
    identity.certificate.to_vec()
}

#[test]
fn an_ensemble_with_tls_starts_from_converted_files() {
    let tls_files = TlsFiles::new();
    issue(&tls_files, "first");
    let dir = tls_files.dir.path().display();
    let [plain, secure, peer, admin, metrics] = [(); 5].map(|()| [(); 3].map(|()| free_port()));
    let members = (0..3)
        .map(|id| format!("<server><id>{id}</id><hostname>127.0.0.1</hostname><port>{}</port></server>", peer[id]));
    tls_files.write(
        "members.xml",
        &format!("<clickhouse><raft><secure>true</secure>{}</raft></clickhouse>", members.collect::<String>()),
    );
    tls_files.write(
        "keeper_config.xml",
        &format!(
            "<clickhouse><include_from>{dir}/members.xml</include_from><path from_env='DATA'/>\
             <interserver_listen_host>127.0.0.1</interserver_listen_host><prometheus><port from_env='METRICS'/>\
             </prometheus>\
             <keeper_server><server_id from_env='ID'/><tcp_port from_env='PLAIN'/><tcp_port_secure from_env='SECURE'/>\
             <superdigest>{}</superdigest><http_control><port from_env='ADMIN'/></http_control>\
             <raft_configuration incl='raft'/></keeper_server></clickhouse>",
            "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
        ),
    );
    fs::create_dir(tls_files.path("keeper_config.d")).unwrap();
    tls_files.write(
        "keeper_config.d/tls.yaml",
        &format!(
            "openSSL:\n  server:\n    certificateFile: {dir}/tls.crt\n    privateKeyFile: {dir}/tls.key\n    \
             caConfig: {dir}/ca.pem\n    verificationMode: strict\n"
        ),
    );
    let mut servers = [0, 1, 2].map(|id| {
        let mut convert = command(&[&"config", &"--from-keeper", &tls_files.path("keeper_config.xml")]);
        convert.env("ID", id.to_string()).env("DATA", format!("{dir}/data \\{id}"));
        let ports = [("PLAIN", plain), ("SECURE", secure), ("ADMIN", admin), ("METRICS", metrics)];
        convert.envs(ports.map(|(name, ports)| (name, ports[id].to_string())));
        let (file, text) = (format!("{id}.cfg"), stdout_of(&mut convert));
        assert!(text.contains("\nsslQuorum=true\n"), "{text}");
        tls_files.write(&file, &text);
        let mut serve = command(&[&"serve", &tls_files.path(&file), &"--set", &"logging.level=warn"]);
        kill_with_parent(&mut serve);
        KillOnDrop(serve.spawn().unwrap())
    });
    wait_until("the ensemble has a leader", || {
        assert!(servers.iter_mut().all(|server| server.0.try_wait().unwrap().is_none()), "a server has exited");
        plain.iter().all(|port| mode(local(*port)).is_some_and(|mode| mode == "leader" || mode == "follower"))
    });
    assert!(tls_files.dir.path().join("data \\0/logs/ringkeeper").is_dir());

    // A request above ZooKeeper's default limit, and a znode that only the super user can read.
    let mut client = Client::connect(local(plain[0]));
    client.create_acl("/large", &vec![7; 2 << 20], &[Acl::new(31, "ip", "192.0.2.1")], 0).unwrap();
    assert!(client.get("/large", false).is_err());
    client.auth("digest", b"super:admin").unwrap();
    assert_eq!(client.get("/large", false).unwrap().0.unwrap().len(), 2 << 20);

    assert!(http::get(local(metrics[1]), "/metrics").text().contains("znode_count"));
    assert!(http::get(local(admin[1]), "/ready").text().contains("ok"));

    let responses = |identity| {
        let Ok(mut stream) = tls_files.ca.connect(local(secure[2]), identity) else { return false };
        stream.write_all(b"ruok").is_ok() && stream.read_exact(&mut [0; 4]).is_ok()
    };
    let identity = tls_files.ca.issue("client");
    assert!(responses(Some(&identity)) && !responses(None));
    let renewed = issue(&tls_files, "second");
    wait_until("the renewed certificate is in use", || *tls_files.ca.certificate_of(local(secure[2])) == *renewed);
}

#[test]
fn a_lost_protection_prints_no_configuration_until_it_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keeper.xml");
    fs::write(&file, "<clickhouse><client_password>hunter2</client_password><keeper_server/></clickhouse>").unwrap();
    let convert = |name: &str| ringkeeper(&[&"config", &"--from-keeper", &file, &"--accept-loss", &name]);
    let invalid = ringkeeper(&[&"config", &"--from-keeper", &dir.path().join("absent.xml")]);
    for rejected in [ringkeeper(&[&"config", &"--from-keeper", &file]), convert("tls")] {
        assert_eq!((rejected.status, rejected.out.as_str()), (invalid.status, ""), "{}", rejected.err);
        assert!(rejected.err.contains("--accept-loss client_password") && !rejected.err.contains("hunter2"));
    }
    let accepted = convert("tls,client_password");
    assert_eq!(accepted.status, Some(0), "{}", accepted.err);
    assert!(accepted.out.contains("dataDir=") && accepted.err.contains("warning: client_password has no equivalent"));
    assert_eq!(convert("everything").status, Some(2));
    assert_eq!(ringkeeper(&[&"config", &"--check", &"--from-keeper", &file]).status, Some(2));
}

#[test]
fn the_check_of_file_permissions_applies_to_the_key_and_not_to_the_certificate() {
    let tls_files = TlsFiles::new();
    issue(&tls_files, "server");
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| tls_files.path(name));
    for file in [&certificate, &key] {
        fs::set_permissions(file, fs::Permissions::from_mode(0o644)).unwrap();
    }
    let stores = format!("ssl.keyStore.location={certificate}\nssl.keyStore.keyPath={key}\n");
    tls_files.write(
        "zoo.cfg",
        &format!("dataDir={}\nsecureClientPort=0\nssl.clientAuth=none\n{stores}", tls_files.path("data")),
    );
    let output = ringkeeper(&[&"config", &"--check", &tls_files.path("zoo.cfg")]).err;
    assert!(
        output.contains(&format!("chmod o= {key}")) && !output.contains(&format!("chmod o= {certificate}")),
        "{output}"
    );
}

#[test]
fn a_missing_key_file_is_named_at_startup() {
    let tls_files = TlsFiles::new();
    issue(&tls_files, "server");
    for (key, why) in [("absent.key", "cannot be read"), ("tls.crt", "contains no private key")] {
        let (dir, key) = (tls_files.dir.path().display(), tls_files.path(key));
        let text = format!(
            "dataDir={dir}/data\nsecureClientPort=0\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=none\n\
             ssl.keyStore.location={dir}/tls.crt\nssl.keyStore.keyPath={key}\n"
        );
        tls_files.write("zoo.cfg", &text);
        let output = ringkeeper(&[&"serve", &tls_files.path("zoo.cfg")]);
        assert!(output.status != Some(0) && output.err.contains(&format!("{key}, which {why}")), "{}", output.err);
    }
}
