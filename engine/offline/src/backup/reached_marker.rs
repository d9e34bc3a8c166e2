//! The format of `reached.<zxid>`, the marker of a backup's newest state. It holds the server's last checkpoint.

use super::Checkpoint;
use super::identity::parse_hex;
use super::inventory::REACHED_PREFIX;
use ringkeeper_core::ids::Zxid;
use serde_json::{Value, json};

pub(super) fn marker_name(zxid: Zxid) -> String {
    format!("{REACHED_PREFIX}{:016x}", zxid.0)
}

pub(super) fn marker_content(Checkpoint { zxid, digest }: Checkpoint) -> Value {
    let [zxid, digest] = [zxid.0, digest].map(|number| format!("{number:016x}"));
    let crc = crc32c::crc32c(format!("{zxid}{digest}").as_bytes());
    json!({"zxid": zxid, "digest": digest, "crc": format!("{crc:08x}")})
}

/// Returns `None` for a marker that is empty or corrupt, which must not prevent a restore.
pub(super) fn parse_marker(text: &[u8]) -> Option<Checkpoint> {
    let marker: Value = serde_json::from_slice(text).ok()?;
    let reported = Checkpoint { zxid: Zxid(parse_hex(&marker["zxid"])?), digest: parse_hex(&marker["digest"])? };
    (marker["crc"] == marker_content(reported)["crc"]).then_some(reported)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_marker_is_ignored() {
        let reported = Checkpoint { zxid: Zxid(7), digest: 0xabc };
        let text = marker_content(reported).to_string();
        assert_eq!(parse_marker(text.as_bytes()), Some(reported));
        assert_eq!(parse_marker(text.replace("abc", "abd").as_bytes()), None);
    }
}
