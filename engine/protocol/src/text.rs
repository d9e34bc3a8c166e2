//! Texts that one program prints and another one acts on. Each is printed and recognised here, so that the two sides
//! stay consistent.
//!
//! Tools and servers of different releases work together, so the words by which a text is recognised must not change.
//!
//! Text that users supply is printed through [`escape_controls`].

use core::fmt;
use std::borrow::Cow;
use thiserror::Error;

/// End of ZooKeeper's response while it serves no clients. ClickHouse Keeper begins that sentence differently.
pub const NOT_SERVING: &str = "not currently serving requests";
/// ZooKeeper's response to a four-letter word that is not allowed, after the word.
pub const NOT_WHITELISTED: &str = "is not executed because it is not in the whitelist";
/// Begins the end of a warning or note about memory, which lists paths.
pub const GROWTH_PREFIX: &str = "; the growth is below ";
/// Replaces a path after [`GROWTH_PREFIX`] that the reader may not see.
pub const HIDDEN_PATH: &str = "a path that the server log names";
/// Part of the version, and of names of metrics, by which tools distinguish this server from ZooKeeper.
pub const PRODUCT: &str = "ringkeeper";

/// Flag that begins a new ensemble with a server's data.
pub const LEAVE_FLAG: &str = "--leave";
/// Advice of a member whose only problem is that other voters are unreachable.
pub const NO_QUORUM: &str = "no quorum: a majority of the voters must be running and able to reach each other";
/// Advice of an empty server whose only problem is that other voters are unreachable.
pub const NEEDS_ALL_VOTERS: &str = "bootstrapping a new ensemble requires all of its voters: start the others";

/// Beginning of the reason of a server that has a leader, and does not keep up with it.
pub const LAGGING_PREFIX: &str = "this server lags behind the committed transactions";
/// Beginning of the advice of a server whose quorum is running, and is storing the result of an election.
pub const SLOW_DISK_PREFIX: &str = "waiting for a slow disk on";

/// Advice where servers have different data.
pub const DIVERGENCE_ADVICE: &str = "keep the directories of all servers, since each may have the only copy of \
    acknowledged writes, and see docs/guides/backup-and-recovery.md#servers-have-diverged";

const MOVED_PREFIX: &str = "this server's data last ran at another address, so it may be a copy: ";

const PREFIX: &str = "Ensemble: ";

