//! The replica's interface to the links between servers, which the daemon and the simulator implement.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::Message;

/// The links to the other servers: one to each. While a link is up, it keeps order and loses nothing.
pub trait PeerLinks {
    /// Moves the messages that have arrived to the replica's inputs.
    fn deliver(&self, inputs: &mut Vec<Input>);
    /// Reads the sockets immediately, for the next [`PeerLinks::deliver`]. Call it after the event loop has been busy.
    fn receive_now(&self) {}
    /// Queues a message; [`PeerLinks::flush`] sends it. Without a link the message is dropped; the replica learns of
    /// that from [`Input::LinkDown`].
    fn send(&self, to: ServerId, message: &Message);
    /// Closes the link to a server; it may come up again.
    fn unlink(&self, peer: ServerId);
    /// Sends the queued messages.
    fn flush(&self);
    /// Runs periodic work, whose messages go with the next flush.
    fn tick(&self) {}
    /// Makes links to the members of the ensemble, which have changed.
    fn set_members(&self, _members: &Membership) {}
    /// Makes links to the servers of the configuration again: the members in the data were dropped.
    fn use_configured_members(&self) {}
    /// Stops dialling these servers, and dials all others again.
    fn stop_dialling(&self, _peers: ServerSet) {}
    /// Names the ensemble that this server's own has replaced, to every peer and to every server that is rejected.
    fn set_former_ensemble(&self, _ensemble: Option<u64>) {}
    /// Vouches for the servers that this one has brought up to date as their leader; `None` if it does not lead.
    fn set_followers(&self, _followers: Option<ServerSet>) {}
    /// Forgets the key of the ensemble that this server has just left.
    fn leave_ensemble(&self) {}
    /// Returns a message for operators if this leader cannot create the ensemble's key.
    fn open_port_note(&self) -> Option<String> {
        None
    }
    /// Keeps the links to these servers open even if nothing arrives on them. Replaces the previous set.
    fn set_idle_exempt(&self, _peers: ServerSet) {}
    /// Records the configured `server.N` entries in the data directory, so that the next start can detect a move.
    fn record_addresses(&self) {}
    /// Closes the link to a server with a superseded disk, and rejects further connections of that process.
    fn reject(&self, peer: ServerId) {
        self.unlink(peer);
    }
    /// Reports that this server is one of the members, and not about to join them.
    fn mark_as_member(&self) {}
    /// Returns messages for operators about what prevents links, such as a peer with an unexpected identity.
    fn link_errors(&self) -> Vec<String> {
        Vec::new()
    }
    /// Returns the milliseconds to add to this server's wall clock, if most servers disagree with it.
    fn clock_correction_ms(&self) -> i64 {
        0
    }
}
