//! Derives file names from names that the user chose.

/// Converts the name of a variant or a workload to a safe part of a file name. Different names can give the same
/// result.
pub fn file_name(name: &str) -> String {
    let sanitize = |c: char| if c.is_alphanumeric() || c == '.' || c == '=' { c } else { '-' };
    name.chars().map(sanitize).collect::<String>().trim_matches(['-', '.']).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_sanitized() {
        assert_eq!(file_name("Writes 64 x 64"), "writes-64-x-64");
        assert_eq!(file_name("../a log.driver=thread"), "a-log.driver=thread");
    }
}
