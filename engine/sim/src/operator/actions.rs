//! The operator's procedures. Each begins and ends with a production ensemble whose members all serve.

use super::client::Operation;
use super::datacenter::{Datacenter, TIMEOUT};
use super::deployment::{Deployment, Entry};
use super::machine::{Files, LAG, Machine, Process, restored_disk};
use super::plan::{Action, FirstStart};
use crate::trace::{MS, SECOND};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::FormerEnsembles;
use ringkeeper_txnlog::sim::SimDisk;

impl Datacenter {
    /// Installs the ensemble of the plan, and takes its actions.
    pub(super) fn operate(&mut self) {
        self.install();
        for action in self.plan.actions.clone() {
            self.say(|| format!("--- {action:?}"));
            // These actions depend on which servers are running.
            let is_exact = matches!(
                action,
                Action::DuplicateId
                    | Action::Evict
                    | Action::ForgottenClone
                    | Action::Outsider
                    | Action::Oracle
                    | Action::AddFullDisk
                    | Action::HangFeeder
            ) || action.diverges();
            if !is_exact && self.rng.percent(40) {
                self.faults_until = self.now + self.rng.below(800) * MS;
            }
            match self.act(action) {
                Some(()) => {
                    self.seen.note(action.name());
                    self.settle(self.production);
                    self.may_diverge = false;
                }
                None => self.faults_until = 0,
            }
        }
    }

    /// Returns `None`, without having done anything, if the ensemble is not of the kind that the action needs.
    fn act(&mut self, action: Action) -> Option<()> {
        match action {
            Action::Clone => self.clone_volumes(),
            Action::RestoreElsewhere => self.restore_elsewhere(),
            Action::Wipe => self.wipe_one(),
            Action::ReuseNumber => self.reuse_number(),
            Action::MoveOne => self.move_one(),
            Action::MoveSeveral => self.move_several(),
            Action::MoveAll => self.move_all(),
            Action::OldCopy => self.start_old_copy(),
            Action::DuplicateId => self.duplicate_id(),
            Action::Outsider => self.start_outsider(),
            Action::ForgottenClone => self.forget_clone(),
            Action::Evict => self.evict(),
            Action::Upgrade => self.start_without_keys(),
            Action::LoseMounts => self.lose_mounts(),
            Action::StaleFile => self.use_stale_file(),
            Action::EmptyFile => self.use_empty_file(),
            Action::ToggleReconfig => self.toggle_reconfig(),
            Action::Resize => self.resize(),
            Action::LoseQuorum => self.lose_quorum(),
            Action::Oracle => self.use_oracle(),
            Action::AddFullDisk => self.add_full_disk(),
            Action::UnreadableMembers => self.request_unreadable_members(),
            Action::HangFeeder => self.hang_feeder(),
            Action::CloneStandalone => self.clone_standalone(),
            Action::RevertMajority => self.revert_majority(),
            Action::LoseUnsynced => self.lose_unsynced_writes(),
            Action::ApplyWrongly => self.apply_wrongly(),
            Action::FlipBit => self.flip_bit(),
            Action::DeferFsync => self.defer_fsync(),
        }
    }

    fn install(&mut self) {
        self.deployments.push(Deployment { reconfig: self.plan.reconfig, ..Deployment::default() });
        for id in 1..=self.plan.voters + self.plan.observers {
            self.provision(0, ServerId(id), id <= self.plan.voters);
        }
        match self.plan.first_start {
            FirstStart::AfterStandalone if self.plan.voters > 1 => self.run_standalone(&self.current().machines(), 0),
            FirstStart::FromStandalone if self.plan.voters > 1 => {
                let at = self.rng.below(self.plan.voters.into()) as usize;
                self.run_standalone(&[at], 3);
            }
            FirstStart::Majority if self.plan.voters > 2 => self.start_majority(),
            _ => {}
        }
        self.faults_until = self.now + self.rng.below(2) * 800 * MS;
        self.start_all(0);
        self.settle(0);
        if self.plan.voters == 1 {
            self.add_member(ServerId(2));
            self.add_member(ServerId(3));
        }
        if self.plan.groups {
            self.current_mut().has_groups = true;
            self.publish();
        }
        self.settle(0);
    }

