//! Puts a secret into every input that can hold one, and searches all output for it.

use super::{MODULE, expect};
use crate::support::http::get;
use crate::support::pki::TlsFiles;
use crate::support::program::{command, run, run_with};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use ringkeeper_config::keys;
use ringkeeper_config::secret::redact;
use ringkeeper_test_harness::canary::{Canary, inline_forms, pem_body};
use ringkeeper_test_harness::ports::free_port;
use std::fs::{self, File};
use std::io::Read as _;

const SECRET: &str = "Zq7xKw2vJm9pTd";
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule required principal=\"zk@EXAMPLE.TEST\"";

/// A server with TLS, whose key is one of the secrets.
struct Fixture {
    files: TlsFiles,
    server: Server,
    certificate: String,
    key: String,
    canary: Canary,
}

impl Fixture {
    fn start() -> Fixture {
        let files = TlsFiles::new();
        let mut certificate = fs::read_to_string(files.path("server.pem")).unwrap();
        let key = certificate.split_off(certificate.rfind("-----BEGIN").unwrap());
        let server = Server::start(
            Target::Ringkeeper,
            &[
                ADMIN,
                SUPER,
                ("audit.enable", "true"),
                ("secureClientPort", &free_port().to_string()),
                ("secureClientPortAddress", "127.0.0.1"),
                ("ssl.keyStore.location", &files.path("server.pem")),
                ("ssl.keyStore.password", SECRET),
                ("ssl.trustStore.location", &files.path("ca.pem")),
                // The server does not read these files, so it runs, and lists the settings.
                ("ssl.trustStore.passwordPath", SECRET),
                ("ssl.quorum.keyStore.keyPath", &key.replace('\n', " ")),
            ],
        );
        fs::copy(server.config_file(), files.path("zoo.cfg")).unwrap();
        Fixture { canary: Canary::new(SECRET, &key), files, server, certificate, key }
    }

    /// Runs a command line, which may begin with variables. `{}` stands for `value`. Returns the output.
    fn run(&mut self, line: &str, value: &str) -> String {
        let mut command = command(&[]);
        command.current_dir(self.files.dir.path()).env("RINGKEEPER_SERVERS", self.server.addr().to_string());
        for word in line.split(' ') {
            match word.split_once('=').filter(|_| word.starts_with(char::is_uppercase)) {
                Some((name, text)) => command.env(name, text.replace("{}", value)),
                None => command.arg(word.replace("{}", value)),
            };
        }
        let output = run(&mut command);
        let is_typo = output.err.contains("unexpected argument '--");
        assert!(output.status != Some(101) && (!is_typo || output.err.contains("-----")), "{line}: {}", output.err);
        let text = output.out + &output.err;
        self.canary.search(line, &text);
        text
    }

    /// Runs a command on the server's configuration with more lines.
    fn run_with_lines(&mut self, line: &str, lines: &str) {
        self.files.write("more.cfg", &(fs::read_to_string(self.files.path("zoo.cfg")).unwrap() + lines));
        self.run(&format!("{line} more.cfg"), "");
    }
}

fn jaas(options: &str) -> String {
    ["Server", "Client"].map(|section| format!("{section} {{\n{options};\n}};\n")).concat()
}

#[test]
fn no_output_of_a_running_server_has_a_secret() {
    let mut fixture = Fixture::start();
    let folded = fixture.key.replace('\n', " ").replace("-----END", "!-----END");
    fixture.files.write("server.pem", &format!("{}{folded}\n", fixture.certificate));
    fixture.server.signal(libc::SIGHUP);
    fixture.server.wait_for("reload failed");
    // The archive has the output of `doctor` and `config`.
    fixture.run("report zoo.cfg --to report.tar.gz --auth digest:super:admin", "");
    let Fixture { files, server, mut canary, .. } = fixture;
    let mut archive = String::new();
    GzDecoder::new(File::open(files.path("report.tar.gz")).unwrap()).read_to_string(&mut archive).unwrap();
    assert!(archive.contains("reload failed") && archive.contains("doctor.txt"));
    canary.search("the archive", &archive);
    canary.search("the log", &server.output());
    canary.search("conf", &server.query("conf"));
    for page in ["/commands/configuration", "/commands/initial_configuration", "/commands/system_properties"] {
        canary.search(page, get(server.admin(), page).text());
    }
    canary.assert_no_leak();
}

