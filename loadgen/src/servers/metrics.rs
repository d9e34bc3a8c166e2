//! Reads CPU time, memory and fsync statistics from the servers' metrics, on any host.
//!
//! Ringkeeper and ZooKeeper use the same names. Only Ringkeeper exports a histogram of fsync times, and only over HTTP.

use crate::arguments::addresses::{resolve_host_names, resolve_one};
use crate::servers::four_letter::send_command;
use crate::servers::https::TlsConnector;
use anyhow::{Context, Result, anyhow, bail, ensure};
use loadgen_driver::security::Security;
use ringkeeper_client::ProbeError;
use ringkeeper_config::secret::redact_embedded;
use ringkeeper_net::HandshakeFailure;
use ringkeeper_protocol::text::PRODUCT;
use serde::{Serialize, Serializer};
use std::fmt;
use std::io::{self, ErrorKind, Read};
use std::str::FromStr;
use std::time::{Duration, Instant};
use ureq::Agent;
use ureq::http::{StatusCode, Version};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

/// Length of the excerpt of an unusable response in an error message.
const MAX_EXCERPT_CHARS: usize = 80;

/// Timeout for connecting and for each read, not for the whole request.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);
/// A longer HTTP body is an error. `mntr` has the limits of `send_command`.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

const FSYNC_BUCKET: &str = "ringkeeper_log_sync_seconds_bucket";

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

/// Sends `mntr`. A port that gets no load may be plaintext even if the load uses TLS, so plaintext is tried first
/// there. That is safe, because the request contains no secret.
fn mntr(server: &str, security: &Security) -> Result<String> {
    let address = resolve_one(server)?;
    // `hosts` has the addresses of the load, which are known to use TLS.
    if security.tls.is_some() && security.hosts.contains_key(&address) {
        return Ok(send_command(address, security, "mntr")?);
    }
    let plaintext = send_command(address, &Security::default(), "mntr");
    let is_alert = plaintext.as_ref().is_ok_and(|text| ProbeError::from_srvr(text) == Some(ProbeError::Tls));
    // A TLS port responds to plaintext with an alert, or closes the connection.
    if security.tls.is_some() && (is_alert || plaintext.as_ref().map_or(true, String::is_empty)) {
        let security = Security { hosts: resolve_host_names(&[server.to_owned()]).into(), ..security.clone() };
        return Ok(send_command(address, &security, "mntr")?);
    }
    ensure!(!is_alert, "the port requires TLS; pass --tls-ca FILE (RINGKEEPER_TLS_CA)");
    Ok(plaintext?)
}

/// Returns the body of a page. Any status but 200 is an error, including a redirect. HTTP/1.0 rules out chunked
/// encoding.
fn http_get(url: &str, security: &Security) -> Result<String> {
    let config = Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
    let config = config.timeout_connect(Some(HTTP_TIMEOUT)).timeout_per_read(Some(HTTP_TIMEOUT)).build();
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector(security.tls.clone()));
    let agent = Agent::with_parts(config, connector, DefaultResolver::default());
    let response = agent.get(url).version(Version::HTTP_10).call().map_err(|error| match error {
        ureq::Error::Io(error) if error.kind() != ErrorKind::UnexpectedEof => error,
        ureq::Error::Io(_) | ureq::Error::Protocol(_) => io::Error::other("the response is not HTTP"),
        // This error quotes the URL with its password.
        ureq::Error::BadUri(_) => io::Error::other("the URL is not valid"),
        other => other.into_io(),
    })?;
    ensure!(response.status() == StatusCode::OK, "{:?} {}", response.version(), response.status());
    let mut body = Vec::new();
    response.into_body().into_reader().take(MAX_RESPONSE_BYTES + 1).read_to_end(&mut body)?;
    ensure!(body.len() as u64 <= MAX_RESPONSE_BYTES, "the response exceeds {MAX_RESPONSE_BYTES} bytes");
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// The samples of one server. Names have no prefix `zk_`. ZooKeeper's names depend on its metrics provider. The default
/// one writes `zk_cnt_fsynctime`. The Prometheus provider writes `zk_fsynctime_count`, prints all numbers as floats,
/// and since 3.10 ends the names of counters with `_total`.
pub struct Samples<'a>(Vec<Sample<'a>>);

