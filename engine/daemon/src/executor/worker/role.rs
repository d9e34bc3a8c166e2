//! The two roles of a worker, and the state that each needs in addition to its event loop.

use crate::executor::slow_log::SlowLog;
use crate::executor::watchdog::WatchdogThread;
use crate::membership_files::MembershipFiles;
use crate::reload::LimitWarnings;
use crate::sasl::AuthFailureLog;
use ringkeeper_core::frontend::FinishedSaslStep;
use ringkeeper_net::Sockets;
use ringkeeper_net::links::Heartbeats;
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// What a worker does besides serving clients. Its constructors pair each role with the matching
/// [`ringkeeper_event_loop::EventLoop`].
pub(super) enum Role {
    Replica(ReplicaState),
    /// A standalone server has no links to probe.
    Clients(Option<LinkProbe>),
}

impl Role {
    pub(super) fn replica(&self) -> Option<&ReplicaState> {
        if let Role::Replica(replica) = self { Some(replica) } else { None }
    }

    pub(super) fn ensemble(&self) -> Option<&EnsembleThreads> {
        self.replica()?.ensemble.as_ref()
    }
}

/// State of the worker that runs the replica.
pub(super) struct ReplicaState {
    /// Slow requests of all executors, since only the replica knows the stages of their transactions.
    pub(super) slow_log: RefCell<SlowLog>,
    /// `None` for a standalone server.
    pub(super) ensemble: Option<EnsembleThreads>,
}

/// Handles to the threads that support a replica with links to other servers.
pub(super) struct EnsembleThreads {
    pub(super) watchdog: WatchdogThread,
    /// `None` if it could not be started.
    pub(super) membership_files: Option<MembershipFiles>,
}

/// State for a worker's clients.
pub(super) struct ClientState {
    /// The sockets call back into the worker, so they can only be created after it.
    sockets: OnceCell<Rc<Sockets>>,
    pub(super) warnings: LimitWarnings,
    pub(super) auth_failures: RefCell<AuthFailureLog>,
    /// SASL steps that may block run on another thread, and return through this channel.
    pub(super) sasl_sender: Sender<FinishedSaslStep>,
    pub(super) sasl_receiver: Receiver<FinishedSaslStep>,
}

impl ClientState {
    pub(super) fn new() -> ClientState {
        let (sasl_sender, sasl_receiver) = channel();
        ClientState {
            sockets: OnceCell::new(),
            warnings: LimitWarnings::default(),
            auth_failures: RefCell::default(),
            sasl_sender,
            sasl_receiver,
        }
    }

    pub(super) fn set_sockets(&self, sockets: Rc<Sockets>) {
        assert!(self.sockets.set(sockets).is_ok(), "sockets are opened once");
    }

    pub(super) fn sockets(&self) -> &Sockets {
        self.sockets.get().expect("sockets are opened before the worker runs")
    }
}

/// Lets a client executor see whether the links have unread input, which may hold commits that reads must wait for.
pub(super) struct LinkProbe {
    links: Heartbeats,
    is_armed: Cell<bool>,
}

impl LinkProbe {
    pub(super) fn new(links: Heartbeats) -> LinkProbe {
        LinkProbe { links, is_armed: Cell::new(false) }
    }

    /// Allows one more check. A check is a system call, so there is at most one in each pass over the client sockets.
    pub(super) fn arm(&self) {
        self.is_armed.set(true);
    }

    /// Returns true if the probe was armed and a link has unread input.
    pub(super) fn check_once(&self) -> bool {
        self.is_armed.take() && self.links.has_unread_input()
    }
}
