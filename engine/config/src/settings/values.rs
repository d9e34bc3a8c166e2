//! Parses, validates and describes the values that have a syntax of their own. An error continues a sentence that
//! begins with the setting.

use super::key_type::parse_int;
use super::units;
use crate::four_letter::Word;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use regex::{Regex, RegexBuilder};
use ringkeeper_core::acl::DigestAlgorithm;
use ringkeeper_core::sasl::NameRules;
use ringkeeper_core::text::NotDurable;
use ringkeeper_txnlog::config::Durability;
use std::time::Duration;

const MAX_FSYNC_INTERVAL_MS: i64 = 60_000;
const MAX_ENSEMBLE_NAME_LEN: usize = 64;
/// The value of `metricsProvider.className` that opens the metrics port.
pub(crate) const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

/// Describes the guarantee for an acknowledged write, for the startup log message.
pub fn describe_durability(durability: Durability) -> String {
    const RISK: &str = "an acknowledged write survives process crashes, but until a quorum has fsynced it, a power \
                        failure, kernel crash or disk error of one server can lose it";
    match durability {
        Durability::Always => "always: an acknowledged write is on disk".to_owned(),
        Durability::Interval(period) => format!("interval:{}: {RISK}", period.as_millis()),
        Durability::Os => format!("os: {RISK}"),
    }
}

/// Returns the note with which `status`, `doctor` and the console show a durability other than `always`.
pub fn durability_note(durability: Durability) -> Option<String> {
    let mode = match durability {
        Durability::Always => return None,
        Durability::Interval(period) => format!("interval:{}", period.as_millis()),
        Durability::Os => "os".to_owned(),
    };
    Some(NotDurable(&mode).to_string())
}

/// Parses the value of `log.durability`.
pub fn parse_durability(text: &str) -> Result<Durability, String> {
    let millis = match text {
        "always" => return Ok(Durability::Always),
        "os" => return Ok(Durability::Os),
        _ => text.strip_prefix("interval:").ok_or("is not a valid durability mode")?,
    };
    match units::parse(millis, "ms") {
        Ok(millis @ 1..=MAX_FSYNC_INTERVAL_MS) => {
            Ok(Durability::Interval(Duration::from_millis(millis.unsigned_abs())))
        }
        _ => Err(format!("has an interval that is not an integer from 1 to {MAX_FSYNC_INTERVAL_MS} (ms)")),
    }
}

/// Checks the digest identity of the super user.
pub fn check_super_digest(text: &str) -> Result<(), String> {
    let Some((user, digest)) = text.split_once(':') else {
        return Err("has no colon between the user and the digest".to_owned());
    };
    // Lengths in bytes of MD5 and of SHA-1, -224, -256, -384 and -512.
    const HASH_LENGTHS: [usize; 6] = [16, 20, 28, 32, 48, 64];
    let is_hash = BASE64.decode(digest).is_ok_and(|hash| HASH_LENGTHS.contains(&hash.len()));
    if user.is_empty() || !is_hash {
        return Err("is not of the form user:BASE64(hash) (a plain password is not accepted)".to_owned());
    }
    Ok(())
}

/// Checks Java's name of a hash algorithm.
pub fn check_digest_algorithm(name: &str) -> Result<(), String> {
    DigestAlgorithm::parse(name).map(drop).ok_or_else(|| "is not a supported hash algorithm".to_owned())
}

/// Splits a comma-separated list into trimmed parts, without the empty ones.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// Checks a list of schemes that clients can authenticate with.
pub fn check_auth_schemes(text: &str) -> Result<(), String> {
    match list(text).find(|scheme| !matches!(*scheme, "digest" | "ip" | "sasl" | "x509")) {
        Some(scheme) => Err(format!("contains the unsupported scheme {scheme}")),
        None => Ok(()),
    }
}

/// Checks rules that turn Kerberos principals into user names.
pub fn check_name_rules(text: &str) -> Result<(), String> {
    NameRules::parse(text).map(drop).map_err(|error| error.to_string())
}

/// Checks a regular expression.
pub fn check_pattern(text: &str) -> Result<(), String> {
    match regex::Regex::new(text) {
        Ok(_) => Ok(()),
        // The last line of the message says what is wrong; the lines before it point at the place.
        Err(error) => {
            Err(error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned())
        }
    }
}

/// Checks a list of four-letter words.
pub fn check_words(text: &str) -> Result<(), String> {
    match list(text).find(|word| *word != "*" && Word::named(word).is_none()) {
        Some(word) => Err(format!("contains {word}, which is not a four-letter word")),
        None => Ok(()),
    }
}

