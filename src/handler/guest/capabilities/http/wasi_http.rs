//! `wasi:http`, for libraries that use it. Its requests go through the same client as those of `http.fetch`.
//!
//! Bodies are buffered in both directions, within the client's limits. A guest's own timeouts are ignored, because the
//! host's are shorter.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderMap, HeaderName};
use picored_core::permissions::policy::{MAX_URL_LEN, forbidden_request_header};
use tokio::sync::watch;
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::p2::bindings::http::types::{
    FutureIncomingResponse, HostFutureIncomingResponse, HostOutgoingRequest, Method, OutgoingRequest,
};
use wasmtime_wasi_http::{
    Error, ForbiddenHeaderFilter, RequestOptions, WasiBody, WasiHttpCtxView, WasiHttpHooks, WasiHttpView,
};

use crate::handler::egress::http::client::{Client, Request};
use crate::handler::egress::http::queue::Slot;
use crate::handler::egress::{EgressError, Kind};
use crate::handler::guest::store::State;

const TYPES: &str = "wasi:http/types@0.2.12";

/// Hands requests of `wasi:http` to the client.
pub(super) struct Hooks {
    client: Arc<Client>,
    arrivals: Arc<Arrivals>,
    /// Cancels the unfinished requests when it is dropped. The library's tasks live until the run's data is committed.
    running: watch::Sender<()>,
}

/// The simulated times at which the responses arrive that the guest has not yet taken, earliest first.
#[derive(Default)]
struct Arrivals(Mutex<BinaryHeap<Reverse<Duration>>>);

impl Arrivals {
    fn times(&self) -> MutexGuard<'_, BinaryHeap<Reverse<Duration>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hooks {
    pub(super) fn new(client: Arc<Client>) -> Self {
        Self { client, arrivals: Arc::default(), running: watch::Sender::new(()) }
    }
}

impl WasiHttpView for State {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        let http = &mut self.capabilities.http;
        WasiHttpCtxView { hooks: &mut http.hooks, table: &mut self.table, ctx: &mut http.context }
    }
}

type Done = Box<dyn Future<Output = Result<(), Error>> + Send>;
type Sent = Box<dyn Future<Output = Result<(hyper::Response<WasiBody>, Done), Error>> + Send>;

impl WasiHttpHooks for Hooks {
    fn forbidden_header_filter(&mut self) -> ForbiddenHeaderFilter {
        // Libraries set a length by themselves. It passes here, and `send` compares it with the body.
        let allows_host = self.client.allows_host_header();
        Arc::new(move |name: &HeaderName| {
            *name != CONTENT_LENGTH && !(allows_host && *name == HOST) && forbidden_request_header(name.as_str())
        })
    }

    fn set_host_header(&mut self) -> bool {
        false
    }

    /// How many bytes of its body a queued request may buffer.
    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        16 << 10
    }

    fn send_request(
        &mut self,
        request: hyper::Request<WasiBody>,
        _: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> Sent {
        let (client, arrivals, slot) = (self.client.clone(), self.arrivals.clone(), self.client.enqueue());
        let mut running = self.running.subscribe();
        Box::new(async move {
            let send = async { send(client, slot.map_err(error_code)?.await, request, &arrivals).await };
            let response = tokio::select! {
                biased;
                _ = running.changed() => Err(Error::ConnectionTerminated),
                response = send => response,
            }?;
            let done: Done = Box::new(async { Ok(()) });
            Ok((response, done))
        })
    }
}

/// Limits a request's method, authority and path before the library stores them. The library accepts any length, and a
/// guest can hold as many requests as the resource table has entries.
pub(super) fn limit_request_fields(linker: &mut Linker<State>) -> wasmtime::Result<()> {
    type Asked = wasmtime::Result<(Result<(), ()>,)>;
    type Store<'a> = StoreContextMut<'a, State>;
    type Request = Resource<OutgoingRequest>;
    let too_long = |text: Option<&str>| text.is_some_and(|text| text.len() > MAX_URL_LEN);

    linker.allow_shadowing(true);
    let mut types = linker.instance(TYPES)?;
    types.func_wrap(
        "[method]outgoing-request.set-method",
        move |mut store: Store<'_>, (request, method): (Request, Method)| -> Asked {
            let other = if let Method::Other(name) = &method { Some(name.as_str()) } else { None };
            let refused = too_long(other);
            Ok((if refused { Err(()) } else { store.data_mut().http().set_method(request, method)? },))
        },
    )?;
    types.func_wrap(
        "[method]outgoing-request.set-authority",
        move |mut store: Store<'_>, (request, authority): (Request, Option<String>)| -> Asked {
            let refused = too_long(authority.as_deref());
            Ok((if refused { Err(()) } else { store.data_mut().http().set_authority(request, authority)? },))
        },
    )?;
    types.func_wrap(
        "[method]outgoing-request.set-path-with-query",
        move |mut store: Store<'_>, (request, path): (Request, Option<String>)| -> Asked {
            let refused = too_long(path.as_deref());
            Ok((if refused { Err(()) } else { store.data_mut().http().set_path_with_query(request, path)? },))
        },
    )?;
    linker.allow_shadowing(false);
    Ok(())
}

