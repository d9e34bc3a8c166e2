//! A recording of another machine's files, which replaces /proc and /sys in tests.

use ringkeeper_host::procfs::Files;
use std::collections::{BTreeMap, BTreeSet};

/// Recorded files: a line `@ /path` and then the text, or `@ /path -> /target` for a symbolic link.
#[derive(Default)]
pub(in crate::doctor) struct Recorded {
    texts: BTreeMap<String, String>,
    links: BTreeMap<String, String>,
}

impl Recorded {
    pub(in crate::doctor) fn parse(text: &str) -> Recorded {
        let mut recorded = Recorded::default();
        for entry in format!("\n{text}").split("\n@ ").skip(1) {
            let (header, text) = entry.split_once('\n').unwrap_or((entry, ""));
            match header.split_once(" -> ") {
                Some((path, target)) => recorded.links.insert(path.to_owned(), target.to_owned()),
                None => recorded.texts.insert(header.to_owned(), text.to_owned()),
            };
        }
        recorded
    }

    /// Returns the same machine with one file changed.
    pub(in crate::doctor) fn with(mut self, path: &str, text: &str) -> Recorded {
        self.texts.insert(path.to_owned(), text.to_owned());
        self
    }

    fn follow_link(&self, path: &str) -> String {
        let link = self.links.iter().find(|(link, _)| path == *link || path.starts_with(&format!("{link}/")));
        link.map_or_else(|| path.to_owned(), |(link, target)| format!("{target}{}", &path[link.len()..]))
    }

    fn child_names(&self, dir: &str) -> BTreeSet<String> {
        let prefix = format!("{}/", self.follow_link(dir).trim_end_matches('/'));
        let paths = self.texts.keys().chain(self.links.keys());
        let names = paths.filter_map(|path| path.strip_prefix(&prefix)?.split('/').next());
        names.map(str::to_owned).collect()
    }
}

impl Files for Recorded {
    fn text(&self, path: &str) -> Option<String> {
        let text = self.texts.get(&self.follow_link(path))?.trim();
        (!text.is_empty()).then(|| text.to_owned())
    }

    fn names(&self, dir: &str) -> Vec<String> {
        self.child_names(dir).into_iter().collect()
    }

    fn resolve(&self, path: &str) -> Option<String> {
        let path = self.follow_link(path);
        let exists = self.texts.contains_key(&path) || path == "/" || !self.child_names(&path).is_empty();
        exists.then_some(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_files_are_read_as_real_ones() {
        let files = Recorded::parse("@ /sys/a/b\n one \n@ /sys/link -> /sys/a\n@ /sys/empty\n\n");
        assert_eq!(files.text("/sys/link/b").as_deref(), Some("one"));
        assert_eq!((files.text("/sys/empty"), files.text("/sys/none")), (None, None));
        assert_eq!(files.names("/sys"), ["a", "empty", "link"]);
        assert_eq!(files.resolve("/sys/link").as_deref(), Some("/sys/a"));
        assert_eq!(files.resolve("/sys/none"), None);
    }
}
