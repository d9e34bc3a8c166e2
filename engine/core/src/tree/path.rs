//! Rules of paths, their parts, and the hash by which nodes are found.

/// Checks the rules for paths of writes: begins with `/`, does not end with it (except the root), no component that is
/// empty, `.` or `..`, no character that ZooKeeper refuses.
///
/// Source: `PathUtils.validatePath`.
///
/// # Errors
/// `()` if a rule is broken; clients get only `BadArguments`.
#[expect(clippy::result_unit_err, reason = "there is nothing to tell but that it is wrong")]
pub fn validate(path: &str) -> Result<(), ()> {
    if path == "/" {
        return Ok(());
    }
    let rest = path.strip_prefix('/').ok_or(())?;
    if is_plain(path.as_bytes()) {
        return Ok(());
    }
    let component_ok = |name: &str| !matches!(name, "" | "." | "..") && !name.chars().any(is_refused);
    if rest.split('/').all(component_ok) { Ok(()) } else { Err(()) }
}

const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = ONES << 7;

/// Returns the high bit of each byte of `word` that equals `byte`.
const fn bytes_equal(word: u64, byte: u8) -> u64 {
    let differs = word ^ (ONES * byte as u64);
    !((differs & !HIGH_BITS).wrapping_add(!HIGH_BITS) | differs) & HIGH_BITS
}

/// Returns up to eight bytes from the offset `at` as a number, with zeros for those behind the end.
#[inline]
fn word_at(bytes: &[u8], at: usize) -> u64 {
    match bytes[at..].first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => last_word(bytes, &bytes[at..]),
    }
}

/// Returns true for the usual kind of valid path, which is recognized sixteen bytes at a time: printable ASCII, and after every
/// slash a character other than a slash or a dot.
#[inline]
fn is_plain(path: &[u8]) -> bool {
    // A dot and a slash differ in the lowest bit. Without branches, the compiler can use vector instructions.
    let is_wrong =
        |before: u8, byte: u8| (byte.wrapping_sub(b' ') > b'~' - b' ') | (before == b'/') & (byte | 1 == b'/');
    let has_wrong = |bytes: &[u8; 17]| (0..16).fold(false, |wrong, at| wrong | is_wrong(bytes[at], bytes[at + 1]));
    let wrong = match path.last_chunk() {
        Some(last) => {
            let (mut wrong, mut rest) = (has_wrong(last), path);
            while let Some(chunk) = rest.first_chunk() {
                (wrong, rest) = (wrong | has_wrong(chunk), &rest[16..]);
            }
            wrong
        }
        None => path.windows(2).any(|pair| is_wrong(pair[0], pair[1])),
    };
    !wrong && path.first() == Some(&b'/') && path.last() != Some(&b'/')
}

/// The hashes of a path and of its parent, so that a write computes them once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathHashes {
    pub(crate) own: PathHash,
    pub(crate) parent: PathHash,
}

/// Returns the hashes of a path if it is valid and of the usual kind, which includes that it is ASCII and not the root.
pub(crate) fn plain_hash(path: &[u8]) -> Option<PathHashes> {
    is_plain(path).then(|| hashes(path)).map(|(_, parent, own)| PathHashes { own, parent })
}

/// Splits a path at its last slash. The search takes eight bytes at a time.
#[inline]
fn split_name(path: &str) -> Option<(&str, &str)> {
    let mut rest = path.as_bytes();
    let slash = loop {
        let Some((before, word)) = rest.split_last_chunk() else { break rest.iter().rposition(|byte| *byte == b'/')? };
        match bytes_equal(u64::from_le_bytes(*word), b'/').checked_ilog2() {
            Some(bit) => break before.len() + bit as usize / 8,
            None => rest = before,
        }
    };
    Some((&path[..slash], &path[slash + 1..]))
}

/// Returns the path of the parent. The root is its own parent.
pub fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(slash) => &path[..slash],
    }
}

/// Returns the nodes above `path`, nearest first, the root last. The root has none.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let mut path = path;
    std::iter::from_fn(move || {
        if path.len() <= 1 {
            return None;
        }
        path = parent(path);
        Some(path)
    })
}

