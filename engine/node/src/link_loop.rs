//! The links to other servers on an executor of their own, which takes their system calls, checksums and TLS off the
//! replica's thread.
//!
//! The replica learns of a link's events a little later than they happen. Two rules hide that from it:
//!
//! - A message goes only over the link that the replica knew when it sent it, never over a later one.
//! - After the replica has ended a link, it gets no more messages from it.

use crate::PeerLinks;
use crate::arrivals::may_commit;
use crate::link_queues::{Command, LinkCommand, LinkNumbers, LinkQueues};
use crate::queues::REPLICA;
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::Message;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

/// Drives the links for a replica on another executor, which uses them through [`crate::QueuedLinks`].
pub struct LinkLoop {
    links: Box<dyn PeerLinks>,
    queues: Arc<LinkQueues>,
    numbers: LinkNumbers,
}

impl LinkLoop {
    pub fn new(links: Box<dyn PeerLinks>, queues: Arc<LinkQueues>) -> LinkLoop {
        LinkLoop { links, queues, numbers: LinkNumbers::default() }
    }

    /// Passes on what the links have received, and sends the replica's messages. Call it when either is waiting.
    pub fn iterate(&mut self) {
        let pending_read = self.queues.executors.arrivals.pending_link_read();
        if pending_read.is_some() {
            self.links.receive_now();
        }
        // This comes before the commands: the numbers must include every link that has come up.
        let has_inputs = self.pass_inputs();
        if let Some(through) = pending_read {
            self.queues.executors.arrivals.finish_link_read(through);
        }
        if has_inputs || pending_read.is_some() {
            self.queues.executors.wake(REPLICA);
        }
        for _ in 0..self.queues.commands.len() {
            self.queues.commands.pop().into_iter().flatten().for_each(|command| self.run(command));
        }
        self.links.flush();
    }

    /// Runs the links' periodic work, and publishes their problems for the replica's status. The driver calls it every
    /// few milliseconds.
    pub fn tick(&self) {
        self.links.tick();
        let link_errors = self.links.link_errors();
        *self.queues.link_errors.lock().unwrap_or_else(PoisonError::into_inner) = link_errors;
    }

    /// Queues the received inputs for the replica. Returns false if there are none.
    fn pass_inputs(&mut self) -> bool {
        let mut inputs = Vec::new();
        self.links.deliver(&mut inputs);
        self.queues.clock_correction.store(self.links.clock_correction_ms(), Ordering::Relaxed);
        if inputs.is_empty() {
            return false;
        }
        inputs.iter().for_each(|input| self.numbers.observe(input));
        let bytes = inputs.iter().map(approximate_size).sum();
        let may_commit = inputs.iter().any(may_commit);
        self.queues.input_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.queues.inputs.push((inputs, bytes));
        if may_commit {
            self.queues.executors.arrivals.record_arrival();
        }
        true
    }

    fn run(&self, command: Command) {
        match command {
            // The link that the command was meant for has been replaced.
            Command::Link(peer, number, _) if number != self.numbers.current(peer) => {}
            Command::Link(peer, _, LinkCommand::Send(message)) => self.links.send(peer, &message),
            Command::Link(peer, _, LinkCommand::Unlink) => self.links.unlink(peer),
            Command::Link(peer, _, LinkCommand::Reject) => self.links.reject(peer),
            Command::SetMembers(members) => self.links.set_members(&members),
            Command::UseConfiguredMembers => self.links.use_configured_members(),
            Command::StopDialling(peers) => self.links.stop_dialling(peers),
            Command::SetIdleExempt(peers) => self.links.set_idle_exempt(peers),
            Command::RecordAddresses => self.links.record_addresses(),
            Command::MarkAsMember => self.links.mark_as_member(),
        }
    }
}

