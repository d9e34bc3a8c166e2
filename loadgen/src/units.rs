//! Parses and formats quantities. Durations have the syntax of the server's settings.

pub use loadgen_driver::units::*;
use std::time::Duration;

/// Reads `500us`, `250ms`, `10s`, `2m`, `1h`; a bare number is seconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    ringkeeper_config::units::duration(text, "s")
        .map_err(|reason| format!("{text:?} {reason}: expected a value such as 250ms, 10s or 2m"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_without_a_unit_is_in_seconds() {
        assert_eq!(parse_duration("250ms").unwrap(), Duration::from_millis(250));
        assert_eq!(parse_duration("500us").unwrap(), parse_duration("0.5 ms").unwrap());
        assert_eq!(parse_duration("1.5").unwrap(), Duration::from_millis(1500));
        assert_eq!(parse_duration("2m").unwrap(), Duration::from_secs(120));
        assert!(parse_duration("ten").is_err() && parse_duration("5w").is_err() && parse_duration("").is_err());
    }
}
