//! Decides which names and values of settings may be printed.
//!
//! The value of an unknown or ignored key counts as a secret, unless it is the key's default: the key may be a
//! misspelled password setting, or one of another program.

use super::key_type::{Effect, Key};
use super::{Inputs, Setting, Settings, keys, reading, sources};
use crate::secret::{hide_misplaced, is_file_content, redact_value};
use std::borrow::Cow;
use std::fmt;

/// Replaces a value that must not be printed.
pub(crate) const MASK: &str = "(set, not shown)";

impl Setting {
    /// Returns the value for messages; `None` if it is or may be a secret.
    pub(crate) fn printable_value(&self) -> Option<Cow<'_, str>> {
        let key = keys::find(&self.name).filter(|key| !key.secret)?;
        let is_printable = match key.effect {
            _ if is_numbered(key) => self.has_numeric_suffix(key),
            Effect::Supported => true,
            Effect::Rejected(_) if !key.family => true,
            _ => reading::is_default(self, key),
        };
        is_printable.then(|| redact_value(hide_misplaced(&self.name, &self.value)))
    }

    /// Returns the name for messages; `None` if it may be a part of a secret. A password on a line of its own, or one
    /// that lacks the `=` before it, is parsed as a name.
    pub(crate) fn printable_name(&self) -> Option<&str> {
        let is_known =
            keys::find(&self.name).is_some_and(|key| !key.family || is_numbered(key) && self.has_numeric_suffix(key));
        let looks_like_name = self.name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        // Base64 ends with up to two `=`, which a closing quote or the END marker of PEM may follow.
        let rest = self.value.trim_start_matches('=').trim_start();
        let has_value =
            !["", "\"", "'"].contains(&rest) && !rest.starts_with("-----END") && !is_file_content(&self.name);
        // The name of a variable or flag is printed as the source anyway.
        let is_in_source = self.source.to_string().ends_with(&self.name) && !self.name.is_empty();
        (is_known || is_in_source || looks_like_name && has_value).then_some(&self.name)
    }

    /// Returns `name=value`, without the parts that must not be printed.
    pub(crate) fn printable(&self) -> String {
        match (self.printable_name(), self.printable_value()) {
            (Some(name), Some(value)) => format!("{name}={value}"),
            (Some(name), None) => name.to_owned(),
            (None, _) => "this entry".to_owned(),
        }
    }

    /// Returns a copy for listings, with a mask instead of a secret; `None` if not even the name may be printed.
    pub fn masked(&self) -> Option<Setting> {
        let value = self.printable_value().map_or_else(|| MASK.to_owned(), Cow::into_owned);
        Some(Setting { name: self.printable_name()?.to_owned(), value, source: self.source.clone() })
    }

    fn has_numeric_suffix(&self, family: &Key) -> bool {
        self.name.split_once(family.name).is_some_and(|(_, number)| number.parse::<i64>().is_ok())
    }
}

/// Returns true for the families whose members are named by a number. Any other member is an unknown key.
fn is_numbered(key: &Key) -> bool {
    [&keys::SERVER, &keys::GROUP, &keys::WEIGHT].iter().any(|family| family.name == key.name)
}

/// Returns the entries of a configuration file without comments and secrets. A file that cannot be parsed yields an
/// empty text.
pub fn masked_file(text: &str) -> String {
    let entries = sources::from_file("zoo.cfg".as_ref(), text.as_bytes(), &mut crate::Problems::default());
    entries.iter().filter_map(Setting::masked).map(|entry| format!("{}={}\n", entry.name, entry.value)).collect()
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Setting({}: {})", self.source, self.printable())
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.effective()).finish()
    }
}

/// Omits the content of the file, the environment and the flags.
impl fmt::Debug for Inputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inputs").field("file", &self.file.as_ref().map(|(path, _)| path)).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::super::zookeeper;
    use super::*;
    use crate::Config;
    use crate::settings::changes;

    const CANARY: &str = "hunter2";

    /// Returns all text that the server can derive from a configuration.
    fn printed(file: &str, env: &[(&str, &str)], flags: &[(&str, &str)]) -> String {
        let inputs = Inputs {
            file: (!file.is_empty()).then(|| ("zoo.cfg".into(), format!("dataDir=/d\n{file}").into_bytes())),
            env: env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            flags: flags
                .iter()
                .map(|(key, value)| crate::SettingFlag::new(key, value, &format!("--set {key}")))
                .collect(),
        };
        let settings = Settings::resolve(&inputs, &mut crate::Problems::default());
        let listed: Vec<_> = settings.effective().into_iter().map(|setting| (setting.name, setting.value)).collect();
        let changed = changes(&Settings::default(), &settings, &[]);
        format!("{:?} {listed:?} {changed:?} {}", Config::load(&inputs, 1), masked_file(file))
    }

    #[test]
    fn values_of_secret_ignored_and_unknown_keys_are_not_printed() {
        let ignored = |key: &&Key| key.family || matches!(key.effect, Effect::Ignored(_) | Effect::Planned(_));
        let keys = keys::all().filter(|key| key.secret).chain(zookeeper::KEYS.iter().filter(ignored));
        let names = keys.map(|key| format!("{}{}", key.name, if key.family { "other" } else { "" }));
        for name in names.chain(["syncLimit", "unknown", "server.pw", "group.pw", "weight.pw"].map(str::to_owned)) {
            let (line, java) = (format!("{name}={CANARY}"), format!("-Dzookeeper.{name}={CANARY}"));
            for text in [
                printed(&format!("{line}\n{line}"), &[], &[]),
                printed("#", &[("JVMFLAGS", &java)], &[]),
                printed("", &[("ZOO_CFG_EXTRA", &line)], &[]),
                printed("", &[], &[(&name, CANARY)]),
            ] {
                assert!(!text.contains(CANARY) && text.contains(&name), "{name}: {text}");
            }
        }
        assert!(!printed("", &[("RINGKEEPER_PW", CANARY), ("OTHER", CANARY)], &[]).contains(CANARY));
    }

    #[test]
    fn malformed_lines_are_not_printed() {
        for line in [
            "hunter2",
            "hunter2==",
            "hunter2 and more",
            "hunter2:more",
            "\"hunter2=more",
            "ssl.keyStore.passwordhunter2",
            "ssl.keyStore.password-hunter2",
            "ssl.keyStore.password=\n  hunter2",
            "tickTime=2000 ssl.keyStore.password=hunter2",
            "tickTime=2000 ssl.key.pw=hunter2",
            "4lw.commands.whitelist=srvr,\\\nssl.key.pw=hunter2",
            "snapCount=7\\\nssl.keyStore.password=hunter2",
            "4lw.commands.whitelist=srvr,\\\nssl.keyStore.password=hunter2",
            "admin.allowedHosts=a,\\\nssl.keyStore.password=hunter2",
            "enforce.auth.schemes=sasl,\\\nssl.keyStore.password=hunter2",
            "server.1=a:1:2 ssl.keyStore.password=hunter2",
            "sasl.jaas.config=Server { a.B required user_a=x;hunter2 more; };",
            "# ssl.keyStore.password=hunter2",
        ] {
            let text = printed(line, &[], &[]);
            assert!(!text.contains(CANARY), "{line}: {text}");
        }
        for variable in ["ZOO_CFG_EXTRA", "ZOO_SERVERS"] {
            assert!(!printed("", &[(variable, "ssl.key.password=hunter2 hunter2")], &[]).contains(CANARY));
        }
    }
}
