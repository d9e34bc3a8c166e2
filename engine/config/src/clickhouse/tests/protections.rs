//! TLS, passwords and other protections: each is kept, or its loss is an error.

use super::{Fake, Loss, attempt, converted, raft, rejection, xml};

const SECURE_PORT: &str = "<tcp_port_secure>9281</tcp_port_secure>";
const STRICT: &str = "<verificationMode>strict</verificationMode>";
const CA: &str = "<caConfig>/ca.pem</caConfig>";

fn open_ssl(server: &str, client: &str) -> String {
    let files = "<certificateFile>/c.pem</certificateFile><privateKeyFile>/k.pem</privateKeyFile>";
    format!("<openSSL><server>{files}{server}</server><client>{client}</client></openSSL>")
}

#[test]
fn lost_protection_is_an_error_until_accepted_by_name() {
    let (members, secure) = (raft("", ""), raft("<secure>1</secure>", ""));
    let disks = "<storage_configuration><disks><outer><type>cache</type><disk>inner</disk></outer>\
        <inner><type>encrypted</type><key>hunter2</key></inner></disks></storage_configuration>";
    let cases = [
        (Loss::ClientPassword, "<client_password>hunter2</client_password>".to_owned(), ""),
        (Loss::ClientPassword, String::new(), "<client_password_sha256_hex>hunter2</client_password_sha256_hex>"),
        (Loss::ClientPassword, "<http_port>1</http_port><a><client_password from_env='UNSET'/></a>".to_owned(), ""),
        (Loss::Tls, String::new(), SECURE_PORT),
        (Loss::Tls, String::new(), &secure),
        (Loss::Tls, String::new(), "<http_control><secure_port>1</secure_port></http_control>"),
        (Loss::Tls, open_ssl("<disableProtocols>tlsv1_2,tlsv1_3</disableProtocols>", ""), SECURE_PORT),
        (Loss::Verification, open_ssl(&format!("{STRICT}<caConfig>/cas/</caConfig>"), ""), SECURE_PORT),
        (Loss::Verification, open_ssl(STRICT, ""), &secure),
        (Loss::Verification, open_ssl(&format!("{STRICT}{CA}"), "<caConfig>/other.pem</caConfig>"), &secure),
        (Loss::Ciphers, open_ssl("<cipherList>HIGH:!AES128</cipherList>", ""), SECURE_PORT),
        (
            Loss::Ciphers,
            open_ssl("<disableProtocols>tlsv1_3</disableProtocols><cipherList>AES256-SHA</cipherList>", ""),
            SECURE_PORT,
        ),
        (Loss::PeerAddress, "<interserver_listen_host>10.0.0.2</interserver_listen_host>".to_owned(), &members),
        (Loss::EncryptedDisk, disks.to_owned(), "<snapshot_storage_disk>outer</snapshot_storage_disk>"),
        (Loss::Unresolved, open_ssl("<verificationMode from_env='UNSET'/>", ""), SECURE_PORT),
    ];
    assert!(Loss::ALL.iter().all(|loss| cases.iter().any(|case| case.0 == *loss)));
    for (loss, top, keeper_server) in cases {
        let text = xml(&top, keeper_server);
        let others: Vec<Loss> = Loss::ALL.into_iter().filter(|other| *other != loss).collect();
        let error = attempt(&text, &others).expect_err(&text).to_string();
        let flag = format!("; to convert anyway, pass --accept-loss {}", loss.name());
        let what = error.strip_suffix(&flag).unwrap_or_else(|| panic!("{text}: {error}"));
        let accepted = attempt(&text, &[loss]).unwrap();
        assert!(!format!("{error}{:?}", accepted.assert_warns(what)).contains("hunter2"));
    }
}

