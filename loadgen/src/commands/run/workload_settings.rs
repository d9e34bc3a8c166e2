//! Settings of a workload, by flags or in a file. Each one may be missing from both.

use crate::arguments::credentials::HEADING;
use crate::arguments::installed;
use crate::arguments::parse_error::parse_toml;
use crate::arguments::values::{connections, depth, positive_count, prefix, rate, ratio, threads};
use crate::units::parse_duration;
use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use loadgen_driver::engine::Arrival;
use loadgen_driver::workload::{Distribution, Mix, Sizes};
use ringkeeper_config::user_file;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::path::Path;
use std::time::Duration;

/// Settings of a workload, by flags or in a file.
#[derive(Clone, Debug, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct WorkloadSettings {
    /// Servers, as HOST or HOST:PORT (the default port is 2181), or the path of a zoo.cfg. [env: RINGKEEPER_SERVERS]
    /// [default: 127.0.0.1:2181]
    #[arg(short, long, visible_alias = "server", value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(help_heading = HEADING)]
    #[serde(deserialize_with = "deserialize_servers")]
    pub servers: Option<Vec<String>>,
    /// Session timeout to request; the server may negotiate a different one. [default: 30s]
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    #[serde(deserialize_with = "deserialize_time")]
    pub session_timeout: Option<Duration>,
    /// Timeout for establishing a session. [default: 10s]
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    #[serde(deserialize_with = "deserialize_time")]
    pub connect_timeout: Option<Duration>,
    /// Number of sessions, each with its own connection. [default: 16]
    #[arg(short, long, value_parser = connections, value_name = "N")]
    #[serde(deserialize_with = "deserialize_connections")]
    pub connections: Option<usize>,
    /// Operations in flight on each connection (pipeline depth); in an open loop, the maximum. [default: 1; 256 in an
    /// open loop]
    #[arg(short, long, value_parser = depth, value_name = "N")]
    #[serde(deserialize_with = "deserialize_depth")]
    pub depth: Option<usize>,
    /// Size of each value in bytes: 100, a range 100..4k (4k is 4096), or weighted sizes: 100=80,4k..16k=20. [default:
    /// 100]
    #[arg(short, long, value_name = "BYTES")]
    #[serde(deserialize_with = "deserialize_sizes")]
    pub value_size: Option<Sizes>,
    /// Fraction of operations that are gets, 0 to 1; the rest are sets. [default: 0.5]
    #[arg(long, conflicts_with = "mix", value_name = "0..1", value_parser = ratio)]
    #[serde(deserialize_with = "deserialize_ratio")]
    pub read_ratio: Option<f64>,
    /// Operations by weight: set, get, create, delete, exists, children, multi:N, multi-create:N, check-set, ephemeral,
    /// watch, sync-get.
    #[arg(long, value_name = "KIND=WEIGHT,...")]
    pub mix: Option<Mix>,
    /// Number of keys that operations choose from; 100k is 100,000. [default: 10000]
    #[arg(short, long, value_parser = positive_count, value_name = "N")]
    #[serde(deserialize_with = "deserialize_count")]
    pub keys: Option<u64>,
    /// Key distribution: uniform, zipfian:EXPONENT, or hot:KEYS%:OPERATIONS% (this percentage of the keys receives that
    /// percentage of the operations). [default: uniform]
    #[arg(long, value_name = "DISTRIBUTION")]
    #[serde(deserialize_with = "deserialize_distribution")]
    pub key_distribution: Option<Distribution>,
    /// Number of keys per parent, which is the length of the lists that `children` returns. [default: 100]
    #[arg(long, value_parser = positive_count, value_name = "N")]
    #[serde(deserialize_with = "deserialize_count")]
    pub keys_per_parent: Option<u64>,
    /// Path under which all znodes are created. [default: /loadgen]
    #[arg(long, value_parser = prefix, value_name = "PATH")]
    #[serde(deserialize_with = "deserialize_prefix")]
    pub prefix: Option<String>,
    /// Open loop: start this many operations per second, regardless of how fast the server responds. Without it, each
    /// reply starts the next operation (closed loop).
    #[arg(short, long, value_name = "PER_SECOND", value_parser = rate)]
    #[serde(deserialize_with = "deserialize_rate")]
    pub rate: Option<f64>,
    /// Arrival process of an open loop. [default: poisson]
    #[arg(long, value_enum)]
    #[serde(deserialize_with = "deserialize_arrival")]
    pub arrival: Option<Arrival>,
    /// Duration of the measurement window. [default: 10s; 5s for each step of --until-saturated]
    #[arg(short = 't', long, value_parser = parse_duration, value_name = "TIME")]
    #[serde(deserialize_with = "deserialize_time")]
    pub duration: Option<Duration>,
    /// Measure this many operations instead of a fixed duration.
    #[arg(short = 'n', long, conflicts_with = "duration", value_parser = positive_count, value_name = "N")]
    #[serde(deserialize_with = "deserialize_count")]
    pub ops: Option<u64>,
    /// Load before the measurement window. [default: 3s; 2s for each step of --until-saturated]
    #[arg(short, long, value_parser = parse_duration, value_name = "TIME")]
    #[serde(deserialize_with = "deserialize_time")]
    pub warmup: Option<Duration>,
    /// Number of threads that share the connections, on each --generator. More than one helps only if each has a core
    /// that the servers do not use. One thread generates about 500,000 pipelined operations per second. [default: 1]
    #[arg(long, value_parser = threads, value_name = "N")]
    #[serde(deserialize_with = "deserialize_threads")]
    pub threads: Option<usize>,
    /// Random seed for operations, keys and arrival times. [default: from the clock, reported]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
}

