//! A process's side of its links: the inputs that have arrived, and what it has asked of the links.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::{Member, Membership};
use ringkeeper_core::relocation::peer_addresses;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::Message;
use ringkeeper_event_loop::PeerLinks;
use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Numbers of the machines that an entry names; none for 0.0.0.0.
pub type Address = Vec<usize>;

#[derive(Clone, Default)]
pub struct Cable(Rc<RefCell<CableState>>);

#[derive(Default)]
pub struct CableState {
    own: ServerId,
    arrived: Vec<Input>,
    requests: Vec<(ServerId, LinkRequest)>,
    configured: Vec<(ServerId, Address)>,
    /// The peers that the process knows.
    pub listed: BTreeMap<ServerId, Address>,
    /// The peers that it does not dial.
    pub awaited: ServerSet,
    /// The ensemble that it names as replaced by its own.
    pub former_ensemble: Option<u64>,
    /// The servers that it has brought up to date, if it leads.
    pub followers: Option<ServerSet>,
    /// True if `listed` has the replicated members, and this server is one of them.
    pub has_agreed_list: bool,
    /// True if it has left its ensemble since this was last cleared.
    pub has_left: bool,
    /// True once its entries may be recorded as those with which its data has run.
    pub may_record: bool,
}

#[allow(clippy::large_enum_variant, reason = "nearly all are messages")]
pub enum LinkRequest {
    Send(Message),
    Unlink,
    /// Ends the link to a process with a superseded disk.
    Reject,
}

impl Cable {
    /// Sets the entries of the server's file, for a world in which addresses matter.
    pub fn configure(&self, own: ServerId, entries: &Membership) {
        let others = entries.members().filter(|(id, _)| *id != own);
        self.state().own = own;
        self.state().configured = others.map(|(id, member)| (id, address_of(member))).collect();
        self.use_configured_members();
    }

    pub fn state(&self) -> RefMut<'_, CableState> {
        self.0.borrow_mut()
    }

    /// Adds an input for the next iteration.
    pub fn bring(&self, input: Input) {
        self.state().arrived.push(input);
    }

    /// Takes the requests that the process has made since the last call, in order, each with its peer.
    pub fn take(&self) -> Vec<(ServerId, LinkRequest)> {
        std::mem::take(&mut self.state().requests)
    }
}

impl PeerLinks for Cable {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        inputs.append(&mut self.state().arrived);
    }

    fn send(&self, to: ServerId, message: &Message) {
        self.state().requests.push((to, LinkRequest::Send(message.clone())));
    }

    fn unlink(&self, peer: ServerId) {
        self.state().requests.push((peer, LinkRequest::Unlink));
    }

    fn reject(&self, peer: ServerId) {
        self.state().requests.push((peer, LinkRequest::Reject));
    }

    fn flush(&self) {}

    fn set_members(&self, members: &Membership) {
        let state = &mut *self.state();
        state.listed = peer_addresses(state.own, members, &state.configured, address_of);
        state.has_agreed_list = members.get(state.own).is_some();
    }

    fn use_configured_members(&self) {
        let state = &mut *self.state();
        state.listed = state.configured.iter().cloned().collect();
        state.has_agreed_list = false;
    }

    fn stop_dialling(&self, peers: ServerSet) {
        self.state().awaited = peers;
    }

    fn set_former_ensemble(&self, ensemble: Option<u64>) {
        self.state().former_ensemble = ensemble;
    }

    fn set_followers(&self, followers: Option<ServerSet>) {
        self.state().followers = followers;
    }

    fn leave_ensemble(&self) {
        self.state().has_left = true;
    }

    fn record_addresses(&self) {
        self.state().may_record = true;
    }
}

fn address_of(member: &Member) -> Address {
    member.peers.iter().filter_map(|peer| peer.host.strip_prefix("host")?.parse().ok()).collect()
}
