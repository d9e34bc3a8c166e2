//! The parts of the command line that several offline commands share.

pub(in crate::cli) const TARGET_HELP: &str = "Target directory, or a zoo.cfg that names it; must be empty or not exist";
pub(in crate::cli) const TARGET_LOG_HELP: &str =
    "Target directory for the transaction log [default: the data directory]";
pub(in crate::cli) const LOG_DIR_HELP: &str = "dataLogDir of the server [default: its dataDir]";
pub(in crate::cli) const JSON_HELP: &str = "Print JSON instead of text, one object per line";

/// Parses a zxid: `0x100000005`, or a decimal number. It must fit into ZooKeeper's signed 64 bits.
pub(in crate::cli) fn parse_zxid(text: &str) -> Result<u64, String> {
    let parsed = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    let parsed = parsed.ok().filter(|zxid| i64::try_from(*zxid).is_ok());
    parsed.ok_or_else(|| "expected a zxid, for example 0x100000005".to_owned())
}

#[cfg(test)]
mod tests {
    use super::parse_zxid;

    #[test]
    fn zxids_are_read_as_people_write_them() {
        assert_eq!(parse_zxid("0x100000005"), Ok(0x1_0000_0005));
        assert_eq!(parse_zxid("17"), Ok(17));
        for bad in ["", "0x", "x17", "-1", "0x8000000000000000", "1e5"] {
            assert!(parse_zxid(bad).is_err(), "{bad}");
        }
    }
}