    /// Runs these machines without entries, until they have acknowledged so many writes.
    fn run_standalone(&mut self, machines: &[usize], writes: usize) {
        self.seen.note(if writes == 0 { "first start after standalone" } else { "first start from standalone data" });
        self.current_mut().is_paused = writes == 0;
        machines.iter().for_each(|at| self.switch_on(*at));
        self.wait_for_writes(writes);
        let time = self.rng.below(300) * MS;
        self.run_for(time);
        machines.iter().for_each(|at| self.switch_off(*at));
        self.current_mut().is_paused = false;
    }

    fn start_majority(&mut self) {
        self.seen.note("first start with a majority");
        let mut machines = self.current().machines();
        machines.truncate(self.plan.voters.into());
        let first = self.rng.below(machines.len() as u64) as usize;
        machines.rotate_left(first);
        machines.truncate(machines.len() / 2 + 1);
        machines.iter().for_each(|at| self.configure_and_start(*at));
        self.machines[machines[0]].files.bootstrap = true;
        self.faults_until = self.now + self.rng.below(2) * 1_200 * MS;
        self.wait_for_writes(3);
    }

    // Copies.

    /// Starts copies of some or all volumes on other machines, whose entries are edited.
    fn clone_volumes(&mut self) -> Option<()> {
        let mut cloned: Vec<(ServerId, Entry)> = self.current().entries.clone().into_iter().collect();
        // A single copy with the host 0.0.0.0 has the same files as its original.
        let is_whole = self.plan.wildcard || cloned.len() == 1 || self.rng.percent(50);
        if !is_whole {
            for _ in 0..=self.rng.below(cloned.len() as u64 - 1) {
                cloned.remove(self.rng.below(cloned.len() as u64) as usize);
            }
        }
        let ids: Vec<ServerId> = cloned.iter().map(|(id, _)| *id).collect();
        let (copy, copies) = self.copy_disks(&ids);
        copies.iter().for_each(|at| self.configure_and_start(*at));
        // A copy may meet its original's peers while the original is down.
        self.switch_off(cloned[0].1.machine);
        let time = self.rng.below(2) * SECOND;
        self.run_for(time);
        self.switch_on(cloned[0].1.machine);
        match is_whole {
            true => self.settle(copy),
            false => self.run_for(SECOND),
        }
        copies.into_iter().for_each(|at| self.switch_off(at));
        Some(())
    }

    /// Copies the disks of these members to new machines. Returns their deployment, and the machines.
    fn copy_disks(&mut self, ids: &[ServerId]) -> (usize, Vec<usize>) {
        let looks_moved = self.current().has_quorum_without(ids);
        let copy = self.fork(!looks_moved);
        // Their clients would write to the original.
        self.deployments[copy].is_paused = looks_moved;
        let copy_disk = |id: &ServerId| {
            let original = self.current().entries[id];
            let at = self.provision(copy, *id, original.votes);
            self.machines[at].disk = self.machines[original.machine].disk.copy();
            self.machines[at].recorded = self.machines[original.machine].recorded.clone();
            self.machines[at].key = self.machines[original.machine].key;
            at
        };
        (copy, ids.iter().map(copy_disk).collect())
    }

    /// A copy of one voter meets another voter while all others are down. Both lack the newest writes.
    fn start_old_copy(&mut self) -> Option<()> {
        let voters = self.current().dispensable();
        let [original, behind, ..] = voters[..] else { return None };
        // A copy with the host 0.0.0.0 has the same files as its original.
        if self.plan.wildcard {
            return None;
        }
        self.insist(&Operation::Finalize);
        self.settle(self.production);
        let copy = self.copy_disks(&[original]).1[0];
        let behind = self.current().entries[&behind].machine;
        self.switch_off(behind);
        self.wait_for_writes(3);
        let machines = self.current().machines();
        machines.iter().for_each(|at| self.switch_off(*at));
        // Without a key, as with a credential, that voter cannot tell the copy from its original.
        if self.rng.percent(50) {
            self.machines[behind].key = None;
        }
        self.switch_on(behind);
        self.configure_and_start(copy);
        self.run_for(1_500 * MS);
        machines.iter().filter(|at| **at != behind).for_each(|at| self.switch_on(*at));
        self.settle(self.production);
        self.switch_off(copy);
        Some(())
    }

