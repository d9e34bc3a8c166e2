//! Addresses that the operator has changed in the configuration: which ones the links use, and how they get into the
//! replicated members. [`crate::relocation`] has the rules.

use super::Replica;
use super::proposals::NO_REQUEST;
use crate::defect::inject_bug;
use crate::membership::Membership;
use crate::relocation::{AddressEdits, Entries};
use crate::replica::iteration::Iteration;
use crate::replica::state::CurrentMembership;
use crate::txn::{self, TxnType};
use crate::voters::ServerSet;
use crate::zab::RoleChange;

impl Replica {
    /// Compares the entries of the configuration with those with which the data last ran. `is_renamed` returns true if
    /// the new own entry is only another name of the former address. Call it before the first step.
    pub fn check_addresses(
        &mut self,
        configured: &Membership,
        recorded: Option<&Membership>,
        is_renamed: impl FnOnce(&Entries<'_>) -> bool,
    ) {
        let epochs = self.zab.epochs();
        inject_bug!(self.config.defects, CopyDialsOriginal => return);
        if epochs.ensemble == 0 || epochs.has_no_voters() {
            return;
        }
        // The first members may be at the end of the log, where they are not known to be committed.
        let changes = self.backlog.frames().filter(|frame| frame.txn_type() == TxnType::Reconfig as i32);
        let proposed = changes.last().filter(|_| self.config.reconfig_enabled);
        let proposed =
            proposed.and_then(|frame| Some(Membership::read(&txn::read_reconfig(frame.body()).ok()?.text)?.0));
        let replicated = self.members.replicated().or(proposed.as_ref());
        let entries = Entries { own: self.config.id, configured, recorded, replicated };
        let has_moved = entries.has_moved() && !is_renamed(&entries);
        let mut edits = entries.edits(has_moved);
        if has_moved {
            self.zab.await_peers(entries.peers_to_await());
        } else if let (Some(logged), Some(current)) = (&proposed, self.members.replicated())
            && !edits.differ_from(current)
        {
            edits = AddressEdits::logged(configured, logged, current);
        }
        self.members.set_edits(edits);
    }

    /// Returns the servers that this one must not dial now, because it has moved or is a copy.
    pub fn peers_not_to_dial(&self) -> ServerSet {
        self.zab.peers_not_to_dial()
    }

    /// Returns false while this server may be a copy.
    pub fn is_at_home(&self) -> bool {
        self.zab.awaited_peers().is_empty()
    }

    /// Returns true while the configuration has addresses that the replicated members lack. The next start must find
    /// them, too.
    pub fn has_edited_addresses(&self) -> bool {
        self.members.has_edited_addresses()
    }

    /// Returns true if this server could start with the replicated members in place of its configured entries. Edited
    /// addresses first get time to be replicated: a crash would otherwise lose the operator's edit.
    pub fn is_at_replicated_address(&self) -> bool {
        let own = self.config.id;
        let is_listed = self.members.replicated().is_some_and(|members| members.get(own).is_some());
        let may_be_replicated = self.has_edited_addresses()
            && self.leaderless.time_led(self.last_iteration_at) < self.config.timing.join * 2;
        self.is_at_home() && !may_be_replicated && !(is_listed && self.members.edits().get(own).is_some())
    }

    /// Returns the replicated members and the invited servers, with the addresses that the links are to use.
    pub fn members_to_link(&self) -> Option<Membership> {
        let members = self.members.edits().applied_to(self.config.id, self.members.replicated()?);
        Some(self.invited().into_iter().flatten().fold(members, |members, (id, entry)| members.with_entry(*id, entry)))
    }

    /// Returns a warning for a server that serves although it has moved or is a copy.
    pub fn copy_warning(&self) -> Option<String> {
        self.zab.copy_warning()
    }

    /// Compares the edits with the members that have just replaced `former`.
    pub(super) fn follow_addresses(&mut self, former: Option<&CurrentMembership>) {
        // A change that this server applies while it catches up may be older than its configuration.
        let former = former.filter(|_| self.role() != RoleChange::Looking);
        let Some(changed) = self.members.follow_addresses(self.config.id, former) else { return };
        changed.iter().for_each(|id| self.zab.stop_awaiting(id));
        if !self.has_edited_addresses() && !self.awaits_a_member() {
            self.zab.stop_awaiting_peers();
        }
    }

    fn awaits_a_member(&self) -> bool {
        let awaited = self.zab.awaited_peers();
        self.members.replicated().is_some_and(|members| members.members().any(|(id, _)| awaited.contains(id)))
    }

    /// Proposes the edited addresses. Not while this server awaits a member: its next start would find itself at the
    /// replicated address, and dial that member.
    pub(super) fn replicate_addresses(&mut self, iteration: &Iteration<'_>) {
        if !self.has_edited_addresses() || self.awaits_a_member() || !self.can_propose() || !iteration.can_write {
            return;
        }
        let next =
            self.members.replicated().and_then(|members| self.members.edits().to_replicate(self.config.id, members));
        if let Some(next) = next {
            self.propose_membership(iteration, Some(&next), NO_REQUEST);
        }
    }

    /// Sends a new leader the configured addresses of both servers, unless they are the replicated ones. The leader's
    /// own entry may have the host 0.0.0.0.
    pub(super) fn send_addresses_to_leader(&mut self, role: RoleChange) {
        let RoleChange::Following { leader, .. } = role else { return };
        let configured = self.config.reconfig.as_ref().filter(|_| self.members.current().is_none());
        let of_leader = configured.map_or(self.members.edits().get(leader), |config| config.members.get(leader));
        let entries = [(leader, of_leader), (self.config.id, self.members.edits().get(self.config.id))];
        let lines = entries.into_iter().filter_map(|(id, entry)| Some(format!("server.{}={}", id.0, entry?)));
        let text = lines.collect::<Vec<_>>().join("\n");
        if !text.is_empty() {
            self.zab.send_parts(leader, text.as_bytes().into());
        }
    }
}
