//! Every command that connects, against servers that require TLS, a client certificate and authentication.

use crate::support::certificates::{issue, new_ca};
use crate::support::comparison::Comparison;
use crate::support::ensemble::Ensemble;
use crate::support::{NOBODY, Ran, Server, finish, free_port, number, ringkeeper, start_with};
use ringkeeper_test_harness::canary::{Canary, inline_forms};
use ringkeeper_test_harness::target::Target;
use std::fs;

const PASSWORD: &str = "correct-horse";
const TLS: &str = "--tls-ca @/ca.pem --tls-cert @/client.crt --tls-key @/client.key";
const VARIABLES: &str = "TLS_CA=@/ca.pem TLS_CERT=@/client.crt TLS_KEY=@/client.key LOGIN=@/client.conf";
const LOAD: &str = "-c 3 --keys 9 -w 0s -n 200";
/// Still writes after the first scrape, which runs alongside the load.
const SCRAPED_LOAD: &str = "-c 3 --keys 9 --read-ratio 0 -w 0s -t 3s";

/// Certificates and JAAS files. In flags, variables and settings, `@/` stands for their directory.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Files {
        let (dir, ca) = (tempfile::tempdir().unwrap(), new_ca());
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("ca.pem", &ca.pem());
        write("other.pem", &new_ca().pem());
        write("server.pem", &issue(&ca, "localhost").concat());
        let [certificate, key] = issue(&ca, "client");
        write("client.crt", &certificate);
        write("client.key", &key);
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        write("server.conf", &format!("Server {{ {module} user_bench=\"{PASSWORD}\"; }};"));
        for (name, password) in [("client.conf", PASSWORD), ("wrong.conf", "wrong")] {
            write(name, &format!("Client {{ {module} username=\"bench\" password=\"{password}\"; }};"));
        }
        Files(dir)
    }

    fn key(&self) -> String {
        fs::read_to_string(self.expand("@/client.key")).unwrap()
    }

    fn expand(&self, text: &str) -> String {
        text.replace("@/", &format!("{}/", self.0.path().display()))
    }

    /// Returns the lines of `zoo.cfg` for a TLS port, and for requiring a scheme.
    fn settings(&self, port: u16, scheme: &str) -> String {
        self.expand(&format!(
            "secureClientPort={port}\nsecureClientPortAddress=localhost\nssl.keyStore.location=@/server.pem\n\
             ssl.trustStore.location=@/ca.pem\njava.security.auth.login.config=@/server.conf\n\
             enforce.auth.enabled=true\nenforce.auth.schemes={scheme}\n"
        ))
    }

    /// Returns the name of the server's new TLS port.
    fn secure(&self, server: &mut Server, scheme: &str, more: &str) -> String {
        let port = free_port();
        let lines = self.settings(port, scheme) + &self.expand(more);
        server.configure(&lines.lines().filter_map(|line| line.split_once('=')).collect::<Vec<_>>());
        format!("localhost:{port}")
    }

    fn server(&self, scheme: &str, more: &str) -> Option<(Server, String)> {
        ringkeeper()?;
        let mut server = Server::prepare(Target::Ringkeeper, &[]);
        let name = self.secure(&mut server, scheme, more);
        server.restart();
        Some((server, name))
    }

    fn ensemble(&self) -> Option<(Ensemble, String)> {
        let mut names = Vec::new();
        let ensemble = Ensemble::configured(&[], |server| names.push(self.secure(server, "sasl", "")))?;
        Some((ensemble, names.join(",")))
    }

    /// Runs loadgen with `RINGKEEPER_` variables, and checks that its output has no password.
    fn loadgen(&self, variables: &str, arguments: &str) -> Ran {
        let variables = variables.split(' ').filter_map(|variable| variable.split_once('='));
        let variables = variables.map(|(name, value)| (format!("RINGKEEPER_{name}"), self.expand(value)));
        let ran = finish(start_with(variables, &self.expand(arguments)));
        assert!(!format!("{ran:?}").contains(PASSWORD), "{ran:#?}");
        ran
    }
}