    /// A member and its copy run at the same time. The member keeps its links, and gets them back after an outage.
    fn duplicate_id(&mut self) -> Option<()> {
        // A copy with the host 0.0.0.0 has the same files as its original.
        if self.plan.wildcard {
            return None;
        }
        let original = self.dispensable_machine()?;
        self.insist(&Operation::Finalize);
        self.settle(self.production);
        let copy = self.copy_disks(&[self.machines[original].id]).1[0];
        self.configure_and_start(copy);
        // A server that may be a copy begins to dial after one second.
        self.run_for(1_500 * MS);
        self.switch_off(original);
        self.wait_until("the copy has joined", |all| all.is_serving(copy));
        self.switch_on(original);
        let members = self.current().machines();
        self.wait_until("the original has taken its links back", |all| {
            members.iter().all(|at| *at == original || all.has_link(*at, original))
        });
        self.settle(self.production);
        self.switch_off(copy);
        Some(())
    }

    fn restore_elsewhere(&mut self) -> Option<()> {
        let source = self.any_member();
        let mut tree = Tree::clone(self.process(source)?.tree());
        // Earlier releases leave the members in what they restore.
        if self.rng.percent(50) {
            tree.forget_ensemble();
        }
        let copy = self.fork(true);
        self.deployments[copy].acknowledged.retain(|write| Deployment::missing(&[*write], &tree).is_none());
        for (id, entry) in self.current().entries.clone() {
            self.provision(copy, id, entry.votes);
        }
        let seed = self.rng.pick(&self.deployments[copy].voters());
        let seed = self.deployments[copy].entries[&seed].machine;
        self.machines[seed].disk = restored_disk(tree, &mut self.rng);
        self.start_all(copy);
        self.machines[seed].files.bootstrap = self.rng.percent(50);
        self.settle(copy);
        self.deployments[copy].machines().into_iter().for_each(|at| self.switch_off(at));
        Some(())
    }

    // Disks and numbers.

    fn wipe_one(&mut self) -> Option<()> {
        let at = self.dispensable_machine()?;
        let old_disk_returns = self.rng.percent(30);
        if old_disk_returns {
            self.insist(&Operation::Finalize);
        }
        self.switch_off(at);
        let old = self.machines[at].disk.copy();
        self.wipe(at);
        self.configure_and_start(at);
        // An empty server trusts only the addresses in its file, so one of those must still be a member's.
        let (members, id) = (self.current().members(None), self.machines[at].id);
        let names_a_member = |entries: &Membership| {
            let is_current = |other, entry| members.get(other).is_some_and(|member| member.shares_address_with(entry));
            entries.members().count() == 1
                || entries.members().any(|(other, entry)| other != id && is_current(other, entry))
        };
        let outdated = self.machines[at].first_entries.clone().filter(names_a_member);
        if self.current().reconfig && outdated.is_some() && self.rng.percent(50) {
            self.machines[at].files.entries = outdated;
        }
        if old_disk_returns {
            self.settle(self.production);
            self.switch_off(at);
            self.machines[at].disk = old;
            self.switch_on(at);
        }
        Some(())
    }

    /// All servers but one start with empty directories, as their disks are not mounted. They must not begin a new
    /// ensemble.
    fn lose_mounts(&mut self) -> Option<()> {
        let voters = Some(self.current().voters()).filter(|voters| voters.len() > 2)?;
        let machines = self.current().machines();
        machines.iter().for_each(|at| self.switch_off(*at));
        let mut disks = Vec::new();
        for id in &voters[..voters.len() - 1] {
            let at = self.current().entries[id].machine;
            disks.push((at, self.machines[at].disk.clone(), self.machines[at].recorded.clone(), self.machines[at].key));
            self.wipe(at);
            self.configure_and_start(at);
        }
        self.current_mut().is_forbidden = true;
        self.run_for(1_500 * MS);
        self.current_mut().is_forbidden = false;
        for (at, disk, recorded, key) in disks {
            self.switch_off(at);
            (self.machines[at].disk, self.machines[at].recorded, self.machines[at].key) = (disk, recorded, key);
        }
        machines.iter().for_each(|at| self.switch_on(*at));
        Some(())
    }

