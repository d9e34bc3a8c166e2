//! Java's system properties, as the `-D` flags of ZooKeeper's scripts set them.

use std::collections::BTreeMap;

/// Properties by name. The value is `None` if it is unknown, as when only a shell could evaluate it.
#[derive(Clone, Default)]
pub struct JavaProperties(BTreeMap<String, Option<String>>);

impl JavaProperties {
    /// Returns the properties that Java defines itself, as far as they are used in paths.
    pub(super) fn predefined(env: &[(String, String)]) -> JavaProperties {
        let variable = |name: &str| env.iter().find(|(given, _)| given == name).map(|(_, value)| value.clone());
        // Without a working directory `user.dir` is unknown, which is reported where a path refers to it.
        let dir = std::env::current_dir().ok().map(|dir| dir.display().to_string());
        let all = [
            ("user.home", variable("HOME")),
            ("user.name", variable("USER").or_else(|| variable("LOGNAME"))),
            ("user.dir", dir),
            ("file.separator", Some("/".to_owned())),
            ("java.io.tmpdir", Some("/tmp".to_owned())),
        ];
        JavaProperties(all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// Sets the property in a `-Dname=value` flag, and ignores any other flag. Unless `is_certain` is set, the
    /// value is recorded as unknown.
    pub(super) fn add_flag(&mut self, flag: &str, is_certain: bool) {
        if let Some(property) = flag.strip_prefix("-D") {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            self.0.insert(name.to_owned(), is_certain.then(|| value.to_owned()));
        }
    }

    pub fn set(&mut self, name: String, value: String) {
        self.0.insert(name, Some(value));
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_deref()
    }

    /// Returns true for `true` in any case, and `default` if the property is not set or its value is unknown.
    pub fn is_on(&self, name: &str, default: bool) -> bool {
        self.get(name).map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Returns true if the property exists but its value is unknown: a flag needs a shell, or a predefined property has
    /// no source, such as `user.home` without `HOME`.
    pub(crate) fn is_uncertain(&self, name: &str) -> bool {
        self.0.get(name) == Some(&None)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Replaces each `${name}`, as Java does in a JAAS file and in its path. `${{` and an unclosed `${` are text.
    ///
    /// # Errors
    /// The name of the first property that is not set or whose value is unknown.
    pub(crate) fn expand(&self, text: &str) -> Result<String, String> {
        let (expanded, unset) = self.expand_known(text);
        unset.first().map_or(Ok(expanded), |name| Err((*name).to_owned()))
    }

    /// As [`JavaProperties::expand`], but references to unset or unknown properties stay as they are written. Also
    /// returns the names of those properties.
    pub(crate) fn expand_known<'a>(&self, text: &'a str) -> (String, Vec<&'a str>) {
        let mut unset = Vec::new();
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, remainder)) = after.split_once('}')
        {
            expanded += before;
            match name {
                "/" => expanded += "/",
                _ if let Some(value) = self.get(name) => expanded += value,
                _ => {
                    expanded += &format!("${{{name}}}");
                    if !name.starts_with('{') {
                        unset.push(name);
                    }
                }
            }
            rest = remainder;
        }
        (expanded + rest, unset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_expanded_as_in_java() {
        let mut properties = JavaProperties::predefined(&[("HOME".to_owned(), "/home/zk".to_owned())]);
        for (flag, is_certain) in [("-Da=1", true), ("-Da=x=${b}", true), ("-Dempty", true), ("-Dsecret=", false)] {
            properties.add_flag(flag, is_certain);
        }
        for (text, expanded) in [
            ("${user.home}${/}k", Ok("/home/zk/k")),
            ("<${a}${empty}>", Ok("<x=${b}>")),
            ("$a ${{a}} ${a", Ok("$a ${{a}} ${a")),
            ("${b}", Err("b")),
            ("${secret}", Err("secret")),
        ] {
            assert_eq!(properties.expand(text).as_deref().map_err(String::as_str), expanded);
        }
    }
}
