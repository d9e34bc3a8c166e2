//! The layout of a local ensemble, from which each server's command line follows.

use super::ports::Ports;
use std::ffi::OsString;
use std::path::PathBuf;

/// Settings that do not change while the servers run.
#[derive(Debug)]
pub(super) struct Plan {
    /// The `ringkeeper` executable.
    pub(super) program: PathBuf,
    /// Directory that holds the data directory and the server log of each server.
    pub(super) dir: PathBuf,
    /// Ports of server 1, 2, …
    pub(super) ports: Vec<Ports>,
    /// True if a server that exits is started again, provided that it has served before.
    pub(super) restart: bool,
    /// True if the server logs are also copied to standard error.
    pub(super) show_logs: bool,
    /// Additional arguments of every server.
    pub(super) arguments: Vec<OsString>,
}

impl Plan {
    pub(super) fn ports_of(&self, id: u8) -> Ports {
        self.ports[usize::from(id) - 1]
    }

    pub(super) fn log_path(&self, id: u8) -> PathBuf {
        self.dir.join(format!("server-{id}.log"))
    }

    /// Returns the addresses of all servers, for clients.
    pub(super) fn connection_string(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        addresses.join(",")
    }

    /// Returns the arguments that start a server. Settings that the additional arguments may change are given by
    /// `--set`, which can be repeated.
    pub(super) fn command_line(&self, id: u8) -> Vec<OsString> {
        let ports = self.ports_of(id);
        let mut line: Vec<OsString> = vec!["serve".into(), "--data-dir".into()];
        line.push(self.dir.join(format!("server-{id}")).into());
        let port = ports.client.to_string();
        line.extend(["--client-port-address", "127.0.0.1", "--client-port", &port].map(OsString::from));
        // All clients share one address here.
        line.extend(["--set", "maxClientCnxns=0", "--set", "4lw.commands.whitelist=*"].map(OsString::from));
        let admin = format!("admin.serverPort={}", ports.admin);
        line.extend(["--set", "admin.serverAddress=127.0.0.1", "--set", &admin].map(OsString::from));
        if self.ports.len() > 1 {
            line.extend(["--id".into(), id.to_string().into()]);
            for (n, Ports { client, peer, .. }) in (1..).zip(&self.ports) {
                // The syntax requires an election port, which is not used.
                let member = format!("server.{n}=127.0.0.1:{peer}:{};127.0.0.1:{client}", peer + 1);
                line.extend(["--set".into(), member.into()]);
            }
        }
        line.extend(self.arguments.iter().cloned());
        line
    }
}
