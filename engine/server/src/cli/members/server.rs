//! The state of one server in a survey.

use ringkeeper_core::membership::Member;
use ringkeeper_core::text::{Cause, PRODUCT};
use ringkeeper_top::health;
use ringkeeper_top::model::PollResult;
use ringkeeper_top::sample::Sample;

/// A server, and the result of polling it.
pub(super) struct Server {
    pub(super) id: u8,
    /// `None`: the server is not a member.
    pub(super) member: Option<Member>,
    /// Address for clients, as far as it is known.
    pub(super) address: Option<String>,
    /// `None` if the address is unknown, and the leader does not report on the server.
    pub(super) poll_result: Option<PollResult>,
    /// True if a different server responded at this server's client address.
    pub(super) is_misrouted: bool,
}

impl Server {
    pub(super) fn sample(&self) -> Option<&Sample> {
        self.poll_result.as_ref()?.sample()
    }

    /// Returns the number of connections of clients, if the server is serving.
    pub(super) fn connections(&self) -> Option<u64> {
        self.sample()?.connections
    }

    /// Returns the role that the server reports.
    pub(super) fn role(&self) -> Option<&str> {
        self.sample()?.role.as_deref()
    }

    /// Returns true if the server leads, even if `leaderServes=no` keeps it from serving clients.
    pub(super) fn is_leader(&self) -> bool {
        self.role() == Some("leader")
            || self.poll_result.as_ref().and_then(PollResult::cause) == Some(Cause::LeaderOnly)
    }

    /// Returns true if the server leads or follows. One that has no usable address is assumed to be running.
    pub(super) fn counts_for_quorum(&self) -> bool {
        let follows = self.is_leaders_view() || matches!(self.role(), Some("follower" | "observer"));
        follows || self.is_leader() || self.poll_result.is_none() || self.is_misrouted
    }

    fn is_leaders_view(&self) -> bool {
        self.sample().is_some_and(|sample| sample.is_leaders_view)
    }

    pub(super) fn configured_role(&self) -> Option<&'static str> {
        self.member.as_ref().map(|member| if member.votes { "participant" } else { "observer" })
    }

    /// Describes the state of the server.
    pub(super) fn state(&self) -> String {
        match &self.poll_result {
            None => "unknown: its entry has no client port".to_owned(),
            Some(poll_result) if self.is_leaders_view() => health::state(poll_result),
            Some(PollResult::Serving(_)) if self.member.is_none() => "follows without being a member".to_owned(),
            Some(PollResult::Serving(_)) => "serving".to_owned(),
            Some(poll_result) if self.member.is_none() => format!("not a member; {}", health::state(poll_result)),
            Some(poll_result) => health::state(poll_result),
        }
    }

    /// Returns the Ringkeeper release in the server's version string, or the whole string if it names none.
    pub(super) fn release(&self) -> Option<&str> {
        let version: &str = self.sample()?.version.as_deref()?;
        Some(version.split_once(&format!("-{PRODUCT}-")).map_or(version, |(_, release)| release))
    }
}
