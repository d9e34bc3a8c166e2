//! Flags of a command that spreads its sessions over the servers, and treats all servers alike.

use super::credentials::{Credentials, DEFAULT_SERVER, HEADING, Variables};
use super::serialize::seconds;
use crate::units::parse_duration;
use clap::Args;
use loadgen_driver::engine::{ConnectOptions, Options};
use serde::Serialize;
use std::net::SocketAddr;
use std::time::Duration;

/// Servers, session settings and credentials.
#[derive(Clone, Debug, Args, Serialize)]
pub struct TargetArgs {
    /// Servers, as HOST or HOST:PORT (the default port is 2181), or the path of a zoo.cfg. [env: RINGKEEPER_SERVERS]
    /// [default: 127.0.0.1:2181]
    #[arg(short, long, visible_alias = "server", value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(help_heading = HEADING)]
    pub servers: Vec<String>,
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "30s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Timeout for establishing a session.
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub connect_timeout: Duration,
    #[command(flatten)]
    #[serde(flatten)]
    pub credentials: Credentials,
}

impl TargetArgs {
    pub fn new(
        servers: &[SocketAddr],
        credentials: Credentials,
        session_timeout: Duration,
        connect_timeout: Duration,
    ) -> TargetArgs {
        let servers = servers.iter().map(ToString::to_string).collect();
        TargetArgs { servers, session_timeout, connect_timeout, credentials }
    }

    /// Replaces the servers and the credentials by the effective ones; see [`Credentials::load_with_servers`].
    pub fn load(&mut self, variables: Variables) -> Result<(), String> {
        self.servers = self.credentials.load_with_servers(&self.servers, Some(DEFAULT_SERVER), variables)?;
        Ok(())
    }

    /// Returns the settings for an engine with `depth` operations in flight per connection, which does not reconnect.
    pub fn options(&self, depth: usize) -> Options {
        Options { depth, connect_options: self.connect_options(Vec::new()) }
    }

    /// Returns the settings for sessions that move to another server when they lose theirs.
    pub fn connect_options(&self, servers: Vec<SocketAddr>) -> ConnectOptions {
        ConnectOptions::new(servers, &self.credentials.security, self.session_timeout, self.connect_timeout)
    }
}
