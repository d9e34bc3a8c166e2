//! The methods of [`Links`], by topic. They move a connection through the parts, and are the only code that sees all of
//! them.

mod accepting;
mod admission;
mod closing;
mod connecting;
mod discovery;
mod duplicate_ids;
mod event_loop;
mod handshake;
mod links;
mod members;
mod receiving;
mod sasl;
mod sending;
mod tls;

pub use links::Links;
