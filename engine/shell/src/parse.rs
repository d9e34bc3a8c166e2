//! Parses the words of a line into a [`Command`].

mod error;
mod extra_arguments;
#[cfg(test)]
mod tests;

pub use error::ParseError;

use crate::acl::{self, AclError};
use crate::command::{ANY_VERSION, Command, DataFormat, Limit, MembershipChange};
use crate::flags::{self, Parsed};
use crate::table::{self, Spec};
use crate::{secrets, tokenize};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use extra_arguments::{extra_arguments_error, max_operands};
use ringkeeper_client::CreateMode;
use ringkeeper_client::watches::Removal;
use std::borrow::Cow;
use std::time::Duration;

/// Longest time to live that ZooKeeper's format can express: 40 bits of milliseconds.
const MAX_TTL_MS: i64 = 0xff_ffff_ffff;
const DEFAULT_DELETE_BATCH: usize = 1000;

/// A parsed command, and advice on the way it was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParsedCommand {
    pub command: Command,
    /// A notice about deprecated syntax, or about a flag without effect.
    pub notice: Option<&'static str>,
}

/// Handling of words after the last one that a command takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExtraArguments {
    Reject,
    /// Ignored, as by zkCli.sh.
    Ignore,
}

/// Parses a command with its flags and operands. The first word is the command. No error quotes a secret.
pub fn parse(words: &[String], extra: ExtraArguments) -> Result<ParsedCommand, ParseError> {
    parse_words(words, extra).map_err(|error| without_secrets(error, words, extra))
}

/// If the words contain a secret, replaces their error with that of the masked words.
fn without_secrets(error: ParseError, words: &[String], extra: ExtraArguments) -> ParseError {
    let line = words.iter().map(|word| tokenize::quote(word)).collect::<Vec<_>>().join(" ");
    match (error, secrets::mask(&line)) {
        (ParseError::Unknown(word), _) => ParseError::Unknown(secrets::mask(&word).into_owned()),
        (error @ (ParseError::Usage("addauth", _) | ParseError::Acl(AclError::Perm(_))), _)
        | (error, Cow::Borrowed(_)) => error,
        (_, Cow::Owned(masked)) => tokenize::split(&masked)
            .ok()
            .and_then(|words| parse_words(&words, extra).err())
            .unwrap_or(ParseError::Secret),
    }
}

pub(crate) fn parse_words(words: &[String], extra: ExtraArguments) -> Result<ParsedCommand, ParseError> {
    let (name, rest) = words.split_first().ok_or_else(|| ParseError::Unknown(String::new()))?;
    let spec = table::find(name).ok_or_else(|| ParseError::Unknown(name.clone()))?;
    let mut parsed = flags::parse(spec.flags, rest).map_err(|error| ParseError::Flag(spec.name, error))?;
    let max_operands = max_operands(spec.name);
    if extra == ExtraArguments::Reject && parsed.operands.len() > max_operands {
        return Err(extra_arguments_error(spec, &parsed, max_operands));
    }
    parsed.operands.truncate(max_operands);
    let arguments = Arguments { spec, parsed, extra };
    let notice = arguments.deprecation_notice().or_else(|| arguments.ignored_flag_notice());
    Ok(ParsedCommand { command: arguments.command()?, notice })
}

/// The flags and operands of one command. Errors name the expected value, in the wording of zkCli.sh if it has one,
/// instead of repeating the error of the number parser.
struct Arguments {
    spec: &'static Spec,
    parsed: Parsed,
    extra: ExtraArguments,
}

