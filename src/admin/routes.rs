//! The route table: turns each view and command into a route, and matches paths against the routes.
//!
//! Nothing here is specific to one route, and nothing checks permissions: `connection` has done that before.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use hyper::body::Incoming;
use tokio::sync::oneshot;

use super::commands::Query;
use super::connection::{Response, Timeout, json};
use super::server::Sources;
use super::{AnyCall, ApiError, Body, Call, Command, HandlerCall, NodeCall, RolloutCall, ValueCall, View, views};

/// The method and path of every route.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().map(|route| (route.method, route.path))
}

fn all() -> impl Iterator<Item = &'static Route> {
    [views::ROUTES, NodeCall::ROUTES, HandlerCall::ROUTES, RolloutCall::ROUTES, ValueCall::ROUTES].into_iter().flatten()
}

/// A request that matched a route and is permitted.
pub(super) struct Request {
    /// The values of the path's placeholders.
    pub(super) names: Vec<String>,
    pub(super) query: String,
    pub(super) body: Incoming,
    pub(super) sources: Sources,
    /// Set by routes that need longer than the connection's timeout.
    pub(super) timeout: Arc<OnceLock<Timeout>>,
}

type Serve = fn(Request) -> Pin<Box<dyn Future<Output = Result<Response, ApiError>> + Send>>;

/// A path, the only method that it accepts, and the function that serves it.
pub(super) struct Route {
    pub(super) method: &'static str,
    path: &'static str,
    pub(super) takes_upload: bool,
    pub(super) serve: Serve,
}

impl Route {
    pub(super) const fn get(path: &'static str, serve: Serve) -> Self {
        Self { method: "GET", path, takes_upload: false, serve }
    }

    pub(super) const fn view<V: View>() -> Self {
        Self::get(V::PATH, |request| Box::pin(serve_view::<V>(request)))
    }

    pub(super) const fn command<C: Command>() -> Self
    where
        AnyCall: From<Call<C>>,
    {
        let serve: Serve = |request| Box::pin(serve_command::<C>(request));
        Self { method: "POST", path: C::PATH, takes_upload: C::Body::IS_UPLOAD, serve }
    }

    /// The route that matches `path`, and the values of its placeholders.
    pub(super) fn find(path: &str) -> Option<(&'static Self, Vec<String>)> {
        all().find_map(|route| Some((route, match_path(route.path, path)?)))
    }
}

async fn serve_view<V: View>(Request { sources, .. }: Request) -> Result<Response, ApiError> {
    Ok(json(&V::from_status(sources.read_status().await?)))
}

async fn serve_command<C: Command>(request: Request) -> Result<Response, ApiError>
where
    AnyCall: From<Call<C>>,
{
    let Request { names, query, body, sources: Sources { commands, .. }, timeout } = request;
    let args = match C::parse(&names, &query) {
        Err(error) if C::Body::IS_UPLOAD => {
            commands.drain(body).await;
            return Err(error);
        }
        args => args,
    };
    // An unexpected body is reported before invalid parameters.
    let body = C::Body::receive(body, &commands).await?;
    let (reply, result) = oneshot::channel();
    let call = Call { args: args?, body, reply };
    timeout.get_or_init(|| Timeout::Command);
    commands.submit(call.into()).await?;
    let response = result.await.map_err(|_| ApiError::stopping())??;
    // Going through `Value` sorts the keys.
    Ok(json(&serde_json::to_value(response).expect("responses serialize to JSON")))
}

/// The path and query that request `command`.
pub(super) fn command_target<C: Command>(command: &C) -> String {
    let mut query = Query::new(String::new());
    let names = command.encode(&mut query);
    let mut names = names.iter();
    let segments = C::PATH.split('/').map(|segment| match is_placeholder(segment) {
        true => names.next().expect("`encode` returns a value for each placeholder"),
        false => segment,
    });
    let (path, query) = (segments.collect::<Vec<_>>().join("/"), query.finish());
    if query.is_empty() { path } else { format!("{path}?{query}") }
}

/// The values of the placeholders, if `path` matches `pattern`.
fn match_path(pattern: &str, path: &str) -> Option<Vec<String>> {
    let (mut pattern, mut names) = (pattern.split('/'), Vec::new());
    for segment in path.split('/') {
        let expected = pattern.next()?;
        if is_placeholder(expected) {
            names.push(segment.to_owned());
        } else if expected != segment {
            return None;
        }
    }
    pattern.next().is_none().then_some(names)
}

fn is_placeholder(segment: &str) -> bool {
    segment.starts_with(|first: char| first.is_ascii_uppercase())
}
