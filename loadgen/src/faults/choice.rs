//! The choices for a fault: what happens, and to which server.

use loadgen_driver::random::Random;
use rustix::process::Signal;
use serde::Serialize;

/// Fault of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// SIGKILL: the process dies at once, and the kernel closes its connections.
    Kill,
    /// SIGSTOP: the process is paused, and its connections stay open. SIGCONT resumes it.
    Pause,
    /// SIGTERM: the process can shut down gracefully.
    Stop,
    /// Run the fault command.
    #[value(skip)]
    Command,
}

impl Kind {
    /// Returns the name of the fault in result files.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Kill => "kill",
            Kind::Pause => "pause",
            Kind::Stop => "stop",
            Kind::Command => "command",
        }
    }

    /// Returns the name of the fault for messages.
    pub const fn noun(self) -> &'static str {
        match self {
            Kind::Kill => "SIGKILL",
            Kind::Pause => "SIGSTOP",
            Kind::Stop => "SIGTERM",
            Kind::Command => "the fault command",
        }
    }

    pub const fn signal(self) -> Option<Signal> {
        match self {
            Kind::Kill => Some(Signal::KILL),
            Kind::Pause => Some(Signal::STOP),
            Kind::Stop => Some(Signal::TERM),
            Kind::Command => None,
        }
    }
}

/// Server that gets the fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// The leader.
    Leader,
    /// A follower, chosen at random in each round.
    Follower,
}

impl Target {
    /// Returns the index of the server that gets the fault. To choose a follower, `server_count` must be at least 2.
    pub fn choose(self, leader: usize, server_count: usize, random: &mut Random) -> usize {
        match self {
            Target::Leader => leader,
            Target::Follower => (leader + 1 + random.below(server_count as u64 - 1) as usize) % server_count,
        }
    }

    pub const fn noun(self) -> &'static str {
        match self {
            Target::Leader => "the leader",
            Target::Follower => "a follower",
        }
    }
}