#[test]
fn every_command_connects_by_the_variables_and_logs_in_again_after_a_fault() {
    let files = Files::new();
    let Some((_ensemble, servers)) = files.ensemble() else { return };
    let loadgen = |line: &str| files.loadgen(&format!("SERVERS={servers} {VARIABLES}"), line).expect(0);
    // As ssh does, `env -i` drops the variables.
    let generator = format!("--generator 'env -i {}'", env!("CARGO_BIN_EXE_loadgen"));
    let ran = loadgen(&format!("run {SCRAPED_LOAD} --cleanup {generator} --server-metrics {servers}"));
    assert!(number(ran.result(), "fsync/per_second") > 0.0 && !ran.stderr.contains("cleanup:"), "{ran:#?}");
    let ran = loadgen("check -t 1s --fail-if 'commit.p50 > 1h' --fail-if 'load.p50 > 1h' --fail-if 'throughput < 0'");
    assert!(ran.result()["servers"][0]["role"].is_string() && !ran.stdout.contains("not be deleted"), "{ran:#?}");
    loadgen("fill -n 100");
    loadgen("fill --remove");
    loadgen("watch --watchers 6 --rounds 3");
    loadgen("neighbours -l write --scale 0.001 -w 0s -t 1s");
    let ran = loadgen(&format!("probe --dir @/ -n 8 --server {}", servers.split(',').next().unwrap()));
    assert!(number(&ran.result()["servers"][0], "trips") > 0.0);
    let ran = loadgen("failover -n 1 --lead 200ms --downtime 200ms --settle 200ms --clients 1 --session-timeout 9s");
    assert!(number(ran.result(), "displaced/connections_lost") > 0.0, "{ran:#?}");
    assert!(ran.result()["rounds"][0]["phases_ms"].is_object(), "mntr was read: {ran:#?}");
    loadgen("sessions -n 9 -t 300ms --fault kill --downtime 100ms");
    loadgen("verify -t 500ms -c 3");
}

#[test]
fn a_missing_or_wrong_credential_is_named() {
    let files = Files::new();
    let Some((_ensemble, servers)) = files.ensemble() else { return };
    let commands =
        ["check", "run", "fill", "watch", "failover", "verify", "neighbours", "sessions -n 3 --session-timeout 3s"];
    for (flags, message) in [
        (String::new(), "--tls-ca"),
        (TLS.replace("ca.pem", "other.pem"), "issued the server's certificate with --tls-ca"),
        ("--tls-ca @/ca.pem".into(), "--tls-cert"),
        (TLS.into(), "requires authentication: pass --login"),
        (format!("{TLS} --login @/wrong.conf"), "password or ticket; check --login"),
        (format!("{TLS} --login @/client.conf --auth bench:{PASSWORD}"), "rejected --auth"),
    ] {
        let check = |command| {
            let ran = files.loadgen("", &format!("{command} -s {servers} {flags}")).expect(1);
            assert!(ran.stderr.contains(message) || ran.stdout.contains(message), "{command} {flags}: {ran:#?}");
        };
        std::thread::scope(|scope| drop(commands.map(|command| scope.spawn(move || check(command)))));
    }
}

