//! Tests clients that log in by SASL: users of a JAAS file, their permissions, and refused logins. Exchanges are
//! compared with ZooKeeper's, if it is installed.

use crate::clients::compiled;
use crate::support::client::{Client, Fault};
use crate::support::kerberos::{REALM, Realm};
use crate::support::program::{command, run, run_with};
use crate::support::server::{Server, Target, ZOOKEEPER_CLASS_PATH, java, ringkeeper_binary};
use crate::support::wait_until;
use crate::support::wire::{Acl, Dec, Enc, op};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::{Digest, Md5};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub const USERS: &str = "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
                     user_app=\"secret\" user_boss=\"rules\" user_super=\"above\";\n};\n";

/// Debian's client shows its ticket, and the server recognises its principal.
#[test]
fn clients_log_in_by_kerberos() {
    if !Target::ZooKeeper.is_available("clients_log_in_by_kerberos") {
        return;
    }
    let Some(realm) = Realm::start(&["zookeeper/localhost", "app/here", "zookeeper/other"]) else { return };
    let jaas = realm.section("Server", "zookeeper/localhost");
    let settings = [
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
        ("kerberos.removeHostFromPrincipal", "true"),
        ("kerberos.removeRealmFromPrincipal", "true"),
    ];
    let mut server = Server::start(Target::Ringkeeper, &settings);
    let run_client = |server: &Server| {
        let jaas = realm.section("Client", "app/here");
        let mut shell = java(ZOOKEEPER_CLASS_PATH);
        shell.arg(format!("-Djava.security.auth.login.config={}", jaas.display()));
        shell.arg(format!("-Djava.security.krb5.conf={}", realm.path().join("krb5.conf").display()));
        shell.arg("-Dzookeeper.server.principal=zookeeper/localhost");
        shell.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &server.addr().to_string()]);
        run_with(&mut shell, "create /java hello sasl:app:cdrwa\ngetAcl /java\nwhoami\n")
    };
    let printed = run_client(&server);
    for expected in ["'sasl,'app\n: cdrwa", "sasl: app\n"] {
        assert!(printed.out.contains(expected), "{expected:?} is missing in\n{printed:?}");
    }
    // Random bytes instead of a ticket.
    assert_eq!(token(&mut Client::connect(server.addr()), b"ticket"), Err(Fault::Code(-115)));

    // A ticket is for one server: a server with another key cannot read it.
    server.stop();
    let other = realm.section("Server", "zookeeper/other");
    server.configure(&[("java.security.auth.login.config", other.to_str().unwrap())]);
    server.restart();
    assert!(!run_client(&server).out.contains("sasl: app"));
    server.wait_for("client authentication failed (SASL)");

    // Without its key the server does not start, and the check says so.
    server.stop();
    let missing = realm.section_with("Server", "zookeeper/localhost", "app/here");
    server.configure(&[("java.security.auth.login.config", missing.to_str().unwrap())]);
    server.launch();
    assert_eq!(server.wait_for_exit(), Some(1));
    server.wait_for("no key for zookeeper/localhost");
    let check = run(&mut command(&[&"config", &"--check", &server.data_dir().with_extension("cfg")]));
    assert!(check.status == Some(1) && check.err.contains("no key for zookeeper/localhost"), "{check:?}");
}

