//! The endpoint from which a server's metrics are scraped.

use super::fetch::{http_get, mntr};
use super::scrape::Scrape;
use anyhow::{Context, Result, anyhow, bail};
use loadgen_driver::security::Security;
use ringkeeper_config::secret::redact_embedded;
use ringkeeper_net::HandshakeFailure;
use serde::{Serialize, Serializer};
use std::fmt;
use std::str::FromStr;
use std::time::Instant;

/// Length of the excerpt of an unusable response in an error message.
const MAX_EXCERPT_CHARS: usize = 80;

/// Where one server's metrics are read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(untagged)]
pub enum Source {
    /// URL of a page in Prometheus' text format.
    #[serde(serialize_with = "serialize_url")]
    Http(String),
    /// The four-letter command `mntr` on the client port.
    Mntr(String),
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Source, String> {
        let text = text.trim();
        let Some((scheme, rest)) = text.split_once("://") else {
            let is_address = !text.is_empty() && !text.contains(['/', '@']);
            let form = "expected http://HOST:PORT/metrics, or HOST:PORT of the client port";
            return if is_address { Ok(Source::Mntr(text.into())) } else { Err(form.into()) };
        };
        let scheme = scheme.to_ascii_lowercase();
        if scheme != "http" && scheme != "https" {
            return Err(format!(
                "{scheme}:// is not supported: use http://, https://, or HOST:PORT of the client port"
            ));
        }
        let (authority, path) = rest.find('/').map_or((rest, "/metrics"), |at| rest.split_at(at));
        // A slash in a password ends the authority early, so the user would be taken for the host.
        let has_invalid_port = authority
            .rsplit(['@', ']'])
            .next()
            .and_then(|host| host.split_once(':'))
            .is_some_and(|(_, port)| port.parse::<u16>().is_err());
        if rest.contains(char::is_whitespace) || authority.is_empty() || has_invalid_port && path.contains('@') {
            return Err("expected a URL with a host, without spaces, and without a slash in its password".into());
        }
        Ok(Source::Http(format!("{scheme}://{authority}{path}")))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact_embedded(self.argument()))
    }
}

fn serialize_url<S: Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&redact_embedded(url))
}

impl Source {
    /// Returns the value for `--server-metrics`, which may contain a password.
    pub fn argument(&self) -> &str {
        let (Source::Http(text) | Source::Mntr(text)) = self;
        text
    }

    pub fn scrape(&self, security: &Security) -> Result<Scrape> {
        let explain = |error: anyhow::Error| match error.downcast_ref().and_then(HandshakeFailure::of) {
            Some(HandshakeFailure::Plaintext) => anyhow!("{error}; the port does not accept TLS"),
            Some(failure) => anyhow!("{error}; {}", failure.advice()),
            None => error,
        };
        self.read(security).map_err(explain).with_context(|| format!("cannot read the metrics at {self}"))
    }

    fn read(&self, security: &Security) -> Result<Scrape> {
        let text = match self {
            Source::Http(url) => http_get(url, security)?,
            Source::Mntr(server) => mntr(server, security)?,
        };
        let scrape = Scrape::parse(&text, Instant::now());
        if scrape.fsyncs.or(scrape.cpu_seconds).or(scrape.rss_bytes).is_none() {
            let excerpt: String = text.trim().chars().take(MAX_EXCERPT_CHARS).collect();
            bail!("the response has neither CPU time, memory nor fsync counts; it begins with {excerpt:?}");
        }
        Ok(scrape)
    }
}

/// Scrapes all servers at the same time. Fails if any scrape fails.
pub fn scrape_all(sources: &[Source], security: &Security) -> Result<Vec<Scrape>> {
    std::thread::scope(|scope| {
        let tasks: Vec<_> = sources.iter().map(|source| scope.spawn(|| source.scrape(security))).collect();
        tasks.into_iter().map(|task| task.join().expect("a scrape does not panic")).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_in_a_url_is_neither_shown_nor_recorded() {
        let source: Source = "http://user:secret@zk1:7000/a@b".parse().unwrap();
        assert_eq!(source.to_string(), "http://***@zk1:7000/a@b");
        assert_eq!(serde_json::to_value(&source).unwrap(), source.to_string());
        let commands: crate::servers::variant::Commands =
            toml::from_str("addresses = ['zk1:2181']\nmetrics = 'http://user:secret@{host}:7000'").unwrap();
        assert_eq!(serde_json::to_value(commands).unwrap()["metrics"], "http://***@{host}:7000");
    }

    #[test]
    fn sources_are_urls_or_client_ports() {
        let parsed = |text: &str| text.parse::<Source>().map(|source| source.to_string());
        assert_eq!(parsed("http://a:7000").unwrap(), "http://a:7000/metrics");
        assert_eq!("a:2181".parse(), Ok(Source::Mntr("a:2181".into())));
        assert_eq!(parsed("HTTPS://a:7000").unwrap(), "https://a:7000/metrics");
        assert!(parsed("ftp://a/metrics").unwrap_err().contains("ftp:// is not supported"));
        assert!(parsed("a:7000/metrics").unwrap_err().contains("http://"));
    }
}
