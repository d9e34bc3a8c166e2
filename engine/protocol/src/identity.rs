//! Identities of authenticated clients, as ACLs name them.

/// An identity that a connection has proved.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Id {
    pub scheme: Box<str>,
    pub id: Box<str>,
}

impl Id {
    pub fn new(scheme: &str, id: &str) -> Id {
        Id { scheme: scheme.into(), id: id.into() }
    }
}