    /// Gives a member's number to a new machine. Then the old machine meets a server that lacks the newest writes.
    fn reuse_number(&mut self) -> Option<()> {
        let old = self.dispensable_machine()?;
        let id = self.machines[old].id;
        let votes = self.current().entries[&id].votes;
        self.insist(&Operation::Finalize);
        self.switch_off(old);
        if self.current().reconfig && self.current().voters().len() > 2 && self.rng.percent(50) {
            self.current_mut().entries.remove(&id);
            self.publish();
        }
        let new = self.provision(self.production, id, votes);
        self.configure_and_start(new);
        self.publish();
        self.settle(self.production);

        let Some(behind) = self.dispensable_machine().filter(|at| *at != new) else { return Some(()) };
        self.switch_off(behind);
        self.wait_for_writes(3);
        let others: Vec<usize> = self.current().machines().into_iter().filter(|at| *at != behind).collect();
        others.iter().for_each(|at| self.switch_off(*at));
        self.switch_on(behind);
        self.switch_on(old);
        self.run_for(600 * MS);
        others.iter().for_each(|at| self.switch_on(*at));
        self.settle(self.production);
        self.switch_off(old);
        Some(())
    }

    // Addresses.

    fn move_one(&mut self) -> Option<()> {
        let old = self.dispensable_machine()?;
        let is_finalized = self.rng.percent(70);
        if is_finalized {
            self.insist(&Operation::Finalize);
            self.settle(self.production);
        }
        let (new, since) = (self.move_disk(old), self.now);
        self.configure_and_start(new);
        if is_finalized {
            self.wait_until("the moved server follows, before the others have its address", |all| all.is_serving(new));
        }
        // A server with the host 0.0.0.0 cannot confirm its address.
        if self.plan.wildcard || self.rng.percent(50) {
            self.publish();
        } else {
            self.roll_out();
            self.run_for(self.faults_until.saturating_sub(self.now));
            // A server that crashes before the edit is replicated may have overwritten it in its own file.
            let wanted = Some(self.current().members(None));
            if self.current().machines().iter().any(|at| self.machines[*at].files.entries != wanted)
                && self.faults_until > since
            {
                self.publish();
            }
        }
        Some(())
    }

    /// Stops all servers, moves some of them, and starts all with edited files.
    fn move_several(&mut self) -> Option<()> {
        let machines = (!self.plan.wildcard).then(|| self.current().machines())?;
        for at in machines {
            self.switch_off(at);
            if self.rng.percent(60) {
                self.move_disk(at);
            }
        }
        self.start_all(self.production);
        Some(())
    }

    fn move_all(&mut self) -> Option<()> {
        for old in self.current().machines() {
            self.move_disk(old);
        }
        self.start_all(self.production);
        Some(())
    }

    /// Moves the disk of a member to a new machine, and returns that.
    fn move_disk(&mut self, old: usize) -> usize {
        self.switch_off(old);
        let id = self.machines[old].id;
        let new = self.provision(self.production, id, self.current().entries[&id].votes);
        self.machines[new].disk = self.machines[old].disk.clone();
        self.machines[new].recorded = self.machines[old].recorded.take();
        self.machines[new].former_ensembles = self.machines[old].former_ensembles;
        self.machines[new].key = self.machines[old].key;
        new
    }

    // Files.

    fn use_stale_file(&mut self) -> Option<()> {
        let at = self.any_member();
        self.process(at)?.replica().membership()?;
        self.machines[at].files.entries = self.machines[at].first_entries.clone();
        self.restart(at);
        Some(())
    }

    fn use_empty_file(&mut self) -> Option<()> {
        let at = (self.current().voters().len() > 1).then_some(self.any_member())?;
        self.switch_off(at);
        let entries = self.machines[at].files.entries.take();
        self.switch_on(at);
        self.run_for(300 * MS);
        assert!(self.machines[at].refusal.is_some(), "machine {at} has left its ensemble because of an empty file");
        self.machines[at].files.entries = entries;
        self.switch_on(at);
        Some(())
    }

    fn toggle_reconfig(&mut self) -> Option<()> {
        // Groups need `reconfigEnabled`.
        if self.current().has_groups {
            return None;
        }
        self.current_mut().reconfig ^= true;
        self.roll_out();
        Some(())
    }

    // Members.

    fn resize(&mut self) -> Option<()> {
        let voters = self.current().voters();
        if self.has_oracle() || !self.current().reconfig && voters.len() < 3 {
            return None;
        }
        if !self.current().reconfig && voters.len() == 3 && self.rng.percent(30) {
            self.seen.note("voters more than doubled");
            let added: Vec<usize> = (0..4).map(|_| self.provision(self.production, self.unused_id(), true)).collect();
            added.into_iter().for_each(|at| self.configure_and_start(at));
            self.roll_out();
        } else if voters.len() < 3 || voters.len() < 5 && self.rng.percent(50) {
            self.add_member(self.unused_id());
        } else {
            let id = self.rng.pick(&voters);
            let removed = self.current_mut().entries.remove(&id)?;
            // The removed server keeps running, with its data and its old entries.
            self.publish();
            self.settle(self.production);
            self.switch_off(removed.machine);
        }
        Some(())
    }

