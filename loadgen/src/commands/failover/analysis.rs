//! Computes the results of one round from its [`Record`].

use super::gap::longest;
use super::record::Record;
use super::recording::Sample;
use super::results::{ClientErrors, RoundResults};
use super::timeline::Timeline;
use crate::arguments::server_list::Server;
use crate::measurement::error_codes::error_name;
use crate::results::phases::Phases;
use loadgen_driver::engine::{OpKind, millis};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientGroup {
    /// Clients that were connected to the failed server.
    Displaced,
    /// Clients of all other servers.
    Survivors,
}

/// Names of the series of write and read latencies: before the fault, and during it for each group of clients.
pub const SERIES: [&str; 6] =
    ["steady_writes", "steady_reads", "survivor_writes", "survivor_reads", "displaced_writes", "displaced_reads"];

impl RoundResults {
    pub fn of(record: &Record, servers: &[Server]) -> RoundResults {
        let acks = |client| record.write_ack_times(client);
        let (round, during_fault) = (record.started_at..record.ended_at, record.fault_at..record.undo_started_at);
        let gap = longest(acks(None), &round, &during_fault);
        let before_fault = record.started_at..record.fault_at;
        let after_undo = record.undo_started_at..record.ended_at;
        let steady_gap = longest(acks(None), &before_fault, &before_fault);
        let recovery_ms = record.recovered_at.map(|at| millis(at - record.undo_started_at));
        let rejoin_gap = if recovery_ms.is_some() { longest(acks(None), &after_undo, &after_undo) } else { None };
        let gaps_of = |group: ClientGroup| -> Vec<f64> {
            let clients = (0..record.client_servers.len()).filter(|&client| record.group_of(client) == group);
            clients
                .filter_map(|client| Some(millis(longest(acks(Some(client)), &round, &during_fault)?.length())))
                .collect()
        };
        RoundResults {
            server: servers[record.target].to_string(),
            led: record.target == record.leader,
            lead_ms: millis(record.fault_at - record.started_at),
            effect_ms: record.fault_effective_at.map_or(0.0, |at| millis(at.saturating_sub(record.fault_at))),
            write_gap_ms: gap.map_or(0.0, |gap| millis(gap.length())),
            write_gap_open: gap.is_some_and(|gap| gap.open),
            phases_ms: record.phases(),
            first_write_after_ms: gap.map_or(0.0, |gap| millis(gap.to.saturating_sub(record.fault_at))),
            steady_gap_ms: steady_gap.map_or(0.0, |gap| millis(gap.length())),
            return_gap_ms: rejoin_gap.map(|gap| millis(gap.length())),
            back_ms: recovery_ms,
            survivor_gap_ms: gaps_of(ClientGroup::Survivors),
            displaced_gap_ms: gaps_of(ClientGroup::Displaced),
            survivors: record.client_errors(ClientGroup::Survivors),
            displaced: record.client_errors(ClientGroup::Displaced),
            lost_between: record.losses_before_round,
            late_ms: millis(record.recording.max_lateness),
            timeline: Timeline::from_record(record),
        }
    }
}

impl Record {
    /// Returns the phases of the gap around the leader change. Only the new leader knows the time of the change;
    /// without it, the longest gap is taken.
    fn phases(&self) -> Option<Phases<f64>> {
        let change = self.leader_change.as_ref()?;
        // The window must not be empty, even if clock skew puts the change at the time of the fault.
        let end = change
            .established_at(self.fault_at)
            .map_or(self.undo_started_at, |established| established.max(self.fault_at + 1));
        let gap = longest(self.write_ack_times(None), &(self.started_at..self.ended_at), &(self.fault_at..end))?;
        Some(Phases::from_gap(&gap, self.fault_at, change))
    }

    fn group_of(&self, client: usize) -> ClientGroup {
        if self.client_servers[client] == self.target { ClientGroup::Displaced } else { ClientGroup::Survivors }
    }

    fn client_errors(&self, group: ClientGroup) -> ClientErrors {
        let of_group = |client: usize| self.group_of(client) == group;
        let losses = || self.recording.losses.iter().filter(|loss| of_group(loss.client));
        let (mut by_kind, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for loss in losses() {
            *by_kind.entry(loss.kind).or_insert(0) += 1;
        }
        for reply in self.recording.error_replies.iter().filter(|reply| of_group(reply.client)) {
            *errors.entry(format!("{}: {}", reply.kind.name(), error_name(reply.code))).or_insert(0) += 1;
        }
        ClientErrors {
            connections_lost: losses().count() as u64,
            losses: by_kind,
            sessions_expired: self.recording.expired.iter().filter(|&&client| of_group(client)).count() as u64,
            unknown_writes: losses().map(|loss| loss.unknown_writes).sum(),
            unanswered_reads: losses().map(|loss| loss.unanswered_reads).sum(),
            errors,
        }
    }

    /// Returns the entry of [`SERIES`] for a sample; `None` if it was scheduled after loadgen began to undo the fault.
    pub fn series(&self, sample: &Sample) -> Option<&'static str> {
        let [writes, reads] = if sample.replied_at <= self.fault_at {
            ["steady_writes", "steady_reads"]
        } else if sample.scheduled_at >= self.undo_started_at {
            return None;
        } else if self.group_of(sample.client) == ClientGroup::Survivors {
            ["survivor_writes", "survivor_reads"]
        } else {
            ["displaced_writes", "displaced_reads"]
        };
        Some(if sample.kind == OpKind::Create { writes } else { reads })
    }
}
