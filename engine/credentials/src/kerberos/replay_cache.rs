//! Rejects a Kerberos token that this process has accepted recently. The cache is bounded, and is lost on restart.
//!
//! The library's own replay cache is a file in `/var/tmp`, which may be read-only, and whose lock would block an event
//! loop. A cache is needed all the same: without mutual authentication, a recorded exchange can be replayed in full.

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Number of the newest tokens that are always remembered. A token is valid for five minutes, so this covers 200 tokens
/// per second.
const GENERATION_SIZE: usize = 1 << 16;

/// One cache for all keys and ports, which also outlasts a reload.
static ACCEPTED: Mutex<ReplayCache> = Mutex::new(ReplayCache { newer: BTreeSet::new(), older: BTreeSet::new() });

/// Hashes of authenticators in two generations. The older one is dropped when the newer one is full.
struct ReplayCache {
    newer: BTreeSet<[u8; 16]>,
    older: BTreeSet<[u8; 16]>,
}

impl ReplayCache {
    /// Remembers these bytes. Returns false if one of the two generations already has them.
    fn insert(&mut self, bytes: &[u8]) -> bool {
        if self.newer.len() >= GENERATION_SIZE {
            self.older = std::mem::take(&mut self.newer);
        }
        let hash = *Sha256::digest(bytes).first_chunk().expect("a hash has 32 bytes");
        !self.older.contains(&hash) && self.newer.insert(hash)
    }
}

/// Remembers the first token of an exchange, which the library has accepted.
///
/// # Errors
/// The token is a replay, or is malformed and so cannot be checked.
pub(super) fn check_and_record(token: &[u8]) -> Result<(), String> {
    let authenticator = authenticator(token).ok_or("the token is not a Kerberos AP-REQ message")?;
    let is_new = ACCEPTED.lock().insert(authenticator);
    if is_new { Ok(()) } else { Err("the token was used before: it is a replay".to_owned()) }
}

/// Returns the encrypted authenticator of a token. It is the cache key, because anyone can change the fields around it
/// without invalidating the token.
///
/// Source: RFC 4121, section 4.1; RFC 4120, section 5.5.1.
fn authenticator(token: &[u8]) -> Option<&[u8]> {
    // DER tags, in the order of their nesting.
    const GSS_TOKEN: u8 = 0x60;
    const AP_REQ: u8 = 0x6e;
    const SEQUENCE: u8 = 0x30;
    const AUTHENTICATOR_FIELD: u8 = 0xa4;
    const CIPHER_FIELD: u8 = 0xa2;
    const OCTET_STRING: u8 = 0x04;
    /// Precedes the message, and is not DER.
    const AP_REQ_TOKEN_ID: [u8; 2] = [1, 0];
    let (_, _mechanism, rest) = split_element(find_element(token, GSS_TOKEN)?)?;
    let request = rest.strip_prefix(&AP_REQ_TOKEN_ID)?;
    [AP_REQ, SEQUENCE, AUTHENTICATOR_FIELD, SEQUENCE, CIPHER_FIELD, OCTET_STRING]
        .into_iter()
        .try_fold(request, find_element)
}

/// Returns the contents of the first DER element with this tag.
fn find_element(mut bytes: &[u8], wanted: u8) -> Option<&[u8]> {
    loop {
        let (tag, contents, rest) = split_element(bytes)?;
        if tag == wanted {
            return Some(contents);
        }
        bytes = rest;
    }
}

/// Splits off a DER element: its tag, its contents, and the bytes after it.
fn split_element(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    // Five low bits that are all set begin a tag of several bytes, which Kerberos does not use.
    let (&[tag, length_byte], rest) = bytes.split_first_chunk().filter(|([tag, _], _)| tag & 0x1f != 0x1f)?;
    let (length, rest) = match length_byte {
        0..=0x7f => (usize::from(length_byte), rest),
        // In the long form, the low bits count the bytes of the length.
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(length_byte & 0x7f))?;
            (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    Some((tag, contents, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let contents = parts.concat();
        [&[tag, 0x82][..], &(contents.len() as u16).to_be_bytes(), &contents].concat()
    }

    fn token(options: u8, cipher: &[u8]) -> Vec<u8> {
        let encrypted = der(0x30, &[&der(0xa0, &[&[2, 1, 18]]), &der(0xa2, &[&der(0x04, &[cipher])])]);
        let fields = der(0x30, &[&der(0xa2, &[&[options]]), &der(0xa3, &[b"ticket"]), &der(0xa4, &[&encrypted])]);
        der(0x60, &[&der(0x06, &[b"krb5"]), &[1, 0], &der(0x6e, &[&fields])])
    }

    #[test]
    fn a_replay_is_rejected_even_if_unprotected_fields_differ() {
        assert_eq!(check_and_record(&token(0, b"first")), Ok(()));
        assert_eq!(check_and_record(&token(0, b"second")), Ok(()));
        assert!(check_and_record(&token(0x20, b"first")).unwrap_err().contains("replay"));
        let whole = token(0, b"third");
        assert!((0..whole.len()).all(|length| check_and_record(&whole[..length]).is_err()));
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_the_newest_logins() {
        let mut cache = ReplayCache { newer: BTreeSet::new(), older: BTreeSet::new() };
        assert!((0..=2 * GENERATION_SIZE).all(|login| cache.insert(&login.to_le_bytes())));
        assert!(!cache.insert(&GENERATION_SIZE.to_le_bytes()));
        assert!(cache.insert(&0_usize.to_le_bytes()));
    }
}
