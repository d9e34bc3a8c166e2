//! The flags with which `backup` and `restore` connect to a running server.

use crate::cli::admin_client::{Address, AdminCredentials};
use clap::{Arg, Args};
use ringkeeper_connect::CredentialArgs;

const FLAGS_REQUIRING_SERVER: [&str; 4] = ["tls_ca", "tls_cert", "tls_key", "login"];

/// The arguments that `backup` and `restore` have for a server.
#[derive(Args)]
#[command(mut_args = require_server)]
pub(super) struct Remote {
    #[arg(short, long, value_name = "URL", help_heading = "Connection")]
    #[arg(help = "A running server's admin server: [http[s]://]HOST[:8080][/commands]; HTTPS by default with a CA")]
    server: Option<String>,
    #[command(flatten)]
    credentials: CredentialArgs,
}

fn require_server(argument: Arg) -> Arg {
    if FLAGS_REQUIRING_SERVER.contains(&argument.get_id().as_str()) { argument.requires("server") } else { argument }
}

impl Remote {
    /// Returns the address of the server, if one is given.
    pub(super) fn address(&self) -> anyhow::Result<Option<Address>> {
        let parse = |url| Address::parse(url, &AdminCredentials::from_flags(&self.credentials)?);
        self.server.as_deref().map(parse).transpose()
    }
}
