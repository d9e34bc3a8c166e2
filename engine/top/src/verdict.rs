//! The state of an ensemble in a sentence, and the next steps if something is wrong.

use crate::discovery::{Discovery, id_in_conf};
use crate::model::Answer;
use crate::sample::{self, Sample};
use ringkeeper_client::{HostList, Tls, Trouble};
use serde_json::{Value, json};
use std::fmt::Write;
use std::thread;
use std::time::Duration;

/// Health of an ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// All servers serve, and none needs attention.
    Well,
    /// The ensemble serves, but something is wrong.
    Impaired,
    /// No server serves.
    Down,
}

/// An ensemble at one moment.
#[derive(Clone, Debug)]
pub struct Verdict {
    pub health: Health,
    /// The state in a sentence.
    pub summary: String,
    /// Each server with its state.
    pub servers: Vec<(String, Answer)>,
    /// Next steps, the most urgent first.
    pub next: Vec<String>,
}

/// Polls all servers in parallel.
pub fn ask(servers: &HostList, discover: bool, tls: Option<&Tls>, patience: Duration) -> Verdict {
    let named = || servers.names().into_iter().map(|name| (name, None)).collect();
    let names: Vec<(String, Option<u64>)> =
        if discover && tls.is_none() { Discovery::of(servers).servers() } else { named() };
    let ask = |(name, id): &(String, Option<u64>)| {
        let answer = sample::ask(name, tls, patience);
        let id = id.filter(|_| matches!(answer, Answer::Told(_)));
        match id.and_then(|id| Some((id, id_in_conf(name, tls, patience)?))) {
            Some((id, other)) if id != other => {
                Answer::Unreachable(format!("server {other} answers there, not server {id}"))
            }
            _ => answer,
        }
    };
    let answers = thread::scope(|scope| {
        let asked: Vec<_> = names.iter().map(|server| scope.spawn(|| ask(server))).collect();
        let failed = || Answer::Unreachable("it could not be asked".to_owned());
        asked.into_iter().map(|thread| thread.join().unwrap_or_else(|_| failed())).collect::<Vec<_>>()
    });
    Verdict::of(names.into_iter().map(|(name, _)| name).zip(answers).collect())
}

impl Verdict {
    pub fn of(servers: Vec<(String, Answer)>) -> Verdict {
        let serving: Vec<(&str, &Sample)> = servers
            .iter()
            .filter_map(|(name, answer)| match answer {
                Answer::Told(sample) => Some((&**name, &**sample)),
                _ => None,
            })
            .collect();
        let role = |wanted: &[&str]| {
            let has = |sample: &Sample| sample.role.as_deref().is_some_and(|role| wanted.contains(&role));
            serving.iter().find(|(_, sample)| has(sample)).map(|(name, _)| *name)
        };
        let leader = role(&["leader", "standalone"]);
        let mut next: Vec<String> = servers.iter().filter_map(|(name, answer)| remedy(name, answer)).collect();
        let is_unnamed = leader.is_none() && role(&["follower", "observer"]).is_some();
        if is_unnamed || servers.len() == 1 && role(&["leader"]).is_some() {
            next.push("name the other servers, too: the configuration does not tell their client ports".into());
        }
        let leaders = serving.iter().filter(|(_, sample)| sample.role.as_deref() == Some("leader"));
        let leaders: Vec<&str> = leaders.map(|(name, _)| *name).collect();
        if leaders.len() > 1 {
            next.insert(
                0,
                format!(
                    "{} all lead: unless an election has just ended, they are different ensembles",
                    leaders.join(", ")
                ),
            );
        }
        let of = format!("{} of {} servers serve", serving.len(), servers.len());
        let (health, summary) = match (leader, servers.len()) {
            _ if serving.is_empty() => (Health::Down, "no server serves".to_owned()),
            (Some(alone), 1) => (Health::Well, format!("{alone} serves")),
            (Some(leader), _) => (Health::Well, format!("{of}; {leader} leads")),
            (None, _) if is_unnamed => (Health::Well, format!("{of}, and follow a leader")),
            (None, _) => (Health::Impaired, format!("{of}, to clients that only read: there is no leader")),
        };
        let health = if health == Health::Well && !next.is_empty() { Health::Impaired } else { health };
        Verdict { health, summary, next, servers }
    }

    fn is_upgrade_pending(&self) -> bool {
        self.servers.iter().any(|(_, answer)| matches!(answer, Answer::Told(sample) if sample.is_upgrade_pending))
    }

    /// Returns the verdict as text for people.
    pub fn text(&self) -> String {
        let word = match self.health {
            Health::Well => "well",
            Health::Impaired => "impaired",
            Health::Down => "down",
        };
        let width = self.servers.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text = format!("{word}: {}\n", self.summary);
        for (name, answer) in &self.servers {
            let _ = writeln!(text, "  {name:width$}  {}", state(answer));
        }
        if self.is_upgrade_pending() {
            text += "upgrade: not finalized, so a downgrade is possible; `ringkeeper members finalize` enables the new formats\n";
        }
        for step in &self.next {
            let _ = writeln!(text, "next: {step}");
        }
        text
    }