struct Sample<'a> {
    name: &'a str,
    labels: &'a str,
    value: &'a str,
}

impl<'a> Samples<'a> {
    /// Skips comments and malformed lines.
    pub fn parse(text: &'a str) -> Samples<'a> {
        let sample = |line: &'a str| {
            let (series, value) = line.trim_end().rsplit_once([' ', '\t'])?;
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            Some(Sample { name: name.strip_prefix("zk_").unwrap_or(name), labels, value })
        };
        Samples(text.lines().filter(|line| !line.starts_with('#')).filter_map(sample).collect())
    }

    /// Of samples that differ only in their labels, the last one counts.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|sample| sample.name == name).map(|sample| sample.value)
    }

    /// Returns a gauge, or a counter by its name without `_total`.
    pub fn number(&self, name: &str) -> Option<f64> {
        self.text(name).or_else(|| self.text(&format!("{name}_total")))?.parse().ok()
    }

    /// Returns the number of observations in a summary.
    pub fn count(&self, summary: &str) -> Option<f64> {
        self.number(&format!("{summary}_count")).or_else(|| self.number(&format!("cnt_{summary}")))
    }

    /// Returns the sum of the observations in a summary.
    pub fn sum(&self, summary: &str) -> Option<f64> {
        self.number(&format!("{summary}_sum")).or_else(|| self.number(&format!("sum_{summary}")))
    }

    /// Returns the upper bounds of a histogram's buckets, with their cumulative counts.
    pub fn buckets(&self, name: &str) -> Vec<(f64, f64)> {
        let bucket = |sample: &Sample<'a>| -> Option<(f64, f64)> {
            let bound = sample.labels.split_once("le=\"")?.1.split('"').next()?;
            Some((bound.parse().ok()?, sample.value.parse().ok()?))
        };
        self.0.iter().filter(|sample| sample.name == name).filter_map(bucket).collect()
    }
}

/// One server's metrics at one time; `None` for those that it does not export.
#[derive(Clone, Debug)]
pub struct Scrape {
    taken_at: Instant,
    cpu_seconds: Option<f64>,
    rss_bytes: Option<f64>,
    threads: Option<f64>,
    fsyncs: Option<f64>,
    /// Sum of the sizes of all batches that were logged.
    transactions: Option<f64>,
    /// Whether `transactions` excludes reads.
    counts_only_writes: bool,
    /// Cumulative histogram of fsync times: upper bounds in seconds, ascending, with their counts.
    fsync_buckets: Vec<(f64, f64)>,
}

impl Scrape {
    /// Reads Prometheus' text format, or the output of `mntr`.
    fn parse(text: &str, taken_at: Instant) -> Scrape {
        let samples = Samples::parse(text);
        // A standalone ZooKeeper counts reads among the requests in a batch. Only a replicated one has proposals.
        let proposal_counters = ["proposal_count", "learner_proposal_received_count"];
        let is_positive = |name: &str| samples.number(name).is_some_and(|count| count > 0.0);
        Scrape {
            taken_at,
            counts_only_writes: text.contains(PRODUCT) || proposal_counters.into_iter().any(is_positive),
            cpu_seconds: samples.number("process_cpu_seconds"),
            rss_bytes: samples.number("process_resident_memory_bytes"),
            threads: samples.number("process_threads").or_else(|| samples.number("jvm_threads_current")),
            fsyncs: samples.count("fsynctime"),
            transactions: samples.sum("sync_processor_batch_size"),
            fsync_buckets: samples.buckets(FSYNC_BUCKET),
        }
    }
}

/// What group commit did in the measured window.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Fsyncs {
    /// Transactions logged per fsync; `None` if there was no fsync, or a server's count may include reads.
    pub writes_per_fsync: Option<f64>,
    /// Fsyncs per second of one server, on average.
    pub per_second: f64,
    /// 99th percentile over all servers, interpolated within a bucket of their histograms.
    pub p99_us: Option<f64>,
}