#[test]
fn metrics_are_read_over_https_and_from_either_client_port() {
    let (files, port) = (Files::new(), free_port());
    let https = format!(
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
         metricsProvider.httpHost=localhost\nmetricsProvider.httpsPort={port}\n\
         metricsProvider.ssl.keyStore.location=@/server.pem\nmetricsProvider.ssl.trustStore.location=@/ca.pem"
    );
    let Some((server, name)) = files.server("sasl", &https) else { return };
    let url = format!("https://localhost:{port}");
    let run = |variables, source| {
        files.loadgen(variables, &format!("run -s {name} {SCRAPED_LOAD} --server-metrics {source}"))
    };
    let plaintext = server.addr().to_string();
    for source in [&url, &name, &plaintext] {
        assert!(number(run(VARIABLES, source).expect(0).result(), "fsync/per_second") > 0.0, "{source}");
    }
    for (variables, source) in [("", &url), ("", &name), ("TLS_CA=@/other.pem", &url)] {
        let ran = run(variables, source).expect(1);
        assert!(ran.stderr.contains("metrics") && ran.stderr.contains("--tls-ca"), "{ran:#?}");
    }
}

#[test]
fn flags_and_files_override_the_variable_for_the_servers() {
    let files = Files::new();
    let Some((server, name)) = files.server("digest", "") else { return };
    fs::write(files.expand("@/load.toml"), format!("servers = '{name}'")).unwrap();
    let variables = format!("SERVERS={NOBODY} {VARIABLES} AUTH=digest:bench:{PASSWORD}");
    for servers in
        [format!("-s {name}"), "--workload @/load.toml".into(), format!("-s {}", server.config_file().display())]
    {
        let ran = files.loadgen(&variables, &format!("run {LOAD} {servers}")).expect(0);
        assert_eq!(ran.json.unwrap()["settings"]["auth"], "digest");
    }
}

#[test]
fn the_auth_variable_is_used_and_a_rejection_fails_the_run() {
    let Some(_) = ringkeeper() else { return };
    let (files, server) = (Files::new(), Server::start(Target::Ringkeeper, &[]));
    let strict = Server::start(Target::Ringkeeper, &[("DigestAuthenticationProvider.enabled", "false")]);
    let variable = format!("AUTH=digest:bench:{PASSWORD}");
    let ran = files.loadgen(&variable, &format!("run {LOAD} -s {}", server.addr())).expect(0);
    assert_eq!(ran.json.unwrap()["settings"]["auth"], "digest");
    let ran = files.loadgen(&variable, &format!("run {LOAD} -s {}", strict.addr())).expect(1);
    assert!(ran.stderr.contains("rejected --auth (RINGKEEPER_AUTH)"), "{ran:#?}");
}

#[test]
fn variables_select_no_mode() {
    let (files, variables) = (Files::new(), "SERVERS=@/none TLS_CA=@/none LOGIN=@/none AUTH=none");
    let ran = files.loadgen(variables, "probe --dir @/ -n 8").expect(0);
    assert!(ran.result()["servers"][0].is_null());
    files
        .loadgen(
            variables,
            concat!("verify --check ", env!("CARGO_MANIFEST_DIR"), "/src/commands/verify/check/good.jsonl"),
        )
        .expect(0);
}

#[test]
fn compare_ignores_the_variables_and_passes_its_flags_on_without_recording_a_password() {
    let Some(program) = ringkeeper() else { return };
    let (files, comparison, port) = (Files::new(), Comparison::new(), free_port());
    let metrics_port = free_port();
    let ports = format!(
        "admin.enableServer=false\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={metrics_port}\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n"
    );
    fs::write(files.expand("@/zoo.cfg"), files.settings(port, "digest") + &ports).unwrap();
    let definition = files.expand(&format!(
        "servers = 1\nrepetitions = 1\nsteady_warmup = false\ngenerators = ['env -i PASSWORD={PASSWORD} {}']\n\
         [[variant]]\nname = 'own'\n\
         [[variant]]\nname = 'secured'\nkind = 'command'\naddresses = ['localhost:{port}']\nsoftware = 'other'\n\
         start = '{} serve @/zoo.cfg --data-dir {{dir}}/data {{settings}}'\n\
         settings.ssl.keyStore.password = '{PASSWORD}'\n\
         stop = 'false --auth digest:bench:{PASSWORD}'\nmetrics = 'http://a:{PASSWORD}@127.0.0.1:{metrics_port}'\n\
         [[workload]]\nname = 'load'\nrun = '{LOAD}'\n",
        env!("CARGO_BIN_EXE_loadgen"),
        program.display()
    ));
    let (compare, auth) = (comparison.arguments(&definition), format!("--auth digest:bench:{PASSWORD}"));
    let ran = files.loadgen("", &format!("{compare} --run '{auth}'")).expect(1);
    assert!(ran.stderr.contains("pass --auth to `loadgen compare` itself"), "{ran:#?}");
    files.loadgen("SERVERS=@/none TLS_CA=@/none LOGIN=@/none", &format!("{compare} {TLS} {auth}")).expect(0);
    assert!(comparison.document()["result"]["versions"]["secured"].is_string());
    let mut canary = Canary::new(PASSWORD, &files.key());
    canary.search_files(&comparison.path("out"));
    canary.assert_no_leak();
}