    pub fn json(&self) -> Value {
        let server = |(name, answer): &(String, Answer)| {
            let (serves, zxid) = match answer {
                Answer::Told(sample) => (true, sample.zxid.map(|zxid| format!("{zxid:#x}"))),
                _ => (false, None),
            };
            json!({"server": name, "serves": serves, "state": state(answer), "zxid": zxid})
        };
        json!({
            "health": match self.health {
                Health::Well => "well",
                Health::Impaired => "impaired",
                Health::Down => "down",
            },
            "summary": self.summary,
            "servers": self.servers.iter().map(server).collect::<Vec<_>>(),
            "next": self.next,
            "upgradePending": self.is_upgrade_pending(),
        })
    }
}

/// Returns the role of a server, or the reason why it does not serve.
pub fn state(answer: &Answer) -> String {
    match answer {
        Answer::Told(sample) => sample.role.clone().unwrap_or_else(|| "serves".to_owned()),
        Answer::Silent(trouble) => trouble.to_string(),
        Answer::Unreachable(why) => format!("cannot be reached: {why}"),
    }
}

/// Returns the next step for one server, if anything is wrong with it.
fn remedy(name: &str, answer: &Answer) -> Option<String> {
    Some(match answer {
        Answer::Told(sample) if !sample.warnings.is_empty() => format!("{name}: {}", sample.warnings.join("; ")),
        // Servers of earlier releases report figures without warnings.
        Answer::Told(sample) => {
            if sample.allowance.is_some_and(|allowance| allowance.short) {
                format!("{name} is short of memory: delete nodes, or give it more (memory.limit.bytes)")
            } else if let Some(ms) = sample.clock_ms.filter(|ms| ms.abs() > 1_000) {
                format!("set the clock of {name}: it differs by {ms} ms from most others")
            } else {
                return None;
            }
        }
        Answer::Silent(Trouble::NotServing(reason)) if reason.starts_with("disk full") => {
            format!("make room on the disk of {name}: it goes on by itself then")
        }
        Answer::Silent(Trouble::NotServing(reason)) if reason.contains("--leave ") => {
            format!("{name} names a command above: docs/disaster-recovery.md says when to use it")
        }
        Answer::Silent(Trouble::NotServing(_)) => {
            format!(
                "see that {name} reaches a majority of the others on the ports of the server lines; its log says whom it misses"
            )
        }
        Answer::Silent(Trouble::TooManyConnections) => {
            format!("close connections to {name}, or raise maxClientCnxns")
        }
        Answer::Silent(Trouble::Tls) => format!("give --tls-ca FILE for {name}"),
        Answer::Silent(Trouble::NotAllowed) => format!("add srvr to 4lw.commands.whitelist of {name}"),
        Answer::Silent(Trouble::Foreign) => format!("look whether {name} is the client port"),
        Answer::Unreachable(_) => format!("start the server of {name}, or look at its log if it does not stay"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::Allowance;

    fn told(role: &str) -> Answer {
        Answer::Told(Box::new(Sample { role: Some(role.to_owned()), zxid: Some(0x10), ..Sample::default() }))
    }

    fn verdict(answers: &[Answer]) -> Verdict {
        Verdict::of(answers.iter().enumerate().map(|(at, answer)| (format!("zk{at}:2181"), answer.clone())).collect())
    }

    #[test]
    fn an_ensemble_is_as_well_as_its_servers() {
        let down = || Answer::Unreachable("Connection refused".to_owned());
        let full = || Answer::Silent(Trouble::NotServing("disk full: no room".to_owned()));
        let short = Some(Allowance { used: 9, limit: 10, short: true });
        let short =
            Answer::Told(Box::new(Sample { role: Some("leader".to_owned()), allowance: short, ..Sample::default() }));
        for (answers, health, summary, next) in [
            (vec![told("follower"), told("leader")], Health::Well, "2 of 2 servers serve; zk1:2181 leads", ""),
            (vec![told("leader"), told("leader")], Health::Impaired, "2 of 2 servers serve", "different ensembles"),
            (vec![told("standalone")], Health::Well, "zk0:2181 serves", ""),
            (
                vec![told("leader"), down()],
                Health::Impaired,
                "1 of 2 servers serve; zk0:2181 leads",
                "start the server",
            ),
            (vec![told("leader"), full()], Health::Impaired, "1 of 2 servers serve; zk0:2181 leads", "make room"),
            (vec![short], Health::Impaired, "zk0:2181 serves", "short of memory"),
            (vec![down(), full()], Health::Down, "no server serves", "start the server"),
            (vec![told("read-only")], Health::Impaired, "1 of 1 servers serve, to clients that only read", ""),
            (vec![told("follower")], Health::Impaired, "1 of 1 servers serve, and follow a leader", "name the other"),
            (vec![told("leader")], Health::Impaired, "zk0:2181 serves", "name the other"),
        ] {
            let found = verdict(&answers);
            assert!(found.health == health && found.summary.starts_with(summary), "{found:?}");
            assert!(found.next.first().map_or(next.is_empty(), |step| step.contains(next)), "{found:?}");
        }
        let text = verdict(&[told("leader"), full()]).text();
        assert!(
            text.starts_with("impaired: ") && text.contains("  zk1:2181  it runs and does not serve: disk full"),
            "{text}"
        );
    }
}