    fn add_member(&mut self, id: ServerId) {
        let at = self.provision(self.production, id, true);
        self.configure_and_start(at);
        self.publish();
        self.settle(self.production);
    }

    /// Asks to add a server whose disk is full while a voter is down. Writes must go on.
    fn add_full_disk(&mut self) -> Option<()> {
        let current = self.current();
        if !current.reconfig || current.has_groups || current.voters().len() != 3 {
            return None;
        }
        let (down, id) = (current.entries[&current.voters()[0]].machine, self.unused_id());
        let at = self.provision(self.production, id, true);
        self.configure_and_start(at);
        let lines = self.current().lines(None);
        self.current_mut().entries.remove(&id);
        self.insist(&Operation::Invite(lines.clone()));
        self.wait_until("the new server follows", |all| all.is_serving(at));
        self.switch_off(down);
        self.machines[at].disk.fill_permanently();
        self.wait_for_writes(20);
        self.request(Operation::Reconfig(lines));
        self.wait_for_writes(10);
        self.switch_off(at);
        self.switch_on(down);
        self.publish();
        Some(())
    }

    fn request_unreadable_members(&mut self) -> Option<()> {
        let current = self.current();
        let ids: Vec<String> = current.voters().iter().map(|id| id.0.to_string()).collect();
        let (first, others) = ids.split_first().filter(|_| current.reconfig && !current.has_groups && ids.len() > 1)?;
        let lines = format!("{},group.1={first},group.01={}", current.lines(None), others.join(":"));
        assert_ne!(self.request(Operation::Reconfig(lines)), Some(0), "one group has replaced the other");
        Some(())
    }

    // Disasters.

    /// All machines but one are lost. The operator edits the survivor's file, and follows its advice. Then the others
    /// come back, and must stay out if they reach the survivor.
    fn lose_quorum(&mut self) -> Option<()> {
        let voters = Some(self.current().voters()).filter(|voters| voters.len() > 1)?;
        let id = self.rng.pick(&voters);
        let (survivor, former) = (self.current().entries[&id].machine, self.production);
        self.current_mut().is_paused = true;
        self.run_for(self.faults_until.saturating_sub(self.now) + 100 * MS);
        self.wait_until("the survivor has every write", |all| {
            let has_all = |tree: &Tree| Deployment::missing(&all.current().acknowledged, tree).is_none();
            all.process(survivor).is_some_and(|process| process.is_durable() && has_all(process.tree()))
        });
        self.current().machines().into_iter().for_each(|at| self.switch_off(at));
        self.current_mut().is_paused = false;
        self.production = self.fork(false);
        self.machines[survivor].deployment = self.production;
        let stays_alone = !self.has_oracle() && self.rng.percent(30);
        for (other, entry) in self.current().entries.clone().into_iter().filter(|(other, _)| *other != id) {
            if stays_alone {
                self.current_mut().entries.remove(&other);
                self.current_mut().has_groups = false;
            } else {
                self.provision(self.production, other, entry.votes);
            }
        }
        self.start_all(self.production);
        self.follow_advice(self.production);
        let lost: Vec<usize> = self.deployments[former].machines().into_iter().filter(|at| *at != survivor).collect();
        lost.iter().for_each(|at| self.switch_on(*at));
        // A standalone server has no port for peers.
        if !stays_alone && self.former_ensemble(survivor).is_some() && self.rng.percent(70) {
            self.seen.note("replaced majority returned");
            self.deployments[former].is_forbidden = true;
            self.run_for(SECOND);
        }
        self.restart(survivor);
        self.run_for(300 * MS);
        self.settle(self.production);
        lost.iter().for_each(|at| self.switch_off(*at));
        Some(())
    }

