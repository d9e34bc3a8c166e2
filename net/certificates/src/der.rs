//! Splits and joins DER elements, where the exact bytes matter and the certificate parser does not keep them.

use x509_parser::asn1_rs::{Any, FromDer};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;

/// One DER element.
#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    /// First byte: class, form and number.
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// Tag, length and content.
    pub(super) raw: &'a [u8],
}

impl<'a> Element<'a> {
    /// Returns the element at the beginning of `der`; `None` if it is malformed.
    pub(super) fn first(der: &'a [u8]) -> Option<Element<'a>> {
        let (rest, any) = Any::from_der(der).ok()?;
        Some(Element { tag: der[0], content: any.data, raw: &der[..der.len() - rest.len()] })
    }

    /// Returns the content of a bit string of whole bytes.
    pub(super) fn bits(&self) -> Option<&'a [u8]> {
        // The first byte counts the unused bits.
        if self.tag == BIT_STRING { self.content.strip_prefix(&[0]) } else { None }
    }
}

/// Returns the elements of which `content` consists; `None` if one is malformed, or if there are more than `limit`.
pub(super) fn split(mut content: &[u8], limit: usize) -> Option<Vec<Element<'_>>> {
    let mut elements = Vec::new();
    while !content.is_empty() && elements.len() < limit {
        let element = Element::first(content)?;
        content = &content[element.raw.len()..];
        elements.push(element);
    }
    content.is_empty().then_some(elements)
}

/// Encodes an element whose content is the concatenation of `parts`.
pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut der = vec![tag];
    // X.690, 8.1.3: a length below 128 is one byte. A longer one is big-endian, after a byte that holds 0x80 plus the
    // number of length bytes.
    if length < 0x80 {
        der.push(length as u8);
    } else {
        let length_bytes = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
        der.push(0x80 | length_bytes.len() as u8);
        der.extend_from_slice(length_bytes);
    }
    parts.iter().for_each(|part| der.extend_from_slice(part));
    der
}