/// `zkCli.sh` logs in with the ticket from `kinit`. Its login waits for a keytab that hangs, and other clients do not.
#[test]
fn a_keytab_that_hangs_delays_only_logins() {
    let Some(realm) = Realm::start(&["zookeeper/localhost", "app"]) else { return };
    let [kerberos, keytab, cache] =
        ["krb5.conf", "zookeeper-localhost.keytab", "cache"].map(|name| realm.path().join(name));
    let jaas = realm.section("Server", "zookeeper/localhost");
    let settings = [
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
        ("java.security.krb5.conf", kerberos.to_str().unwrap()),
    ];
    let server = Server::start(Target::Ringkeeper, &settings);
    let client = realm.path().join("client.conf");
    fs::write(&client, "Client { com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true; };")
        .unwrap();
    let flags = format!(
        "-Djava.security.auth.login.config={} -Djava.security.krb5.conf={}",
        client.display(),
        kerberos.display()
    );
    fs::write(realm.path().join("java.env"), format!("JVMFLAGS='{flags}'")).unwrap();
    let address = server.addr().to_string();
    let whoami = || {
        let mut zkcli = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/bin/zkCli.sh"));
        zkcli.env("RINGKEEPER", ringkeeper_binary()).env("ZOOCFGDIR", realm.path()).env("KRB5CCNAME", &cache);
        run(zkcli.args(["-server", &address, "whoami"]))
    };
    let anonymous = whoami();
    assert!(anonymous.out.contains("ip: ") && anonymous.err.contains("run kinit"), "{anonymous:?}");
    let mut kinit = Command::new("kinit");
    kinit.env("KRB5_CONFIG", &kerberos).env("KRB5CCNAME", &cache).current_dir(realm.path());
    assert_eq!(run(kinit.args(["-kt", "app.keytab", "app"])).status, Some(0));

    // Kerberos locks a keytab to read it.
    let locked = fs::File::options().write(true).open(&keytab).unwrap();
    rustix::fs::fcntl_lock(&locked, rustix::fs::FlockOperation::LockExclusive).unwrap();
    let waiter = format!(":{} ", locked.metadata().unwrap().ino());
    std::thread::scope(|scope| {
        let login = scope.spawn(whoami);
        let locks = || fs::read_to_string("/proc/locks").unwrap();
        wait_until("a wait for the keytab", || {
            locks().lines().any(|lock| lock.contains("->") && lock.contains(&waiter))
        });
        Client::connect(server.addr()).create("/meanwhile", b"", 0).unwrap();
        drop(locked);
        let printed = login.join().unwrap();
        assert!(printed.out.contains(&format!("sasl: app@{REALM}")), "{printed:?}");
    });
}

/// The first token of a client is valid for one login, and no longer than its ticket.
#[test]
fn kerberos_tokens_cannot_be_replayed_or_used_after_expiry() {
    const TICKET_LIFETIME: Duration = Duration::from_secs(15);
    if !Target::ZooKeeper.is_available("kerberos_tokens_cannot_be_replayed_or_used_after_expiry") {
        return;
    }
    let Some(realm) = Realm::start(&["zookeeper/localhost", "app/here"]) else { return };
    realm.administer(&["modprinc", "-maxlife", &format!("{} seconds", TICKET_LIFETIME.as_secs()), "app/here"]);
    let jaas = realm.section("Server", "zookeeper/localhost");
    let mut server =
        Server::prepare(Target::Ringkeeper, &[("java.security.auth.login.config", jaas.to_str().unwrap())]);
    // By default, Kerberos accepts clocks that differ by minutes.
    let exact = fs::read_to_string(realm.path().join("krb5.conf")).unwrap().replacen('\n', "\nclockskew = 1\n", 1);
    fs::write(realm.path().join("exact.conf"), exact).unwrap();
    server.environment.push(("KRB5_CONFIG", realm.path().join("exact.conf")));
    server.restart();

    let classes = compiled("kerberos", ZOOKEEPER_CLASS_PATH);
    let mut program = java(&classes.path().display().to_string());
    program.arg(format!("-Djava.security.auth.login.config={}", realm.section("Client", "app/here").display()));
    program.arg(format!("-Djava.security.krb5.conf={}", realm.path().join("krb5.conf").display()));
    let run_client = run_with(program.args(["Tickets", "zookeeper@localhost", "2"]), "");
    let got = Instant::now();
    let tickets: Vec<Vec<u8>> = run_client.out.lines().map(|line| BASE64.decode(line).unwrap()).collect();
    assert_eq!(tickets.len(), 2, "{run_client:?}");

    let log_in = |ticket: &[u8]| {
        let mut client = Client::connect(server.addr());
        client.call(op::SASL, Enc::new().buf(Some(ticket))).map(drop)
    };
    assert_eq!(log_in(&tickets[0]), Ok(()));
    assert_eq!(log_in(&tickets[0]), Err(Fault::Code(-115)));
    server.wait_for("replay");
    std::thread::sleep((TICKET_LIFETIME + Duration::from_secs(3)).saturating_sub(got.elapsed()));
    assert_eq!(log_in(&tickets[1]), Err(Fault::Code(-115)));
    server.wait_for("expired");
}

