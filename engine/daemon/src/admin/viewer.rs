//! Determines what the caller of an HTTP request may see.

use super::context::{AdminContext, Caller, StatusError};
use super::http::Request;
use crate::monitoring::Viewer;
use ringkeeper_config::secret::Secret;
use ringkeeper_core::acl::{Id, host_address};
use ringkeeper_status::Needs;

impl Viewer {
    /// Returns the viewer of a request: its address, its certificate and the password in `Authorization: digest`.
    pub(super) fn of_request(
        request: &Request,
        caller: &Caller,
        context: &AdminContext,
    ) -> Result<Viewer, StatusError> {
        Viewer::with_certificate(request, caller, &caller.identities, context)
    }

    /// As [`Viewer::of_request`], with these identities instead of those of the caller's certificate.
    pub(super) fn with_certificate(
        request: &Request,
        caller: &Caller,
        certificate: &[Id],
        context: &AdminContext,
    ) -> Result<Viewer, StatusError> {
        let mut who = vec![Id::new("ip", &host_address(caller.addr))];
        who.extend_from_slice(certificate);
        if let Some((scheme, credential)) = request.authorization.as_deref().and_then(|text| text.split_once(' '))
            && let Some(digest) = context.access.digest.filter(|_| scheme.eq_ignore_ascii_case("digest"))
        {
            let super_digest = context.access.super_digest.as_ref().map(Secret::expose);
            who.extend(digest.identities(credential.trim().as_bytes(), super_digest));
        }
        let server = context.query(Needs { root_acl: true, ..Needs::default() }, None)?;
        Ok(Viewer::new(&context.status, who, &server.tree.root_acl))
    }
}