impl Arguments {
    /// Returns a notice if the command uses ZooKeeper 3.4's syntax, with an operand after the path.
    fn deprecation_notice(&self) -> Option<&'static str> {
        if self.parsed.operands.len() < 2 {
            return None;
        }
        Some(match self.spec.name {
            "ls" => "'ls path [watch]' has been deprecated. Please use 'ls [-w] path' instead.",
            "get" => "'get path [watch]' has been deprecated. Please use 'get [-s] [-w] path' instead.",
            "stat" => "'stat path [watch]' has been deprecated. Please use 'stat [-w] path' instead.",
            "delete" => "'delete path [version]' has been deprecated. Please use 'delete [-v version] path' instead.",
            _ => return None,
        })
    }

    /// Returns advice on a flag that has no effect, as with zkCli.sh.
    fn ignored_flag_notice(&self) -> Option<&'static str> {
        let is_recursive = matches!(self.spec.name, "ls" | "setAcl") && self.has("R");
        (is_recursive && self.has("s")).then_some("-s has no effect with -R: 'stat path' prints the stat of a znode")
    }

    /// Returns true if a watch is requested, by `-w` or by ZooKeeper 3.4's operand after the path.
    fn watch(&self) -> Result<bool, ParseError> {
        let legacy_operand =
            matches!(self.spec.name, "get" | "ls" | "stat").then(|| self.optional_operand(1)).flatten();
        match legacy_operand.as_deref().map(str::to_lowercase).as_deref() {
            None => Ok(self.has("w")),
            Some("watch" | "w" | "true" | "t" | "yes" | "y" | "on" | "1") => Ok(true),
            // zkCli.sh takes any word as a request for a watch.
            Some(_) if self.extra == ExtraArguments::Ignore => Ok(true),
            Some("false" | "f" | "no" | "n" | "off" | "0") => Ok(self.has("w")),
            Some(_) => Err(extra_arguments_error(self.spec, &self.parsed, 1)),
        }
    }

    fn command(&self) -> Result<Command, ParseError> {
        let watch = self.watch()?;
        let stat = self.has("s");
        Ok(match self.spec.name {
            "addWatch" => Command::AddWatch { path: self.path()?, recursive: self.parse_recursive_mode()? },
            "addauth" => Command::AddAuth {
                scheme: self.operand(0, "a scheme")?,
                auth: self.optional_operand(1).unwrap_or_default(),
            },
            "close" => Command::Close,
            "config" => Command::Config { client: self.has("c"), watch: self.has("w"), stat },
            "connect" => Command::Connect { servers: self.optional_operand(0) },
            "create" => self.create()?,
            "delete" => Command::Delete { path: self.path()?, version: self.delete_version()? },
            "deleteall" if self.has("n") => {
                Command::DeleteAtomically { path: self.path()?, limit: self.delete_limit()? }
            }
            "deleteall" => Command::DeleteAll { path: self.path()?, batch: self.batch_size()? },
            "delquota" => Command::DelQuota { path: self.path()?, limit: self.quota_limit()?.map(|(limit, _)| limit) },
            "exit" | "quit" => Command::Quit,
            "get" => Command::Get { path: self.path()?, watch, stat, format: self.data_format() },
            "getAcl" => Command::GetAcl { path: self.path()?, stat },
            "getAllChildrenNumber" => Command::GetAllChildrenNumber { path: self.path()? },
            "getEphemerals" => {
                Command::GetEphemerals { path: self.optional_operand(0).unwrap_or_else(|| "/".to_owned()) }
            }
            "help" => Command::Help { command: self.optional_operand(0) },
            "history" => Command::History,
            "listquota" => Command::ListQuota { path: self.path()? },
            "ls" if self.has("l") => match ["R", "s", "w"].into_iter().find(|flag| self.has(flag)) {
                Some(other) => return Err(self.invalid_value(&format!("-l cannot be combined with -{other}"))),
                None => Command::LsLong { path: self.path()? },
            },
            "ls" => Command::Ls { path: self.path()?, watch, stat, recursive: self.has("R") },
            "printwatches" => Command::PrintWatches { on: self.on_or_off()? },
            "reconfig" => self.reconfig()?,
            "redo" => Command::Redo { number: self.number(self.optional_operand(0).as_deref(), "a command number")? },
            "removewatches" => {
                Command::RemoveWatches { path: self.path()?, removal: self.removal()?, local: self.has("l") }
            }
            "set" => Command::Set { path: self.path()?, data: self.data(1)?, version: self.version()?, stat },
            "setAcl" => Command::SetAcl {
                path: self.path()?,
                acl: acl::parse(&self.operand(1, "an ACL")?)?,
                version: self.version()?,
                stat,
                recursive: self.has("R"),
            },
            "setquota" => self.set_quota()?,
            "stat" => Command::Stat { path: self.path()?, watch },
            "sync" => Command::Sync { path: self.path()? },
            "version" => Command::Version,
            "whoami" => Command::WhoAmI,
            other => return Err(ParseError::Unknown(other.to_owned())),
        })
    }

    fn create(&self) -> Result<Command, ParseError> {
        let (ephemeral, sequential, container) = (self.has("e"), self.has("s"), self.has("c"));
        if container && (ephemeral || sequential) {
            return Err(self
                .invalid_value("-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential."));
        }
        let mode = match (self.ttl()?, ephemeral, sequential) {
            (Some(ttl), _, false) => CreateMode::Ttl(ttl),
            (Some(ttl), _, true) => CreateMode::SequentialTtl(ttl),
            (None, true, true) => CreateMode::EphemeralSequential,
            (None, true, false) => CreateMode::Ephemeral,
            (None, false, true) => CreateMode::PersistentSequential,
            (None, false, false) if container => CreateMode::Container,
            (None, false, false) => CreateMode::Persistent,
        };
        let acl = self.optional_operand(2).map(|text| acl::parse(&text)).transpose()?;
        Ok(Command::Create { path: self.path()?, data: self.optional_operand(1).map(String::into_bytes), acl, mode })
    }

    fn ttl(&self) -> Result<Option<Duration>, ParseError> {
        let Some(text) = self.value("t")? else { return Ok(None) };
        match text.parse::<i64>() {
            Err(_) => Err(self.invalid_value("-t argument must be a long value")),
            Ok(_) if self.has("e") => Err(self.invalid_value("TTLs cannot be used with Ephemeral znodes")),
            Ok(_) if self.has("c") => Err(self.invalid_value("TTLs cannot be used with Container znodes")),
            Ok(millis @ 1..=MAX_TTL_MS) => Ok(Some(Duration::from_millis(millis.unsigned_abs()))),
            Ok(_) => Err(self.invalid_value(&format!("ttl must be positive and cannot be larger than: {MAX_TTL_MS}"))),
        }
    }

    fn reconfig(&self) -> Result<Command, ParseError> {
        let list = |name: &str| {
            let all: Vec<String> = self.parsed.values(name).map(str::to_lowercase).collect();
            (!all.is_empty()).then(|| all.join(","))
        };
        let file = self.value("file")?.map(str::to_owned);
        let (members, joining, leaving) = (list("members"), list("add"), list("remove"));
        let change = match (file, members, joining.is_some() || leaving.is_some()) {
            (Some(_), Some(_), false) => {
                return Err(
                    self.invalid_value("Can't use -file and -members together (conflicting non-incremental modes)")
                );
            }
            (Some(_), _, true) | (_, Some(_), true) => {
                return Err(self.invalid_value(
                    "Can't use -file or -members together with -add or -remove (mixing \
                     incremental and non-incremental modes is not allowed)",
                ));
            }
            (Some(file), None, false) => MembershipChange::File(file),
            (None, Some(members), false) => MembershipChange::Members(members),
            (None, None, true) => MembershipChange::Incremental { joining, leaving },
            (None, None, false) => return Err(self.missing_argument("-add, -remove, -members or -file")),
        };
        let version = match self.value("v")? {
            None => i64::from(ANY_VERSION),
            Some(text) => i64::from_str_radix(text, 16)
                .map_err(|_| self.invalid_value("-v must be followed by a long (configuration version)"))?,
        };
        Ok(Command::Reconfig { change, version, stat: self.has("s") })
    }

    fn set_quota(&self) -> Result<Command, ParseError> {
        let (limit, text) = self.quota_limit()?.ok_or_else(|| self.missing_argument("a limit (-n, -b, -N or -B)"))?;
        let value: i64 = text
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| self.invalid_value("NumberFormatException happens when parsing the option value"))?;
        match limit {
            Limit::Count | Limit::CountHard if value <= 0 => {
                Err(self.invalid_value("the num quota must be greater than zero"))
            }
            Limit::Bytes | Limit::BytesHard if value < 0 => {
                Err(self.invalid_value("the bytes quota must be greater than or equal to zero"))
            }
            _ => Ok(Command::SetQuota { path: self.path()?, limit, value }),
        }
    }

    /// Returns the quota limit that a flag selects, with its value. There can be only one.
    fn quota_limit(&self) -> Result<Option<(Limit, Option<&str>)>, ParseError> {
        match self.parsed.flags.as_slice() {
            [] => Ok(None),
            [(name, value)] => {
                let limit = match *name {
                    "n" => Limit::Count,
                    "b" => Limit::Bytes,
                    "N" => Limit::CountHard,
                    // `-B` is the only other flag of the quota commands.
                    _ => Limit::BytesHard,
                };
                Ok(Some((limit, value.as_deref())))
            }
            [(first, _), (second, _), ..] => Err(self.invalid_value(&format!(
                "The option '{second}' was specified but an option from this group has already been selected: '{first}'"
            ))),
        }
    }

    /// Parses the `-m` flag of `addWatch`; true for a recursive watch.
    fn parse_recursive_mode(&self) -> Result<bool, ParseError> {
        match self.value("m")?.map(str::to_uppercase).as_deref() {
            None | Some("PERSISTENT_RECURSIVE") => Ok(true),
            Some("PERSISTENT") => Ok(false),
            Some(_) => Err(self.invalid_value("the mode must be one of [PERSISTENT, PERSISTENT_RECURSIVE]")),
        }
    }

    fn on_or_off(&self) -> Result<Option<bool>, ParseError> {
        match self.optional_operand(0).map(|word| word.to_lowercase()).as_deref() {
            None => Ok(None),
            Some("on") => Ok(Some(true)),
            Some("off") => Ok(Some(false)),
            Some(word) => Err(self.invalid_value(&format!("'{word}' is neither on nor off"))),
        }
    }

    fn removal(&self) -> Result<Removal, ParseError> {
        let kinds = [
            ("c", Removal::Children),
            ("d", Removal::Data),
            ("p", Removal::Persistent),
            ("r", Removal::PersistentRecursive),
        ];
        let mut selected = kinds.into_iter().filter(|(name, _)| self.has(name));
        let first = selected.next().map_or(Removal::Any, |(_, removal)| removal);
        match selected.next() {
            None => Ok(first),
            Some((name, _)) => Err(self.invalid_value(&format!(
                "-{name} cannot be combined with another watch type; omit the type to remove watches of all types"
            ))),
        }
    }

    fn data_format(&self) -> DataFormat {
        // As in zkCli.sh, `-x` takes precedence over `-b`.
        if self.has("x") {
            DataFormat::Hex
        } else if self.has("b") {
            DataFormat::Base64
        } else {
            DataFormat::Plain
        }
    }

    fn data(&self, index: usize) -> Result<Vec<u8>, ParseError> {
        let text = self.operand(index, "data ('' for none)")?;
        if !self.has("b") {
            return Ok(text.into_bytes());
        }
        STANDARD.decode(&text).map_err(|error| self.invalid_value(&format!("the data is not base64: {error}")))
    }

    fn version(&self) -> Result<i32, ParseError> {
        self.value("v")?.map_or(Ok(ANY_VERSION), |text| self.number(Some(text), "a version"))
    }

    /// Returns the version from `-v`, or else from the second operand, as zkCli.sh 3.4 did. Later releases ignore that
    /// operand.
    fn delete_version(&self) -> Result<i32, ParseError> {
        match self.optional_operand(1) {
            Some(word) if !self.has("v") => self.number(Some(&word), "a version"),
            _ => self.version(),
        }
    }

    fn batch_size(&self) -> Result<usize, ParseError> {
        let Some(text) = self.value("b")? else { return Ok(DEFAULT_DELETE_BATCH) };
        let batch_size: i32 = text.parse().map_err(|_| self.invalid_value("-b argument must be an int value"))?;
        // As with zkCli.sh, 0 or less deletes one node at a time.
        Ok(usize::try_from(batch_size).unwrap_or(0).max(1))
    }

    /// Returns the largest number of nodes that may be deleted at once.
    fn delete_limit(&self) -> Result<u32, ParseError> {
        if self.has("b") {
            return Err(
                self.invalid_value("-b cannot be combined with -n, which deletes all znodes in one transaction")
            );
        }
        let text = self.value("n")?.unwrap_or_default();
        text.parse().map_err(|_| self.invalid_value(&format!("-n takes a number of znodes, not {text:?}")))
    }

    /// Returns the value of a flag that takes one. Two different values are an error, since one of them would be
    /// ignored.
    fn value(&self, flag: &str) -> Result<Option<&str>, ParseError> {
        let mut values = self.parsed.values(flag);
        let first = values.next();
        match values.find(|other| Some(*other) != first) {
            None => Ok(first),
            Some(other) => {
                Err(self.invalid_value(&format!("-{flag} has two values: {} and {other}", first.unwrap_or_default())))
            }
        }
    }

    fn has(&self, flag: &str) -> bool {
        self.parsed.has(flag)
    }

    fn optional_operand(&self, index: usize) -> Option<String> {
        self.parsed.operands.get(index).cloned()
    }

    fn operand(&self, index: usize, expected: &str) -> Result<String, ParseError> {
        self.optional_operand(index).ok_or_else(|| self.missing_argument(expected))
    }

    fn path(&self) -> Result<String, ParseError> {
        self.operand(0, "a path")
    }

    fn number<N: std::str::FromStr>(&self, text: Option<&str>, expected: &str) -> Result<N, ParseError> {
        let text = text.ok_or_else(|| self.missing_argument(expected))?;
        text.parse().map_err(|_| self.invalid_value(&format!("'{text}' is not {expected}")))
    }

    fn missing_argument(&self, expected: &str) -> ParseError {
        ParseError::Usage(self.spec.name, format!("{} needs {expected}", self.spec.name))
    }

    fn invalid_value(&self, message: &str) -> ParseError {
        ParseError::Value(self.spec.name, message.to_owned())
    }
}
