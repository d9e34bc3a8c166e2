//! Lines of the response to `srvr` that ZooKeeper does not have.

use core::fmt;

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
    /// The text of a [`NotServing`](super::NotServing).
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
        write!(f, "{}{}", Self::PREFIX, super::escape_controls(&self.0.join(", ")))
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
