//! The dashboard's files, which are embedded in the executable.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;

macro_rules! asset {
    ($file:literal, $content_type:expr) => {
        (concat!("/", $file), $content_type, include_str!(concat!("../../assets/", $file)))
    };
}

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The path, content type and content of each file.
const ASSETS: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("../../assets/index.html")),
    asset!("icon.svg", "image/svg+xml"),
    asset!("page.css", "text/css; charset=utf-8"),
    asset!("views.css", "text/css; charset=utf-8"),
    asset!("recipes.css", "text/css; charset=utf-8"),
    asset!("actions.js", JAVASCRIPT),
    asset!("api.js", JAVASCRIPT),
    asset!("app.js", JAVASCRIPT),
    asset!("charts.js", JAVASCRIPT),
    asset!("dom.js", JAVASCRIPT),
    asset!("format.js", JAVASCRIPT),
    asset!("graph.js", JAVASCRIPT),
    asset!("locks.js", JAVASCRIPT),
    asset!("operations.js", JAVASCRIPT),
    asset!("recipes.js", JAVASCRIPT),
    asset!("route.js", JAVASCRIPT),
    asset!("status.js", JAVASCRIPT),
];

pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    ASSETS.iter().fold(Router::new(), |router, &(path, content_type, content)| {
        router.route(path, get(([(CONTENT_TYPE, content_type)], content)))
    })
}
