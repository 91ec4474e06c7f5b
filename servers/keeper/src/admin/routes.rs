//! The paths of the two ports, and the headers of their responses.

use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};

use super::access::Visit;
use super::{commands, metrics};

/// Allows only the files of this server, and no conversion of strings to markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

const TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";

/// The content of a port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Site {
    Admin,
    Metrics,
}

impl Site {
    /// Returns the name of the background task that accepts connections.
    pub(super) const fn task(self) -> &'static str {
        match self {
            Self::Admin => "keeper_admin",
            Self::Metrics => "keeper_metrics",
        }
    }

    pub(super) async fn answer(self, head: Parts, visit: Visit) -> Response<String> {
        let ok = |media_type, body: &str| response(StatusCode::OK, media_type, body.into());
        if ![Method::GET, Method::HEAD, Method::POST].contains(&head.method) {
            let text = "the methods are GET, HEAD and POST\n";
            return response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text.into());
        }
        let shared = &visit.shared;
        let commands = &shared.config.monitoring.command_path;
        let uri = head.uri.clone();
        let path = uri.path().trim_end_matches('/');
        match path {
            "/metrics" => {
                let text = metrics::text(shared).await;
                ok("text/plain; version=0.0.4; charset=utf-8", &text)
            }
            _ if self == Self::Metrics => not_found("/metrics"),
            "" => ok(HTML, include_str!("../../page/index.html")),
            "/page.css" => ok("text/css", include_str!("../../page/page.css")),
            "/page.js" => ok("text/javascript", include_str!("../../page/page.js")),
            "/icon.svg" => ok("image/svg+xml", include_str!("../../page/icon.svg")),
            _ if path == commands => ok(HTML, &commands::index(commands)),
            _ => match path.rsplit_once('/') {
                Some((parent, name)) if parent == commands => {
                    let mut response = command(name, head, visit).await;
                    if response.status() == StatusCode::UNAUTHORIZED {
                        let challenge = "Basic realm=\"synod-keeper\", charset=\"UTF-8\"";
                        let challenge = HeaderValue::from_static(challenge);
                        let headers = response.headers_mut();
                        headers.insert(header::WWW_AUTHENTICATE, challenge);
                    }
                    response
                }
                // The page has a form. A challenge would open the browser's dialogue, too.
                Some(("/page", name)) => command(name, head, visit).await,
                Some(_) | None => not_found(&format!("/, /metrics and {commands}/NAME")),
            },
        }
    }
}

async fn command(name: &str, head: Parts, visit: Visit) -> Response<String> {
    let (status, json) = commands::run(name, head, visit).await;
    response(status, "application/json", json)
}

pub(super) fn busy() -> Response<String> {
    let text = "other visitors have not yet read their long answers; try again\n";
    response(StatusCode::SERVICE_UNAVAILABLE, TEXT, text.into())
}

fn not_found(paths: &str) -> Response<String> {
    let text = format!("this port has {paths}\n");
    response(StatusCode::NOT_FOUND, TEXT, text)
}

fn response(status: StatusCode, media_type: &str, body: String) -> Response<String> {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, media_type)
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::ALLOW, "GET, HEAD, POST")
        .body(body)
        .expect("the headers are constants")
}