/// Reason why a server does not serve. Its text is a short phrase, a colon and details.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotServing<'a> {
    /// It is loading its data, with this progress.
    Starting(&'a str),
    /// It is getting its leader's data, with this progress.
    CatchingUp(&'a str),
    DiskFull,
    /// Its data differs from that of other servers, in this way.
    Diverged(&'a str),
    NoLeader(Cause<'a>),
    /// A reason that this release does not know.
    Unknown(&'a str),
}

impl<'a> NotServing<'a> {
    pub fn parse(text: &'a str) -> NotServing<'a> {
        let (phrase, details) = text.split_once(": ").unwrap_or((text, ""));
        match phrase {
            "starting" => NotServing::Starting(details),
            "catching up" => NotServing::CatchingUp(details),
            "diverged" => NotServing::Diverged(details),
            "disk full" => NotServing::DiskFull,
            // ZooKeeper gives no reason.
            "no leader" | "" => NotServing::NoLeader(Cause::parse(details)),
            _ => NotServing::Unknown(text),
        }
    }
}

impl fmt::Display for NotServing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotServing::Starting(progress) => write!(f, "starting: {progress}"),
            NotServing::CatchingUp(progress) => write!(f, "catching up: {progress}"),
            NotServing::DiskFull => f.write_str("disk full: no space for the transaction log"),
            NotServing::Diverged(how) => write!(f, "diverged: {how}"),
            NotServing::NoLeader(cause) => write!(f, "no leader: {cause}"),
            NotServing::Unknown(text) => f.write_str(text),
        }
    }
}

/// Details after the "no leader" prefix, which is also sent by a lagging follower, by a leader with `leaderServes=no`,
/// and during a takeover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause<'a> {
    /// It is the leader, with `leaderServes=no`.
    LeaderOnly,
    /// It copies a ZooKeeper ensemble for a takeover.
    Copying,
    /// Its takeover was rolled back.
    HandedBack,
    /// Its address has changed, and it waits for its former peers. Holds the advice.
    Moved(&'a str),
    /// It looks for a leader. `unreachable` is `None` if it reaches all voters.
    Election { reachable: &'a str, unreachable: Option<&'a str>, advice: &'a str },
    /// Any text, which is printed as it is.
    Other(&'a str),
}

impl<'a> Cause<'a> {
    fn parse(text: &'a str) -> Cause<'a> {
        let election = || {
            let (reachable, rest) = text.strip_prefix("reachable voters: ")?.split_once("; unreachable: ")?;
            let (unreachable, advice) = rest.split_once("; ")?;
            Some(Cause::Election { reachable, unreachable: Some(unreachable).filter(|list| *list != "none"), advice })
        };
        // Match only the name of the setting or command, so that the wording can change.
        match text.strip_prefix(MOVED_PREFIX) {
            Some(advice) => Cause::Moved(advice),
            None if text.contains("leaderServes=no") => Cause::LeaderOnly,
            None if text.contains("(takeover.from)") => Cause::Copying,
            None if text.contains("(takeover back)") => Cause::HandedBack,
            None => election().unwrap_or(Cause::Other(text)),
        }
    }

    /// Returns the advice of an election, unless the only problem is that other voters are unreachable.
    pub fn non_quorum_advice(self) -> Option<&'a str> {
        let Cause::Election { advice, .. } = self else { return None };
        Some(advice).filter(|advice| ![NO_QUORUM, NEEDS_ALL_VOTERS].contains(advice))
    }

    /// Returns true if the server waits for all voters in order to bootstrap an ensemble. This does not prove that the
    /// ensemble is new: the server may have an empty disk and be unable to reach the others.
    pub fn is_bootstrapping(self) -> bool {
        self.mentions(NEEDS_ALL_VOTERS)
    }

    /// Returns true if the server has a leader, but is too far behind it to serve.
    pub fn lags(self) -> bool {
        self.mentions(LAGGING_PREFIX)
    }

    /// Returns true if an election waits for a slow disk.
    pub fn awaits_disk(self) -> bool {
        self.mentions(SLOW_DISK_PREFIX)
    }

    /// Returns true if the advice has a command that leaves the ensemble.
    pub fn suggests_leaving(self) -> bool {
        // The space matches `--leave ID`, but not `(or --leave)`.
        self.mentions(&format!("{LEAVE_FLAG} "))
    }

    fn mentions(self, phrase: &str) -> bool {
        match self {
            Cause::Moved(text) | Cause::Election { advice: text, .. } | Cause::Other(text) => text.contains(phrase),
            Cause::LeaderOnly | Cause::Copying | Cause::HandedBack => false,
        }
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cause::LeaderOnly => "this server leads, and leaderServes=no sends clients to the other servers",
            Cause::Copying => {
                "this server is copying a ZooKeeper ensemble (takeover.from), and accepts writes only after the \
                 takeover"
            }
            Cause::HandedBack => "this data was handed back to a ZooKeeper ensemble (takeover back): stop this server",
            Cause::Moved(advice) => return write!(f, "{MOVED_PREFIX}{advice}"),
            Cause::Election { reachable, unreachable, advice } => {
                let unreachable = unreachable.unwrap_or("none");
                return write!(f, "reachable voters: {reachable}; unreachable: {unreachable}; {advice}");
            }
            Cause::Other(text) => text,
        })
    }
}

/// A line that Ringkeeper adds to the response to `srvr`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice<'a> {
    /// A problem of a server that serves, with how to fix it.
    Warning(&'a str),
    /// Something that needs attention, but leaves the server healthy.
    Note(&'a str),
    /// An upgrade has not been finalized.
    UpgradePending,
    /// A takeover from ZooKeeper has not been finalized.
    TakeoverPending,
    /// The text of a [`NotServing`].
    Reason(&'a str),
}

impl<'a> Notice<'a> {
    /// Returns the notices in a response.
    pub fn all(srvr: &'a str) -> impl Iterator<Item = Notice<'a>> {
        let fields = srvr.lines().filter_map(|line| line.split_once(':'));
        fields.filter_map(|(name, value)| match (name.trim(), value.trim()) {
            ("Warning", text) => Some(Notice::Warning(text)),
            ("Note", text) => Some(Notice::Note(text)),
            ("Upgrade", "not finalized") => Some(Notice::UpgradePending),
            ("Takeover", "not finalized") => Some(Notice::TakeoverPending),
            ("Reason", text) => Some(Notice::Reason(text)),
            _ => None,
        })
    }

    /// Returns the text of the reason in a response, if it has one. ZooKeeper gives none.
    pub fn reason(srvr: &'a str) -> Option<&'a str> {
        let reason = |notice| if let Notice::Reason(text) = notice { Some(text) } else { None };
        Notice::all(srvr).find_map(reason)
    }
}

impl fmt::Display for Notice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Warning(text) => write!(f, "Warning: {text}"),
            Notice::Note(text) => write!(f, "Note: {text}"),
            Notice::UpgradePending => f.write_str("Upgrade: not finalized"),
            Notice::TakeoverPending => f.write_str("Takeover: not finalized"),
            Notice::Reason(text) => write!(f, "Reason: {text}"),
        }
    }
}

/// The text of a [`Notice::Note`] that names the settings whose reloaded values need a restart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AwaitingRestart(pub Vec<String>);

impl AwaitingRestart {
    const PREFIX: &str = "these settings await a restart: ";

    /// Parses a note; `None` if it is another one.
    pub fn parse(note: &str) -> Option<AwaitingRestart> {
        Some(AwaitingRestart(note.strip_prefix(Self::PREFIX)?.split(", ").map(str::to_owned).collect()))
    }
}

impl fmt::Display for AwaitingRestart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::PREFIX, escape_controls(&self.0.join(", ")))
    }
}

