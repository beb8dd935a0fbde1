//! A minimal website: `/` and `/health` answer with the node's name.
//!
//! The demo runs one beside each node, as a process of its own that can be killed like any other; `picored demo web`
//! runs one by itself.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use tokio::net::TcpListener;

/// The release that breaks the website.
pub(super) const BAD_RELEASE: &str = "v2";

/// Serves the site of the node `name` until dropped. It fails all requests while `release_file` names the bad release.
///
/// # Errors
/// If the listener fails.
pub async fn serve(listener: TcpListener, name: &str, release_file: Option<PathBuf>) -> io::Result<()> {
    let name: Arc<str> = name.into();
    crate::net::http::serve(&listener, move |request| {
        let release = release_file.as_ref().and_then(|path| std::fs::read_to_string(path).ok());
        let response = respond(&request, &name, release.is_some_and(|release| release.trim() == BAD_RELEASE));
        async { response }
    })
    .await
}

fn respond(request: &Request<Incoming>, name: &str, is_broken: bool) -> Response<Full<Bytes>> {
    let (status, text) = match (request.method(), request.uri().path()) {
        _ if is_broken => (StatusCode::INTERNAL_SERVER_ERROR, "this release is broken\n".into()),
        (&Method::GET | &Method::HEAD, "/") => (StatusCode::OK, format!("Hello from {name}\n")),
        (&Method::GET | &Method::HEAD, "/health") => (StatusCode::OK, format!("OK {name}\n")),
        (_, "/" | "/health") => (StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".into()),
        _ => (StatusCode::NOT_FOUND, "nothing here\n".into()),
    };
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    response
}
