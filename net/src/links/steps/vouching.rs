//! Passes the ensemble's key and the leader's vouchers over the links, and applies them to the connections.

use super::links::Links;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::envelope::{KEY, LinkFault, VOUCHER};
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use crate::links::trust_messages::{decode_key, decode_voucher, encode_voucher};
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::{Access, Claimant, EnsembleKey, Evidence, Trust};
use ringkeeper_protocol::voters::ServerSet;
use std::rc::Rc;

impl Links {
    /// Sets what this server knows at its start. Without this call it trusts every peer until it gets a key. Call it
    /// before [`Links::run`].
    pub fn set_trust(&self, trust: Trust) {
        self.stored_key.set(trust.key());
        self.trust.replace(trust);
    }

    /// Sets whether this server is a member, and its list of peers is the one that the ensemble has agreed on. Only then
    /// does it pass the key on unasked: a new server's own file may list servers that nobody has added.
    pub fn set_has_agreed_list(&self, has_agreed_list: bool) {
        if self.has_agreed_list.replace(has_agreed_list) || !has_agreed_list {
            return;
        }
        for link in self.connections.matching(|link| link.stage() == Stage::Up) {
            let is_unlisted = self.claimant(&link).is_some_and(|peer| !peer.is_listed);
            // Only the former list has vouched for its address.
            if is_unlisted && link.evidence.get() == Evidence::Verified && !link.has_credential() {
                self.close(&link, CloseReason::Down(LinkDown::Dropped));
            } else {
                self.share_key(&link);
            }
        }
    }

    /// Forgets the key of an ensemble that this server has left, and closes the links that rest on it.
    pub fn leave_ensemble(&self) {
        self.trust.borrow_mut().leave_ensemble();
        for link in self.connections.matching(|link| link.evidence.get() == Evidence::Key) {
            self.close(&link, CloseReason::Down(LinkDown::Dropped));
        }
        self.schedule_review();
    }

    /// Explains why this leader has not created the key, unless an upgrade is visibly under way.
    pub fn open_port_note(&self) -> Option<String> {
        self.followers.get().filter(|_| self.trust.borrow().key().is_none())?;
        let members = self.linked_members();
        if members.iter().any(|(_, peer)| peer.is_some_and(|peer| !peer.knows_keys)) {
            return None;
        }
        let (id, peer) =
            members.iter().find(|(_, peer)| peer.is_none_or(|peer| peer.evidence != Evidence::Verified))?;
        let remedy = match peer {
            Some(_) => "cannot be reached at its server.N entry: correct that or the firewall, or use TLS or SASL",
            None => "is not connected: start it, or remove it",
        };
        Some(format!(
            "the quorum port is open to every host until all members are verified, and server {} {remedy}",
            id.0
        ))
    }

    /// Returns the other members, each with the process that has its link.
    fn linked_members(&self) -> Vec<(ServerId, Option<Claimant>)> {
        let members = self.peers.all().into_iter().filter(|peer| peer.entry().is_some());
        members.map(|peer| (peer.id(), peer.link().and_then(|link| self.claimant(&link)))).collect()
    }

    /// Sets the servers that this one has brought up to date as their leader; `None` if it does not lead.
    pub fn set_followers(&self, followers: Option<ServerSet>) {
        self.followers.set(followers);
        self.lead();
    }

    /// As the leader, creates the key once that is possible, and vouches for the followers.
    pub(super) fn lead(&self) {
        let Some(followers) = self.followers.get() else { return };
        let members = self.linked_members().into_iter().map(|(_, peer)| peer);
        let mut key = [0; EnsembleKey::BYTES];
        if self.trust.borrow().should_create_key(members) && getrandom::fill(&mut key).is_ok() {
            self.trust.borrow_mut().offer_key(EnsembleKey(key));
        }
        let links: Vec<Rc<Link>> = followers.iter().filter_map(|id| self.peers.link(id)).collect();
        let own = (self.identity.id, self.identity.incarnation);
        let voucher = self.trust.borrow().voucher(own, links.iter().filter_map(|link| self.claimant(link)));
        if let Some(voucher) = voucher {
            let head = encode_voucher(&voucher);
            links.iter().filter(|link| self.may_get_key(link)).for_each(|link| self.send_control(link, VOUCHER, &head));
            self.trust.borrow_mut().accept(&voucher);
        }
        self.schedule_review();
    }

