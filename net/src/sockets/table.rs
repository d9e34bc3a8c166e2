//! Finds connections by their epoll token, and by the ID that the service has assigned.

use crate::connection::Connection;
use ringkeeper_protocol::ids::ConnId;
use std::rc::Rc;

/// The connections of one executor.
#[derive(Default)]
pub(crate) struct ConnectionTable {
    by_token: Vec<Option<Rc<Connection>>>,
    /// Unused indices of `by_token`.
    free: Vec<usize>,
    /// Connections by the slot of their id. A new connection may take a slot whose former one is still closing.
    by_slot: Vec<Option<Rc<Connection>>>,
}

impl ConnectionTable {
    /// Allocates a token, and adds the connection that `create` returns for it.
    pub(crate) fn insert(&mut self, create: impl FnOnce(u64) -> Connection) -> Rc<Connection> {
        let index = self.free.pop().unwrap_or_else(|| {
            self.by_token.push(None);
            self.by_token.len() - 1
        });
        let conn = Rc::new(create(index as u64));
        self.by_token[index] = Some(Rc::clone(&conn));
        let slot = conn.id.slot as usize;
        if self.by_slot.len() <= slot {
            self.by_slot.resize_with(slot + 1, || None);
        }
        self.by_slot[slot] = Some(Rc::clone(&conn));
        conn
    }

    /// Removes the connection, if it is in the table.
    pub(crate) fn remove(&mut self, conn: &Rc<Connection>) {
        let holds_conn = |entry: &Option<Rc<Connection>>| entry.as_ref().is_some_and(|stored| Rc::ptr_eq(stored, conn));
        let index = conn.token as usize;
        if holds_conn(&self.by_token[index]) {
            self.by_token[index] = None;
            self.free.push(index);
        }
        let entry = &mut self.by_slot[conn.id.slot as usize];
        if holds_conn(entry) {
            *entry = None;
        }
    }

    pub(crate) fn by_token(&self, token: u64) -> Option<Rc<Connection>> {
        self.by_token.get(usize::try_from(token).ok()?)?.clone()
    }

    pub(crate) fn by_id(&self, id: ConnId) -> Option<Rc<Connection>> {
        self.by_slot.get(id.slot as usize)?.as_ref().filter(|conn| conn.id == id).cloned()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Rc<Connection>> {
        self.by_token.iter().flatten()
    }
}