/// A server with the users of [`USERS`].
struct SaslServer {
    server: Server,
    files: TempDir,
}

impl SaslServer {
    fn start(target: Target, settings: &[(&str, &str)]) -> SaslServer {
        let files = tempfile::tempdir().unwrap();
        let jaas = files.path().join("jaas.conf");
        fs::write(&jaas, USERS).unwrap();
        let own = [
            ("java.security.auth.login.config", jaas.to_str().unwrap()),
            ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        ];
        SaslServer { server: Server::start(target, &[&own, settings].concat()), files }
    }

    fn client(&self) -> Client {
        Client::connect(self.server.addr())
    }

    fn logged_in(&self, user: &str, password: &str) -> Client {
        let mut client = self.client();
        log_in(&mut client, user, password).unwrap();
        client
    }
}

/// Sends a token. Returns the server's response.
pub fn token(client: &mut Client, token: &[u8]) -> Result<Option<String>, Fault> {
    let body = client.call(op::SASL, Enc::new().buf(Some(token)))?;
    Ok(Dec(&body).buf().unwrap().map(|token| String::from_utf8(token.to_vec()).unwrap()))
}

fn hex(parts: &[&[u8]]) -> String {
    Md5::digest(parts.join(&b':')).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a client's response to a challenge.
pub fn response(challenge: &str, user: &str, password: &str) -> String {
    let nonce = challenge.split("nonce=\"").nth(1).unwrap().split('"').next().unwrap();
    let secret = Md5::digest(format!("{user}:zk-sasl-md5:{password}"));
    let session = hex(&[&secret[..], nonce.as_bytes(), b"cnonce"]);
    let uri = "zookeeper/zk-sasl-md5";
    let what = hex(&[b"AUTHENTICATE", uri.as_bytes()]);
    let proof = hex(&[session.as_bytes(), nonce.as_bytes(), b"00000001", b"cnonce", b"auth", what.as_bytes()]);
    format!(
        "charset=utf-8,username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",nc=00000001,cnonce=\"cnonce\",\
         digest-uri=\"{uri}\",maxbuf=65536,response={proof},qop=auth"
    )
}

pub fn log_in(client: &mut Client, user: &str, password: &str) -> Result<(), Fault> {
    let challenge = token(client, b"")?.expect("a challenge");
    let reply = token(client, response(&challenge, user, password).as_bytes())?;
    // The server proves that it knows the password, too. Without a token in the response, the client has no new identity.
    assert!(reply.is_none_or(|reply| reply.starts_with("rspauth=")));
    Ok(())
}

/// Runs `what` on each kind of server that is installed; the results must be the same.
fn on_both(settings: &[(&str, &str)], what: impl Fn(&SaslServer) -> Vec<String>) {
    let own = what(&SaslServer::start(Target::Ringkeeper, settings));
    if Target::ZooKeeper.is_available("sasl") {
        assert_eq!(own, what(&SaslServer::start(Target::ZooKeeper, settings)));
    }
}

/// Returns the client's identities, sorted: ZooKeeper has no fixed order.
fn whoami(client: &mut Client) -> String {
    let body = client.call(op::WHO_AM_I, Enc::new()).unwrap();
    let mut fields = Dec(&body);
    let count = fields.i32().unwrap();
    let mut who: Vec<String> =
        (0..count).map(|_| format!("{}:{}", fields.str().unwrap(), fields.str().unwrap())).collect();
    who.sort();
    who.join(" ")
}

#[test]
fn sasl_users_authenticate_and_their_acls_apply() {
    on_both(&[("superUser", "boss")], |guarded| {
        let mut app = guarded.logged_in("app", "secret");
        let mut run_client = vec![whoami(&mut app)];
        let mine = [Acl::new(31, "sasl", "app")];
        app.create_acl("/mine", b"x", &mine, 0).unwrap();
        app.create_acl("/too", b"x", &[Acl::new(31, "auth", "")], 0).unwrap();
        let mut others = [guarded.client(), guarded.logged_in("boss", "rules"), guarded.logged_in("super", "above")];
        for path in ["/mine", "/too"] {
            run_client.extend(
                others.iter_mut().map(|other| format!("{path}: {:?}", other.get(path, false).map(|(data, _)| data))),
            );
        }
        run_client.extend(others.iter_mut().map(whoami));
        let bad = [Acl::new(31, "sasl", "a@b@c")];
        run_client.push(format!("{:?}", app.create_acl("/bad", b"", &bad, 0)));
        run_client
    });
}

#[test]
fn let_any_sasl_user_do_x_matches_every_sasl_user() {
    on_both(&[("letAnySaslUserDoX", "anybody")], |guarded| {
        let mut app = guarded.logged_in("app", "secret");
        app.create_acl("/all", b"x", &[Acl::new(1, "sasl", "anybody"), Acl::new(31, "sasl", "app")], 0).unwrap();
        let mut boss = guarded.logged_in("boss", "rules");
        let (read, written) = (boss.get("/all", false).map(drop), boss.set("/all", b"", -1).map(drop));
        vec![format!("{read:?} {written:?} {:?}", guarded.client().get("/all", false).map(drop)), whoami(&mut boss)]
    });
}

#[test]
fn wrong_credentials_and_replays_are_rejected() {
    on_both(&[], |guarded| {
        let mut run_client = Vec::new();
        let first = token(&mut guarded.client(), b"").unwrap().unwrap();
        for (name, attempt) in [("a wrong password", ("app", "guess")), ("an unknown user", ("nobody", ""))] {
            let mut client = guarded.client();
            run_client.push(format!("{name}: {:?}", log_in(&mut client, attempt.0, attempt.1)));
            run_client.push(format!("then {:?}", client.exists("/", false).map(|_| ())));
        }
        // Responses to the challenge of another connection, without a challenge, and for the second time.
        let mut replaying = guarded.client();
        token(&mut replaying, b"").unwrap();
        run_client.push(format!("{:?}", token(&mut replaying, response(&first, "app", "secret").as_bytes())));
        let mut early = guarded.client();
        let begun = token(&mut early, response(&first, "app", "secret").as_bytes()).unwrap();
        run_client.push(format!("a challenge: {}, and {}", begun.unwrap().starts_with("realm="), whoami(&mut early)));
        let mut twice = guarded.client();
        let challenge = token(&mut twice, b"").unwrap().unwrap();
        let right = response(&challenge, "app", "secret");
        token(&mut twice, right.as_bytes()).unwrap();
        run_client.push(format!("{:?}", token(&mut twice, right.as_bytes())));
        run_client
    });
}

/// ZooKeeper 3.8 admits an unknown user with the password of the user who tried before.
#[test]
fn password_is_valid_only_for_its_own_user() {
    let guarded = SaslServer::start(Target::Ringkeeper, &[]);
    guarded.logged_in("app", "secret");
    for stranger in ["APP", "nobody", ""] {
        assert_eq!(log_in(&mut guarded.client(), stranger, "secret"), Err(Fault::Code(-115)), "{stranger:?}");
    }
}

#[test]
fn allow_sasl_failed_clients_keeps_the_client_unauthenticated() {
    on_both(&[("allowSaslFailedClients", "true")], |guarded| {
        let mut client = guarded.client();
        log_in(&mut client, "app", "guess").unwrap();
        vec![whoami(&mut client)]
    });
}

#[test]
fn required_sasl_rejects_unauthenticated_clients() {
    on_both(&[("sessionRequireClientSASLAuth", "true"), ("allowSaslFailedClients", "true")], |guarded| {
        let mut run_client = vec![format!("{:?}", guarded.client().exists("/", false).map(|_| ()))];
        run_client.push(format!("{:?}", log_in(&mut guarded.client(), "app", "guess")));
        run_client.push(format!("{:?}", guarded.logged_in("app", "secret").exists("/", false).map(|_| ())));
        run_client
    });
}

/// Before logins are required, a dry run names the clients that would be rejected.
#[test]
fn dry_run_logs_the_clients_that_would_be_rejected() {
    let settings = [("sessionRequireClientSASLAuth", "true"), ("enforce.auth.dryRun", "true")];
    let guarded = SaslServer::start(Target::Ringkeeper, &settings);
    guarded.logged_in("app", "secret").create("/a", b"", 0).unwrap();
    let mut nobody = guarded.client();
    nobody.get("/a", false).unwrap();
    nobody.get("/a", false).unwrap();
    let line = guarded.server.wait_for("has not authenticated with sasl, and would be rejected");
    assert!(line.contains(&format!("session 0x{:x}", nobody.session)), "{line}");
    assert_eq!(guarded.server.output().matches("would be rejected").count(), 1, "once a connection, and no one else");
}

#[test]
fn passwords_change_while_the_server_runs() {
    let guarded = SaslServer::start(Target::Ringkeeper, &[]);
    let mut before = guarded.logged_in("app", "secret");
    let jaas = guarded.files.path().join("jaas.conf");
    fs::write(&jaas, USERS.replace("secret", "other")).unwrap();
    guarded.server.signal(libc::SIGHUP);
    guarded.server.wait_for("reloaded the SASL credentials for clients");
    // The executors load the new users one by one.
    wait_until("the old password is refused", || {
        log_in(&mut guarded.client(), "app", "secret") == Err(Fault::Code(-115))
    });
    guarded.logged_in("app", "other");
    assert!(whoami(&mut before).contains("sasl:app"), "whoever has logged in stays");
    // A syntax error in the file locks no user out.
    fs::write(&jaas, "Server {").unwrap();
    guarded.server.signal(libc::SIGHUP);
    guarded.server.wait_for("SASL credentials; keeping the previous ones");
    guarded.logged_in("app", "other");
}

/// `ringkeeper cli` logs in to either server where that is required, by a flag or by the settings of zkCli.sh.
#[test]
fn the_shell_logs_in() {
    on_both(&[("sessionRequireClientSASLAuth", "true")], |guarded| {
        let file = |name: &str, password: &str| {
            let path = guarded.files.path().join(name);
            let class = "org.apache.zookeeper.server.auth.DigestLoginModule";
            let text = format!("Client {{ {class} required username=\"app\" password=\"{password}\"; }};");
            fs::write(&path, text).unwrap();
            path
        };
        let (right, wrong) = (file("right.conf", "secret"), file("wrong.conf", "guess"));
        let addr = guarded.server.addr().to_string();
        let shell = || {
            let mut shell = command(&[&"cli"]);
            shell.args(["--server", &addr]);
            shell
        };
        let whoami = run(shell().arg("--login").arg(&right).arg("whoami"));
        let by_flags = format!("-Dx=y -Djava.security.auth.login.config={}", right.display());
        let as_zkcli = run(shell().env("CLIENT_JVMFLAGS", by_flags).arg("whoami"));
        assert!(whoami.out.contains("app") && whoami.out == as_zkcli.out, "{whoami:?} {as_zkcli:?}");
        let refused = run(shell().arg("--login").arg(&wrong).arg("whoami"));
        assert!(refused.err.contains("AuthFailed"), "{refused:?}");
        vec![format!("{:?} {:?}", whoami.status, refused.status)]
    });
}

/// Debian's client logs in by a login configuration of its own.
#[test]
fn zkcli_of_debian_logs_in() {
    if !Target::ZooKeeper.is_available("zkcli_of_debian_logs_in") {
        return;
    }
    let guarded = SaslServer::start(Target::Ringkeeper, &[]);
    let files = tempfile::tempdir().unwrap();
    let jaas = files.path().join("client.conf");
    let run_client = |password: &str| {
        let section = format!(
            "Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required username=\"app\" password=\"{password}\"; }};"
        );
        fs::write(&jaas, section).unwrap();
        let mut shell = java(ZOOKEEPER_CLASS_PATH);
        shell.arg(format!("-Djava.security.auth.login.config={}", jaas.display()));
        shell.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &guarded.server.addr().to_string()]);
        run_with(&mut shell, "create /java hello sasl:app:cdrwa\ngetAcl /java\nwhoami\n")
    };
    let printed = run_client("secret");
    for expected in ["'sasl,'app\n: cdrwa", "sasl: app"] {
        assert!(printed.out.contains(expected), "{expected:?} is missing in\n{printed:?}");
    }
    assert!(!run_client("guess").out.contains("sasl: app"));
    guarded.server.wait_for("wrong password, or no such user: \"app\"");
}