fn approximate_size(input: &Input) -> usize {
    size_of::<Input>()
        + match input {
            Input::Message(_, Message::Propose { batch, .. }) => batch.as_bytes().len(),
            Input::Message(_, Message::SnapChunk { chunk, .. }) => chunk.bytes.len(),
            Input::Message(_, Message::Payload { bytes, .. } | Message::PayloadFor { bytes, .. }) => bytes.len(),
            _ => 0,
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link_queues::CONGESTED_BYTES;
    use crate::{QueuedLinks, Queues};
    use ringkeeper_core::ids::{Epoch, ServerId};
    use ringkeeper_core::zab::LinkTraits;
    use std::cell::RefCell;
    use std::rc::Rc;

    const PEER: ServerId = ServerId(2);

    /// Links that record their calls.
    #[derive(Clone, Default)]
    struct RecordingLinks {
        arrived: Rc<RefCell<Vec<Input>>>,
        calls: Rc<RefCell<Vec<&'static str>>>,
    }

    impl PeerLinks for RecordingLinks {
        fn deliver(&self, inputs: &mut Vec<Input>) {
            inputs.append(&mut self.arrived.borrow_mut());
        }

        fn send(&self, _: ServerId, _: &Message) {
            self.calls.borrow_mut().push("send");
        }

        fn unlink(&self, _: ServerId) {
            self.calls.borrow_mut().push("unlink");
        }

        fn flush(&self) {}
    }

    struct Bench {
        links: RecordingLinks,
        link_loop: LinkLoop,
        replica: QueuedLinks,
    }

    impl Bench {
        fn linked() -> Bench {
            let (queues, links) = (LinkQueues::new(Queues::new(1, |_| {}), || {}), RecordingLinks::default());
            let link_loop = LinkLoop::new(Box::new(links.clone()), Arc::clone(&queues));
            let mut bench = Bench { links, link_loop, replica: QueuedLinks::new(queues) };
            bench.iterate([Input::LinkUp(PEER, LinkTraits::CURRENT)]);
            bench.delivered();
            bench
        }

        /// Returns the calls that the links get in an iteration with these arrivals.
        fn iterate(&mut self, arrived: impl IntoIterator<Item = Input>) -> Vec<&'static str> {
            self.replica.flush();
            self.links.arrived.borrow_mut().extend(arrived);
            self.link_loop.iterate();
            self.links.calls.take()
        }

        fn delivered(&self) -> Vec<Input> {
            let mut inputs = Vec::new();
            self.replica.deliver(&mut inputs);
            inputs
        }
    }

    #[test]
    fn messages_for_a_closed_link_are_not_sent_on_the_next_one() {
        let mut bench = Bench::linked();
        bench.replica.send(PEER, &Message::Ping);
        assert_eq!(bench.iterate([]), ["send"]);
        bench.replica.send(PEER, &Message::Ping);
        bench.replica.unlink(PEER);
        assert!(bench.iterate([Input::LinkDown(PEER), Input::LinkUp(PEER, LinkTraits::CURRENT)]).is_empty());
        bench.delivered();
        bench.replica.send(PEER, &Message::Ping);
        assert_eq!(bench.iterate([]), ["send"]);
    }

    #[test]
    fn messages_from_a_closed_link_are_not_delivered() {
        let (mut bench, ping) = (Bench::linked(), || Input::Message(PEER, Message::Ping));
        bench.replica.unlink(PEER);
        assert_eq!(bench.iterate([ping()]), ["unlink"]);
        bench.iterate([Input::LinkDown(PEER), Input::LinkUp(PEER, LinkTraits::CURRENT), ping()]);
        assert!(matches!(bench.delivered()[..], [Input::LinkDown(_), Input::LinkUp(..), Input::Message(..)]));
    }

    #[test]
    fn a_replica_that_takes_no_input_congests_the_links() {
        let mut bench = Bench::linked();
        let bytes = vec![0; CONGESTED_BYTES / 2].into();
        let chunk =
            Message::SnapChunk { epoch: Epoch(1), chunk: ringkeeper_core::zab::SnapshotChunk::state(bytes, false) };
        for is_congested in [false, true] {
            bench.iterate([Input::Message(PEER, chunk.clone())]);
            assert_eq!(bench.link_loop.queues.is_congested(), is_congested);
        }
        assert_eq!(bench.delivered().len(), 2);
        assert!(!bench.link_loop.queues.is_congested());
    }
}
