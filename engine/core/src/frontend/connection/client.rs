//! Who is at the other end of a connection: its address, and the identities that it has proved.

use crate::acl::{Id, host_address};
use crate::work::{self, Work};
use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// Most identities of a connection, and most bytes of them together. Every ACL check compares with them, and every
/// forwarded write carries them.
const IDENTITIES: usize = 1_024;
const IDENTITY_BYTES: usize = 2 << 20;
/// Bytes of identities that a connection may get while memory is exhausted: enough for an operator's credentials.
const FEW_IDENTITY_BYTES: usize = 1 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Transport {
    Plain,
    Tls,
    /// The server has made the connection to itself, on behalf of an operator.
    Internal,
}

/// Why a client gets no further identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityLimit {
    #[error("a connection may have at most {IDENTITIES} identities, of {IDENTITY_BYTES} bytes in total")]
    TooMany,
    #[error("not enough memory for the client's identities (memory.limit.bytes)")]
    Memory,
}

#[derive(Debug)]
pub struct Client {
    peer: SocketAddr,
    /// Address that the connection's work is charged to.
    address: IpAddr,
    transport: Transport,
    identities: Arc<[Id]>,
    /// Identities and address of the operator for whom an internal connection works.
    operator: Option<Box<(Arc<[Id]>, SocketAddr)>>,
    /// The client lacks a required scheme, and that was reported.
    is_reported: bool,
}

impl Client {
    pub fn remote(peer: SocketAddr) -> Client {
        let (address, identities) = (peer.ip().to_canonical(), [Id::new("ip", &host_address(peer))].into());
        Client { peer, address, transport: Transport::Plain, identities, operator: None, is_reported: false }
    }

    /// Returns the server itself, with the super user's rights.
    pub fn internal() -> Client {
        let nowhere = Client::remote(SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)));
        Client { transport: Transport::Internal, identities: [Id::new("super", "")].into(), ..nowhere }
    }

    /// Makes an internal connection act for a user: with the user's address and identities, and a client's rights.
    pub fn act_for(&mut self, peer: SocketAddr, identities: Vec<Id>) {
        (self.peer, self.identities, self.transport) = (peer, identities.into(), Transport::Plain);
    }

    /// Makes the audit log name an operator for an internal connection, whose rights do not change.
    pub fn audit_as(&mut self, peer: SocketAddr, identities: Vec<Id>) {
        self.operator = Some(Box::new((identities.into(), peer)));
    }

    /// Returns the identities and the address for the audit log; `None` for the server itself.
    pub fn audited(&self) -> Option<(Arc<[Id]>, SocketAddr)> {
        match self.is_internal() {
            true => self.operator.as_deref().cloned(),
            false => Some((Arc::clone(&self.identities), self.peer)),
        }
    }

    /// Notes that the connection uses TLS, and adds the identities of the client's certificate.
    pub fn secure(&mut self, identities: Vec<Id>) {
        self.transport = Transport::Tls;
        self.extend_identities(identities);
    }

    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    pub fn is_secure(&self) -> bool {
        self.transport == Transport::Tls
    }

    pub fn is_internal(&self) -> bool {
        self.transport == Transport::Internal
    }

    /// Returns true if the client is on this machine, or has the super user's certificate.
    pub fn is_operator(&self) -> bool {
        self.peer.ip().to_canonical().is_loopback() || self.has_scheme("super")
    }

    pub fn identities(&self) -> &Arc<[Id]> {
        &self.identities
    }

    pub fn set_identities(&mut self, identities: Vec<Id>) {
        if *self.identities != *identities {
            self.identities = identities.into();
        }
    }

    pub fn has_scheme(&self, scheme: &str) -> bool {
        self.identities.iter().any(|held| &*held.scheme == scheme)
    }

    /// Returns true if the client gets no further identity while it has pending requests. Each of them keeps the list
    /// that it was read with, so a pipeline that alternates between the two would hold many copies.
    pub fn has_many_identities(&self) -> bool {
        bytes_of(&self.identities) > FEW_IDENTITY_BYTES
    }

    /// Adds identities that the client has proved. Returns the work; `None` if it had them all.
    pub fn add_identities(&mut self, mut ids: Vec<Id>, is_exhausted: bool) -> Result<Option<Work>, IdentityLimit> {
        // Pending requests keep the list that they were read with, so an unchanged list must not be copied.
        ids.retain(|new| !self.identities.contains(new));
        if ids.is_empty() {
            return Ok(None);
        }
        let bytes = bytes_of(&self.identities) + bytes_of(&ids);
        if self.identities.len() + ids.len() > IDENTITIES || bytes > IDENTITY_BYTES {
            return Err(IdentityLimit::TooMany);
        }
        if is_exhausted && bytes > FEW_IDENTITY_BYTES {
            return Err(IdentityLimit::Memory);
        }
        self.extend_identities(ids);
        Ok(Some(self.identities.len() as Work * work::EVENT + work::bytes(bytes)))
    }

    fn extend_identities(&mut self, ids: Vec<Id>) {
        let mut all = self.identities.to_vec();
        for new in ids {
            if !all.contains(&new) {
                all.push(new);
            }
        }
        self.identities = all.into();
    }

    /// Returns true the first time that it is called.
    pub fn report_once(&mut self) -> bool {
        !core::mem::replace(&mut self.is_reported, true)
    }
}

fn bytes_of(ids: &[Id]) -> usize {
    ids.iter().map(|who| who.scheme.len() + who.id.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_memory_allows_only_short_or_known_identities() {
        let mut client = Client::remote(SocketAddr::from(([10, 0, 0, 1], 1)));
        let long = || vec![Id::new("digest", &"x".repeat(FEW_IDENTITY_BYTES))];
        assert!(client.add_identities(vec![Id::new("digest", "a:b")], true).unwrap().is_some());
        assert_eq!(client.add_identities(long(), true), Err(IdentityLimit::Memory));
        assert!(client.add_identities(long(), false).is_ok() && client.has_many_identities());
        let before = Arc::clone(client.identities());
        assert_eq!(client.add_identities(long(), true), Ok(None));
        assert!(Arc::ptr_eq(&before, client.identities()), "an unchanged list is not copied");
    }
}
