//! Reads the servers of the ZooKeeper ensemble that is to be taken over.

use super::admin::Admin;
use crate::origin::{Origin, parse};
use crate::settings::problem::Problems;
use crate::settings::{Settings, keys};

/// Returns the servers of the old ensemble; none if nothing is to be taken over.
pub fn build(settings: &Settings, admin: &Admin, problems: &mut Problems) -> Vec<Origin> {
    // The value was validated when the settings were read, so parsing it again cannot fail.
    let origins = settings.text(&keys::TAKEOVER_FROM).and_then(|text| parse(text).ok()).unwrap_or_default();
    if !origins.is_empty() && admin.listen.is_none() {
        let reason = "can copy the data but not complete the takeover: `ringkeeper takeover` needs the admin server, \
                     which is disabled";
        problems.warn(settings.problem(&keys::TAKEOVER_FROM, reason, "add admin.serverPort=8080"));
    }
    origins
}