#[test]
fn no_output_has_a_password_from_a_request_or_from_shell_input() {
    let mut fixture = Fixture::start();
    let lines = [
        "create /a",
        "setAcl /a auth:u:{}:cdrwa",
        "addauth digest u:{}",
        "setAcl /a world:anyone:r,auth:u:{}:cdrwa",
        "setAcl -R /a auth:{}:cdrwa,digest:u:{}:r",
        "setAcl /a digest:{}:r",
        "setAcl /a Auth:u:{}:r",
        "create /b data digest:u:{}:cdrwa",
        "setAcl /a auth:u:{}",
        "setAcl /a auth:{}",
        "setAcl /a auth:u:{}:cdrwx",
        "setAcl /a auth:u:a,{}:cdrwa",
        "setAcl /a auth:u:two {}:cdrwa",
        "setAcl /a world:anyone:r auth:u:{}:r",
        "setAcl -v auth:u:{}:r /a world:anyone:r",
        "create /c two words auth:u:{}:r",
        "addauth digest -u:{}",
        "addauth digest u:two {}",
        "addAuth digest u:{}",
        "# addauth digest u:{}",
        "addauth u:{}",
    ]
    .map(|line| line.replace("{}", SECRET));
    let address = fixture.server.addr().to_string();
    for format in ["--zkcli", "--json", "--read-only"] {
        let shell = || command(&[&"cli", &"-s", &address, &format]);
        let mut outputs = vec![run_with(&mut shell(), &lines.join("\nhistory\n"))];
        assert!(outputs[0].out.contains("2 - setAcl /a auth:***:cdrwa"), "{}", outputs[0].out);
        outputs.extend(lines.iter().map(|line| run(shell().args(line.split(' ')))));
        outputs.push(run(shell().arg(&lines[2])));
        outputs.into_iter().for_each(|output| fixture.canary.search(format, &(output.out + &output.err)));
    }
    fixture.server.stop();
    let log = fixture.server.output();
    assert!(log.contains("acl=world:anyone:r,auth::cdrwa\tresult=success"), "{log}");
    fixture.canary.search("the log", &log);
    fixture.canary.assert_no_leak();
}

#[test]
fn no_message_quotes_a_file_with_a_secret() {
    let mut fixture = Fixture::start();
    let key = fixture.key.clone();
    let der = STANDARD.decode(pem_body(&key)).unwrap();
    let texts = [
        key.replace('\n', " "),
        key.replace('\n', "")[..150].to_owned(),
        key.replacen("-----\n", "", 1),
        key.replace("PRIVATE", "ENCRYPTED PRIVATE"),
        jaas(&format!("{MODULE} user_a=\"{SECRET}")),
        jaas(&format!("{MODULE} password=a {SECRET}")),
        jaas(&format!("{MODULE} password=a;{SECRET} b")),
    ];
    // A key in DER, and the starts of JKS, PKCS12 and a keytab.
    let starts: [&[u8]; 4] = [b"", b"\xFE\xED\xFE\xED\0\0\0\x02", b"\x30\x81\x8D\x02\x01\x03", b"\x05\x02"];
    fixture.files.write("kerberos.conf", &jaas(&format!("{KERBEROS} keyTab=\"input\"")));
    for content in texts.map(String::into_bytes).into_iter().chain(starts.map(|start| [start, &der].concat())) {
        fs::write(fixture.files.path("input"), content).unwrap();
        for line in [
            "config --check zoo.cfg --set ssl.keyStore.location=input --set java.security.auth.login.config=kerberos.conf",
            "config --check zoo.cfg --set ssl.keyStore.keyPath=input --set java.security.auth.login.config=input",
            "config --check zoo.cfg --set ssl.crl=true --set ssl.crl.location=input",
            "config input",
            "cli --tls-ca input ls /",
            "cli --login input ls /",
        ] {
            fixture.run(line, "");
        }
    }
    fixture.canary.assert_no_leak();
}

#[test]
fn no_message_quotes_a_secret_that_is_given_instead_of_a_path() {
    let mut fixture = Fixture::start();
    let login = jaas(&format!("{MODULE}\nusername=\"a\"\npassword=\"{SECRET}\"\nuser_a=\"{SECRET}\""));
    let settings = |ends: &[&str], value: &str| -> String {
        let named = keys::SUPPORTED.iter().filter(|key| ends.iter().any(|end| key.name.ends_with(end)));
        named.map(|key| format!("{}={value}\n", key.name)).collect()
    };
    for value in inline_forms(&fixture.key).into_iter().chain([login]) {
        fixture.run_with_lines("config", &settings(&[".location", ".keyPath", "login.config", "krb5.conf"], &value));
        fixture.files.write("kerberos.conf", &jaas(&format!("{KERBEROS} keyTab={value:?}")));
        fixture
            .files
            .write("client.cfg", &format!("zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location={value}"));
        for line in [
            "config --check zoo.cfg --set ssl.keyStore.keyPath={} --set java.security.auth.login.config=kerberos.conf",
            "config --check zoo.cfg --set ssl.keyStore.location={} --set java.security.auth.login.config={}",
            "config {}",
            "RINGKEEPER_TLS_KEY={} cli --tls-ca ca.pem --tls-cert server.pem ls /",
            "status --tls-ca ca.pem --tls-cert {}",
            "RINGKEEPER_LOGIN={} cli ls /",
            "cli --client-configuration client.cfg ls /",
        ] {
            fixture.run(line, &value);
        }
    }
    // The last line of a pasted key looks like a setting.
    fixture.run_with_lines("config", &format!("{SECRET}==\"\n{SECRET}= -----END PRIVATE KEY-----\n"));
    fixture.files.write("encrypted.pem", &fixture.key.replace("PRIVATE", "ENCRYPTED PRIVATE"));
    let passwords = settings(&[".passwordPath"], SECRET) + "ssl.keyStore.keyPath=encrypted.pem";
    fixture.run_with_lines("config", &passwords);
    fixture.run_with_lines("config --check", &passwords);
    fixture.canary.assert_no_leak();
}

