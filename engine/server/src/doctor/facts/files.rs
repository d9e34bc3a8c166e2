//! Parsers for value formats that several files in /proc and /sys share.

/// Parses a list such as `0-3,8`. Malformed parts are skipped, and the result is truncated to `MAX_ENTRIES` numbers.
pub(super) fn parse_range_list(list: &str) -> Vec<usize> {
    /// Limit that keeps a malformed file from exhausting the memory. A list of all ports fits.
    const MAX_ENTRIES: usize = 1 << 16;
    let ranges = list.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<usize>().ok()?..=last.parse::<usize>().ok()?)
    });
    ranges.flatten().take(MAX_ENTRIES).collect()
}

/// Returns the active choice of a sysfs file such as `always [madvise] never`.
pub(super) fn selected_option(text: &str) -> Option<String> {
    let (option, _) = text.split_once('[')?.1.split_once(']')?;
    Some(option.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_lists_are_parsed() {
        assert_eq!(parse_range_list("0-2,8\n"), [0, 1, 2, 8]);
        assert!(parse_range_list("").is_empty() && parse_range_list("x-y,-").is_empty());
        assert_eq!(parse_range_list("0-99999999999").last(), Some(&65535));
    }

    #[test]
    fn selected_sysfs_option_is_the_one_in_brackets() {
        assert_eq!(selected_option("always [madvise] never").as_deref(), Some("madvise"));
        assert_eq!((selected_option("none"), selected_option("]x[")), (None, None));
    }
}