    fn use_oracle(&mut self) -> Option<()> {
        let mut pair = self.has_oracle().then(|| self.current().voters())?;
        pair.rotate_left(self.rng.below(2) as usize);
        let [stays, lost] = [pair[0], pair[1]].map(|id| self.current().entries[&id].machine);
        self.switch_off(lost);
        let is_replaced = self.rng.percent(50);
        if is_replaced {
            self.wipe(lost);
        }
        if !is_replaced || self.rng.percent(50) {
            self.machines[stays].set_oracle(true);
            self.wait_for_writes(3);
            self.machines[stays].set_oracle(false);
            self.run_for(100 * MS);
            self.current_mut().is_forbidden = true;
            if self.rng.percent(30) {
                self.restart(stays);
            }
            self.run_for(SECOND);
            self.current_mut().is_forbidden = false;
        }
        self.configure_and_start(lost);
        self.machines[stays].set_oracle(is_replaced);
        self.settle(self.production);
        self.machines[stays].set_oracle(false);
        Some(())
    }

    /// The disk of the follower that feeds an observer hangs. The observer must catch up elsewhere, or stop serving.
    fn hang_feeder(&mut self) -> Option<()> {
        let observer = self.current().entries.values().find(|entry| !entry.votes)?.machine;
        let source =
            self.process(observer)?.replica().source().filter(|id| self.current().dispensable().contains(id))?;
        let feeder = self.current().entries[&source].machine;
        self.machines[feeder].disk_hangs = true;
        self.write_bytes = 500_000;
        self.wait_for_writes(24);
        self.write_bytes = 4;
        let written = self.current().acknowledged.clone();
        self.run_for(3 * LAG);
        let process = self.process(observer)?;
        let is_stale = Deployment::missing(&written, process.tree()).is_some();
        assert!(!is_stale || !process.is_serving(), "machine {observer} serves reads that are older than the limit");
        self.machines[feeder].disk_hangs = false;
        Some(())
    }

    // Steps that the procedures share.

    pub(super) fn current(&self) -> &Deployment {
        &self.deployments[self.production]
    }

    pub(super) fn current_mut(&mut self) -> &mut Deployment {
        &mut self.deployments[self.production]
    }

    fn has_oracle(&self) -> bool {
        self.plan.voters == 2
    }

    fn any_member(&mut self) -> usize {
        let machines = self.current().machines();
        self.rng.pick(&machines)
    }

    pub(super) fn dispensable_machine(&mut self) -> Option<usize> {
        let ids = Some(self.current().dispensable()).filter(|ids| !ids.is_empty())?;
        let id = self.rng.pick(&ids);
        Some(self.current().entries[&id].machine)
    }

    /// Returns the lowest number that no member has. A removed one may have had it.
    pub(super) fn unused_id(&self) -> ServerId {
        (1..).map(ServerId).find(|id| !self.current().entries.contains_key(id)).expect("there are few members")
    }

    /// Adds a deployment that begins with the entries and the writes of the production one.
    fn fork(&mut self, is_copy: bool) -> usize {
        self.deployments.push(Deployment { is_copy, first_write: self.writers.len(), ..self.current().clone() });
        self.deployments.len() - 1
    }

    /// Adds a machine with an empty disk, and gives it an entry in the operator's list.
    pub(super) fn provision(&mut self, deployment: usize, id: ServerId, votes: bool) -> usize {
        self.deployments[deployment].entries.insert(id, Entry { machine: self.machines.len(), votes });
        self.machines.push(Machine {
            id,
            deployment,
            files: Files { oracle: (votes && self.has_oracle()).then_some(false), ..Files::default() },
            first_entries: None,
            disk: SimDisk::new(self.rng.next_u64()),
            recorded: None,
            former_ensembles: FormerEnsembles::default(),
            key: None,
            disk_hangs: false,
            starts: None,
            process: None,
            refusal: None,
            wrote: 0,
        });
        self.machines.len() - 1
    }

    pub(super) fn wipe(&mut self, at: usize) {
        self.say(|| format!("machine {at} is wiped"));
        (self.machines[at].disk, self.machines[at].recorded) = (SimDisk::new(self.rng.next_u64()), None);
        (self.machines[at].former_ensembles, self.machines[at].key) = (FormerEnsembles::default(), None);
    }

    /// Writes the operator's list into the file of a machine, and starts it or restarts it.
    pub(super) fn configure_and_start(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let deployment = &self.deployments[machine.deployment];
        let entries = deployment.members(self.plan.wildcard.then_some(machine.id));
        machine.first_entries.get_or_insert_with(|| entries.clone());
        let (reconfig, oracle) = (deployment.reconfig, machine.files.oracle);
        machine.files = Files { entries: Some(entries), reconfig, oracle, ..Files::default() };
        self.restart(at);
    }

