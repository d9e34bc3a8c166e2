//! Collects a server's status with its listings, limited to what the caller may see. Four-letter words, the admin
//! server and the console all use it. It also transfers the leadership for the four-letter words rqld and ydld.

mod leadership;
mod listings;
pub(crate) mod visibility;

pub(crate) use listings::listed_connection;
pub(crate) use visibility::Viewer;

use crate::executor::hooks::{Monitoring, StatusRequest};
use crate::executor::{Executors, ServerContext, StartProgress};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Budget};
use ringkeeper_monitoring::ServerStatus;
use std::sync::Arc;

/// Serves the four-letter words that would block an executor.
#[derive(Debug)]
pub(crate) struct Monitor;

impl Monitoring for Monitor {
    fn collect(&self, context: &ServerContext, executors: &Executors, request: StatusRequest) -> Option<ServerStatus> {
        let viewer = if request.bypasses_acls { Viewer::Everything } else { Viewer::anonymous(context) };
        context.collect(&viewer, executors, request.needs, request.command, request.timeout)
    }

    fn is_public(&self, context: &ServerContext, tree: &Tree, path: &str) -> bool {
        Viewer::anonymous(context).sees_znode(tree, path, &mut Budget::new(work::ITERATION))
    }

    fn transfer_leadership(&self, successors: Vec<ServerId>, progress: &Arc<StartProgress>) {
        leadership::transfer(successors, progress);
    }
}
