//! The console's static files, which are embedded in the program.

use crate::admin::http::{Response, Status};

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, type and content of each file.
const FILES: &[(&str, &str, &str)] = &[
    ("/", HTML, include_str!("page/index.html")),
    ("/console.css", CSS, include_str!("page/console.css")),
    ("/widgets.css", CSS, include_str!("page/widgets.css")),
    ("/views.css", CSS, include_str!("page/views.css")),
    ("/acl.js", SCRIPT, include_str!("page/acl.js")),
    ("/charts.js", SCRIPT, include_str!("page/charts.js")),
    ("/console.js", SCRIPT, include_str!("page/console.js")),
    ("/data.js", SCRIPT, include_str!("page/data.js")),
    ("/dialogs.js", SCRIPT, include_str!("page/dialogs.js")),
    ("/dom.js", SCRIPT, include_str!("page/dom.js")),
    ("/ensemble.js", SCRIPT, include_str!("page/ensemble.js")),
    ("/explorer.js", SCRIPT, include_str!("page/explorer.js")),
    ("/format.js", SCRIPT, include_str!("page/format.js")),
    ("/login.js", SCRIPT, include_str!("page/login.js")),
    ("/requests.js", SCRIPT, include_str!("page/requests.js")),
    ("/server.js", SCRIPT, include_str!("page/server.js")),
    ("/sessions.js", SCRIPT, include_str!("page/sessions.js")),
    ("/status.js", SCRIPT, include_str!("page/status.js")),
    ("/subtree.js", SCRIPT, include_str!("page/subtree.js")),
    ("/tree.js", SCRIPT, include_str!("page/tree.js")),
    ("/values.js", SCRIPT, include_str!("page/values.js")),
    ("/widgets.js", SCRIPT, include_str!("page/widgets.js")),
    ("/znode.js", SCRIPT, include_str!("page/znode.js")),
];

pub(super) fn handle(path: &str) -> Response {
    if path.is_empty() {
        // The page names its files relative to its own address.
        let mut response = Response::text(Status::PERMANENT_REDIRECT, "the console is at /console/\n");
        response.headers.push(("Location", "console/".to_owned()));
        return response;
    }
    match FILES.iter().find(|(name, ..)| *name == path) {
        Some((_, content_type, content)) => Response::new(Status::OK, content_type, content.as_bytes().to_vec()),
        None => Response::text(Status::NOT_FOUND, "console file not found\n"),
    }
}
