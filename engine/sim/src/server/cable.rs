//! Messages that a node has received and sent, between two events of the simulation.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::Message;
use ringkeeper_node::PeerLinks;
use std::cell::RefCell;
use std::rc::Rc;

/// A node's side of all its links.
#[derive(Clone, Default)]
pub struct Cable(Rc<RefCell<Ends>>);

#[derive(Default)]
struct Ends {
    arrived: Vec<Input>,
    left: Vec<Leaving>,
}

/// Request of a node to its links.
#[allow(clippy::large_enum_variant, reason = "nearly all are messages")]
pub enum Leaving {
    Message(ServerId, Message),
    Unlink(ServerId),
}

impl Cable {
    /// Adds an input for the node's next iteration.
    pub fn bring(&self, input: Input) {
        self.0.borrow_mut().arrived.push(input);
    }

    /// Takes the requests that the node has made since the last call, in order.
    pub fn take(&self) -> Vec<Leaving> {
        std::mem::take(&mut self.0.borrow_mut().left)
    }
}

impl PeerLinks for Cable {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        inputs.append(&mut self.0.borrow_mut().arrived);
    }

    fn send(&self, to: ServerId, message: &Message) {
        self.0.borrow_mut().left.push(Leaving::Message(to, message.clone()));
    }

    fn unlink(&self, peer: ServerId) {
        self.0.borrow_mut().left.push(Leaving::Unlink(peer));
    }

    fn flush(&self) {}
}
