//! A queue that shares work equally among groups (client addresses), and a group's share equally among its members
//! (connections or sessions).
//!
//! Each level is start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996): the entry that has received the least
//! work in virtual time is next, and time spent idle earns nothing beyond a small credit.
//!
//! In that algorithm only members that stay move the virtual time, so a stream of newcomers would overtake the others
//! for ever. Here their work moves it too. With `n` members waiting, one that is `lead` ahead of the virtual time is
//! overtaken by newcomers for about `2 * n * (lead + credit)` of work.

use crate::work::Work;
use core::hash::Hash;
use hashbrown::HashMap;
use std::collections::BTreeMap;

/// Work that an idle member may save up. It lets a light client go before a whole round of heavy ones, request after
/// request, as long as it uses less than its share.
const CREDIT: Work = 500_000;

/// Members that wait for work to be done for them. `G` identifies a group, and `M` a member.
#[derive(Debug)]
pub struct FairQueue<G, M> {
    groups: Level<G>,
    members: HashMap<G, Level<M>>,
}

impl<G, M> Default for FairQueue<G, M> {
    fn default() -> FairQueue<G, M> {
        FairQueue::with_credit(CREDIT)
    }
}

impl<G, M> FairQueue<G, M> {
    /// Creates a queue in which an idle member may save up this much work.
    pub fn with_credit(credit: Work) -> FairQueue<G, M> {
        FairQueue { groups: Level::new(credit), members: HashMap::new() }
    }
}

impl<G: Copy + Eq + Hash, M: Copy + Eq + Hash> FairQueue<G, M> {
    /// Returns true if no member waits.
    pub fn is_empty(&self) -> bool {
        self.groups.waiting.is_empty()
    }

    /// Adds a member, unless it waits already.
    pub fn push(&mut self, group: G, member: M) {
        let credit = self.groups.credit;
        self.members_of(group).push(member, credit);
        self.groups.push(group, credit);
    }

    /// As [`FairQueue::push`], for work that many members get at the same moment: it is queued after that of light
    /// members.
    pub fn push_bulk(&mut self, group: G, member: M) {
        self.members_of(group).push(member, 0);
        self.groups.push(group, 0);
    }

    /// Takes the next member. The caller does some of its work, charges that, and pushes the member again if it has
    /// more.
    pub fn pop(&mut self) -> Option<(G, M)> {
        let group = self.groups.pop()?;
        let members = self.members.get_mut(&group).expect("a waiting group has members");
        let member = members.pop().expect("a waiting group has a waiting member");
        if !members.waiting.is_empty() {
            self.groups.push(group, self.groups.credit);
        }
        Some((group, member))
    }

    /// Counts work against a member and its group, whether it waits or not.
    pub fn charge(&mut self, group: G, member: M, work: Work) {
        self.members_of(group).charge(member, work);
        self.groups.charge(group, work);
    }

    /// Forgets a member that is gone, and also its group if that has no other member.
    pub fn remove(&mut self, group: G, member: M) {
        let Some(members) = self.members.get_mut(&group) else { return };
        members.remove(member);
        if members.accounts.is_empty() {
            self.members.remove(&group);
            self.groups.remove(group);
        } else if members.waiting.is_empty() {
            self.groups.stop_waiting(group);
        }
    }

    /// Forgets all charges if no member waits, since that work has delayed no other member.
    pub fn reset_if_idle(&mut self) {
        if self.is_empty() && !self.members.is_empty() {
            *self = FairQueue::with_credit(self.groups.credit);
        }
    }

    fn members_of(&mut self, group: G) -> &mut Level<M> {
        self.members.entry(group).or_insert_with(|| Level::new(self.groups.credit))
    }
}

/// Position in a level's queue: virtual time, then order of arrival.
type Position = (Work, u64);

/// The state of one group or member.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    /// Virtual time up to which work was received.
    served: Work,
    /// True from the time that it is new, or back from being idle, until it has caught up with the virtual time.
    is_newcomer: bool,
    /// `None` unless it is waiting.
    position: Option<Position>,
}

/// One level of the queue: all groups, or the members of one group.
#[derive(Debug)]
struct Level<K> {
    /// Advances to the start time of each popped entry. When a newcomer overtakes others, it also advances by half of
    /// what each entry would get if the newcomer's work were shared equally.
    virtual_time: Work,
    credit: Work,
    /// Number of pushes so far, which orders entries with the same virtual time.
    arrivals: u64,
    accounts: HashMap<K, Account>,
    waiting: BTreeMap<Position, K>,
}

impl<K> Level<K> {
    fn new(credit: Work) -> Level<K> {
        // A new account lags the virtual time by more than its credit, like one that was idle.
        Level { virtual_time: credit + 1, credit, arrivals: 0, accounts: HashMap::new(), waiting: BTreeMap::new() }
    }
}