/// Returns true for characters that no component may contain: controls, the private use area, the specials at the end
/// of the basic plane, and all characters beyond it, which are surrogates in ZooKeeper.
fn is_refused(c: char) -> bool {
    matches!(c, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

/// Hash of a path, folded component by component, so that a child's hash follows from its parent's. It is the same on
/// every server and for all time: the digest of the tree depends on it.
pub(crate) type PathHash = u64;

pub(super) const ROOT_HASH: PathHash = 0x9E37_79B9_7F4A_7C15;

const MULTIPLIER: u64 = 0xD6E8_FEB8_6659_FD93;

#[inline]
pub(super) fn child_hash(parent: PathHash, name: &[u8]) -> PathHash {
    let mut hash = parent ^ (name.len() as u64).wrapping_mul(MULTIPLIER);
    let (words, rest) = name.as_chunks();
    for word in words {
        hash = fold(hash ^ u64::from_le_bytes(*word), MULTIPLIER);
    }
    if !rest.is_empty() {
        hash = fold(hash ^ last_word(name, rest), MULTIPLIER);
    }
    fold(hash, ROOT_HASH)
}

/// Returns the bytes as text, if they are UTF-8 without a slash. Eight are checked at once: the standard library takes
/// several times as long for short texts.
#[inline]
pub(super) fn as_name(bytes: &[u8]) -> Option<&str> {
    // Sets the high bit of some byte if any is a slash or is not ASCII.
    let suspect = |word: u64| word | (word ^ (ONES * b'/' as u64)).wrapping_sub(ONES);
    let (words, rest) = bytes.as_chunks();
    let last = if rest.is_empty() { 0 } else { suspect(last_word(bytes, rest)) };
    if words.iter().fold(last, |all, word| all | suspect(u64::from_le_bytes(*word))) & HIGH_BITS == 0 {
        // SAFETY: no byte has its high bit set, and ASCII is UTF-8.
        return Some(unsafe { str::from_utf8_unchecked(bytes) });
    }
    str::from_utf8(bytes).ok().filter(|name| !name.contains('/'))
}

/// Returns the last bytes of a name, `rest`, as a number. Names are short: a call to copy them would take as long as
/// the hash.
#[inline]
fn last_word(name: &[u8], rest: &[u8]) -> u64 {
    match name.last_chunk() {
        Some(last) => u64::from_le_bytes(*last) >> (64 - 8 * rest.len()),
        None => rest.iter().rev().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
    }
}

/// Returns the XOR of both halves of the 128-bit product.
pub(super) const fn fold(a: u64, b: u64) -> u64 {
    let product = (a as u128).wrapping_mul(b as u128);
    (product as u64) ^ ((product >> 64) as u64)
}

/// Returns the offset of the last component of a path other than the root, the hash of its parent, and its own.
#[inline]
fn hashes(path: &[u8]) -> (usize, PathHash, PathHash) {
    let (mut parent_hash, mut start, mut offset) = (ROOT_HASH, 1, 1);
    while offset < path.len() {
        let mut slashes = bytes_equal(word_at(path, offset), b'/');
        while slashes != 0 {
            let end = offset + slashes.trailing_zeros() as usize / 8;
            parent_hash = component_hash(parent_hash, &path[..end], start);
            (start, slashes) = (end + 1, slashes & (slashes - 1));
        }
        offset += 8;
    }
    (start, parent_hash, component_hash(parent_hash, path, start))
}

/// Returns the [`child_hash`] of `path[start..]`. The bytes before a short name let it be loaded as one word.
#[inline]
fn component_hash(parent: PathHash, path: &[u8], start: usize) -> PathHash {
    match (path.len() - start, path.last_chunk()) {
        (len @ 1..=8, Some(last)) => {
            let word = u64::from_le_bytes(*last) >> (64 - 8 * len);
            fold(fold(parent ^ (len as u64).wrapping_mul(MULTIPLIER) ^ word, MULTIPLIER), ROOT_HASH)
        }
        _ => child_hash(parent, &path[start..]),
    }
}

/// Returns true if the slices, which are equally long, are equal. Names are short: a call to `memcmp` would take longer.
#[inline]
pub(super) fn is_same_name(a: &[u8], b: &[u8]) -> bool {
    match a.len() {
        1..4 => a[0] == b[0] && a[a.len() / 2] == b[a.len() / 2] && a.last() == b.last(),
        4..8 => a.first_chunk::<4>() == b.first_chunk() && a.last_chunk::<4>() == b.last_chunk(),
        8..=16 => a.first_chunk::<8>() == b.first_chunk() && a.last_chunk::<8>() == b.last_chunk(),
        _ => a == b,
    }
}

/// A path with its hash, for several lookups.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key<'a> {
    /// "/" for the root.
    pub path: &'a str,
    pub hash: PathHash,
}

impl<'a> Key<'a> {
    pub const ROOT: Key<'a> = Key { path: "/", hash: ROOT_HASH };

    /// Returns `None` if the path does not begin with `/`; "" counts as the root.
    pub fn new(path: &'a str) -> Option<Key<'a>> {
        Hashed::new(path).map(|at| Key::of(path, at.hash))
    }

    /// Returns the keys of a path's parent and of the path itself. The root is its own parent.
    pub fn with_parent(path: &'a str) -> Option<(Key<'a>, Key<'a>)> {
        Hashed::new(path).map(|at| (Key::of(at.parent_path, at.parent_hash), Key::of(path, at.hash)))
    }

    /// As [`Key::with_parent`], for a path whose [`plain_hash`] is known.
    pub fn with_hashes(path: &'a str, hashes: PathHashes) -> (Key<'a>, Key<'a>) {
        debug_assert_eq!(plain_hash(path.as_bytes()), Some(hashes), "{path}");
        let (parent_path, _) = split_name(path).expect("a valid path has a slash");
        (Key::of(parent_path, hashes.parent), Key { path, hash: hashes.own })
    }

    /// Returns the key of a valid path whose parent this is.
    pub fn child(self, path: &str) -> Option<Key<'_>> {
        Hashed::below(self.hash, path).map(|at| Key { path, hash: at.hash })
    }

    fn of(path: &'a str, hash: PathHash) -> Key<'a> {
        Key { path: if path.is_empty() { "/" } else { path }, hash }
    }
}

/// A path, split and hashed for a lookup. The root has neither parent nor name.
#[derive(Clone, Copy)]
pub(super) struct Hashed<'a> {
    /// Path without its last component: "" for the root and its children.
    pub parent_path: &'a str,
    pub name: &'a str,
    pub parent_hash: PathHash,
    pub hash: PathHash,
}

impl<'a> Hashed<'a> {
    /// Returns `None` if the path does not begin with `/`; "" counts as the root.
    pub fn new(path: &'a str) -> Option<Hashed<'a>> {
        if path.len() <= 1 {
            let root = Hashed { parent_path: "", name: "", parent_hash: ROOT_HASH, hash: ROOT_HASH };
            return matches!(path, "" | "/").then_some(root);
        }
        let bytes = path.as_bytes();
        if bytes[0] != b'/' {
            return None;
        }
        let (start, parent_hash, hash) = hashes(bytes);
        Some(Hashed { parent_path: &path[..start - 1], name: &path[start..], parent_hash, hash })
    }

    /// As [`Hashed::new`], if the hash of the parent is known. Returns `None` for a path without a name.
    #[inline]
    pub fn below(parent_hash: PathHash, path: &'a str) -> Option<Hashed<'a>> {
        let (parent_path, name) = split_name(path).filter(|(_, name)| !name.is_empty())?;
        let hash = component_hash(parent_hash, path.as_bytes(), parent_path.len() + 1);
        debug_assert_eq!(Hashed::new(path).map(|at| at.hash), Some(hash), "{path}");
        Some(Hashed { parent_path, name, parent_hash, hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_validated_as_zookeeper_does() {
        let good = "/|/a|/a/b|/...|/a../b|/..a|/.a/a.|/a b|/\u{20}|/\u{7e}|/\u{a0}|/\u{d7ff}|/\u{f900}|/\u{ffef}|/ä/字";
        for path in good.split('|') {
            assert_eq!(validate(path), Ok(()), "{path:?}");
        }
        let bad = "|a|a/b|//|/a/|/a//b|//a|/.|/..|/a/./b|/a/../b|/a/..|/a/.|/\0|/a\u{1}|/\u{1f}|/\u{7f}|/\u{9f}|/\u{e000}|\
                   /\u{f8ff}|/\u{fff0}|/\u{fffd}|/\u{ffff}|/\u{10000}|/😀|/a/b\u{0}c";
        for path in bad.split('|') {
            assert_eq!(validate(path), Err(()), "{path:?}");
        }
    }

    #[test]
    fn a_name_is_utf8_without_a_slash_at_any_position() {
        let inserts = (0..=u8::MAX).map(|byte| vec![byte]).chain(["ä", "字", "ä/"].map(Vec::from));
        for insert in inserts {
            for (before, after) in (0..18).flat_map(|before| (0..10).map(move |after| (before, after))) {
                let bytes = [&vec![b'a'; before][..], &insert, &vec![b'0'; after]].concat();
                assert_eq!(as_name(&bytes), str::from_utf8(&bytes).ok().filter(|name| !name.contains('/')));
            }
        }
    }

    #[test]
    fn paths_split_into_parent_name_and_ancestors() {
        assert_eq!(["/a/b", "/a", "/"].map(parent), ["/a", "/", "/"]);
        assert_eq!(ancestors("/a/b/c").collect::<Vec<_>>(), ["/a/b", "/a", "/"]);
        assert_eq!(ancestors("/a").collect::<Vec<_>>(), ["/"]);
        assert_eq!(ancestors("/").count(), 0);
        assert_eq!(ancestors("").count(), 0);
    }

    #[test]
    fn path_hashes_fold_by_component_and_differ_between_paths() {
        let of = |path: &str| Hashed::new(path).unwrap().hash;
        assert_eq!(of("/a/b"), child_hash(of("/a"), b"b"));
        assert_eq!(Hashed::new("/a/b").unwrap().parent_hash, of("/a"));
        assert_eq!((of(""), of("/")), (ROOT_HASH, ROOT_HASH));
        assert!(Hashed::new("a").is_none() && Hashed::new("a/b").is_none());
        let mut seen = std::collections::BTreeSet::new();
        for a in 0..40 {
            for b in 0..1000 {
                assert!(seen.insert(of(&format!("/dir{a}/node-{b:010}"))));
                assert!(seen.insert(of(&format!("/dir{a}node-{b:010}"))));
            }
        }
        for path in ["/a", "/a\0", "/a\0\0", "/a/", "/a//", "/aaaaaaaa", "/aaaaaaaa\0", "/aaaaaaa/a"] {
            assert!(seen.insert(of(path)), "{path:?}");
        }
    }

    /// The digests of stored trees depend on these numbers, which may never change.
    #[test]
    fn hashes_are_frozen() {
        let of = |path| Hashed::new(path).unwrap().hash;
        assert_eq!(of("/zookeeper"), 13_439_052_458_026_177_351);
        assert_eq!(of("/zookeeper/config"), 12_260_674_162_130_670_935);
        let all = (0..=24).map(|len| child_hash(ROOT_HASH, &b"exactly 24 bytes long..."[..len]));
        assert_eq!(all.fold(0, u64::wrapping_add), 354_920_253_906_089_389);
    }

    #[test]
    fn vectorized_path_functions_match_the_scalar_reference() {
        const PIECES: [&str; 14] =
            ["/", "/", "/", ".", "a", "0", "name", "abcdefg", " ", "~", "\u{7f}", "\u{1f}", "\0", "é"];
        let mut rng = crate::testing::Rng(53);
        for _ in 0..50_000 {
            let usual = if rng.below(2) == 0 { 10 } else { 14 };
            let path: String =
                ["/"].into_iter().chain((0..=rng.below(14)).map(|_| PIECES[rng.below(usual) as usize])).collect();
            let names = || path[1..].split('/');
            let is_valid = names().all(|name| !matches!(name, "" | "." | "..") && !name.chars().any(is_refused));
            assert_eq!(validate(&path).is_ok(), is_valid, "{path:?}");
            let hash = names().fold(ROOT_HASH, |hash, name| child_hash(hash, name.as_bytes()));
            assert_eq!(Key::new(&path).map(|key| key.hash), Some(hash), "{path:?}");
            assert!(plain_hash(path.as_bytes()).is_none_or(|plain| plain.own == hash && is_valid && path.is_ascii()));
            assert_eq!(split_name(&path), path.rsplit_once('/'));
            let mut other = path.clone().into_bytes();
            assert!(is_same_name(path.as_bytes(), &other));
            other[rng.below(path.len() as u64) as usize] ^= 1;
            assert!(!is_same_name(path.as_bytes(), &other), "{path:?}");
        }
    }
}