#[test]
fn no_message_quotes_a_secret() {
    let (files, comparison) = (Files::new(), Comparison::new());
    let key = files.key();
    let mut canary = Canary::new(PASSWORD, &key);
    let mut search = |what: &str, arguments: &str| {
        let ran = finish(start_with([], &files.expand(arguments)));
        assert_ne!(ran.status, Some(101), "{ran:#?}");
        canary.search(what, &(ran.stdout + &ran.stderr));
    };
    let url = format!("http://a:{PASSWORD}@{NOBODY}");
    let variant = format!(
        "[[variant]]\nname = 'v'\nkind = 'command'\nsoftware = 'other'\naddresses = ['{NOBODY}']\nstart = 'true {{settings}}'\n"
    );
    fs::write(files.expand("@/corrupt.key"), &key.replace('\n', " ")[..150]).unwrap();
    fs::write(files.expand("@/load.toml"), format!("auth = 'digest:a:{PASSWORD}'")).unwrap();
    let mut options = vec![
        "--tls-ca @/corrupt.key".to_owned(),
        "--workload @/load.toml".to_owned(),
        format!("--auth digest a:{PASSWORD}"),
        format!("--auth 'digest:a:{PASSWORD}' --generator 'RINGKEEPER_AUTH=digest:a:{PASSWORD} false'"),
        format!("--login a:{PASSWORD}"),
        format!("-s {url}"),
        format!("-s ./a:{PASSWORD}@b"),
        format!("--server-metrics {url}"),
        format!("--server-metrics '{url}/a b'"),
        format!("--server-metrics x{url}"),
    ];
    let mut definitions = vec![
        format!("[settings]\nssl.keyStore.password = {PASSWORD}"),
        format!("[settings]\nssl.keyStore.password = '{PASSWORD}"),
        format!("auth = '{PASSWORD}'"),
        format!("generators = 'sshpass -p {PASSWORD}'"),
        format!("[[variant]]\nname = 'z'\nkind = 'zookeeper'\njvm = '-Dpw={PASSWORD}'"),
        format!("{variant}metrics = '{url} '\nsettings.ssl.keyStore.passwordPath = '{PASSWORD}'"),
        format!("{variant}metrics = 'http://a:b {PASSWORD}@{NOBODY}'"),
    ];
    for value in inline_forms(&key) {
        options.push(format!("--tls-ca @/ca.pem --tls-cert @/client.crt --tls-key '{value}'"));
        definitions.push(format!("{variant}settings.ssl.keyStore.keyPath = {value:?}"));
    }
    let plan = |definition: &str| format!("{} --plan --run '-n 9'", comparison.arguments(definition));
    for options in options {
        search(&options, &format!("run -s {NOBODY} {options}"));
        search(&options, &format!("{} --run \"{options}\"", plan(&variant)));
    }
    for definition in definitions {
        search(&definition, &plan(&definition));
    }
    search("--variant", &format!("{} --variant 'ssl.keyStore.password=two {PASSWORD}'", plan("")));
    canary.assert_no_leak();
}