impl<K: Copy + Eq + Hash> Level<K> {
    fn push(&mut self, key: K, credit: Work) {
        let account = self.accounts.entry(key).or_default();
        if account.position.is_none() {
            account.is_newcomer |= account.served < self.virtual_time - credit;
            account.served = account.served.max(self.virtual_time - credit);
            self.arrivals += 1;
            account.position = Some((account.served, self.arrivals));
            self.waiting.insert((account.served, self.arrivals), key);
        }
    }

    fn pop(&mut self) -> Option<K> {
        let ((start, _), key) = self.waiting.pop_first()?;
        self.virtual_time = self.virtual_time.max(start);
        self.accounts.get_mut(&key).expect("a waiting entry has an account").position = None;
        Some(key)
    }

    fn charge(&mut self, key: K, work: Work) {
        let account = self.accounts.entry(key).or_default();
        let start = account.served.max(self.virtual_time - self.credit);
        let overtakes_others =
            || self.waiting.last_key_value().is_some_and(|((latest_start, _), _)| *latest_start > start);
        if account.is_newcomer && overtakes_others() {
            // With a whole share, newcomers that stay would never catch up, and light members would wait behind them.
            self.virtual_time += work.div_ceil(2 * (self.waiting.len() as Work + 1));
        }
        account.served = start + work;
        account.is_newcomer &= account.served < self.virtual_time;
        if let Some(position) = &mut account.position {
            self.waiting.remove(position);
            position.0 = account.served;
            self.waiting.insert(*position, key);
        }
    }

    fn stop_waiting(&mut self, key: K) {
        if let Some(position) = self.accounts.get_mut(&key).and_then(|account| account.position.take()) {
            self.waiting.remove(&position);
        }
    }

    fn remove(&mut self, key: K) {
        self.stop_waiting(key);
        self.accounts.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Serves members that always have more work, each step at the member's price. Returns the work that each received.
    fn saturate(members: &[(char, u32, Work)], total: Work) -> BTreeMap<(char, u32), Work> {
        let mut queue = FairQueue::default();
        members.iter().for_each(|(group, member, _)| queue.push(*group, *member));
        let mut received = BTreeMap::new();
        while received.values().sum::<Work>() < total {
            let (group, member) = queue.pop().unwrap();
            let price = members.iter().find(|known| (known.0, known.1) == (group, member)).unwrap().2;
            *received.entry((group, member)).or_default() += price;
            queue.charge(group, member, price);
            queue.push(group, member);
        }
        received
    }

    #[test]
    fn groups_get_equal_shares_and_so_do_the_members_of_a_group() {
        let members = [('a', 1, 1_000), ('b', 2, 70_000), ('b', 3, 500), ('b', 4, 9_000), ('b', 5, 9_000)];
        let received = saturate(&members, 80_000_000);
        for ((group, _), work) in received {
            let share: Work = if group == 'a' { 40_000_000 } else { 10_000_000 };
            assert!(work.abs_diff(share) < share / 20, "{group}: {work}");
        }
    }

    #[test]
    fn a_light_member_goes_before_a_round_of_heavy_ones() {
        let mut queue = FairQueue::default();
        (1..=200).for_each(|member| queue.push('a', member));
        for step in 0..2_000 {
            let (group, member) = queue.pop().unwrap();
            queue.charge(group, member, 300_000);
            queue.push(group, member);
            if step > 200 && step % 10 == 0 {
                queue.push('a', 0);
                assert_eq!(queue.pop(), Some(('a', 0)), "step {step}");
                queue.charge('a', 0, 6_000);
            }
        }
    }

    #[test]
    fn a_stream_of_newcomers_delays_a_member_for_a_bounded_time() {
        const LEAD: Work = 100_000;
        const PRICE: Work = 1_000;
        for (is_bulk, has_own_group) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut queue = FairQueue::default();
            queue.charge(0, 0, CREDIT + LEAD);
            queue.push(0, 0);
            // The member and one newcomer at a time share the server.
            let overtaken = (1..=4 * (LEAD + CREDIT) / PRICE + 1).find(|newcomer| {
                let group = if has_own_group { *newcomer } else { 0 };
                let push = if is_bulk { FairQueue::push_bulk } else { FairQueue::push };
                push(&mut queue, group, *newcomer);
                let (group, member) = queue.pop().unwrap();
                queue.charge(group, member, PRICE);
                member == 0
            });
            assert!(overtaken.is_some(), "bulk: {is_bulk}, own groups: {has_own_group}");
        }
    }

    #[test]
    fn a_removed_member_is_not_served() {
        let mut queue = FairQueue::default();
        queue.charge('a', 2, 1);
        queue.push('a', 1);
        queue.push('b', 3);
        queue.remove('a', 1);
        assert_eq!((queue.pop(), queue.pop()), (Some(('b', 3)), None));
    }
}
