//! Access control: identities, access control lists, and the rules that match one against the other.
//!
//! Supported schemes: `world`, `auth` (only while a list is being made), `digest`, `ip`, `x509` where there is TLS, `sasl` where
//! that is configured, and `super`, which passes everything.
//!
//! Source: `PrepRequestProcessor.fixupACL`, `ZooKeeperServer.checkACL`, `DigestAuthenticationProvider`,
//! `IPAuthenticationProvider`, `X509AuthenticationProvider`, `SASLAuthenticationProvider`.

mod checker;
mod index;

pub(crate) use checker::Checker;
pub use ringkeeper_protocol::identity::Id;

use crate::distinguished_name;
use crate::error_code::ErrorCode;
use crate::sasl::Principal;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use hashbrown::HashSet;
use index::LazyIndex;
use md5::Md5;
use sha1::{Digest as _, Sha1};
use sha2::{Sha224, Sha256, Sha384, Sha512};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};
use std::sync::Arc;

/// The bits of [`Acl::perms`].
pub mod perms {
    /// Read data, children and the list itself.
    pub const READ: i32 = 1;
    /// Change the data.
    pub const WRITE: i32 = 2;
    /// Create children.
    pub const CREATE: i32 = 4;
    /// Delete children.
    pub const DELETE: i32 = 8;
    /// Change the list itself.
    pub const ADMIN: i32 = 16;
    pub const ALL: i32 = 31;
}

/// One entry of an access control list: an identity and its permissions.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Acl {
    /// Union of [`perms`]. Other bits are kept as the client sent them and mean nothing.
    pub perms: i32,
    /// Scheme that defines the form of `id`.
    pub scheme: Box<str>,
    /// The identity, in the scheme's own form.
    pub id: Box<str>,
    /// Index of a long list, kept in its first entry so that it lives as long as the shared list.
    index: LazyIndex,
}

/// Longest list that is checked entry by entry, without an index.
pub(crate) const SCANNED_MAX: usize = 16;

/// Longest stored list, as counted by [`length`].
const LENGTH_MAX: usize = crate::frame::MAX_LEN / 4;

/// A node's access control list. `None` is the open list, world:anyone with all permissions: by far the commonest.
pub type AclRef = Option<Arc<[Acl]>>;

/// Scheme of a name that stands for every user of SASL (`letAnySaslUserDoX`). Each client that has logged in by SASL holds it
/// beside its own identity; no client sees it.
pub(crate) const ANY_SASL_USER: &str = "sasl*";

impl Acl {
    pub fn new(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl { perms, scheme: scheme.into(), id: id.into(), index: LazyIndex::default() }
    }

    /// The only entry of the open list.
    pub fn open() -> Acl {
        Acl::new(perms::ALL, "world", "anyone")
    }

    fn is_open(&self) -> bool {
        self.perms == perms::ALL && is_world(&self.scheme, &self.id)
    }

    fn length(&self) -> usize {
        32 + self.scheme.len() + self.id.len()
    }

    /// Returns true if this entry names the identity, which is not an address.
    fn names(&self, held: &Id) -> bool {
        match &*held.scheme {
            // The user `super` passes where any user of SASL does.
            "sasl" if &*held.id == "super" => &*self.scheme == "sasl",
            ANY_SASL_USER => &*self.scheme == "sasl" && self.id == held.id,
            _ => self.scheme == held.scheme && self.id == held.id,
        }
    }
}

/// Returns true if a client with the identities `who` has the permission `perm`. One common bit is enough: `READ | ADMIN` asks
/// for either.
///
/// The cost hardly depends on the length of the list, except in the first check of a long one, which builds its index.
///
/// An empty list forbids nothing.
pub fn allows(acl: &AclRef, perm: i32, who: &[Id]) -> bool {
    let Some(entries) = acl else { return (perms::ALL & perm) != 0 || is_super(who) };
    if entries.is_empty() || is_super(who) {
        return true;
    }
    if entries.len() > SCANNED_MAX {
        entries[0].index.of(entries).allows(entries, perm, who)
    } else {
        scan(entries, perm, who)
    }
}

