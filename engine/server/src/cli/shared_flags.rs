//! Parts of the command line that several client commands share.

use clap::Args;
use clap::builder::TypedValueParser;
use ringkeeper_config::units;
use std::path::PathBuf;
use std::time::Duration;

const MAX_DURATION: Duration = Duration::from_secs(3600);

#[derive(Args)]
pub(super) struct PropertiesFile {
    /// ZooKeeper client properties file, such as zookeeper.client.secure=true and zookeeper.ssl.trustStore.location; it
    /// overrides the flags in CLIENT_JVMFLAGS
    #[arg(long, value_name = "FILE", conflicts_with_all = ["tls_ca", "tls_cert", "tls_key"])]
    pub(super) client_configuration: Option<PathBuf>,
}

/// Returns a parser for durations from one second to one hour. The default unit is seconds.
pub(super) fn seconds_parser() -> impl TypedValueParser<Value = Duration> {
    |text: &str| {
        let duration = units::duration(text, "s").map_err(|error| format!("it {error}"))?;
        let is_allowed = (Duration::from_secs(1)..=MAX_DURATION).contains(&duration);
        is_allowed.then_some(duration).ok_or_else(|| format!("it is not from 1 to {} seconds", MAX_DURATION.as_secs()))
    }
}
