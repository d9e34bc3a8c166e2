//! Edits `zoo.cfg`: replaces its `server.N`, `group.N` and `weight.N` entries with `dynamicConfigFile`, may remove the
//! client address, and appends missing settings. Every other byte stays as it is.

use ringkeeper_config::properties::{self, Entry};
use ringkeeper_config::{keys, user_file};

/// Returns the content of a configuration file whose `dynamicConfigFile` is `path`; equal to `bytes` if the file
/// already is like this. The client address is removed if the server's own line in `path` has one: the two could
/// contradict each other.
///
/// `None` if the file cannot be parsed, or has no members that could be replaced.
pub(super) fn with_dynamic_file(bytes: &[u8], path: &str, has_client_address: bool) -> Option<Vec<u8>> {
    let text = user_file::decode(bytes);
    let entries: Vec<Entry> = properties::parse(&text).ok()?;
    let has_key = |entry: &Entry, names: &[&str]| keys::find(&entry.key).is_some_and(|key| names.contains(&key.name));
    let member_keys = [keys::SERVER.name, keys::GROUP.name, keys::WEIGHT.name, keys::DYNAMIC_CONFIG_FILE.name];
    let client_keys = [keys::CLIENT_PORT.name, keys::CLIENT_PORT_ADDRESS.name];
    let points_to_path = |entry: &&Entry| has_key(entry, &[keys::DYNAMIC_CONFIG_FILE.name]) && entry.value == path;
    // The new line takes the place of the first one that it replaces, below the comments about it.
    let anchor: &Entry =
        entries.iter().find(points_to_path).or(entries.iter().find(|entry| has_key(entry, &member_keys)))?;

    let mut replacements = Vec::new();
    for entry in &entries {
        let is_replaced = has_key(entry, &member_keys) || has_client_address && has_key(entry, &client_keys);
        if is_replaced && entry.range != anchor.range {
            replacements.push((entry.range.clone(), String::new()));
        } else if is_replaced && !points_to_path(&entry) {
            let lines: &str = &text[entry.range.clone()];
            let line_end: &str = &lines[lines.trim_end_matches(['\r', '\n']).len()..];
            let new = format!("{}={}{line_end}", keys::DYNAMIC_CONFIG_FILE.name, escaped(path));
            replacements.push((entry.range.clone(), new));
        }
    }
    Some(user_file::replace_lines(bytes, &replacements))
}

/// Appends those of the settings that the file does not have; `None` if it cannot be parsed.
pub(super) fn with_missing_settings(bytes: &[u8], settings: &[(&str, String)]) -> Option<Vec<u8>> {
    let text = user_file::decode(bytes);
    let entries: Vec<Entry> = properties::parse(&text).ok()?;
    let missing = settings.iter().filter(|(name, _)| entries.iter().all(|entry| entry.key != *name));
    let lines: Vec<String> = missing.map(|(name, value)| format!("\n{name}={}\n", escaped(value))).collect();
    Some(user_file::replace_lines(bytes, &[(text.len()..text.len(), lines.concat())]))
}