/// Checks a list entry by entry.
fn scan(entries: &[Acl], perm: i32, who: &[Id]) -> bool {
    let granting = || entries.iter().filter(|entry| entry.perms & perm != 0);
    let admits = |held: &Id| {
        if &*held.scheme != "ip" {
            return granting().any(|entry| entry.names(held));
        }
        let mut ranges = granting().filter_map(IpRange::of_entry).peekable();
        ranges.peek().is_some()
            && IpRange::of_client(&held.id).is_some_and(|client| ranges.any(|range| range.contains(client)))
    };
    granting().any(|entry| is_world(&entry.scheme, &entry.id)) || who.iter().any(admits)
}

/// Returns the bytes that a list takes in a transaction, or a little more.
pub(crate) fn length(acl: &AclRef) -> usize {
    acl.as_deref().unwrap_or_default().iter().map(Acl::length).sum()
}

/// Schemes that depend on a server's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Schemes {
    /// No client can authenticate by `digest` (`DigestAuthenticationProvider.enabled=false`).
    pub without_digest: bool,
    /// Clients may have certificates (`secureClientPort`).
    pub x509: bool,
    /// The identities of these clients are not the subjects of their certificates, but other names.
    pub x509_names: bool,
    /// Clients can authenticate by SASL.
    pub sasl: bool,
}

/// Converts the list that a client has sent into the list that is stored: duplicates go (the first stays), `auth` becomes the
/// sender's own identities, the open list becomes `None`.
///
/// # Errors
/// [`ErrorCode::InvalidAcl`] for an empty list, an entry that no scheme accepts, `auth` from a client that has
/// not authenticated, and a list that is too long for a transaction.
pub fn fixup(acl: &[Acl], who: &[Id], schemes: Schemes) -> Result<AclRef, ErrorCode> {
    if acl.is_empty() {
        return Err(ErrorCode::InvalidAcl);
    }
    let mut fixed: Vec<Acl> = Vec::with_capacity(acl.len());
    let has_auth = acl.iter().any(|entry| &*entry.scheme == "auth");
    let proved: Vec<&Id> = if has_auth { who.iter().filter(|held| is_proved(held)).collect() } else { Vec::new() };
    let (mut seen, mut length) = (HashSet::new(), 0);
    for entry in acl {
        if acl.len() > 1 && !seen.insert((entry.perms, &*entry.scheme, &*entry.id)) {
            continue;
        }
        let before = fixed.len();
        match &*entry.scheme {
            "world" if &*entry.id == "anyone" => fixed.push(entry.clone()),
            "auth" if !proved.is_empty() => {
                fixed.extend(proved.iter().map(|held| Acl::new(entry.perms, &held.scheme, &held.id)));
            }
            "digest" if !schemes.without_digest && is_valid_digest(&entry.id) => fixed.push(entry.clone()),
            "ip" if IpRange::parse(&entry.id).is_some() => fixed.push(entry.clone()),
            "x509" if schemes.x509 && (distinguished_name::is_valid(&entry.id) || schemes.x509_names) => {
                fixed.push(entry.clone())
            }
            "sasl" if schemes.sasl && Principal::parse(&entry.id).is_some() => fixed.push(entry.clone()),
            _ => return Err(ErrorCode::InvalidAcl),
        }
        // Tested for each entry, because `auth` multiplies entries by identities.
        length += fixed[before..].iter().map(Acl::length).sum::<usize>();
        if length > LENGTH_MAX {
            return Err(ErrorCode::InvalidAcl);
        }
    }
    match &fixed[..] {
        [only] if only.is_open() => Ok(None),
        _ => Ok(Some(fixed.into())),
    }
}

/// Returns the address of a client in the spelling of Java (`InetAddress.getHostAddress`), by which the scheme `ip` knows it: all
/// eight groups of IPv6, with the zone of an address that has one. An IPv4 client of an IPv6 socket is IPv4.
pub fn host_address(client: SocketAddr) -> String {
    let groups = match client.ip().to_canonical() {
        IpAddr::V4(ip) => return ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    };
    match client {
        SocketAddr::V6(v6) if v6.scope_id() != 0 => format!("{groups}%{}", v6.scope_id()),
        _ => groups,
    }
}

/// Hash algorithm for passwords of the scheme `digest` (`DigestAuthenticationProvider.digestAlg`). All servers of an ensemble
/// must have the same one, and changing it means changing all lists that name a user.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DigestAlgorithm {
    #[default]
    Sha1,
    Md5,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha3_224,
    Sha3_256,
    Sha3_384,
    Sha3_512,
}