/// Wraps the call that hands a response to the guest. The simulated clock advances only there, so the delays of all
/// requests overlap that the guest has begun by then.
pub(super) fn link_get_response(linker: &mut Linker<State>) -> wasmtime::Result<()> {
    linker.allow_shadowing(true);
    linker.instance(TYPES)?.func_wrap_async(
        "[method]future-incoming-response.get",
        move |mut store: StoreContextMut<'_, State>, (future,): (Resource<FutureIncomingResponse>,)| {
            Box::new(async move {
                let state = store.data_mut();
                let response = match HostFutureIncomingResponse::get(&mut state.http(), future)? {
                    Some(Ok(response)) => response,
                    pending_or_taken => return Ok((pending_or_taken,)),
                };
                let arrival = state.capabilities.http.hooks.arrivals.times().pop();
                if let Some(Reverse(time)) = arrival {
                    state.egress.clock().advance_to(time).await;
                }
                Ok((Some(Ok(response)),))
            })
        },
    )?;
    linker.allow_shadowing(false);
    Ok(())
}

/// The body is read only once the request has a slot, which bounds the memory of waiting requests.
async fn send(
    client: Arc<Client>,
    slot: Slot,
    request: hyper::Request<WasiBody>,
    arrivals: &Arrivals,
) -> Result<hyper::Response<WasiBody>, Error> {
    let (parts, body) = request.into_parts();
    let limit = client.limits().request_body_bytes;
    let (mut frames, mut body) = (Limited::new(body, limit), BytesMut::new());
    let mut buffer = client.share.buffer();
    while let Some(frame) = frames.frame().await {
        let frame = frame.map_err(|error| {
            if error.is::<LengthLimitError>() { Error::HttpRequestBodySize(None) } else { Error::HttpProtocolError }
        })?;
        // Concatenated immediately, because a guest may write single bytes and each frame costs far more than that.
        body.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        buffer.resize_in_background(body.len()).await.map_err(|_| Error::HttpRequestBodySize(None))?;
    }
    // As in `Client::counted`, the requests that a test case keeps do not count.
    let buffer = if client.egress().mode().is_simulated() { client.share.buffer() } else { buffer };
    let body = buffer.attach_to(body.freeze());
    let mut headers = parts.headers;
    strip_content_length(&mut headers, &body).map_err(error_code)?;
    // Libraries repeat the URL's host in the header, which needs no grant.
    let authority = parts.uri.authority().map_or("", |authority| authority.as_str());
    let headers = headers.iter().filter(|(name, value)| *name != HOST || *value != authority);
    let headers = headers.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec())).collect();
    let request = Request { method: parts.method.to_string(), url: parts.uri.to_string(), headers, body };
    let ended = client.send_in_task(slot, request).await;
    arrivals.times().push(Reverse(ended.at));
    let response = ended.outcome.map_err(error_code)?;
    let body = Full::new(response.body).map_err(|never| match never {}).boxed_unsync();
    let mut message = hyper::Response::new(body);
    *message.status_mut() = response.status;
    *message.headers_mut() = response.headers;
    Ok(message)
}

/// The host sets `content-length` itself. A guest's value is removed if it is correct, and refused otherwise.
fn strip_content_length(headers: &mut HeaderMap, body: &Bytes) -> Result<(), EgressError> {
    let lengths: Vec<_> = headers.get_all(CONTENT_LENGTH).iter().map(|value| value.as_bytes().to_vec()).collect();
    if lengths.iter().any(|length| *length != body.len().to_string().into_bytes()) {
        return Err(Kind::Invalid.because(format!("content-length is not the {} bytes of the body", body.len())));
    }
    headers.remove(CONTENT_LENGTH);
    Ok(())
}

fn error_code(error: EgressError) -> Error {
    match error.kind {
        // The only code that carries a text, and the author needs the reason to fix these.
        Kind::Denied | Kind::Invalid => Error::InternalError(Some(error.to_string())),
        Kind::Resolve => Error::DnsError { rcode: Some(error.reason), info_code: None },
        Kind::Connect => Error::ConnectionRefused,
        Kind::Tls => Error::TlsProtocolError,
        Kind::Timeout => Error::HttpResponseTimeout,
        Kind::TooLarge => Error::HttpResponseBodySize(None),
        Kind::Protocol => Error::HttpProtocolError,
        Kind::Limit => Error::ConnectionLimitReached,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_correct_content_length_is_removed_and_a_wrong_one_refused() {
        let body = Bytes::from_static(b"12345");
        let mut headers = HeaderMap::new();
        strip_content_length(&mut headers, &body).unwrap();
        headers.insert(CONTENT_LENGTH, "5".parse().unwrap());
        strip_content_length(&mut headers, &body).unwrap();
        assert!(headers.is_empty());
        headers.insert(CONTENT_LENGTH, "5".parse().unwrap());
        headers.append(CONTENT_LENGTH, "6".parse().unwrap());
        assert_eq!(strip_content_length(&mut headers, &body).unwrap_err().kind, Kind::Invalid);
    }
}
