//! Parsers for value formats that several files in /proc and /sys share.

/// Returns the active choice of a sysfs file such as `always [madvise] never`.
pub(super) fn selected_option(text: &str) -> Option<String> {
    let (option, _) = text.split_once('[')?.1.split_once(']')?;
    Some(option.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_sysfs_option_is_the_one_in_brackets() {
        assert_eq!(selected_option("always [madvise] never").as_deref(), Some("madvise"));
        assert_eq!((selected_option("none"), selected_option("]x[")), (None, None));
    }
}
