//! SASL authentication between servers (`quorum.auth.*`).
//! `steps/sasl.rs` drives the exchange, after the hello messages and before the link is up.
//!
//! The server that connects is the *initiator*, and the other one is the *acceptor*. Both set the SASL flag in their
//! hello. They then exchange SASL tokens, one per frame, beginning with the initiator.

mod config;
mod frame;
mod session;
mod threads;

pub use config::{LinkSasl, PeerAuthenticator};
pub(crate) use frame::{
    FRAME_HEADER_BYTES, MAX_TOKEN_BYTES, STATUS_ADMITTED, STATUS_CONTINUE, STATUS_REJECTED, SaslFrame, encode_frame,
};
pub(crate) use session::{Role, SaslSession};
pub(crate) use threads::{CompletedStep, SaslThreads, StepResult};