impl WorkloadSettings {
    pub fn read(path: &Path) -> Result<WorkloadSettings> {
        let name = format!("workload {}", path.display());
        let text = user_file::read_to_string(installed::find(path)).context(name.clone())?;
        let settings: WorkloadSettings = parse_toml(&text).context(name.clone())?;
        if settings.mix.is_some() && settings.read_ratio.is_some() {
            bail!("{name}: it has both mix and read-ratio: use only one of them");
        }
        if settings.ops.is_some() && settings.duration.is_some() {
            bail!("{name}: it has both ops and duration: use only one of them");
        }
        Ok(settings)
    }

    /// Returns these settings, completed by those of `fallback`. `mix` and `read_ratio` count as one setting, and so
    /// do `ops` and `duration`.
    pub fn or(self, fallback: WorkloadSettings) -> WorkloadSettings {
        let sets_mix = self.mix.is_some() || self.read_ratio.is_some();
        let sets_length = self.ops.is_some() || self.duration.is_some();
        WorkloadSettings {
            servers: self.servers.or(fallback.servers),
            session_timeout: self.session_timeout.or(fallback.session_timeout),
            connect_timeout: self.connect_timeout.or(fallback.connect_timeout),
            connections: self.connections.or(fallback.connections),
            depth: self.depth.or(fallback.depth),
            value_size: self.value_size.or(fallback.value_size),
            read_ratio: if sets_mix { self.read_ratio } else { fallback.read_ratio },
            mix: if sets_mix { self.mix } else { fallback.mix },
            keys: self.keys.or(fallback.keys),
            key_distribution: self.key_distribution.or(fallback.key_distribution),
            keys_per_parent: self.keys_per_parent.or(fallback.keys_per_parent),
            prefix: self.prefix.or(fallback.prefix),
            rate: self.rate.or(fallback.rate),
            arrival: self.arrival.or(fallback.arrival),
            duration: if sets_length { self.duration } else { fallback.duration },
            ops: if sets_length { self.ops } else { fallback.ops },
            warmup: self.warmup.or(fallback.warmup),
            threads: self.threads.or(fallback.threads),
            seed: self.seed.or(fallback.seed),
        }
    }
}

/// A value of a file, converted to text for the parser of the flag.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a string or a number, as on the command line")]
enum Scalar {
    Text(String),
    Integer(i64),
    Decimal(f64),
}

/// Defines `deserialize_with` functions that parse a value of a file with the parser of its flag.
macro_rules! deserializers {
    ($($name:ident: $type:ty = $parse:expr;)*) => {$(
        fn $name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<$type>, D::Error> {
            let parse: fn(&str) -> Result<$type, String> = $parse;
            let text = match Scalar::deserialize(deserializer)? {
                Scalar::Text(text) => text,
                Scalar::Integer(number) => number.to_string(),
                Scalar::Decimal(number) => number.to_string(),
            };
            parse(&text).map(Some).map_err(D::Error::custom)
        }
    )*};
}

