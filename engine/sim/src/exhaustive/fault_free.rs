//! Runs a world on without faults: links are made again, messages arrive, disks complete their requests, and timeouts
//! pass when nothing else happens.

use super::rules::{Rule, Violation};
use super::store::Store;
use super::world::{Action, World, voters};
use super::{Bounds, server::Facts};
use ringkeeper_core::ids::ServerId;
use std::rc::Rc;

/// Timeouts that a world may need until it works.
const ROUNDS: usize = 12;

/// Returns the world when nothing is left to be done. `told` gets each step, if there is a list.
pub(super) fn settle(
    store: &mut Store,
    mut world: World,
    told: &mut Option<Vec<String>>,
) -> Result<World, Rc<Violation>> {
    for _ in 0..ROUNDS {
        world = run(store, world, told)?;
        if complaint(store, &world).is_none() {
            return Ok(world);
        }
        for id in voters(&store.setup) {
            let heard = facts(store, &world, id).links;
            let action = Action::TimePasses { at: id, heard };
            tell(store, &world, action, told);
            world = world.after(store, action)?;
        }
    }
    let (rule, what) = complaint(store, &world).expect("else it would have been settled");
    Err(Rc::new(Violation::new(rule, format!("faults have stopped, and {what}"))))
}

/// Runs until no message is on its way and no disk is busy.
fn run(store: &mut Store, mut world: World, told: &mut Option<Vec<String>>) -> Result<World, Rc<Violation>> {
    let mut actions = Vec::new();
    for step in 0.. {
        world.actions(store, &Bounds::FAULT_FREE, &mut actions);
        // Round-robin, so that no possible action starves.
        let Some(action) = actions.get(step % actions.len().max(1)) else { break };
        tell(store, &world, *action, told);
        world = world.after(store, *action)?;
    }
    Ok(world)
}

fn tell(store: &Store, world: &World, action: Action, told: &mut Option<Vec<String>>) {
    if let Some(told) = told {
        told.push(world.describe(store, action));
    }
}

fn facts(store: &Store, world: &World, id: ServerId) -> Facts {
    *store.facts(world.servers[id.0 as usize - 1])
}

/// Names a fault of a world in which nothing is under way.
fn complaint(store: &Store, world: &World) -> Option<(Rule, String)> {
    let all = || voters(&store.setup).map(|id| (id, facts(store, world, id)));
    let Some((leader, leads)) = all().find(|(_, facts)| facts.leads.is_some()) else {
        return Some((Rule::LeaderInTheEnd, "no server leads".to_owned()));
    };
    if leads.unanswered {
        return Some((Rule::Answered, format!("server {} gets no confirmation of its leadership", leader.0)));
    }
    let behind = all().find(|(id, facts)| *id != leader && facts.follows != Some(leader) && !facts.is_quarantined)?;
    Some((Rule::UpToDate, format!("server {} is not up to date with {}", behind.0.0, leader.0)))
}
