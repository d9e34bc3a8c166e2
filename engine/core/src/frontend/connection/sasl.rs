//! A connection's SASL exchange, and the steps of it that the driver runs because they may block.

use crate::ids::ConnId;
use crate::sasl::{Answer, Exchange};

/// Tokens that a server without users answers on one connection. Some clients repeat theirs until they get an error.
const UNUSED_TOKENS: u32 = 8;
/// Bytes of steps that may wait for the driver. A connection has one step at most, but may close meanwhile.
const STEP_BYTES: usize = 64 << 20;

#[derive(Debug, Default)]
enum State {
    #[default]
    NotBegun,
    /// Running or completed.
    Idle(Box<dyn Exchange>),
    /// The exchange processes a token, and the connection's later requests wait for its answer.
    Busy,
}

#[derive(Debug, Default)]
pub struct SaslLogin {
    state: State,
    /// Tokens received while the server has no users.
    unused_tokens: u32,
    /// The exchange has succeeded or failed.
    has_ended: bool,
    /// Generation of the authentication rules under which it has begun.
    generation: u64,
}

impl SaslLogin {
    pub fn is_busy(&self) -> bool {
        matches!(self.state, State::Busy)
    }

    pub fn is_running(&self) -> bool {
        !matches!(self.state, State::NotBegun) && !self.has_ended
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn end(&mut self) {
        self.has_ended = true;
    }

    /// Takes the exchange for one token; `None` if none has begun. [`SaslLogin::end_step`] returns it.
    pub fn begin_step(&mut self, generation: u64) -> Option<Box<dyn Exchange>> {
        if matches!(self.state, State::NotBegun) {
            self.generation = generation;
        }
        if let State::Idle(exchange) = core::mem::replace(&mut self.state, State::Busy) { Some(exchange) } else { None }
    }

    pub fn end_step(&mut self, exchange: Box<dyn Exchange>) {
        self.state = State::Idle(exchange);
    }

    /// Counts a token that a server without users has received. Returns false once there are too many.
    pub fn tolerates_unused_token(&mut self) -> bool {
        self.unused_tokens += 1;
        self.unused_tokens <= UNUSED_TOKENS
    }
}

/// A step of a SASL exchange that may block. The driver [runs](SaslStep::run) it on another thread.
#[derive(Debug)]
pub struct SaslStep {
    pub(in crate::frontend) conn: ConnId,
    pub(in crate::frontend) xid: i32,
    pub(in crate::frontend) exchange: Box<dyn Exchange>,
    pub(in crate::frontend) token: Vec<u8>,
}

/// A step that has run, for `Frontend::finish_sasl_step`.
pub struct FinishedSaslStep(SaslStep, Result<Answer, String>);

impl SaslStep {
    pub fn run(mut self) -> FinishedSaslStep {
        let answer = self.exchange.step(&self.token);
        FinishedSaslStep(self, answer)
    }

    /// Returns its memory, with an estimate for the exchange.
    fn bytes(&self) -> usize {
        self.token.len() + 1024
    }
}

/// The SASL steps of all connections.
#[derive(Debug, Default)]
pub struct SaslSteps {
    tokens_received: u64,
    /// Those that the driver has not taken yet.
    new: Vec<SaslStep>,
    /// Bytes of all that are not finished.
    bytes: usize,
}

impl SaslSteps {
    /// Counts a token. The result numbers the exchange that the token may begin.
    pub fn count_token(&mut self) -> u64 {
        self.tokens_received += 1;
        self.tokens_received
    }

    /// Queues a step for the driver. Returns false if too many wait.
    pub fn push(&mut self, step: SaslStep) -> bool {
        let fits = self.bytes <= STEP_BYTES;
        if fits {
            self.bytes += step.bytes();
            self.new.push(step);
        }
        fits
    }

    pub fn take_new(&mut self) -> Vec<SaslStep> {
        core::mem::take(&mut self.new)
    }

    pub fn finish(&mut self, FinishedSaslStep(step, answer): FinishedSaslStep) -> (SaslStep, Result<Answer, String>) {
        self.bytes -= step.bytes();
        (step, answer)
    }
}