#[test]
fn no_message_quotes_a_password_in_a_flag_a_variable_or_a_url() {
    let mut fixture = Fixture::start();
    let (client, admin) = (fixture.server.addr(), fixture.server.admin());
    for line in [
        "cli --auth digest:a:{} ls /",
        "cli --auth {} ls /",
        "cli --login a:{} ls /",
        "status --auth digest a:{}",
        "status digest:a:{}",
        "members --auth=digest:a:two {} --help",
        "config zoo.cfg --set ssl.keyStore.password=two {}",
        "config --set ssl.keyStore.password:{}",
        "config --set ssl.keyStore.password:{}==",
        "config ssl.keyStore.password={}",
        "ZOO_SERVER_PASSWORDS_FILE={} config zoo.cfg",
        &format!("cli -s a:{{}}@{client} ls /"),
        &format!("RINGKEEPER_SERVERS=zk://a:{{}}@{client} status"),
        &format!("config zoo.cfg --set takeover.from=a:{{}}@{client}"),
        &format!("backup --server http://a:{{}}@{admin} --to backup"),
    ] {
        fixture.run(line, SECRET);
    }
    fixture.canary.assert_no_leak();
}

#[test]
fn an_error_about_a_masked_value_names_the_flag_and_the_cause() {
    const MISSING: &str = "No such file";
    let mut fixture = Fixture::start();
    let mut unclear = Vec::new();
    for (line, flag, cause) in [
        ("cli --login {} ls /", "--login", MISSING),
        ("RINGKEEPER_LOGIN={} cli ls /", "RINGKEEPER_LOGIN", MISSING),
        ("CLIENT_JVMFLAGS=-Djava.security.auth.login.config={} cli ls /", "login.config", MISSING),
        ("cli --client-configuration {} ls /", "--client-configuration", MISSING),
        ("cli --tls-ca ca.pem --tls-cert server.pem --tls-key {} ls /", "--tls-key", MISSING),
        ("RINGKEEPER_TLS_KEY={} cli --tls-ca ca.pem --tls-cert server.pem ls /", "RINGKEEPER_TLS_KEY", MISSING),
        ("config --check zoo.cfg --set ssl.keyStore.keyPath={}", "keyPath", MISSING),
        ("status --auth digest:a:b 127.0.0.1:{}", "HOST:PORT", "invalid port"),
        ("status --auth digest:a:b ./{}", "HOST:PORT", MISSING),
        ("members --auth digest:a:two {}", "after --auth", "unexpected argument"),
        ("dev --client-port a:{}@b", "--client-port", "invalid digit"),
        ("completions a:{}@b", "<shell>", "expected one of bash"),
    ] {
        let output = fixture.run(line, SECRET);
        if !output.lines().any(|line| ["not shown", flag, cause].iter().all(|part| line.contains(part))) {
            unclear.push(format!("{line}: {output}"));
        }
    }
    assert!(unclear.is_empty(), "{unclear:#?}");
    fixture.canary.assert_no_leak();
}

#[test]
fn ordinary_input_is_shown() {
    for (path, shown) in [("/unmounted/store-password", "/unmounted/store-password"), ("/Zq7x/Kw2vJm9", "not shown")] {
        let setting = format!("ssl.keyStore.passwordPath={path}");
        expect(&mut command(&[&"config", &"--data-dir", &"data", &"--set", &setting]), 0, shown);
    }
    expect(&mut command(&[&"members", &"--auth", &"digest:a:b", &"remvoe"]), 2, "'remove'");
    // loadgen records such commands in its results.
    let start = "docker run -e USER_ID=1000 zookeeper:3.9@sha256:12ab34cd";
    assert_eq!(redact(start), start);
}
