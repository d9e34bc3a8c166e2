//! The character encodings that a configuration file may have.

/// The content of a text file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// The text, without a byte order mark.
    pub text: String,
    pub encoding: Encoding,
}

/// Encoding of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    Utf8,
    /// The file is not valid UTF-8, and all of it was read as Latin-1.
    Latin1,
    Utf16Little,
    Utf16Big,
}

impl Encoding {
    /// Encodes a text, without a byte order mark. In Latin-1 other characters become question marks.
    pub fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Encoding::Utf8 => text.as_bytes().to_vec(),
            Encoding::Latin1 => text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect(),
            Encoding::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16Big => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// A file that is not text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("found a NUL byte: this is not a text file, or it is in UTF-16")]
pub struct NotText {
    /// The line of the zero byte, counted from 1.
    pub line: u32,
}

/// Decodes a file as UTF-8 if it is valid, otherwise as Latin-1, which is Java's encoding for properties. With a byte
/// order mark of UTF-16, which Windows writes for "Unicode", it is decoded as such. Text with a NUL character is an
/// error.
pub fn decode(bytes: &[u8]) -> Result<Decoded, NotText> {
    if let Some(decoded) = decode_utf16(bytes) {
        return Ok(decoded);
    }
    if let Some(at) = bytes.iter().position(|byte| *byte == 0) {
        return Err(NotText { line: bytes[..at].iter().filter(|byte| **byte == b'\n').count() as u32 + 1 });
    }
    // Editors may write the mark of UTF-8 before text in any encoding.
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    Ok(match std::str::from_utf8(bytes) {
        Ok(text) => Decoded { text: text.to_owned(), encoding: Encoding::Utf8 },
        Err(_) => Decoded { text: bytes.iter().copied().map(char::from).collect(), encoding: Encoding::Latin1 },
    })
}

/// Decodes UTF-16 with a byte order mark; `None` if there is no mark or the text is invalid.
fn decode_utf16(bytes: &[u8]) -> Option<Decoded> {
    let (encoding, decode_unit, rest): (_, fn([u8; 2]) -> u16, _) = match bytes {
        [0xff, 0xfe, rest @ ..] => (Encoding::Utf16Little, u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (Encoding::Utf16Big, u16::from_be_bytes, rest),
        _ => return None,
    };
    let units = rest.chunks(2).map(|pair| pair.try_into().map(decode_unit));
    let text = String::from_utf16(&units.collect::<Result<Vec<_>, _>>().ok()?).ok()?;
    (!text.contains('\0')).then_some(Decoded { text, encoding })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_utf8_or_else_latin1() {
        let text = |text: &str, encoding| Ok(Decoded { text: text.to_owned(), encoding });
        assert_eq!(decode("dataDir=/dät".as_bytes()), text("dataDir=/dät", Encoding::Utf8));
        assert_eq!(decode(b"a=b\ndataDir=/d\xe4t"), text("a=b\ndataDir=/dät", Encoding::Latin1));
        assert_eq!(decode(b"\xef\xbb\xbfa=b"), text("a=b", Encoding::Utf8));
        assert_eq!(decode(b"\xef\xbb\xbfa=\xe4"), text("a=ä", Encoding::Latin1));
        assert_eq!(decode(b"\xff\xfea\0=\0\xe4\0"), text("a=ä", Encoding::Utf16Little));
        assert_eq!(decode(b"\xfe\xff\0a\0=\0\xe4"), text("a=ä", Encoding::Utf16Big));
        assert_eq!(decode(b"a=b\n\0"), Err(NotText { line: 2 }));
    }
}
