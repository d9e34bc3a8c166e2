//! The page docs/protocol.md: the messages between servers, and runs of the simulator in which they can be read.

use crate::plan::{Fault, Plan, Who};
use crate::scenario::{at, quiet, told};
use crate::trace::{MS, Time, US};
use std::collections::HashMap;
use std::fmt::Write as _;

const HEAD: &str = "\
# The protocol between servers

Made by `cargo run -p ringkeeper-sim -- protocol > docs/protocol.md`; a test compares it. The reasons are in [consensus.md](consensus.md),
the bytes in `engine/core/src/peer`, the state machine in `engine/core/src/zab`.

A *learner* is a follower or an observer. Names are ZooKeeper's. *On disk* means as durable as `log.durability` demands.

| Message | From, to | On disk before it is sent | Meaning |
|---|---|---|---|
| `Status` | all, all | | role, vote, epoch, last transaction, voters in sight |
| `FollowerInfo` | learner, leader | | it would follow; the newest epoch that it has promised |
| `LeaderInfo` | leader, learner | | promise this epoch |
| `AckEpoch` | learner, leader | the promise | where the learner's history ends |
| `Sync` | leader, learner | | DIFF: what is missing follows; TRUNC: the end goes first; SNAP: the whole state follows |
| `SnapChunk` | leader, learner | | a piece of the whole state |
| `SnapTaken` | learner, leader | | bytes taken; more may come |
| `Propose` | leader, learner | | transactions; the leader's disk writes them meanwhile |
| `NewLeader` | leader, learner | | the leader's history ended here when it took over |
| `AckNewLeader` | learner, leader | that history, then the epoch | the learner counts towards the leader's quorum |
| `UpToDate` | leader, learner | a quorum has that history and the epoch | the learner serves clients |
| `Ack` | learner, leader | everything through this transaction | |
| `Commit` | leader, learner | a quorum has the transactions | they are applied |
| `Confirm`, `Confirmed` | leader, learner, and back | | whether it still leads |
| `Payload` | both | | forwarded requests, refusals, signs of life of sessions |
| `FedBy` | observer, leader | that history, then the epoch | a follower has sent the history, and passes on what the leader says |
| `UpToDateFor`, `PayloadFor` | leader, follower, observer | as `UpToDate` | for an observer that the follower feeds |
| `Ping` | all, all | | heartbeat over an idle link; the watchdog sends it while the event loop is busy |

Times are milliseconds. Pings, and what a server repeats of its status, are left out.
";