impl DigestAlgorithm {
    /// Parses Java's name of an algorithm.
    pub fn parse(name: &str) -> Option<DigestAlgorithm> {
        Some(match &*name.to_ascii_uppercase() {
            "SHA1" | "SHA-1" | "SHA" => DigestAlgorithm::Sha1,
            "MD5" => DigestAlgorithm::Md5,
            "SHA-224" => DigestAlgorithm::Sha224,
            "SHA-256" => DigestAlgorithm::Sha256,
            "SHA-384" => DigestAlgorithm::Sha384,
            "SHA-512" => DigestAlgorithm::Sha512,
            "SHA3-224" => DigestAlgorithm::Sha3_224,
            "SHA3-256" => DigestAlgorithm::Sha3_256,
            "SHA3-384" => DigestAlgorithm::Sha3_384,
            "SHA3-512" => DigestAlgorithm::Sha3_512,
            _ => return None,
        })
    }

    /// Returns the digest scheme's identity for a credential `user:password`: `user:BASE64(HASH(user:password))`.
    /// Without a colon the whole is the user. Bytes that are not UTF-8 count as U+FFFD.
    pub fn id(self, user_password: &[u8]) -> String {
        let text = String::from_utf8_lossy(user_password);
        let user = text.split(':').next().unwrap_or_default();
        let bytes = text.as_bytes();
        let hash = match self {
            DigestAlgorithm::Sha1 => Sha1::digest(bytes).to_vec(),
            DigestAlgorithm::Md5 => Md5::digest(bytes).to_vec(),
            DigestAlgorithm::Sha224 => Sha224::digest(bytes).to_vec(),
            DigestAlgorithm::Sha256 => Sha256::digest(bytes).to_vec(),
            DigestAlgorithm::Sha384 => Sha384::digest(bytes).to_vec(),
            DigestAlgorithm::Sha512 => Sha512::digest(bytes).to_vec(),
            DigestAlgorithm::Sha3_224 => Sha3_224::digest(bytes).to_vec(),
            DigestAlgorithm::Sha3_256 => Sha3_256::digest(bytes).to_vec(),
            DigestAlgorithm::Sha3_384 => Sha3_384::digest(bytes).to_vec(),
            DigestAlgorithm::Sha3_512 => Sha3_512::digest(bytes).to_vec(),
        };
        format!("{user}:{}", BASE64.encode(hash))
    }

    /// Returns the identity of a client that has this password.
    pub fn identity(self, user_password: &[u8]) -> Id {
        Id::new("digest", &self.id(user_password))
    }
}

/// Returns the name of an identity for people: without the hash of a password. `super` has no name of its own.
pub fn user_name(who: &Id) -> &str {
    match &*who.scheme {
        "digest" => who.id.split(':').next().unwrap_or_default(),
        "super" | ANY_SASL_USER => "",
        _ => &who.id,
    }
}

fn is_world(scheme: &str, id: &str) -> bool {
    scheme == "world" && id == "anyone"
}

fn is_super(who: &[Id]) -> bool {
    who.iter().any(|held| &*held.scheme == "super")
}

/// Returns true for an identity that its holder has proved with a credential (an address proves nothing).
fn is_proved(held: &Id) -> bool {
    matches!(&*held.scheme, "digest" | "sasl" | "x509")
}

/// Returns true for two parts with a colon between them; colons at the end do not count (Java's `split` drops empty parts there).
fn is_valid_digest(id: &str) -> bool {
    id.trim_end_matches(':').split(':').count() == 2
}

/// An address range, `addr` or `addr/bits`, of both families in 16 bytes. An address of one family is never in a range of the
/// other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct IpRange {
    /// Zero beyond `bits`.
    addr: u128,
    /// Bits of `addr` that count, from the top; the family's full width if the text names none.
    bits: u32,
    v6: bool,
}

impl IpRange {
    fn parse(text: &str) -> Option<IpRange> {
        let Some((addr, bits)) = text.split_once('/') else { return parse_addr(text) };
        let (range, bits) = (parse_addr(addr)?, bits.parse::<u32>().ok()?);
        (bits <= range.bits).then(|| range.widened(bits))
    }

    fn of_entry(entry: &Acl) -> Option<IpRange> {
        if &*entry.scheme == "ip" { IpRange::parse(&entry.id) } else { None }
    }

    /// Returns the range that has only a client's address.
    fn of_client(held: &str) -> Option<IpRange> {
        // The zone names the network over which the client reaches this server; lists cannot name one.
        parse_addr(held.split('%').next().unwrap_or_default())
    }

