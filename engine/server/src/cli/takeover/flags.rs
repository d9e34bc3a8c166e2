//! The flags with which the takeover commands connect to the admin servers.

use crate::cli::admin_client::{Address, AdminCredentials};
use clap::Args;
use ringkeeper_connect::CredentialArgs;
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const TO_HELP: &str = "Comma-separated Ringkeeper admin servers: [http[s]://]HOST[:8080][/commands]";

#[derive(Args)]
pub(super) struct Credentials {
    #[command(flatten)]
    flags: CredentialArgs,
}

impl Credentials {
    /// Returns the addresses of these admin servers.
    pub(super) fn addresses<'a>(&self, urls: impl IntoIterator<Item = &'a String>) -> anyhow::Result<Vec<Address>> {
        let credentials = AdminCredentials::from_flags(&self.flags)?;
        let parse = |url: &String| Address::parse(url.trim(), &credentials);
        urls.into_iter().map(|url| Ok(Address { timeout: RESPONSE_TIMEOUT, ..parse(url)? })).collect()
    }
}