/// A part of a run that shows one thing.
struct Story {
    title: &'static str,
    about: &'static str,
    make: fn(&mut Plan),
    /// It begins with the last of so many lines that have this.
    from: (&'static str, usize),
    /// It ends with the last of so many lines that have this.
    to: (&'static str, usize),
    shows: Shows,
}

#[derive(PartialEq, Eq)]
enum Shows {
    All,
    /// All but what servers tell of their status.
    NoStatus,
    /// All that involves the first server that a line begins with.
    OneServer,
}

const STORIES: [Story; 6] = [
    Story {
        title: "An election",
        about: "Three servers start for the first time.",
        make: |_| (),
        from: ("have a link", 1),
        to: (" follows server 3 in epoch", 2),
        shows: Shows::All,
    },
    Story {
        title: "A write",
        about: "A client of server 1 creates a node; server 3 leads. Server 1 answers when it has applied the transaction itself.",
        make: |_| (),
        from: ("Payload", 2),
        to: ("Ack", 2),
        shows: Shows::NoStatus,
    },
    Story {
        title: "A lost leader",
        about: "The leader dies. The others elect one of themselves.",
        make: |plan| at(plan, 300, Fault::Kill(Who::Leader, 400 * MS)),
        from: ("Kill", 1),
        to: (" in epoch 2;", 1),
        shows: Shows::All,
    },
    Story {
        title: "TRUNC",
        about: "A leader that the others do not hear has proposed what they do not have, and dies. When it is back, that goes.",
        make: |plan| {
            at(plan, 300, Fault::Mute(Who::Leader, 150 * MS));
            at(plan, 400, Fault::Kill(Who::Leader, 200 * MS));
        },
        from: (" starts with 0x1", 1),
        to: (" in epoch 2;", 1),
        shows: Shows::OneServer,
    },
    Story {
        title: "SNAP",
        about: "A follower was away for longer than the leader's memory and log reach back.",
        make: |plan| {
            (plan.limits.history_bytes, plan.limits.snap_count, plan.limits.keep) = (1 << 10, 5, 1);
            (plan.limits.segment_bytes, plan.limits.client_pause) = (16 << 10, 5 * MS);
            at(plan, 300, Fault::Kill(Who::Other(0), 900 * MS));
        },
        from: (" starts with 0x1", 1),
        to: (" in epoch 1;", 1),
        shows: Shows::OneServer,
    },
    Story {
        title: "A new disk",
        about: "A follower comes back with an empty disk. It may have promised a newer epoch before, so a quorum confirms the leader first. The leader's log reaches back to the beginning here, so no SNAP is needed.",
        make: |plan| at(plan, 400, Fault::ReplaceDisk(Who::Other(0), 50 * MS)),
        from: (" starts with 0x0", 4),
        to: (" in epoch 1;", 1),
        shows: Shows::All,
    },
];

pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for story in &STORIES {
        let _ = write!(page, "\n## {}\n\n{}\n\n```text\n{}```\n", story.title, story.about, story.text());
    }
    page
}

impl Story {
    fn text(&self) -> String {
        let mut plan = quiet(1);
        (plan.limits.net_delay, plan.limits.disk_delay) = (200 * US, 300 * US);
        (plan.limits.session_timeout, plan.limits.hold, plan.limits.client_pause) = (4_000 * MS, 1_500 * MS, 30 * MS);
        (plan.clients, plan.client_loops, plan.restless, plan.calm) = (1, 0, false, 1_500 * MS);
        (self.make)(&mut plan);
        let lines: Vec<(Time, String)> = told(plan).into_iter().map(|(time, line)| (time, by_id(&line))).collect();
        let nth = |(what, times): (&str, usize), after: usize| {
            let found = lines.iter().enumerate().skip(after).filter(|(_, (_, line))| line.contains(what));
            found.map(|(at, _)| at).nth(times - 1).unwrap_or_else(|| panic!("{}: there is no {what}", self.title))
        };
        let first = nth(self.from, 0);
        let (begun, last) = (lines[first].0, nth(self.to, first));
        let of = lines[first].1.split(' ').nth(1).unwrap_or_default();
        let (mut text, mut statuses) = (String::new(), HashMap::new());
        for (time, line) in lines[first..=last].iter().filter(|(_, line)| self.has(line, of)) {
            if let Some((who, status)) = line.split_once(": Status: ") {
                let sender = who.split(' ').next().unwrap_or_default();
                if statuses.insert(sender, status) == Some(status) {
                    continue;
                }
            }
            // Of the epoch record the messages tell enough.
            let line = without_requests(line.split(", Epochs {").next().unwrap_or_default());
            let _ = writeln!(text, "{:8.1}  {line}", (time - begun) as f64 / MS as f64);
        }
        text
    }

    fn has(&self, line: &str, server: &str) -> bool {
        let is_noise = line.ends_with(": Ping") || line.starts_with("client ") || line.starts_with('[');
        let involves = || {
            let is_sender = line.starts_with(&format!("{server} -> "));
            is_sender || line.contains(&format!("-> {server}: ")) || line.starts_with(&format!("server {server} "))
        };
        !is_noise
            && match self.shows {
                Shows::All => true,
                Shows::NoStatus => !line.contains(": Status: "),
                Shows::OneServer => involves(),
            }
    }
}

/// Transactions without the request that each is of.
fn without_requests(line: &str) -> String {
    let mut parts = line.split(", request ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let end = part.find("; ").or_else(|| part.find(" (")).unwrap_or(part.len());
        text + &part[end..]
    })
}

/// Servers by their numbers, which begin with 1, in place of their places.
fn by_id(line: &str) -> String {
    let id = |word: &str| word.parse::<usize>().map_or_else(|_| word.to_owned(), |at| (at + 1).to_string());
    if let Some((server, rest)) = line.strip_prefix("server ").and_then(|rest| rest.split_once(' ')) {
        return format!("server {} {rest}", id(server));
    }
    match line.split_once(" -> ").and_then(|(from, rest)| Some((from, rest.split_once(": ")?))) {
        Some((from, (to, message))) => format!("{} -> {}: {message}", id(from), id(to)),
        None => match line.strip_prefix("link ").and_then(|rest| rest.split_once(" - ")) {
            Some((a, b)) => format!("servers {} and {} have a link", id(a), id(b)),
            None => line.to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::{by_id, page};

    #[test]
    fn servers_have_their_numbers() {
        assert_eq!(by_id("0 -> 2: Ack: through 0x1"), "1 -> 3: Ack: through 0x1");
        assert_eq!(by_id("server 1 follows server 3"), "server 2 follows server 3");
    }

    /// The page is a run of today's code.
    #[test]
    fn the_page_is_up_to_date() {
        let written = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/protocol.md");
        let written = std::fs::read_to_string(written).unwrap_or_default();
        assert!(written == page(), "run: cargo run -p ringkeeper-sim -- protocol > docs/protocol.md");
    }
}