    /// Returns the range of the first `bits` bits.
    fn widened(self, bits: u32) -> IpRange {
        let mask = if bits == 0 { 0 } else { u128::MAX << (128 - bits) };
        IpRange { addr: self.addr & mask, bits, v6: self.v6 }
    }

    fn contains(self, client: IpRange) -> bool {
        client.widened(self.bits) == self
    }
}

/// Returns the range that has only this address, at the top end of its 128 bits.
fn parse_addr(text: &str) -> Option<IpRange> {
    if text.contains(':') {
        // Java does not accept an IPv4 address at its end.
        let v6: Ipv6Addr = text.parse().ok().filter(|_| !text.contains('.'))?;
        return Some(IpRange { addr: v6.to_bits(), bits: 128, v6: true });
    }
    let mut octets = [0u8; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        *octet = parts.next()?.parse().ok()?;
    }
    let addr = u128::from(u32::from_be_bytes(octets)) << 96;
    parts.next().is_none().then_some(IpRange { addr, bits: 32, v6: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITH_TLS: Schemes = Schemes { without_digest: false, x509: true, x509_names: false, sasl: false };

    fn list(entries: &[(i32, &str, &str)]) -> AclRef {
        Some(entries.iter().map(|(perms, scheme, id)| Acl::new(*perms, scheme, id)).collect())
    }

    fn ids(ids: &[(&str, &str)]) -> Vec<Id> {
        ids.iter().map(|(scheme, id)| Id::new(scheme, id)).collect()
    }

    #[test]
    fn digests_are_those_of_zookeeper() {
        assert_eq!(DigestAlgorithm::Sha1.id(b"super:admin"), "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=");
        assert_eq!(DigestAlgorithm::Sha1.id(b"user:a:b").split_once(':').unwrap().0, "user");
        assert!(DigestAlgorithm::Sha1.id(b"nocolon").starts_with("nocolon:"));
        assert_eq!(DigestAlgorithm::Sha1.id(b"a\xff:x"), DigestAlgorithm::Sha1.id("a\u{fffd}:x".as_bytes()));
    }

    /// The hashes are those of `openssl dgst -binary | base64`.
    #[test]
    fn digest_algorithms_have_javas_names_and_hashes() {
        for (name, hash) in [
            ("sha", "xQJmxLMiHGwaqBvst5y6rkB6HQs="),
            ("MD5", "vmvqb9Jqk1r+pQsU7OKtLQ=="),
            ("SHA-256", "wtZw1Um4mq1rRKbXqxHs8ueodBP35/JhtBP/nwJ62WY="),
            ("SHA-224", "TKEn5Y1mky3Uh6A7+bMh1TPJgKlkcRututL4gg=="),
            ("SHA-384", "AiQTwhiDeP3kDoiUQOML+I9miGA1gKrmc4a4kQiyxZuR/PE8jM/7K5jr7trT/Q8d"),
            ("SHA-512", "ICbpgQLY7IUUeqcBGefDeb/WOl1Du5KoY5RX0+hDpW6UmhIeG6yfXhhCfQJHZChZeBdvUBXNvoumekY+NNKIPg=="),
            ("SHA3-224", "lQBR4+SBNfwCatzl7SI1BZjj79SPiQlvaNYdyA=="),
            ("SHA3-384", "n/1qY03X29x69kCFY+QusMs5JjBsIbsuO9GDSsEiJd988vo6s+XUL6fUu+xPCoyS"),
            ("SHA3-512", "oqMHFOxcJdRIfsJaSRrLtjFjRGzBqKAig8eLLCwzc7HRwsfhOVcPeJpiHP86f9w2QDqDm6yl+5x5CsdwGrp2dw=="),
            ("SHA3-256", "n/RvsobH/8zZOcOjetd7nUc1fh+dZeopA1uboPolGDE="),
        ] {
            let id = DigestAlgorithm::parse(name).unwrap().id(b"super:admin");
            assert_eq!(id, format!("super:{hash}"), "{name}");
        }
        assert_eq!(DigestAlgorithm::parse("SHA-3"), None);
        let off = Schemes { without_digest: true, ..Schemes::default() };
        assert_eq!(fixup(&[Acl::new(1, "digest", "u:h")], &[], off), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn open_acl_allows_everything_and_others_only_their_permissions() {
        assert!(allows(&None, perms::WRITE, &[]));
        assert!(allows(&list(&[]), perms::ADMIN, &[]));
        let read_only = list(&[(perms::READ, "world", "anyone")]);
        assert!(allows(&read_only, perms::READ, &[]));
        assert!(!allows(&read_only, perms::WRITE, &ids(&[("ip", "1.2.3.4"), ("digest", "a:b")])));
        assert!(allows(&read_only, perms::WRITE, &ids(&[("super", "")])));
        assert!(allows(&read_only, perms::READ | perms::ADMIN, &[]));
        assert!(!allows(&list(&[(31, "world", "somebody")]), perms::READ, &[]));
        assert!(!allows(&list(&[(0, "world", "anyone")]), perms::READ, &[]));
    }

    #[test]
    fn acl_is_rejected_only_above_the_maximum_length() {
        let user = "u".repeat(LENGTH_MAX - 32 - "digest".len() - ":h".len());
        let check = |user: &str| fixup(&[Acl::new(1, "digest", &format!("{user}:h"))], &[], WITH_TLS).map(drop);
        assert_eq!((check(&user), check(&(user + "u"))), (Ok(()), Err(ErrorCode::InvalidAcl)));
    }

    #[test]
    fn other_schemes_compare_by_equality_within_the_scheme() {
        let acl = list(&[(perms::READ, "digest", "u:h"), (perms::WRITE, "x509", "CN=a")]);
        assert!(allows(&acl, perms::READ, &ids(&[("ip", "::1"), ("digest", "u:h")])));
        assert!(!allows(&acl, perms::READ, &ids(&[("sasl", "u:h"), ("digest", "u:g")])));
        assert!(!allows(&acl, perms::WRITE, &ids(&[("digest", "u:h")])));
        assert!(allows(&acl, perms::WRITE, &ids(&[("x509", "CN=a")])));
    }

    #[test]
    fn addresses_match_by_prefix() {
        let cases = [
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("10.0.0.0/8", "10.255.3.4", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.1.2.3/0", "99.0.0.1", true),
            ("192.168.129.0/17", "192.168.200.1", true),
            ("192.168.129.0/17", "192.168.127.1", false),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "1.2.3.4", false),
            ("::1", "0:0:0:0:0:0:0:1", true),
            ("2001:db8::/32", "2001:db8:ffff:0:0:0:0:1", true),
            ("2001:db8::/33", "2001:db8:ffff:0:0:0:0:1", false),
            ("fe80::1/128", "fe80:0:0:0:0:0:0:1", true),
            ("fe80::1/128", "fe80:0:0:0:0:0:0:2", false),
            ("fe80::1", "fe80:0:0:0:0:0:0:1%2", true),
            ("fe80::1", "fe80:0:0:0:0:0:0:2%2", false),
        ];
        for (range, addr, expected) in cases {
            let acl = list(&[(perms::READ, "ip", range)]);
            assert_eq!(allows(&acl, perms::READ, &ids(&[("ip", addr)])), expected, "{addr} in {range}");
        }
    }

    #[test]
    fn host_addresses_are_formatted_as_in_java() {
        for (client, host) in [
            ("10.0.0.1:7", "10.0.0.1"),
            ("[::ffff:10.0.0.1]:7", "10.0.0.1"),
            ("[::1]:7", "0:0:0:0:0:0:0:1"),
            ("[2001:DB8::0a:0]:7", "2001:db8:0:0:0:0:a:0"),
            ("[fe80::1%2]:7", "fe80:0:0:0:0:0:0:1%2"),
        ] {
            assert_eq!(host_address(client.parse().unwrap()), host);
        }
    }

    #[test]
    fn address_texts_are_checked() {
        for good in ["1.2.3.4", "1.2.3.4/0", "1.2.3.4/32", "::", "::1", "1::", "1:2:3:4:5:6:7:8", "1::8/128", "a:B::c"]
        {
            assert!(fixup(&[Acl::new(31, "ip", good)], &[], Schemes::default()).is_ok(), "{good}");
        }
        let bad = "1.2.3 1.2.3.4.5 1.2.3.256 1.2.3.-1 1.2.3.4/33 1.2.3.4/-1 1.2.3.4/ 1.2.3.4/8/8 a 1:2:3:4:5:6:7 \
                   1:2:3:4:5:6:7:8:9 1::2::3 1:2:3:4:5:6:7::8 :1 12345:: ::g ::1/129 ::ffff:1.2.3.4 1:::2 localhost";
        for bad in bad.split(' ').chain([""]) {
            assert_eq!(fixup(&[Acl::new(31, "ip", bad)], &[], Schemes::default()), Err(ErrorCode::InvalidAcl), "{bad}");
        }
    }

    #[test]
    fn digest_ids_have_exactly_two_parts() {
        for (id, valid) in
            [("u:h", true), (":h", true), ("u:h:", true), ("u:h::", true), ("u:", false), ("", false), (":", false)]
        {
            assert_eq!(fixup(&[Acl::new(1, "digest", id)], &[], Schemes::default()).is_ok(), valid, "{id:?}");
        }
        for id in ["u", "u:h:i", "u::h", "::"] {
            assert!(fixup(&[Acl::new(1, "digest", id)], &[], Schemes::default()).is_err(), "{id:?}");
        }
    }

    #[test]
    fn fixup_removes_duplicates_and_maps_the_open_acl_to_none() {
        let (a, b) = (Acl::new(31, "digest", "a:b"), Acl::new(1, "world", "anyone"));
        let fixed = fixup(&[a.clone(), b.clone(), a.clone(), a.clone()], &[], Schemes::default()).unwrap();
        assert_eq!(fixed.as_deref(), Some(&[a.clone(), b][..]));
        assert_eq!(fixup(&[Acl::open(), Acl::open()], &[], Schemes::default()), Ok(None));
        assert_eq!(fixup(&[Acl::open(), a], &[], Schemes::default()).unwrap().unwrap().len(), 2);
        assert_eq!(fixup(&[], &[], Schemes::default()), Err(ErrorCode::InvalidAcl));
        let odd = Acl::new(255, "world", "anyone");
        assert_eq!(fixup(std::slice::from_ref(&odd), &[], Schemes::default()).unwrap().as_deref(), Some(&[odd][..]));
    }

    #[test]
    fn auth_scheme_expands_to_the_authenticated_identities() {
        let who = ids(&[("ip", "1.2.3.4"), ("digest", "a:x"), ("super", ""), ("sasl", "joe"), ("digest", "b:y")]);
        let fixed = fixup(&[Acl::new(7, "auth", "whatever")], &who, Schemes::default()).unwrap().unwrap();
        assert_eq!(
            &fixed[..],
            &[Acl::new(7, "digest", "a:x"), Acl::new(7, "sasl", "joe"), Acl::new(7, "digest", "b:y")]
        );
        assert_eq!(fixup(&[Acl::new(7, "auth", "")], &who[..1], Schemes::default()), Err(ErrorCode::InvalidAcl));
        assert_eq!(fixup(&[Acl::open(), Acl::new(7, "auth", "")], &[], Schemes::default()), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn the_expansion_of_auth_stops_at_the_longest_list() {
        let who: Vec<Id> = (0..1_000).map(|user| Id::new("digest", &format!("{user:01000}:x"))).collect();
        // The whole expansion would take 50 GB.
        let entries: Vec<Acl> = (0..50_000).map(|perms| Acl::new(perms, "auth", "")).collect();
        assert_eq!(fixup(&entries, &who, Schemes::default()), Err(ErrorCode::InvalidAcl));
        assert_eq!(fixup(&entries[..2], &who, Schemes::default()).unwrap().unwrap().len(), 2_000);
    }

    #[test]
    fn schemes_without_a_provider_are_rejected() {
        for (scheme, id) in
            [("world", "x"), ("super", ""), ("sasl", "joe"), ("x509", "CN=a"), ("", ""), ("DIGEST", "a:b")]
        {
            assert_eq!(
                fixup(&[Acl::new(1, scheme, id)], &[], Schemes::default()),
                Err(ErrorCode::InvalidAcl),
                "{scheme}"
            );
        }
    }

    #[test]
    fn subjects_of_certificates_are_identities_where_there_is_tls() {
        let entry = Acl::new(1, "x509", "CN=app,O=org");
        assert_eq!(fixup(std::slice::from_ref(&entry), &[], WITH_TLS).unwrap().as_deref(), Some(&[entry][..]));
        assert_eq!(fixup(&[Acl::new(1, "x509", "app")], &[], WITH_TLS), Err(ErrorCode::InvalidAcl));
        let boss = ids(&[("super", "CN=b"), ("x509", "CN=b")]);
        assert!(allows(&list(&[(0, "x509", "CN=a")]), perms::ADMIN, &boss));
    }
}