/// Checks the name of an ensemble.
pub fn check_ensemble_name(text: &str) -> Result<(), String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    match text.bytes().find(|byte| !allowed(*byte)) {
        _ if text.is_empty() => Err("is empty".to_owned()),
        _ if text.len() > MAX_ENSEMBLE_NAME_LEN => Err(format!("is longer than {MAX_ENSEMBLE_NAME_LEN} characters")),
        Some(_) => Err("contains characters other than letters, digits, dots, dashes and underscores".to_owned()),
        None => Ok(()),
    }
}

/// Checks ZooKeeper's purge interval.
pub fn check_purge_interval(text: &str) -> Result<(), String> {
    parse_purge_interval(text).map(drop).ok_or_else(|| "is neither a number of hours nor a duration".to_owned())
}

/// Parses ZooKeeper's purge interval. 0 or less disables purging by age, and yields `Duration::MAX`.
pub fn parse_purge_interval(text: &str) -> Option<Duration> {
    let text = parse_int(text).map_or_else(|| text.to_owned(), |hours| hours.min(i32::MAX.into()).to_string());
    let interval = units::duration(text.strip_prefix('-').unwrap_or(&text), "h").ok()?;
    Some(if interval.is_zero() || text.starts_with('-') { Duration::MAX } else { interval })
}

pub fn check_ensemble_id(text: &str) -> Result<(), String> {
    parse_ensemble_id(text).map(drop).ok_or_else(|| "is not a valid ensemble ID".to_owned())
}

/// Parses a hexadecimal ensemble ID, which cannot be 0.
pub fn parse_ensemble_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16).ok().filter(|id| *id != 0)
}

/// Checks a filter of log messages.
pub fn check_log_filter(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("is empty".to_owned());
    }
    tracing_subscriber::EnvFilter::try_new(text)
        .map(drop)
        .map_err(|error| format!("is not a valid log filter: {error}"))
}

/// Checks for an absolute path without characters that need percent encoding.
pub fn check_command_url(text: &str) -> Result<(), String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
    let is_path = text.starts_with('/') && !text.trim_matches('/').is_empty() && text.chars().all(plain);
    if is_path { Ok(()) } else { Err("is not a valid URL path".to_owned()) }
}

/// Checks for a list of host names, each of which may be `*` or begin with `*.`.
pub(crate) fn check_host_names(text: &str) -> Result<(), String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let is_valid = |entry: &&str| {
        *entry == "*"
            || is_name(entry.strip_prefix("*.").unwrap_or(entry))
            || entry.trim_matches(['[', ']']).parse::<std::net::Ipv6Addr>().is_ok()
    };
    match list(text).find(|entry| !is_valid(entry)) {
        Some(entry) => Err(format!("contains `{entry}`, which is not a host name without scheme and port")),
        None => Ok(()),
    }
}

/// Compiles the pattern for the names of servers, so that it matches only whole names, in any letter case.
///
/// # Errors
/// Describes the syntax error.
pub fn server_names(pattern: &str) -> Result<Regex, String> {
    // Checked alone first: `a)|(b` would be valid inside the group, and escape the anchors.
    check_pattern(pattern)?;
    let anchored = RegexBuilder::new(&format!("^(?:{pattern})$")).case_insensitive(true).build();
    anchored.map_err(|_| "is too large, or ends in a comment".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durability_is_always_os_or_an_interval() {
        assert_eq!(parse_durability("always"), Ok(Durability::Always));
        assert_eq!(parse_durability("os"), Ok(Durability::Os));
        assert_eq!(parse_durability("interval:250"), Ok(Durability::Interval(Duration::from_millis(250))));
        assert_eq!(parse_durability("interval:1s"), Ok(Durability::Interval(Duration::from_secs(1))));
        for bad in ["", "never", "interval", "interval:", "interval:0", "interval:-5", "interval:60001", "interval:5k"]
        {
            assert!(parse_durability(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_super_digest_is_not_a_password() {
        assert_eq!(check_super_digest("super:D/InIHSb7yEEbrWz8b9l71RjZJU="), Ok(()));
        for bad in ["super", "super:secret", ":D/InIHSb7yEEbrWz8b9l71RjZJU=", "super:D/InIHSb7yEEbrWz8b9l71RjZJU"] {
            assert!(check_super_digest(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn lists_intervals_and_filters() {
        assert!(check_words("srvr, mntr ,,*").is_ok());
        assert_eq!(check_words("srvr,reboot"), Err("contains reboot, which is not a four-letter word".to_owned()));
        assert!(check_auth_schemes("digest,ip").is_ok());
        assert!(check_auth_schemes("kerberos").is_err());
        for good in ["0", "24", "500ms", "1d", "-1", "-1h", "30min", "1.5h", "1 h"] {
            assert!(check_purge_interval(good).is_ok(), "{good}");
        }
        for bad in ["", "h", "1w"] {
            assert!(check_purge_interval(bad).is_err(), "{bad}");
        }
        assert!(check_log_filter("info,ringkeeper=debug").is_ok());
        assert!(check_log_filter("ringkeeper=loud").is_err());
    }
}