    pub(super) fn restart(&mut self, at: usize) {
        self.switch_off(at);
        self.switch_on(at);
    }

    pub(super) fn start_all(&mut self, deployment: usize) {
        self.deployments[deployment].machines().into_iter().for_each(|at| self.configure_and_start(at));
    }

    /// Restarts one member after the other with the operator's list.
    fn roll_out(&mut self) {
        for at in self.current().machines() {
            self.configure_and_start(at);
            self.happens_within(200 * MS, |all| all.is_serving(at));
        }
    }

    /// Makes the operator's list effective.
    fn publish(&mut self) {
        match self.current().reconfig {
            true => self.insist(&Operation::Reconfig(self.current().lines(None))),
            false => self.roll_out(),
        }
    }

    pub(super) fn wait_for_writes(&mut self, count: usize) {
        let wanted = self.current().acknowledged.len() + count;
        self.wait_or_correct(self.production, "writes are acknowledged", |all| {
            all.current().acknowledged.len() >= wanted
        });
    }

    /// Waits for a state. If that takes long, the operator first corrects the files of which the servers complain.
    pub(super) fn wait_or_correct(&mut self, deployment: usize, what: &str, is_reached: impl Fn(&Datacenter) -> bool) {
        if !self.happens_within(TIMEOUT / 4, &is_reached) {
            self.correct_outdated_files(deployment);
            self.wait_until(what, is_reached);
        }
    }

    /// Follows the advice of a server that waits because a file has an outdated address. Where that server is needed for
    /// a quorum, no leader can vouch for it.
    fn correct_outdated_files(&mut self, deployment: usize) {
        let mut machines = self.deployments[deployment].machines();
        let mut reasons = machines.iter().filter_map(|at| Some(self.process(*at)?.replica().why_no_leader()));
        if !reasons.any(|why| why.contains("correct the server.N entry") || why.contains("write its new address")) {
            return;
        }
        machines.retain(|at| {
            let Machine { id, files, .. } = &self.machines[*at];
            files.entries != Some(self.deployments[deployment].members(self.plan.wildcard.then_some(*id)))
        });
        for at in machines {
            self.seen.note("advice followed: entries corrected");
            self.configure_and_start(at);
        }
    }

    /// Waits until a deployment serves. If it does not, takes the command that the server with the highest zxid names.
    fn follow_advice(&mut self, deployment: usize) {
        self.run_for(self.faults_until.saturating_sub(self.now));
        let machines = self.deployments[deployment].machines();
        let serves = |all: &Datacenter| machines.iter().any(|at| all.is_serving(*at));
        let has_started = |machine: &Machine| machine.process.is_some() || machine.refusal.is_some();
        self.wait_until("all have started", |all| machines.iter().all(|at| has_started(&all.machines[*at])));
        let advice = |all: &Datacenter, at: usize| {
            let machine = &all.machines[at];
            let text = machine.refusal.clone().or_else(|| Some(machine.process.as_ref()?.replica().why_no_leader()))?;
            let leave = text.split_once("--leave ").and_then(|(_, rest)| u64::from_str_radix(&rest[..16], 16).ok());
            (leave.is_some() || text.contains("--bootstrap true")).then_some(leave)
        };
        let zxid = |process: &Process| process.status().proposed;
        let voters = self.deployments[deployment].entries.values().filter(|entry| entry.votes);
        let seed = voters.map(|entry| entry.machine).max_by_key(|at| self.process(*at).map(zxid)).expect("a voter");
        self.happens_within(300 * MS, serves);
        self.wait_until("it serves, or names a command", |all| serves(all) || advice(all, seed).is_some());
        if let Some(leave) = advice(self, seed).filter(|_| !serves(self)) {
            self.seen.note(if leave.is_some() { "advice followed: --leave" } else { "advice followed: --bootstrap" });
            self.say(|| format!("machine {seed} is to bootstrap; --leave {leave:x?}"));
            machines.iter().for_each(|at| self.switch_off(*at));
            machines.iter().filter(|at| **at != seed).for_each(|at| self.wipe(*at));
            self.start_all(deployment);
            let files = &mut self.machines[seed].files;
            (files.leave, files.bootstrap) = (leave, leave.is_none());
            if self.rng.percent(30) {
                self.faults_until = self.now + 300 * MS;
            }
        }
        self.settle(deployment);
        self.machines[seed].files.bootstrap = false;
    }
}
