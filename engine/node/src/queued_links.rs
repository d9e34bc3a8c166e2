//! The replica's proxy for links that run on another executor. `link_loop.rs` has the other side, and the rules.

use crate::PeerLinks;
use crate::link_queues::{Command, LinkCommand, LinkNumbers, LinkQueues};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::Message;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

/// Turns the replica's calls into commands, which each flush passes to the [`crate::LinkLoop`] as one batch.
pub struct QueuedLinks {
    queues: Arc<LinkQueues>,
    numbers: RefCell<LinkNumbers>,
    /// Peers whose link the replica has ended, and which has not been reported down yet.
    ended_links: RefCell<BTreeSet<ServerId>>,
    unflushed_commands: RefCell<Vec<Command>>,
}

impl QueuedLinks {
    pub fn new(queues: Arc<LinkQueues>) -> QueuedLinks {
        QueuedLinks {
            queues,
            numbers: RefCell::default(),
            ended_links: RefCell::default(),
            unflushed_commands: RefCell::default(),
        }
    }

    fn push(&self, command: Command) {
        self.unflushed_commands.borrow_mut().push(command);
    }

    fn push_for_link(&self, peer: ServerId, command: LinkCommand) {
        self.push(Command::Link(peer, self.numbers.borrow().current(peer), command));
    }
}

impl PeerLinks for QueuedLinks {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        let mut numbers = self.numbers.borrow_mut();
        let mut ended = self.ended_links.borrow_mut();
        // What arrives meanwhile is left to the next iteration, or this one might never end.
        for _ in 0..self.queues.inputs.len() {
            let Some((arrived, bytes)) = self.queues.inputs.pop() else { break };
            self.queues.input_bytes.fetch_sub(bytes, Ordering::Relaxed);
            for input in arrived {
                numbers.observe(&input);
                match &input {
                    Input::Message(peer, _) if ended.contains(peer) => continue,
                    Input::LinkUp(peer, _) | Input::LinkDown(peer) => _ = ended.remove(peer),
                    _ => {}
                }
                inputs.push(input);
            }
        }
    }

    fn send(&self, to: ServerId, message: &Message) {
        self.push_for_link(to, LinkCommand::Send(message.clone()));
    }

    fn unlink(&self, peer: ServerId) {
        self.ended_links.borrow_mut().insert(peer);
        self.push_for_link(peer, LinkCommand::Unlink);
    }

    fn flush(&self) {
        let commands = self.unflushed_commands.take();
        if !commands.is_empty() {
            self.queues.commands.push(commands);
            self.queues.executors.wake_links();
        }
    }

    fn set_members(&self, members: &Membership) {
        self.push(Command::SetMembers(Box::new(members.clone())));
    }

    fn use_configured_members(&self) {
        self.push(Command::UseConfiguredMembers);
    }

    fn set_idle_exempt(&self, peers: ServerSet) {
        self.push(Command::SetIdleExempt(peers));
    }

    fn stop_dialling(&self, peers: ServerSet) {
        self.push(Command::StopDialling(peers));
    }

    fn record_addresses(&self) {
        self.push(Command::RecordAddresses);
    }

    fn reject(&self, peer: ServerId) {
        self.ended_links.borrow_mut().insert(peer);
        self.push_for_link(peer, LinkCommand::Reject);
    }

    fn mark_as_member(&self) {
        self.push(Command::MarkAsMember);
    }

    fn link_errors(&self) -> Vec<String> {
        self.queues.link_errors.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn clock_correction_ms(&self) -> i64 {
        self.queues.clock_correction.load(Ordering::Relaxed)
    }
}