/// The text of a [`Notice::Note`] that names a `log.durability` other than `always`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotDurable<'a>(pub &'a str);

impl<'a> NotDurable<'a> {
    const PREFIX: &'static str = "log.durability is ";

    /// Parses a note; `None` if it is another one.
    pub fn parse(note: &'a str) -> Option<NotDurable<'a>> {
        note.strip_prefix(Self::PREFIX)?.split(',').next().map(NotDurable)
    }
}

impl fmt::Display for NotDurable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}, so a power failure can lose acknowledged writes", Self::PREFIX, self.0)
    }
}

/// The content of a line such as `Ensemble: id=1 members=1,2,3 absent=3`.
///
/// The line of `srvr` with a server's view of the membership. It has only IDs, because any client may send `srvr`, and
/// no role, because scripts search the response for one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberIds {
    /// The server that responds. It may follow without being a member.
    pub server_id: u8,
    pub members: Vec<u8>,
    /// Members that do not follow, or have not caught up. Only the leader reports any.
    pub absent: Vec<u8>,
}

impl MemberIds {
    /// Parses the line in a response; `None` if there is none, as in ZooKeeper's, or if it has no valid `id`. Unknown
    /// fields and values are skipped, because the server may be of another release.
    pub fn find(srvr: &str) -> Option<MemberIds> {
        let line = srvr.lines().find_map(|line| line.strip_prefix(PREFIX))?;
        let ids = |name: &str| -> Vec<u8> {
            let list = line.split(' ').find_map(|field| field.strip_prefix(name)).unwrap_or_default();
            list.split(',').filter_map(|id| id.parse().ok()).collect()
        };
        Some(MemberIds { server_id: *ids("id=").first()?, members: ids("members="), absent: ids("absent=") })
    }

    pub fn is_member(&self) -> bool {
        self.members.contains(&self.server_id)
    }
}

impl fmt::Display for MemberIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[u8]| ids.iter().map(u8::to_string).collect::<Vec<_>>().join(",");
        write!(f, "{PREFIX}id={} members={}", self.server_id, list(&self.members))?;
        if self.absent.is_empty() { Ok(()) } else { write!(f, " absent={}", list(&self.absent)) }
    }
}

/// The texts of [`Risk`], without the numbers that vary.
const PHRASES: [&str; 6] = [
    "can lose acknowledged writes if the machine crashes",
    "disables all ACL checks, so every client has full access",
    "lets anyone who can reach the quorum port impersonate a server",
    "slows down every fsync, to emulate a slow disk",
    "has 2 voters, so it loses quorum when either of them is down",
    "voters, and tolerates no more failures than",
];

/// Consequence of a setting that takes effect, but is risky. Its text follows the name of the setting.
/// `loadgen compare` must distinguish such warnings from those about settings that have no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Risk {
    #[error("can lose acknowledged writes if the machine crashes")]
    LostWrites,
    #[error("disables all ACL checks, so every client has full access")]
    NoAcls,
    #[error("slows down every fsync, to emulate a slow disk")]
    SlowFsync,
    #[error("has 2 voters, so it loses quorum when either of them is down")]
    TwoVoters,
    #[error("has {0} voters, and tolerates no more failures than {fewer} voters would", fewer = .0 - 1)]
    EvenVoters(usize),
}

impl Risk {
    /// Returns true if a warning states a risk.
    pub fn is_any_in(warning: &str) -> bool {
        PHRASES.iter().any(|phrase| warning.contains(phrase))
    }
}

/// The part of an error message by which tools recognise it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ErrorPhrase {
    /// The command does not exist. ZooKeeper uses the same phrase.
    #[error("Unknown command")]
    UnknownCommand,
    /// The host name or the origin of a request is not allowed.
    #[error("admin.allowedHosts")]
    ForeignHost,
    /// The log has later transactions, but not the requested one.
    #[error("is not in the transaction log, where")]
    LogDiverged,
    /// The log ends before the requested transaction.
    #[error("is not in the transaction log, which ends at")]
    LogBehind,
    /// The sessions of a ZooKeeper server cannot be taken over, because of its ID.
    #[error("renumber that ZooKeeper server")]
    UnusableServerId,
}

impl ErrorPhrase {
    pub fn is_in(self, message: &str) -> bool {
        message.contains(&self.to_string())
    }
}

/// Escapes a value within a line: `\t`, `\n`, `\r`, and the form `\u{1b}` for the other control characters.
///
/// Escapes the control characters in text that a client, a peer or a file supplies. Printed as they are, they could
/// control a terminal, or forge a line or a column.
///
/// Backslashes stay as they are, so ordinary text never changes, and escaping twice is the same as escaping once. The
/// escapes are not JSON's, so do not apply these functions to serialized JSON.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    escape_except(text, &[])
}

/// As [`escape_controls`], for text that has a layout of its own: line feeds and tabs stay.
pub fn escape_controls_in_lines(text: &str) -> Cow<'_, str> {
    escape_except(text, &['\n', '\t'])
}

fn escape_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let needs_escape = |character: char| character.is_control() && !kept.contains(&character);
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests;
