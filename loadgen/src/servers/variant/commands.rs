//! The shell commands with which a user manages a variant's servers.

use super::software::Software;
use crate::arguments::addresses::resolve;
use crate::arguments::placeholder;
use crate::arguments::serialize::redacted;
use crate::arguments::server_list::with_default_ids;
use crate::servers::metrics::Source;
use anyhow::{Context, Result, ensure};
use itertools::Itertools;
use serde::{Deserialize, Serialize};

/// Servers that the user's commands start, on any host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commands {
    /// Command that starts the servers. It may exit afterwards, or run them in the foreground.
    #[serde(serialize_with = "redacted")]
    pub start: Option<String>,
    /// Command that starts one server. It runs once for each address.
    #[serde(serialize_with = "redacted")]
    pub start_each: Option<String>,
    /// Command that undoes the start. Not needed if ending the started processes is enough.
    #[serde(serialize_with = "redacted")]
    pub stop: Option<String>,
    /// Command that stops one server. It runs once for each address.
    #[serde(serialize_with = "redacted")]
    pub stop_each: Option<String>,
    pub addresses: Vec<String>,
    /// Command that prints the process IDs of the servers.
    #[serde(serialize_with = "redacted")]
    pub pids: Option<String>,
    /// URL of a server's metrics, with the placeholders of `start_each`.
    #[serde(serialize_with = "redacted")]
    pub metrics: Option<String>,
    #[serde(default)]
    pub software: Software,
}

/// Placeholder in a command for the variant's settings, as `--set` flags.
pub const SETTINGS_PLACEHOLDER: &str = "{settings}";
/// Placeholder for the path of a `zoo.cfg` with those settings.
pub const CONFIG_PLACEHOLDER: &str = "{config}";
/// Placeholder for the directory that loadgen creates for the servers.
pub const DIR_PLACEHOLDER: &str = "{dir}";

impl Commands {
    pub(super) fn takes_settings(&self) -> bool {
        let has_placeholder = |command: &String| {
            [SETTINGS_PLACEHOLDER, CONFIG_PLACEHOLDER].iter().any(|name| placeholder::contains(command, name))
        };
        self.start.iter().chain(&self.start_each).any(has_placeholder)
    }

    pub(super) fn check(&self) -> Result<()> {
        ensure!(self.start.is_some() != self.start_each.is_some(), "either start or start_each is needed");
        ensure!(!self.addresses.is_empty(), "addresses are missing");
        resolve(&self.addresses)?;
        self.metrics_sources().map(drop)
    }

    /// Returns a text for each server, with `{id}`, `{host}`, `{port}` and `{server}` replaced.
    pub fn expand_for_each_server(&self, template: &str) -> Result<Vec<String>> {
        let servers: Result<Vec<_>, String> = self.addresses.iter().map(|address| address.parse()).collect();
        let servers = with_default_ids(&servers.map_err(anyhow::Error::msg)?);
        Ok(servers.iter().map(|server| server.expand_placeholders(template, None)).collect())
    }

    /// Returns the sources that `metrics` names.
    pub fn metrics_sources(&self) -> Result<Vec<Source>> {
        let Some(template) = &self.metrics else { return Ok(Vec::new()) };
        let urls = self.expand_for_each_server(template)?;
        ensure!(urls.iter().all_unique(), "metrics is the same for several servers: use {{host}} or {{id}} in it");
        urls.iter().map(|url| url.parse().map_err(anyhow::Error::msg).context("metrics")).collect()
    }
}
