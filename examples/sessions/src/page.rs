//! The pages. All text of users and of other nodes goes through [`escape`].

use axum::http::header;
use axum::response::{Html, IntoResponse, Response};

use crate::cluster::View;
use crate::sessions::{Session, SessionId};

const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; frame-src 'self'; \
                      form-action 'self'; frame-ancestors 'self'";

const HEAD: &str = r#"<!doctype html><html lang="en"><meta charset="utf-8"><title>Shop</title>
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<style>
body { font: 16px/1.5 system-ui; max-width: 52rem; margin: 0 auto; padding: 1rem }
h1, li { overflow-wrap: anywhere }
form { margin: .5rem 0 }
iframe { width: calc(100% + 2rem); height: 26rem; margin: 0 -1rem; border: 0 }
table { width: 100%; border-collapse: collapse }
th, td { padding: .2rem .5rem; border-bottom: 1px solid #8886; text-align: right }
th:nth-child(-n+2), td:nth-child(-n+2) { text-align: left }
.down { background: #e334 } .healing { background: #ea04 }
</style>"#;

const CLUSTER: &str = r#"<iframe src="/cluster" title="The cluster"></iframe>"#;

pub(crate) fn login() -> Response {
    html(&format!(
        r#"<h1>Welcome</h1><form method="post" action="/login">
<label>Name <input name="text" required></label> <button>Log in</button></form>{CLUSTER}"#
    ))
}

pub(crate) fn shop(node: &str, id: SessionId, session: &Session, view: &View) -> Response {
    let user = escape(&session.user);
    let items = session.cart.iter();
    let items = String::from_iter(items.map(|item| format!("<li>{}</li>", escape(item))));
    let copies = |key: String| Vec::from_iter(view.preference(&key).take(3).map(|it| escape(it)));
    let login = copies(id.login_key()).join(", ");
    let cart = copies(id.cart_key()).join(", ");
    let node = escape(node);
    html(&format!(
        r#"<h1>Hello, {user}</h1><ul>{items}</ul><form method="post" action="/cart">
<label>Item <input name="text" required></label> <button>Add to the cart</button></form>
<form method="post" action="/logout"><button>Log out</button></form>
<p>Served by <b>{node}</b>. Your cart is on {cart}, and your login on {login}.</p>{CLUSTER}"#
    ))
}

pub(crate) fn cluster(node: &str, view: &View) -> Response {
    let rows = String::from_iter(view.stores.keys().map(|name| row(name, view)));
    let state = if view.is_settled() {
        "settled"
    } else {
        "healing"
    };
    let node = escape(node);
    html(&format!(
        r#"<meta http-equiv="refresh" content="1"><h2>The cluster is {state}, as {node} sees it</h2>
<table><tr><th>member<th>state<th>partitions<th>keys<th>filling<th>handing over<th>repaired keys
{rows}</table><p>Each of 256 partitions has 3 copies.</p>"#
    ))
}

fn row(name: &str, view: &View) -> String {
    let member = view.up.get(name);
    let figures = member
        .and_then(|it| it.tag("status"))
        .unwrap_or("- - - - -");
    let figures = Vec::from_iter(figures.split(' ').map(escape));
    let is_moving = figures.get(2..4).is_none_or(|moves| moves != ["0", "0"]);
    let state = match member {
        None => "down",
        Some(_) if is_moving => "healing",
        Some(_) => "up",
    };
    let (name, figures) = (escape(name), figures.join("<td>"));
    format!(r#"<tr class="{state}"><td>{name}<td>{state}<td>{figures}"#)
}

fn html(body: &str) -> Response {
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, Html(format!("{HEAD}{body}"))).into_response()
}

/// Makes text safe for the content of an element, though not for an attribute.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
