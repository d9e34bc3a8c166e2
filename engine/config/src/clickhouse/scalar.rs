//! Parses the text of an element in ClickHouse's syntax for values.

/// Parses a Boolean value as ClickHouse does.
pub(super) fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        number => number.parse::<i64>().ok().map(|number| number != 0),
    }
}

/// Parses a decimal or hexadecimal integer, or one with a size suffix such as `M` or `Gi`.
pub(super) fn parse_integer(text: &str) -> Option<u64> {
    if let Some(digits) = text.strip_prefix("0x") {
        return u64::from_str_radix(digits, 16).ok();
    }
    let (text, is_binary) = text.strip_suffix('i').map_or((text, false), |text| (text, true));
    let base: u64 = if is_binary { 1024 } else { 1000 };
    let mut suffixes = [('k', 1), ('K', 1), ('M', 2), ('G', 3), ('T', 4)].into_iter();
    match suffixes.find_map(|(suffix, power)| Some((text.strip_suffix(suffix)?, power))) {
        Some((digits, power)) => digits.parse::<u64>().ok()?.checked_mul(base.pow(power)),
        // An `i` is valid only after a size suffix.
        None if is_binary => None,
        None => text.parse().ok(),
    }
}