/// The scrapes of all servers at both ends of the measured window.
#[derive(Clone, Debug)]
pub struct Scrapes {
    pub before: Vec<Scrape>,
    pub after: Vec<Scrape>,
}

/// The growth of a counter in the window, summed over the servers.
#[derive(Default)]
struct Increase {
    total: f64,
    per_second: f64,
}

impl Scrapes {
    /// Returns `None` if a server lacks the counter or its value has fallen, as after a restart.
    fn increase(&self, counter: fn(&Scrape) -> Option<f64>) -> Option<Increase> {
        self.before.iter().zip(&self.after).try_fold(Increase::default(), |sum, (before, after)| {
            let increase = counter(after)? - counter(before)?;
            let seconds = after.taken_at.duration_since(before.taken_at).as_secs_f64();
            (increase >= 0.0 && seconds > 0.0)
                .then(|| Increase { total: sum.total + increase, per_second: sum.per_second + increase / seconds })
        })
    }

    /// Returns the cores that all servers kept busy together.
    pub fn cores(&self) -> Option<f64> {
        self.increase(|scrape| scrape.cpu_seconds).map(|cpu_seconds| cpu_seconds.per_second)
    }

    /// Returns the resident memory of all servers together, before and after.
    pub fn rss_bytes(&self) -> Option<(u64, u64)> {
        let sum = |scrapes: &[Scrape]| scrapes.iter().map(|scrape| scrape.rss_bytes).sum::<Option<f64>>();
        Some((sum(&self.before)? as u64, sum(&self.after)? as u64))
    }

    /// Returns the number of threads at the end of the window, summed over the servers that export it.
    pub fn threads(&self) -> u64 {
        self.after.iter().filter_map(|scrape| scrape.threads).sum::<f64>() as u64
    }

    /// Returns `None` if nothing was logged, or if a server's transaction or fsync counter is missing or has fallen.
    pub fn fsyncs(&self) -> Option<Fsyncs> {
        let transactions = self.increase(|scrape| scrape.transactions).filter(|logged| logged.total > 0.0)?;
        let fsyncs = self.increase(|scrape| scrape.fsyncs)?;
        Some(Fsyncs {
            writes_per_fsync: (fsyncs.total > 0.0 && self.after.iter().all(|scrape| scrape.counts_only_writes))
                .then(|| transactions.total / fsyncs.total),
            per_second: fsyncs.per_second / self.after.len() as f64,
            p99_us: self.fsync_quantile(0.99).map(|seconds| seconds * 1e6),
        })
    }

    /// Returns a quantile of the fsync times in seconds, interpolated as Prometheus' `histogram_quantile` does.
    fn fsync_quantile(&self, quantile: f64) -> Option<f64> {
        // Releases differ in their buckets: only bounds that every server has can be summed.
        let count = |scrape: &Scrape, bound: f64| Some(scrape.fsync_buckets.iter().find(|bucket| bucket.0 == bound)?.1);
        let sum = |scrapes: &[Scrape], bound| scrapes.iter().map(|scrape| count(scrape, bound)).sum::<Option<f64>>();
        let bounds = self.before.first().or(self.after.first())?.fsync_buckets.iter().map(|(bound, _)| *bound);
        let buckets: Vec<(f64, f64)> =
            bounds.filter_map(|bound| Some((bound, sum(&self.after, bound)? - sum(&self.before, bound)?))).collect();
        let rank = quantile * buckets.last().filter(|(_, total)| *total > 0.0)?.1;
        let index = buckets.iter().position(|(_, count)| *count >= rank)?;
        let (low, count_to_low) = if index == 0 { (0.0, 0.0) } else { buckets[index - 1] };
        let (high, count_to_high) = buckets[index];
        // The last bucket has no upper bound to interpolate towards.
        Some(if high.is_finite() {
            low + (high - low) * (rank - count_to_low) / (count_to_high - count_to_low)
        } else {
            low
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrapes(before: &[String], after: &[String]) -> Scrapes {
        let start = Instant::now();
        let parse = |texts: &[String], at| texts.iter().map(|text| Scrape::parse(text, at)).collect();
        Scrapes { before: parse(before, start), after: parse(after, start + Duration::from_secs(2)) }
    }

    fn page(cpu: f64, writes: u32, [fast, all]: [u32; 2]) -> String {
        format!(
            "# HELP x y 1\nprocess_cpu_seconds_total {cpu}\nprocess_resident_memory_bytes 1e3\nfsynctime_count {all}\n\
             sync_processor_batch_size_sum {writes}\n{FSYNC_BUCKET}{{le=\"0.001\"}} {fast}\n\
             {FSYNC_BUCKET}{{le=\"0.002\"}} {all}\n{FSYNC_BUCKET}{{le=\"+Inf\"}} {all}\n"
        )
    }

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

    #[test]
    fn port_that_does_not_speak_http_is_reported_as_such() -> Result<()> {
        for reply in ["", "imok, but not HTTP\r\n\r\n"] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
            let url = format!("http://{}/metrics", listener.local_addr()?);
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept()?;
                io::Write::write_all(&mut stream, reply.as_bytes())?;
                stream.shutdown(std::net::Shutdown::Write)?;
                io::copy(&mut stream, &mut io::sink())
            });
            assert_eq!(
                http_get(&url, &Security::default()).expect_err("no page").to_string(),
                "the response is not HTTP",
                "{reply:?}"
            );
            drop(server.join());
        }
        Ok(())
    }

