//! Describes one setting: the row type of the table in [`super::keys`].

pub use super::group::Group;
use super::units;
pub use super::units::parse_int;

/// One setting. The parser, the flags, the help, the documentation and `conf` take everything about it from here.
#[derive(Debug)]
pub struct Key {
    /// Name in `zoo.cfg`, without the `zookeeper.` prefix. For a family, the common prefix of its names.
    pub name: &'static str,
    /// Section in the documentation and in `--help`.
    pub group: Group,
    pub kind: Kind,
    pub default: Fallback,
    /// Unit of the value, or empty.
    pub unit: &'static str,
    pub effect: Effect,
    /// Meaning of the setting, in a few short sentences. It may end with ` See docs/FOLDER/PAGE.`
    pub meaning: &'static str,
    /// The name is a prefix, and each key that starts with it is one setting (`server.1`, `superUser.2`).
    pub family: bool,
    /// The value is never printed.
    pub secret: bool,
    /// A running server applies a new value when it reads its configuration again.
    pub live: bool,
    /// Command-line flag, if it differs from the one derived from the name.
    pub custom_flag: Option<&'static str>,
}

/// Set of valid values.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// An integer, decimal or with `0x`, both bounds included. A size or a duration may have a unit.
    Int {
        min: i64,
        max: i64,
    },
    /// `true` or `false`, in any case.
    Bool,
    /// `yes` or `no`, in any case.
    YesNo,
    /// One of these words, in any case.
    OneOf(&'static [&'static str]),
    /// A path; relative ones start at the working directory.
    Path,
    Text,
    /// Text with its own syntax, which `check` validates.
    Shaped {
        /// Syntax for messages and documentation: `always | interval:<ms> | os`.
        shape: &'static str,
        /// A valid value, for messages.
        example: &'static str,
        /// Checks a value; the error says what is wrong with it.
        check: fn(&str) -> Result<(), String>,
    },
}

