//! Serializers for the durations and commands among the settings in a result file.

use ringkeeper_connect::redact;
use serde::{Serialize, Serializer};
use std::time::Duration;

/// For `serialize_with`: writes a duration as a number of seconds.
pub fn seconds<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.as_secs_f64())
}

/// As [`seconds`], for an optional duration.
pub fn optional_seconds<S: Serializer>(time: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(|time| time.as_secs_f64()).serialize(serializer)
}

/// For `serialize_with`: writes a command or a URL with its secrets masked.
pub fn redacted<S: Serializer>(text: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    text.as_deref().map(redact).serialize(serializer)
}

/// As [`redacted`], for a list of commands or flags.
pub fn redacted_list<S: Serializer>(texts: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(texts.iter().map(|text| redact(text)))
}