    fn may_get_key(&self, link: &Link) -> bool {
        self.claimant(link).is_some_and(|peer| peer.knows_keys && peer.evidence >= Evidence::Key)
    }

    /// Sends the key, or the news that there is none.
    pub(super) fn send_key(&self, link: &Rc<Link>) {
        let key = self.trust.borrow().key();
        self.send_control(link, KEY, key.as_ref().map_or(&[], |key| &key.0));
    }

    /// Gives the key to a member that may have none: its disk may be new.
    pub(super) fn share_key(&self, link: &Rc<Link>) {
        let is_member = self.has_agreed_list.get() && self.claimant(link).is_some_and(|peer| peer.is_listed);
        if is_member && self.trust.borrow().key().is_some() && self.may_get_key(link) {
            self.send_key(link);
        }
    }

    /// Handles the key or a voucher from a peer whose link is up.
    #[cold]
    pub(super) fn receive_trust(&self, link: &Link, flag: u32, head: &[u8]) -> Result<(), LinkFault> {
        let voucher = decode_voucher(head).filter(|_| flag == VOUCHER);
        let key = if flag == VOUCHER { voucher.as_ref().map(|voucher| voucher.key) } else { decode_key(head) };
        link.offered_key.set(Some(key.ok_or(LinkFault::Flags(flag))?));
        if self.take_offered_key(link)
            && let Some(voucher) = voucher
        {
            self.trust.borrow_mut().accept(&voucher);
        }
        self.schedule_review();
        Ok(())
    }

    /// Counts the key that a peer has sent as evidence, and keeps it if this server has none. Returns false while the
    /// peer is not believed.
    fn take_offered_key(&self, link: &Link) -> bool {
        let (Some(key), Some(peer)) = (link.offered_key.get(), self.claimant(link)) else { return false };
        let mut trust = self.trust.borrow_mut();
        let is_believed = trust.believes(peer.evidence.max(trust.evidence_of(Some(key))));
        if is_believed {
            link.offered_key.set(None);
            trust.offer_key(key);
            link.evidence.update(|shown| shown.max(trust.evidence_of(Some(key))));
            self.schedule_review();
        }
        is_believed
    }

    /// Makes the task check all connections again: the key, the vouchers or the member list have changed.
    pub(super) fn schedule_review(&self) {
        if !self.is_review_due.replace(true) {
            self.waker.wake();
        }
    }

    pub(super) fn review_all(&self) {
        if !self.is_review_due.take() {
            return;
        }
        let key = self.trust.borrow().key();
        if let Some(key) = key.filter(|_| self.stored_key.replace(key) != key) {
            tracing::info!("this server has got the ensemble's key");
            self.service.notify().key_changed(key);
            self.connections.matching(|link| link.stage() == Stage::Up).iter().for_each(|link| self.share_key(link));
        }
        self.connections.all().iter().for_each(|link| self.review(link));
    }

    /// Gives a connection what its peer is entitled to now.
    pub(super) fn review(&self, link: &Rc<Link>) {
        let Some(peer_info) = link.peer_info.get() else { return };
        self.take_offered_key(link);
        match (link.stage(), self.access(link)) {
            (Stage::Verifying, Access::Follow | Access::Vote) if link.origin == Origin::Accepted => {
                self.establish(link, peer_info);
            }
            (Stage::Up, Access::Denied) => self.close(link, CloseReason::Down(LinkDown::Dropped)),
            (Stage::Up, access) => {
                let may_vote = access == Access::Vote;
                if link.may_vote.replace(may_vote) != may_vote {
                    self.service.notify().may_vote(peer_info.peer, may_vote);
                }
            }
            _ => {}
        }
    }
}
