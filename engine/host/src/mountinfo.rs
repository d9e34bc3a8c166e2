//! Parses the mount table in `/proc/self/mountinfo`.

use serde::Serialize;

/// An entry of `/proc/self/mountinfo`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Mount {
    /// Directory within its file system that is mounted.
    #[serde(skip)]
    pub root: String,
    pub point: String,
    /// Type of the file system, such as ext4.
    pub kind: String,
    /// The device, as the mount names it.
    pub source: String,
    /// Options of the mount and of the file system.
    pub options: Vec<String>,
    /// Number of the device, `major:minor`.
    pub number: String,
}

impl Mount {
    /// Parses `/proc/self/mountinfo`. A line has numbers, device, root, mount point, options, optional fields, a dash,
    /// type, source, more options.
    pub fn parse_all(mountinfo: &str) -> impl Iterator<Item = Mount> {
        mountinfo.lines().filter_map(|line| {
            let (front, back) = line.split_once(" - ")?;
            let front: Vec<&str> = front.split(' ').collect();
            let [_, _, number, root, point, options, ..] = front[..] else { return None };
            let mut back = back.split(' ');
            let (kind, source) = (back.next()?.to_owned(), back.next()?.to_owned());
            let options = options.split(',').chain(back.next().unwrap_or_default().split(','));
            let options = options.filter(|option| !option.is_empty()).map(str::to_owned).collect();
            let (root, point, number) = (unescape(root), unescape(point), number.to_owned());
            Some(Mount { root, point, kind, source, options, number })
        })
    }
}

/// Decodes a path of fstab or mountinfo, in which whitespace is written as a backslash and three octal digits.
pub fn unescape(text: &str) -> String {
    let mut parts = text.split('\\');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |plain, part| match part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
        Some(byte) => format!("{plain}{}{}", char::from(byte), &part[3..]),
        None => format!("{plain}\\{part}"),
    })
}