    #[test]
    fn every_spelling_gives_the_same_values() {
        for text in [
            "zk_cnt_fsynctime\t4\nzk_sum_fsynctime\t6\nzk_proposal_count\t2\n",
            "zk_fsynctime{quantile=\"0.5\"}\tNaN\nzk_fsynctime_count\t4.0\nzk_fsynctime_sum\t6.0\n\
             zk_proposal_count\t2.0\n",
            "# HELP fsynctime_count 9\nfsynctime_count 4\nfsynctime_sum 6.0\nproposal_count_total 2.0\n",
        ] {
            let samples = Samples::parse(text);
            let values = [samples.count("fsynctime"), samples.sum("fsynctime"), samples.number("proposal_count")];
            assert_eq!(values, [Some(4.0), Some(6.0), Some(2.0)], "{text}");
            assert_eq!(samples.count("election_time"), None);
        }
    }

    #[test]
    fn server_metrics_are_deltas_over_the_window() {
        let before = [page(5.0, 70, [0, 900]), page(1.0, 0, [0, 0])];
        let found = scrapes(&before, &[page(6.0, 1_070, [98, 1_000]), page(3.0, 1_000, [98, 100])]);
        assert_eq!((found.cores(), found.rss_bytes()), (Some(1.5), Some((2_000, 2_000))));
        let fsyncs = found.fsyncs().unwrap();
        assert_eq!((fsyncs.writes_per_fsync, fsyncs.per_second), (Some(10.0), 50.0));
        assert!((fsyncs.p99_us.unwrap() - 1_500.0).abs() < 1e-6, "{fsyncs:?}");
    }

    #[test]
    fn a_restart_gives_no_result_and_mntr_gives_counts() {
        let restarted = scrapes(&[page(5.0, 70, [9, 9])], &[page(1.0, 7, [1, 1])]);
        assert_eq!((restarted.cores(), restarted.fsyncs()), (None, None));
        let mntr = |n: u32| {
            format!("zk_proposal_count\t9\nzk_cnt_fsynctime\t{n}\nzk_sum_sync_processor_batch_size\t{}\n", 4 * n)
        };
        let found = scrapes(&[mntr(0)], &[mntr(10)]);
        assert_eq!(found.fsyncs(), Some(Fsyncs { writes_per_fsync: Some(4.0), per_second: 5.0, p99_us: None }));
        assert_eq!((found.cores(), found.rss_bytes()), (None, None));
        let standalone = scrapes(&[mntr(0)], &[mntr(10).replace("count\t9", "count\t0")]);
        assert_eq!(standalone.fsyncs().unwrap().writes_per_fsync, None, "its batches include reads");
    }
}
