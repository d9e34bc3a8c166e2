//! Reasons why a running server accepts no clients, as `srvr` and the reports between servers state them.

use core::fmt;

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