deserializers! {
    deserialize_time: Duration = parse_duration;
    deserialize_connections: usize = connections;
    deserialize_depth: usize = depth;
    deserialize_threads: usize = threads;
    deserialize_sizes: Sizes = str::parse;
    deserialize_ratio: f64 = ratio;
    deserialize_count: u64 = positive_count;
    deserialize_distribution: Distribution = str::parse;
    deserialize_prefix: String = prefix;
    deserialize_rate: f64 = rate;
    deserialize_arrival: Arrival = |text| Arrival::from_str(text, true);
}

/// Reads a list of servers, or a text with commas.
fn deserialize_servers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected [\"HOST:PORT\", ...] or \"HOST:PORT,...\"")]
    enum Servers {
        List(Vec<String>),
        Text(String),
    }
    Ok(Some(match Servers::deserialize(deserializer)? {
        Servers::List(list) => list,
        Servers::Text(text) => text.split(',').map(str::to_owned).collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<WorkloadSettings> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        WorkloadSettings::read(file.path())
    }

    #[test]
    fn workload_file_accepts_the_same_settings_as_flags() {
        let settings = read(
            "servers = \"a:1,b:2\"\nconnections = 8\nkeys = \"10k\"\nvalue-size = \"100=3,1k..2k=1\"\nwarmup = 2\n\
             key-distribution = \"zipfian:1.1\"\nduration = \"1m\"\nrate = 1.5\narrival = \"fixed\"\n\
             [mix]\nget = 3\n\"multi:2\" = 0.5\n",
        )
        .unwrap();
        assert_eq!(settings.servers.unwrap(), ["a:1", "b:2"]);
        assert_eq!((settings.connections, settings.keys, settings.rate), (Some(8), Some(10_000), Some(1.5)));
        assert_eq!(settings.value_size.unwrap().to_string(), "100=3,1024..2048=1");
        assert_eq!(settings.key_distribution, Some(Distribution::Zipfian(1.1)));
        assert_eq!((settings.duration, settings.warmup), (Some(Duration::from_secs(60)), Some(Duration::from_secs(2))));
        assert_eq!(settings.arrival, Some(Arrival::Fixed));
        assert_eq!(settings.mix.unwrap().to_string(), "get=3,multi:2=0.5");
    }

    #[test]
    fn workload_file_errors_name_the_line() {
        for (text, line, reason) in [
            ("depth = 4\nsesions = 5\n", "line 2", "unknown field `sesions`, expected one of"),
            ("depth = \"x\"\n", "line 1", "not a number"),
            ("\nvalue-size = \"2m\"\n", "line 2", "at most"),
            ("mix = \"sat=1\"\n", "line 1", "; the operations are set, get"),
            ("[mix]\nget = -1\n", "line 1", "negative"),
            ("[mix]\nget = \"80\"\nchildren = \"\"\n", "line 1", "the weight of children must be a number"),
            ("[mix]\nget = 80\nexists = true\n", "line 1", "the weight of exists must be a number"),
            ("mix = 5\n", "line 1", "{ get = 80, set = 20 }"),
            ("servers = 5\n", "line 1", "HOST:PORT"),
            ("arrival = \"late\"\n", "line 1", "late"),
            ("key-distribution = \"even\"\n", "line 1", "zipfian"),
            ("prefix = \"here\"\n", "line 1", "absolute"),
            ("depth 5\n", "line 1", "="),
            ("mix = \"get=1\"\nread-ratio = 0.5\n", "", "mix and read-ratio"),
        ] {
            let error = format!("{:#}", read(text).unwrap_err());
            assert!(
                error.starts_with("workload /") && error.contains(line) && error.contains(reason),
                "{text}: {error}"
            );
        }
        assert!(
            format!("{:#}", WorkloadSettings::read(Path::new("/no/such/file")).unwrap_err()).contains("/no/such/file")
        );
    }

    #[test]
    fn flags_override_equal_and_conflicting_settings_of_the_file() {
        let flags =
            WorkloadSettings { depth: Some(3), read_ratio: Some(0.1), ops: Some(7), ..WorkloadSettings::default() };
        let file = read("depth = 9\nconnections = 9\nmix = \"get=1\"\nduration = 5\n").unwrap();
        let settings = flags.or(file);
        assert_eq!((settings.depth, settings.connections), (Some(3), Some(9)));
        assert!(settings.mix.is_none() && settings.duration.is_none(), "conflicting flags override the file");
        assert_eq!((settings.read_ratio, settings.ops), (Some(0.1), Some(7)));
    }
}
