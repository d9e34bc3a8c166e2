//! Parses times as people type them: with a zone, or in local time.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use ringkeeper_core::ids::WallMs;

/// Length of the milliseconds since 1970, from 2001 to 2286. Other numbers could be dates without separators.
const MILLISECOND_DIGITS: usize = 13;
const EXPECTED: &str = "expected a time such as 2026-11-26T12:00:00+01:00, or with Z for UTC; convert other forms with \
                        --to-time \"$(date -Is -d 'TEXT')\", where TEXT may also be @SECONDS";

/// A point in time, with a note if the text had no time zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ParsedTime {
    pub(super) at: WallMs,
    /// A message that names the assumed time zone, if the text had none.
    pub(super) zone_note: Option<String>,
}

/// Parses a time of RFC 3339 (`2026-11-26T12:00:00+01:00`, or `Z` for UTC), with `T` or a space before the time of day.
/// Without a zone it is local time. Seconds, or the whole time of day, may be left out. It also parses what `cli stat`
/// prints: `Thu Nov 26 12:00:00 CET 2026`, or milliseconds since 1970 with `--json`.
pub(super) fn parse(text: &str) -> Result<ParsedTime, String> {
    parse_in(text, &TimeZone::system())
}

fn parse_in(text: &str, zone: &TimeZone) -> Result<ParsedTime, String> {
    let normalized = normalize(text);
    let exact = parse_milliseconds(&normalized).or_else(|| normalized.parse().ok()).or_else(|| parse_java(text, zone));
    let (at, zone_note) = match exact {
        Some(at) => (at, None),
        // The text may only lack a zone. If it is no local time either, the error shows the expected format.
        None => {
            let (at, description) = parse_local(&normalized, zone).ok_or(EXPECTED)?;
            (at, Some(format!("{text} has no time zone: assuming {description}")))
        }
    };
    if at < Timestamp::UNIX_EPOCH {
        return Err("expected a time after 1970".to_owned());
    }
    Ok(ParsedTime { at: WallMs(at.as_millisecond()), zone_note })
}

fn parse_milliseconds(text: &str) -> Option<Timestamp> {
    Timestamp::from_millisecond(text.parse().ok().filter(|_| text.len() == MILLISECOND_DIGITS)?).ok()
}

/// Parses a time as Java and `date` print it. An abbreviation such as CST has several meanings, so it is accepted only
/// if the local zone has it at that time. It then also selects one occurrence of a time that daylight saving repeats.
fn parse_java(text: &str, zone: &TimeZone) -> Option<Timestamp> {
    let [weekday, month, day, time, name, year] = text.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let local = DateTime::strptime("%a %b %d %H:%M:%S %Y", format!("{weekday} {month} {day} {time} {year}")).ok()?;
    normalize(&format!("{local} {name}")).parse().ok().or_else(|| {
        let candidates = zone.to_ambiguous_timestamp(local);
        let has_name = |at: &Timestamp| zone.to_offset_info(*at).abbreviation() == name;
        [candidates.earlier(), candidates.later()].into_iter().flatten().find(has_name)
    })
}

/// Parses a local time; returns it with a text that shows it with its zone and in UTC. A time that daylight saving
/// repeats means its first occurrence, and one that it skips is moved forward.
fn parse_local(text: &str, zone: &TimeZone) -> Option<(Timestamp, String)> {
    let at = text.parse::<DateTime>().ok()?.to_zoned_datetime(zone.clone()).ok()?;
    let name = zone.iana_name().map_or_else(String::new, |name| format!(" ({name})"));
    let (timestamp, local) = (at.timestamp(), at.strftime("%Y-%m-%dT%H:%M:%S%:z"));
    Some((timestamp, format!("{local}{name}, which is {timestamp}; append a UTC offset, or Z for UTC, to be explicit")))
}

