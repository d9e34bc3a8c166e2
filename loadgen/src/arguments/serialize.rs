//! Serializers for the durations among the settings in a result file.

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