/// Escapes a value for a Java properties file, which ZooKeeper reads as Latin-1.
pub(super) fn escaped(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for character in value.chars() {
        match character {
            '\\' => escaped.push_str("\\\\"),
            ' '..='~' => escaped.push(character),
            _ => {
                character.encode_utf16(&mut [0; 2]).iter().for_each(|unit| escaped.push_str(&format!("\\u{unit:04x}")))
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "/c/zoo.cfg.dynamic.a";

    fn check(before: &[u8], has_client_address: bool, after: &[u8]) {
        let new = with_dynamic_file(before, NAME, has_client_address).unwrap();
        assert_eq!(String::from_utf8_lossy(&new), String::from_utf8_lossy(after));
        assert_eq!(new, after);
        assert_eq!(with_dynamic_file(&new, NAME, has_client_address).unwrap(), new, "a second time changes nothing");
    }

    #[test]
    fn first_member_line_becomes_dynamic_config_file_and_the_rest_are_removed() {
        let before = b"# Ours\ntickTime = 2000\n\n# Members\nserver.1=a:1:2\n  server.2 : b:1:2\n#server.3=c:1:2\ngroup.1=1:2\n\
                       weight.1=1\nclientPort=2181\nclientPortAddress=a\nclientPortListenBacklog=5\nserver.id=1\npeerType=participant";
        let kept = b"# Ours\ntickTime = 2000\n\n# Members\ndynamicConfigFile=/c/zoo.cfg.dynamic.a\n#server.3=c:1:2\n\
                     clientPort=2181\nclientPortAddress=a\nclientPortListenBacklog=5\nserver.id=1\npeerType=participant";
        check(before, false, kept);
        let without =
            b"# Ours\ntickTime = 2000\n\n# Members\ndynamicConfigFile=/c/zoo.cfg.dynamic.a\n#server.3=c:1:2\n\
                        clientPortListenBacklog=5\nserver.id=1\npeerType=participant";
        check(before, true, without);
    }

    #[test]
    fn rewrite_handles_line_endings_continuations_and_escapes() {
        check(
            b"a=1\r\nserver.1=a:\\\r\n   1:2\r\nb=x\\\r\n  server.2=y\r\nserver\\.2=b:1:2\r\n",
            false,
            b"a=1\r\ndynamicConfigFile=/c/zoo.cfg.dynamic.a\r\nb=x\\\r\n  server.2=y\r\n",
        );
        check(b"server.1=a:1:2\rx=1\r", false, b"dynamicConfigFile=/c/zoo.cfg.dynamic.a\rx=1\r");
        check(b"x=1\nzookeeper.server.1=a:1:2", false, b"x=1\ndynamicConfigFile=/c/zoo.cfg.dynamic.a");
    }

    #[test]
    fn encodings_and_byte_order_marks() {
        let new = b"dynamicConfigFile=/c/zoo.cfg.dynamic.a\n";
        let cases: [(&[u8], &[u8]); 4] = [
            (b"# Pr\xfcfstand\n", b"dataDir=/d\xc3\xa4t\n# \xe2\x82"),
            ("\u{feff}# Prüfstand\n".as_bytes(), "dataDir=/dät\n".as_bytes()),
            (b"\xef\xbb\xbf# Pr\xfcfstand\n", b""),
            (b"", "# 😀".as_bytes()),
        ];
        for (head, tail) in cases {
            check(&[head, b"server.1=a:1:2\n", tail].concat(), false, &[head, new, tail].concat());
        }
        let wide = |text: &str| -> Vec<u8> {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
        };
        let (before, after) = ("# ü😀\r\nserver.1=a:1:2\r\n", "# ü😀\r\ndynamicConfigFile=/c/zoo.cfg.dynamic.a\r\n");
        check(&wide(before), false, &wide(after));
        let appended = with_missing_settings(&wide(before), &[("a", "1".to_owned())]);
        assert_eq!(appended, Some(wide(&format!("{before}\na=1\n"))));
    }

    #[test]
    fn dynamic_config_file_line_is_rewritten_only_if_wrong() {
        check(
            b"dynamicConfigFile = /c/zoo.cfg.dynamic.a\nx=1\nserver.1=a:1:2\n",
            false,
            b"dynamicConfigFile = /c/zoo.cfg.dynamic.a\nx=1\n",
        );
        check(b"x=1\ndynamicConfigFile=old\ny=2\n", false, b"x=1\ndynamicConfigFile=/c/zoo.cfg.dynamic.a\ny=2\n");
    }

    #[test]
    fn rewrite_preserves_all_other_settings() {
        let parts = [
            "a=1",
            " b : 2 ",
            "",
            "  ",
            "# c \\",
            "!server.1=x",
            "d=\\",
            "e=x\\\\",
            "server.1=a:1:2",
            "server.2=b\\",
            "\\",
            "dynamicConfigFile=x",
            "  weight.1 1",
            "clientPort=5",
        ];
        let settings = |text: &str| -> Vec<(String, String)> {
            let entries = properties::parse(text).unwrap().into_iter().map(|entry| (entry.key, entry.value));
            let is_member_key =
                |key: &str| ["server.", "weight.", "dynamicConfigFile"].iter().any(|prefix| key.starts_with(prefix));
            entries.filter(|(key, _)| !is_member_key(key)).collect()
        };
        let mut rewritten = 0;
        for number in 0..parts.len().pow(4) {
            let lines = (0..4).map(|at| parts[number / parts.len().pow(at) % parts.len()]);
            let text = lines.collect::<Vec<_>>().join(["\n", "\r\n", "\r"][number % 3]);
            let Some(new) = with_dynamic_file(text.as_bytes(), NAME, false) else { continue };
            let new = String::from_utf8(new).unwrap();
            assert_eq!(settings(&new), settings(&text), "{text:?} became {new:?}");
            let pointers =
                properties::parse(&new).unwrap().into_iter().filter(|entry| entry.key == "dynamicConfigFile");
            assert_eq!(pointers.map(|entry| entry.value).collect::<Vec<_>>(), [NAME], "{text:?} became {new:?}");
            rewritten += 1;
        }
        assert!(rewritten > 10_000, "{rewritten}");
    }

    #[test]
    fn files_without_members_are_left_alone() {
        for text in [&b"tickTime=5\n"[..], b"", b"server.1=\\u12", b"\0server.1=a:1:2", b"server.1=\xe4:1:2"] {
            assert_eq!(with_dynamic_file(text, NAME, true), None);
        }
    }

    #[test]
    fn every_path_is_read_back() {
        for path in ["/a b/ä/😀", "/a\\b", "/tab\there", "/a=b:c#d!"] {
            let file = with_dynamic_file(b"server.1=a:1:2", path, false).unwrap();
            assert!(file.is_ascii());
            let entries = properties::parse(std::str::from_utf8(&file).unwrap()).unwrap();
            assert_eq!(entries[0].value, path);
        }
    }
}
