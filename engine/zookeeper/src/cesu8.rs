//! Decodes CESU-8, the variant of UTF-8 in which ZooKeeper writes strings.

/// Decodes text in which Java wrote a character beyond U+FFFF as two surrogates of three bytes each. A lone surrogate
/// becomes U+FFFD. Returns `None` for any other invalid UTF-8.
///
/// Source: `BinaryOutputArchive.stringToByteBuffer`.
pub(crate) fn decode_cesu8(bytes: &[u8]) -> Option<String> {
    let (mut text, mut rest) = (String::new(), bytes);
    loop {
        let valid_len = std::str::from_utf8(rest).map_or_else(|error| error.valid_up_to(), str::len);
        let (utf8, undecoded) = rest.split_at(valid_len);
        text.push_str(std::str::from_utf8(utf8).ok()?);
        if undecoded.is_empty() {
            return Some(text);
        }
        let (first, after) = surrogate(undecoded)?;
        let pair = surrogate(after)
            .and_then(|(second, after)| Some((char::decode_utf16([first, second]).next()?.ok()?, after)));
        let (character, after) = pair.unwrap_or((char::REPLACEMENT_CHARACTER, after));
        text.push(character);
        rest = after;
    }
}

/// Returns the surrogate at the beginning of the bytes, and the bytes after it.
fn surrogate(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match bytes {
        [0xED, high @ 0xA0..=0xBF, low @ 0x80..=0xBF, after @ ..] => {
            Some((0xD000 | u16::from(high & 0x3F) << 6 | u16::from(low & 0x3F), after))
        }
        _ => None,
    }
}