/// Effective value if the setting is not given.
#[derive(Debug, Clone, Copy)]
pub enum Fallback {
    /// No default: the server does not start without the setting.
    Required,
    /// The setting stays unset.
    Unset,
    Value(&'static str),
    /// Computed from other settings or from the machine; the text says how.
    Derived(&'static str),
}

/// Effect of a setting on this server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Supported,
    /// Accepted without effect, for this reason.
    Ignored(&'static str),
    /// Not implemented yet, for this reason. The server warns unless it has its default value.
    Planned(&'static str),
    /// The server does not start unless it has its default value, for this reason: to ignore it would mislead or weaken
    /// security.
    Rejected(&'static str),
}

impl Key {
    const fn new(name: &'static str, group: Group, kind: Kind, default: Fallback) -> Key {
        Key {
            name,
            group,
            kind,
            default,
            unit: "",
            effect: Effect::Supported,
            meaning: "",
            family: false,
            secret: false,
            live: false,
            custom_flag: None,
        }
    }

    pub const fn int(name: &'static str, group: Group, min: i64, max: i64, default: &'static str) -> Key {
        Key::new(name, group, Kind::Int { min, max }, Fallback::Value(default))
    }

    pub const fn bool(name: &'static str, group: Group, default: &'static str) -> Key {
        Key::new(name, group, Kind::Bool, Fallback::Value(default))
    }

    pub const fn yes_no(name: &'static str, group: Group, default: &'static str) -> Key {
        Key::new(name, group, Kind::YesNo, Fallback::Value(default))
    }

    pub const fn one_of(name: &'static str, group: Group, words: &'static [&'static str]) -> Key {
        Key::new(name, group, Kind::OneOf(words), Fallback::Unset)
    }

    pub const fn path(name: &'static str, group: Group) -> Key {
        Key::new(name, group, Kind::Path, Fallback::Unset)
    }

    pub const fn text(name: &'static str, group: Group) -> Key {
        Key::new(name, group, Kind::Text, Fallback::Unset)
    }

    pub const fn shaped(
        name: &'static str,
        group: Group,
        shape: &'static str,
        example: &'static str,
        check: fn(&str) -> Result<(), String>,
    ) -> Key {
        Key::new(name, group, Kind::Shaped { shape, example, check }, Fallback::Unset)
    }

    pub const fn family(name: &'static str, group: Group) -> Key {
        Key::text(name, group).prefix()
    }

    /// Makes the setting a family: every key that starts with its name belongs to it.
    pub const fn prefix(self) -> Key {
        Key { family: true, ..self }
    }

    /// Sets the default.
    pub const fn or(self, default: &'static str) -> Key {
        Key { default: Fallback::Value(default), ..self }
    }

    /// Removes the default.
    pub const fn unset(self) -> Key {
        Key { default: Fallback::Unset, ..self }
    }

    pub const fn or_derived(self, how: &'static str) -> Key {
        Key { default: Fallback::Derived(how), ..self }
    }

    pub const fn required(self) -> Key {
        Key { default: Fallback::Required, ..self }
    }

    pub const fn unit(self, unit: &'static str) -> Key {
        Key { unit, ..self }
    }

    pub const fn help(self, meaning: &'static str) -> Key {
        Key { meaning, ..self }
    }

    pub const fn secret(self) -> Key {
        Key { secret: true, ..self }
    }

    pub const fn live(self) -> Key {
        Key { live: true, ..self }
    }

    pub const fn with_flag(self, flag: &'static str) -> Key {
        Key { custom_flag: Some(flag), ..self }
    }

    pub const fn no_effect(self, reason: &'static str) -> Key {
        Key { effect: Effect::Ignored(reason), ..self }
    }

    pub const fn planned(self, reason: &'static str) -> Key {
        Key { effect: Effect::Planned(reason), ..self }
    }

    pub const fn rejected(self, reason: &'static str) -> Key {
        Key { effect: Effect::Rejected(reason), ..self }
    }

    /// Returns the name for messages and documentation: families end in `*`.
    pub fn display_name(&self) -> String {
        if self.family { format!("{}*", self.name) } else { self.name.to_owned() }
    }

    /// Splits the meaning from the page with its details, which is relative to `docs`.
    pub fn description_and_page(&self) -> (&'static str, Option<&'static str>) {
        let parts = self.meaning.split_once(" See docs/");
        parts.map_or((self.meaning, None), |(description, page)| (description, page.strip_suffix('.')))
    }

    /// Returns the command-line flag without its dashes: `dataDir` becomes `data-dir`. Families have none.
    pub fn flag(&self) -> Option<String> {
        if self.family { None } else { Some(self.custom_flag.map_or_else(|| kebab_case(self.name), str::to_owned)) }
    }

    /// Returns the environment variable: `dataDir` becomes `RINGKEEPER_DATA_DIR`. Families have none.
    pub fn env(&self) -> Option<String> {
        let variable = || format!("{ENV_PREFIX}{}", kebab_case(self.name).to_ascii_uppercase().replace('-', "_"));
        (!self.family).then(variable)
    }

    /// Describes the valid values, for messages and documentation.
    pub fn validity(&self) -> String {
        match self.kind {
            Kind::Int { min, max } if max >= i64::from(i32::MAX) => format!("an integer, {min} or more"),
            Kind::Int { min, max } => format!("an integer from {min} to {max}"),
            Kind::Bool => "true or false".to_owned(),
            Kind::YesNo => "yes or no".to_owned(),
            Kind::OneOf(words) => words.join(" | "),
            Kind::Path => "a path".to_owned(),
            Kind::Text => "text".to_owned(),
            Kind::Shaped { shape, .. } => shape.to_owned(),
        }
    }

    /// Returns a valid value for messages; `None` for free text or an integer without a default.
    pub fn example(&self) -> Option<&'static str> {
        match (self.kind, self.default) {
            (Kind::Shaped { example, .. }, _) => Some(example),
            (_, Fallback::Value(value)) => Some(value),
            (Kind::OneOf(words), _) => words.first().copied(),
            (Kind::Bool, _) => Some("true"),
            (Kind::YesNo, _) => Some("yes"),
            (Kind::Path, _) => Some("/var/lib/ringkeeper"),
            (Kind::Int { .. } | Kind::Text, _) => None,
        }
    }

    /// Checks a value; the error says what is wrong with it.
    pub fn check(&self, value: &str) -> Result<(), String> {
        match self.kind {
            Kind::Int { min, max } => match units::parse(value, self.unit)? {
                number if number < min => Err(format!("is less than {min}")),
                number if number > max => Err(format!("is greater than {max}")),
                _ => Ok(()),
            },
            Kind::Bool if !is_one_of(value, &["true", "false"]) => Err("is neither true nor false".to_owned()),
            Kind::YesNo if !is_one_of(value, &["yes", "no"]) => Err("is neither yes nor no".to_owned()),
            Kind::OneOf(words) if !is_one_of(value, words) => Err("is not one of the allowed values".to_owned()),
            Kind::Path if value.is_empty() => Err("is empty".to_owned()),
            Kind::Shaped { check, .. } => check(value),
            _ => Ok(()),
        }
    }
}

/// Prefix of all environment variables of the server.
pub const ENV_PREFIX: &str = "RINGKEEPER_";

fn is_one_of(value: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// Converts a name to a flag: `autopurge.snapRetainCount` → `autopurge-snap-retain-count`. A run of capitals is one
/// word (`skipACL` → `skip-acl`).
fn kebab_case(name: &str) -> String {
    let mut flag = String::new();
    let mut previous = '.';
    for c in name.chars() {
        if c.is_ascii_uppercase() && (previous.is_ascii_lowercase() || previous.is_ascii_digit()) {
            flag.push('-');
        }
        flag.push(if matches!(c, '.' | '_') { '-' } else { c.to_ascii_lowercase() });
        previous = c;
    }
    flag
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_and_variables_follow_the_name() {
        let check = |name, flag: &str, env: &str| {
            let key = Key::text(name, Group::Other);
            assert_eq!((key.flag().unwrap().as_str(), key.env().unwrap().as_str()), (flag, env));
        };
        check("dataDir", "data-dir", "RINGKEEPER_DATA_DIR");
        check("skipACL", "skip-acl", "RINGKEEPER_SKIP_ACL");
        check("4lw.commands.whitelist", "4lw-commands-whitelist", "RINGKEEPER_4LW_COMMANDS_WHITELIST");
        let interval = "RINGKEEPER_ZNODE_CONTAINER_CHECK_INTERVAL_MS";
        check("znode.container.checkIntervalMs", "znode-container-check-interval-ms", interval);
        assert_eq!(Key::family("server.", Group::Ensemble).flag(), None);
    }

    #[test]
    fn values_are_validated_by_key_type() {
        let port = Key::int("clientPort", Group::Clients, 0, 65535, "2181");
        assert_eq!(["2181", "0", "65535"].map(|text| port.check(text)), [Ok(()), Ok(()), Ok(())]);
        assert_eq!(port.check("65536"), Err("is greater than 65535".to_owned()));
        assert_eq!(port.check("-1"), Err("is less than 0".to_owned()));
        assert_eq!(port.check("x"), Err("is not an integer".to_owned()));
        assert!(Key::bool("a", Group::Other, "false").check("TRUE").is_ok());
        assert!(Key::bool("a", Group::Other, "false").check("yes").is_err());
        assert!(Key::yes_no("a", Group::Other, "no").check("on").is_err());
        assert!(Key::path("a", Group::Other).check("").is_err());
    }
}