#[test]
fn tls_for_clients_is_kept() {
    let tls = |server: &str| converted(&open_ssl(server, ""), SECURE_PORT);
    tls(&format!("{STRICT}{CA}")).assert_has(
        "secureClientPort=9281 secureClientPortAddress=127.0.0.1 ssl.keyStore.location=/c.pem \
         ssl.keyStore.keyPath=/k.pem \
         ssl.trustStore.location=/ca.pem ssl.clientAuth=need client.certReload=true ssl.ciphersuites= sslQuorum=",
    );
    tls(CA).assert_has("ssl.clientAuth=want");
    tls("").assert_has("ssl.clientAuth=none").assert_warns("verificationMode");
    tls("<disableProtocols>sslv3, tlsv1_2</disableProtocols>").assert_has("ssl.enabledProtocols=TLSv1.3");
    tls("<cipherList>ALL:!ADH:!LOW:!EXP:!MD5:!3DES:@STRENGTH</cipherList>").assert_has("ssl.ciphersuites=");
    tls("<cipherList>ECDHE-RSA-AES256-GCM-SHA384:AES256-SHA</cipherList>\
    <cipherSuites>TLS_AES_256_GCM_SHA384</cipherSuites>")
    .assert_has("ssl.ciphersuites=TLS_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
    tls("<cipherList>DHE-RSA-AES256-GCM-SHA384</cipherList>").assert_warns("only TLS 1.3 works");
    let system = Fake::with(&[("k.xml", &xml(&open_ssl(STRICT, ""), SECURE_PORT)), ("/etc/ssl/cert.pem", "")]);
    system
        .translate(&["k.xml"], &[])
        .unwrap()
        .assert_has("ssl.clientAuth=need ssl.trustStore.location=/etc/ssl/cert.pem");
    // Without its only port, the server must not fall back to a public plaintext one.
    let only_secure =
        format!("<clickhouse><listen_host>::</listen_host><keeper_server>{SECURE_PORT}</keeper_server></clickhouse>");
    attempt(&only_secure, &[Loss::Tls]).unwrap().assert_has("secureClientPort= clientPortAddress=127.0.0.1");
}

#[test]
fn tls_between_servers_and_for_http_is_kept() {
    let tls = |server: &str, client: &str| converted(&open_ssl(server, client), &raft("<secure>true</secure>", ""));
    tls(&format!("{STRICT}{CA}"), CA).assert_has(
        "sslQuorum=true ssl.quorum.keyStore.keyPath=/k.pem ssl.quorum.trustStore.location=/ca.pem \
         ssl.quorum.clientAuth=need",
    );
    tls("", CA).assert_has("ssl.quorum.trustStore.location=/ca.pem ssl.quorum.clientAuth=none");
    let relaxed = format!("<verificationMode>relaxed</verificationMode>{CA}");
    tls(&relaxed, CA).assert_has("ssl.quorum.clientAuth=want").assert_warns("must include clientAuth");
    assert!(!tls(&relaxed, "<certificateFile>/c.pem</certificateFile>").warns("must include clientAuth"));
    tls("", "").assert_has("ssl.quorum.trustStore.location=/c.pem").assert_warns("has no caConfig");
    let stock = xml(&open_ssl("", "<loadDefaultCAFile>true</loadDefaultCAFile>"), &raft("<secure>true</secure>", ""));
    let system = Fake::with(&[("k.xml", &stock), ("/etc/ssl/cert.pem", "")]).translate(&["k.xml"], &[]).unwrap();
    system.assert_has("ssl.quorum.trustStore.location=/etc/ssl/cert.pem").assert_warns("only the system's CAs");
    converted(&open_ssl(&format!("{STRICT}{CA}"), ""), "<http_control><secure_port>1</secure_port></http_control>")
        .assert_has("admin.serverPort=1 admin.forceHttps=true admin.needClientAuth=true admin.console.enabled=false");
    converted("<interserver_listen_host>k2</interserver_listen_host>", &raft("", ""))
        .assert_has("quorumListenOnAllIPs=");
}

#[test]
fn secrets_are_converted_but_never_in_a_message() {
    let digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    let password =
        "<privateKeyPassphraseHandler><options><password>hunter2</password></options></privateKeyPassphraseHandler>";
    let result = converted(&open_ssl(password, password), &format!("{SECURE_PORT}<superdigest>{digest}</superdigest>"));
    result.assert_has(&format!("DigestAuthenticationProvider.superDigest={digest} ssl.keyStore.password=hunter2"));
    assert!(!result.warns("hunter2") && !result.warns("D/In"));
    let plain = converted("<a token='hunter2'/>", "<superdigest>super:hunter2</superdigest><b c='hunter2'>hunter2</b>");
    assert!(!format!("{:?}", plain.assert_warns("superdigest")).contains("hunter2"));
    for broken in ["a&hunter2;", "a<hunter2>", "<hunter2:a/>"] {
        assert!(!rejection(&format!("<client_password>{broken}</client_password>"), "").contains("hunter2"));
    }
    let yaml = Fake::with(&[("k.yaml", "keeper_server: {client_password:hunter2}")]).translate(&["k.yaml"], &[]);
    let error = yaml.unwrap_err().to_string();
    assert!(error.contains("client_password") && !error.contains("hunter2"), "{error}");
}

#[test]
fn unsupported_tls_1_3_suites_are_reported_under_their_own_setting() {
    let server = "<requireTLSv1_3>true</requireTLSv1_3><cipherSuites>TLS_AES_128_CCM_SHA256</cipherSuites>";
    let error = rejection(&open_ssl(server, ""), SECURE_PORT);
    assert!(error.starts_with("openSSL.server.cipherSuites "), "{error}");
}
