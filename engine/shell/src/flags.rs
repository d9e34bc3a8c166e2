//! Parser for flags and operands, by the rules of the library that zkCli.sh uses: flags may stand anywhere after the
//! command, `-sw` is `-s -w`, a value may be attached (`-v3`, `-v=3`), and all words after `--` are operands.

use std::slice::Iter;
use thiserror::Error;

/// A flag that a command accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flag {
    /// Name without the dash.
    pub name: &'static str,
    /// Name of the flag's value, if it takes one.
    pub value: Option<&'static str>,
    /// Description for `help`.
    pub about: &'static str,
}

/// Reason why words cannot be parsed as flags and operands of a command.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum FlagError {
    #[error("Unrecognized option: {0}")]
    Unknown(String),
    #[error("Missing argument for option: {0}")]
    NoValue(String),
}

/// Name and value of a flag.
pub type ParsedFlag = (&'static str, Option<String>);

/// The arguments of a command, separated into flags and operands.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Parsed {
    /// The flags, in the order in which they were typed.
    pub flags: Vec<ParsedFlag>,
    pub operands: Vec<String>,
}

impl Parsed {
    pub fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|(parsed_name, _)| *parsed_name == name)
    }

    /// Returns the values of a flag, in order.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.flags.iter().filter(move |(parsed_name, _)| *parsed_name == name).filter_map(|(_, value)| value.as_deref())
    }
}

/// Separates the words after a command into flags and operands.
pub fn parse(known: &[Flag], words: &[String]) -> Result<Parsed, FlagError> {
    let mut parsed = Parsed::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if word == "--" {
            parsed.operands.extend(words.cloned());
            break;
        }
        match word.strip_prefix('-') {
            // A negative number is a value, not a flag.
            Some(rest) if !rest.is_empty() && rest.parse::<f64>().is_err() => {
                parsed.flags.extend(parse_flag_word(known, rest, &mut words)?);
            }
            _ => parsed.operands.push(word.clone()),
        }
    }
    Ok(parsed)
}

/// Parses what follows the dash of one word: a flag, a flag with its value, or several flags.
fn parse_flag_word(known: &[Flag], rest: &str, words: &mut Iter<'_, String>) -> Result<Vec<ParsedFlag>, FlagError> {
    let find = |name: &str| known.iter().find(|flag| flag.name == name);
    let mut value_of = |flag: &Flag| words.next().cloned().ok_or_else(|| FlagError::NoValue(flag.name.to_owned()));
    if let Some(flag) = find(rest) {
        let value = if flag.value.is_some() { Some(value_of(flag)?) } else { None };
        return Ok(vec![(flag.name, value)]);
    }
    if let Some((flag, value)) = rest.split_once('=').and_then(|(name, value)| Some((find(name)?, value)))
        && flag.value.is_some()
    {
        return Ok(vec![(flag.name, Some(value.to_owned()))]);
    }
    let mut combined = Vec::new();
    for (at, letter) in rest.char_indices() {
        let (name, attached) = rest[at..].split_at(letter.len_utf8());
        let flag = find(name).ok_or_else(|| FlagError::Unknown(format!("-{rest}")))?;
        if flag.value.is_some() {
            combined.push((flag.name, Some(if attached.is_empty() { value_of(flag)? } else { attached.to_owned() })));
            break;
        }
        combined.push((flag.name, None));
    }
    Ok(combined)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: &[Flag] = &[
        Flag { name: "s", value: None, about: "" },
        Flag { name: "w", value: None, about: "" },
        Flag { name: "v", value: Some("version"), about: "" },
        Flag { name: "file", value: Some("path"), about: "" },
    ];

    fn parsed(line: &str) -> Result<(String, Vec<String>), FlagError> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let parsed = parse(KNOWN, &words)?;
        let flags = parsed.flags.iter().map(|(name, value)| match value {
            None => format!("{name} "),
            Some(value) => format!("{name}={value} "),
        });
        Ok((flags.collect(), parsed.operands))
    }

    #[test]
    fn flags_are_accepted_in_any_position() {
        let expected = ("s v=3 ".to_owned(), vec!["/a".to_owned(), "data".to_owned()]);
        for line in
            ["/a data -s -v 3", "-s /a -v 3 data", "-s -v3 /a data", "-s -v=3 /a data", "-sv 3 /a data", "-sv3 /a data"]
        {
            assert_eq!(parsed(line).unwrap(), expected, "{line}");
        }
        assert_eq!(parsed("-file x").unwrap().0, "file=x ");
        assert_eq!(parsed("-sw /a").unwrap().0, "s w ");
    }

    #[test]
    fn negative_numbers_and_arguments_after_two_dashes_are_operands() {
        assert_eq!(parsed("/a -1 -v -1").unwrap(), ("v=-1 ".to_owned(), vec!["/a".to_owned(), "-1".to_owned()]));
        assert_eq!(parsed("-- -s -").unwrap().1, ["-s", "-"]);
        assert_eq!(parsed("-").unwrap().1, ["-"]);
    }

    #[test]
    fn unknown_flags_and_missing_values_are_errors() {
        assert_eq!(parsed("-z /a"), Err(FlagError::Unknown("-z".into())));
        assert_eq!(parsed("-sz /a"), Err(FlagError::Unknown("-sz".into())));
        assert_eq!(parsed("--watch"), Err(FlagError::Unknown("--watch".into())));
        assert_eq!(parsed("/a -v"), Err(FlagError::NoValue("v".into())));
    }
}