/// Converts the output of other programs to the standard form: removes the space before the zone, and replaces the
/// names of UTC by `Z`.
fn normalize(text: &str) -> String {
    let text = text.trim();
    let utc = ["UTC", "GMT"].iter().find_map(|name| text.strip_suffix(name));
    let text = utc.map_or_else(|| text.to_owned(), |time| format!("{}Z", time.trim_end()));
    text.replace(" +", "+").replace(" -", "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn berlin() -> TimeZone {
        TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()
    }

    /// Noon of 2026-11-26 in Berlin, as `date -d` computes it.
    const NOON: WallMs = WallMs(1_795_690_800_000);

    #[test]
    fn a_zone_is_honoured() {
        for text in [
            "2026-11-26T11:00:00Z",
            "2026-11-26t11:00:00.000z",
            "2026-11-26 11:00:00 UTC",
            "2026-11-26T12:00:00+01:00",
            "2026-11-26 12:00+01:00",
            "2026-11-26 12:00:00 +0100",
            "2026-11-26T01:30:00-09:30",
        ] {
            assert_eq!(parse_in(text, &berlin()), Ok(ParsedTime { at: NOON, zone_note: None }), "{text}");
        }
        assert_eq!(parse_in("2026-11-26T11:00:00.123Z", &berlin()).unwrap().at, WallMs(NOON.0 + 123));
    }

    #[test]
    fn time_without_a_zone_is_local_and_the_assumption_is_reported() {
        for text in ["2026-11-26T12:00:00", "2026-11-26 12:00"] {
            let when = parse_in(text, &berlin()).unwrap();
            let message = when.zone_note.unwrap();
            assert_eq!(when.at, NOON, "{text}");
            assert!(
                message.contains("2026-11-26T12:00:00+01:00") && message.contains("2026-11-26T11:00:00Z"),
                "{message}"
            );
        }
        assert_eq!(parse_in("2026-11-26T11:00:00", &TimeZone::UTC).unwrap().at, NOON);
        assert_eq!(parse_in("2026-07-01", &berlin()).unwrap().at, WallMs(1_782_856_800_000), "midnight, in summer");
    }

    #[test]
    fn the_times_of_our_own_output_are_read() {
        use ringkeeper_host::date;
        for text in [
            ringkeeper_offline::describe::utc_time(NOON),
            date::java(NOON),
            date::compact(NOON),
            date::minute(NOON) + " UTC",
            // `cli stat`, in the local zone, in one without abbreviations, and with `--json`.
            "Thu Nov 26 12:00:00 CET 2026".to_owned(),
            "Thu Nov 26 16:45:00 +0545 2026".to_owned(),
            "Thu Nov 26 08:00:00 -03 2026".to_owned(),
            NOON.0.to_string(),
            // The server log, and the audit log.
            "2026-11-26T11:00:00.000123Z".to_owned(),
            "2026-11-26 12:00:00,000".to_owned(),
        ] {
            assert_eq!(parse_in(&text, &berlin()).map(|time| time.at), Ok(NOON), "{text}");
        }
    }

    #[test]
    fn an_abbreviation_selects_one_occurrence_of_a_repeated_time() {
        let at = |text| parse_in(text, &berlin()).unwrap().at;
        assert_eq!(at("Sun Oct 25 02:30:00 CEST 2026"), at("2026-10-25T00:30:00Z"));
        assert_eq!(at("Sun Oct 25 02:30:00 CET 2026"), at("2026-10-25T01:30:00Z"));
        assert_eq!(at("Thu Oct  1 02:30:00 CEST 2026"), at("2026-10-01T00:30:00Z"), "`date` pads with a space");
    }

    #[test]
    fn an_ambiguous_time_is_rejected_with_a_conversion() {
        for text in ["Thu Nov 26 12:00:00 CST 2026", "Thu Nov 26 12:00:00 CEST 2026", "1795690800", "20261126120000"] {
            assert!(parse_in(text, &berlin()).is_err_and(|error| error.contains("date -Is -d")), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in ["", "noon", "12:00", "26.11.2026", "2026-13-01T00:00:00Z", "1969-12-31T00:00:00Z"] {
            assert!(parse_in(text, &berlin()).is_err(), "{text:?}");
        }
    }
}
