//! Tests the commands and the members' entries with TLS only, client certificates and required SASL authentication.

mod entries;
mod options;
mod pem_files;
mod secrets;
mod status;
mod undo;

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::pki::TlsFiles;
use crate::support::program::{ProgramOutput, command, run};
use crate::support::server::{ADMIN, SUPER, Server};
use crate::support::wait_for;
use std::process::Command;

const PASSWORD: &str = "a long password";
const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

struct Secured {
    ensemble: Ensemble,
    files: TlsFiles,
}

impl Secured {
    /// Each server's usual client address becomes its TLS address. `client_ports` puts it into the entries.
    fn prepare(voters: usize, client_ports: bool) -> Secured {
        let files = TlsFiles::new();
        files.write("server.pem", &files.ca.issue_for("server", &["127.0.0.1"]).pem);
        let client = files.ca.issue("alice").pem;
        let (certificate, key) = client.split_at(client.rfind("-----BEGIN").unwrap());
        files.write("client.crt", certificate);
        files.write("client.key", key);
        files.write("jaas.conf", &format!("Server {{ {MODULE} user_admin=\"{PASSWORD}\" user_app=\"other\"; }};"));
        for (name, user, password) in [("admin", "admin", PASSWORD), ("wrong", "admin", "x"), ("app", "app", "other")] {
            let login = format!("Client {{ {MODULE} username=\"{user}\" password=\"{password}\"; }};");
            files.write(&format!("{name}.conf"), &login);
        }
        let mut ensemble = Ensemble::prepare(&Plan { voters, client_ports, ..Plan::default() });
        ensemble.iter_mut().for_each(|server| secure(server, &files));
        Secured { ensemble, files }
    }

    fn start(mut self) -> Secured {
        self.ensemble.iter_mut().for_each(Server::launch);
        self.wait_until_healthy();
        self
    }

    /// Returns the leader.
    fn wait_until_healthy(&self) -> usize {
        let status =
            wait_for("a healthy ensemble", || Some(self.run("status --only")).filter(|it| it.status == Some(0)));
        self.ensemble.iter().position(|it| status.out.contains(&format!("leader is {}", it.addr()))).unwrap_or(0)
    }

    /// Returns a command without any credentials, in the directory with their files.
    fn bare(&self, line: &str) -> Command {
        let mut command = command(&[]);
        command.args(line.split_whitespace()).current_dir(self.files.dir.path());
        command
    }

    /// Returns a command with all variables exported.
    fn exported(&self, line: &str) -> Command {
        let mut command = self.bare(line);
        command.env("RINGKEEPER_SERVERS", self.ensemble.hosts()).envs([
            ("RINGKEEPER_TLS_CA", "ca.pem"),
            ("RINGKEEPER_TLS_CERT", "client.crt"),
            ("RINGKEEPER_TLS_KEY", "client.key"),
            ("RINGKEEPER_LOGIN", "admin.conf"),
        ]);
        command
    }

    fn run(&self, line: &str) -> ProgramOutput {
        run(&mut self.exported(line))
    }
}

fn secure(server: &mut Server, files: &TlsFiles) {
    let (key, trust, port) = (files.path("server.pem"), files.path("ca.pem"), server.addr().port().to_string());
    server.unset(&["clientPort", "clientPortAddress", "4lw.commands.whitelist"]);
    server.configure(&[
        ADMIN,
        SUPER,
        ("admin.forceHttps", "true"),
        ("admin.needClientAuth", "true"),
        ("admin.rateLimiterIntervalInMS", "1"),
        ("secureClientPort", &port),
        ("ssl.keyStore.location", &key),
        ("ssl.trustStore.location", &trust),
        ("ssl.quorum.keyStore.location", &key),
        ("ssl.quorum.trustStore.location", &trust),
        ("java.security.auth.login.config", &files.path("jaas.conf")),
        ("sessionRequireClientSASLAuth", "true"),
        ("superUser", "admin"),
        ("reconfigEnabled", "true"),
    ]);
}

/// Checks the exit status and a part of the output, and returns all output.
#[track_caller]
fn expect(command: &mut Command, status: i32, part: &str) -> String {
    let output = run(command);
    let text = format!("{}{}", output.out, output.err);
    assert!(output.status == Some(status) && text.contains(part), "{command:?}: {:?} {text}", output.status);
    assert!(!text.contains(PASSWORD) && !text.contains("super:admin"), "{text}");
    text
}
