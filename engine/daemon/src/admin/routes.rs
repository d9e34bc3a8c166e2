//! Routes requests by their path, and defines for each route what is checked before its handler runs.

use super::call::Call;
use super::context::AdminContext;
use super::http::{Method, Pool, Request, Response, Status, Upload};
use super::{command_io, commands, console, health, metrics};
use ringkeeper_config::Admin;
use serde_json::Value;

/// Set of routes that a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Site {
    Admin,
    /// Only `/metrics`.
    Metrics,
    /// Only the command `ruok`: it changes nothing, and reveals only whether the server is serving.
    Ruok,
}

#[derive(Debug, Clone)]
pub(super) enum Route {
    Metrics(Site),
    Live,
    Ready,
    ClickHouseReady,
    Ruok,
    Home,
    CommandList,
    Command(String),
    /// A request to the console, with the path below the console's root.
    Console(String),
    NotFound(Site),
}

/// The maximum size of a body that is read into memory, and the error for a larger one.
pub(super) struct BodyLimit {
    pub(super) bytes: usize,
    pub(super) error: String,
}

impl Route {
    pub(super) fn for_path(site: Site, path: &str, settings: &Admin) -> Route {
        let console_path = path
            .strip_prefix(console::ROOT)
            .filter(|below| settings.console && (below.is_empty() || below.starts_with('/')));
        match (path.trim_end_matches('/'), console_path) {
            (path, _) if site == Site::Ruok => match path.strip_prefix(&settings.command_url) {
                Some("/ruok") => Route::Ruok,
                _ => Route::NotFound(site),
            },
            ("/metrics", _) => Route::Metrics(site),
            _ if site == Site::Metrics => Route::NotFound(site),
            (_, Some(below)) => Route::Console(below.to_owned()),
            ("/health/live", _) => Route::Live,
            ("/health/ready", _) => Route::Ready,
            ("/ready", _) => Route::ClickHouseReady,
            ("", _) => Route::Home,
            (path, _) => match path.strip_prefix(&settings.command_url) {
                Some("") => Route::CommandList,
                Some(rest) if rest.starts_with('/') => Route::Command(rest[1..].to_owned()),
                _ => Route::NotFound(site),
            },
        }
    }

    pub(super) fn pool(&self) -> Pool {
        match self {
            Route::Metrics(_) => Pool::Metrics,
            Route::Live | Route::Ready | Route::ClickHouseReady | Route::Ruok => Pool::Probes,
            Route::Home | Route::CommandList | Route::NotFound(_) => Pool::Commands,
            Route::Command(name) => commands::pool(name),
            Route::Console(_) => Pool::Console,
        }
    }

    /// Returns false for routes that load balancers and scrapers request under any name.
    pub(super) fn checks_origin(&self) -> bool {
        match self {
            Route::Metrics(_) | Route::Live | Route::Ready | Route::ClickHouseReady | Route::NotFound(_) => false,
            Route::Ruok => false,
            Route::Command(name) => name != "ruok",
            Route::Home | Route::CommandList | Route::Console(_) => true,
        }
    }

    /// Checks the head of a request before its body is read.
    ///
    /// Returns the limit of a body that is read before the handler runs; `None` if no body is read then.
    /// It runs on the I/O thread, so it must not block.
    ///
    /// # Errors
    /// The response to a caller who may not send this request.
    pub(super) fn check_head(&self, request: &Request, context: &AdminContext) -> Result<Option<BodyLimit>, Response> {
        match self {
            Route::Console(path) => console::check_head(path, request, context),
            _ => Ok(None),
        }
    }

    /// Returns an error in the format of the route.
    pub(super) fn reject(&self, status: Status, reason: impl ToString) -> Response {
        match self {
            Route::Console(_) => console::reject(status, reason),
            Route::Command(name) => command_io::response(name, status, Some(reason.to_string()), Value::Null),
            _ => Response::text(status, reason.to_string() + "\n"),
        }
    }

    /// Runs the handler. `body` was read within the limit from [`Route::check_head`]; commands use `upload`.
    pub(super) fn handle(&self, call: Call<'_>, body: &[u8], upload: &mut Upload<'_>) -> Response {
        let Call { request, context, .. } = call;
        let url = context.settings.command_url.as_str();
        match self {
            Route::Command(name) => commands::handle(name, call, upload),
            Route::Console(path) => console::handle(path, call, body),
            Route::NotFound(Site::Metrics) => {
                self.reject(Status::NOT_FOUND, "not found: this port serves only /metrics")
            }
            Route::NotFound(Site::Ruok) => self.reject(
                Status::NOT_FOUND,
                "not found: this port serves only the health check; for the whole admin server, set \
                 ZOO_ENABLE_ADMIN_SERVER=yes, or admin.enableServer=true if there is a zoo.cfg",
            ),
            Route::NotFound(Site::Admin) => {
                self.reject(Status::NOT_FOUND, format!("not found: the admin commands are at {url}"))
            }
            _ if request.method == Method::POST => Response::method_not_allowed("GET, HEAD"),
            Route::Metrics(site) => metrics::handle(*site, call),
            Route::Live => health::live(context),
            Route::Ready => health::ready(context),
            Route::ClickHouseReady => health::clickhouse_ready(context),
            Route::Ruok => health::ruok(context),
            Route::Home => home(request, &context.settings),
            // Browsers get relative links, which also work under a proxy's prefix. Programs get ZooKeeper's.
            Route::CommandList if !request.accepts_html => commands::index_page(url),
            Route::CommandList if request.path.ends_with('/') => commands::index_page("."),
            Route::CommandList => commands::index_page(url.rsplit('/').next().unwrap_or_default()),
        }
    }
}

/// Lists what the admin server offers: as links for a browser, otherwise as lines of text.
fn home(request: &Request, settings: &Admin) -> Response {
    let console = settings.console.then(|| format!("{}/", console::ROOT));
    let paths =
        console.as_deref().into_iter().chain([&settings.command_url, "/metrics", "/health/live", "/health/ready"]);
    if !request.accepts_html {
        return Response::text(Status::OK, paths.map(|path| format!("{path}\n")).collect::<String>());
    }
    let links: String = paths.map(|path| format!("<li><a href=\".{path}\">{path}</a></li>\n")).collect();
    Response::html(format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>Ringkeeper</title>\n\
         <h1>Ringkeeper admin server</h1>\n<ul>\n{links}</ul>\n</html>\n"
    ))
}
