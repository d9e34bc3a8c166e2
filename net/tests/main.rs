//! Real sockets: clients, links between servers, TLS.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]

mod echo;
mod greetings;
mod links;
mod links_busy;
mod links_login;
mod links_tls;
mod members;
mod peers;
mod ring;
mod sockets;
mod tls;
