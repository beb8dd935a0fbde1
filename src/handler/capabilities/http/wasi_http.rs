//! `wasi:http`, for libraries that use it. Its requests go through the same client as those of `http.fetch`.
//!
//! Bodies are buffered in both directions, within the client's limits. A guest's own timeouts are ignored, because the
//! host's are shorter.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::header::{CONTENT_LENGTH, HeaderMap, HeaderName};
use picored_core::permissions::policy::{MAX_URL_LEN, forbidden_request_header};
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::p2::bindings::http::types::{HostOutgoingRequest, Method, OutgoingRequest};
use wasmtime_wasi_http::{
    Error, ForbiddenHeaderFilter, RequestOptions, WasiBody, WasiHttpCtxView, WasiHttpHooks, WasiHttpView,
};

use super::client::{Client, Request, send_in_task};
use crate::handler::egress::{EgressError, Kind};
use crate::handler::runtime::store::State;

/// Hands requests of `wasi:http` to the client.
pub(super) struct Hooks {
    client: Arc<Client>,
}

impl Hooks {
    pub(super) fn new(client: Arc<Client>) -> Self {
        Self { client }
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
        Arc::new(|name: &HeaderName| *name != CONTENT_LENGTH && forbidden_request_header(name.as_str()))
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
        let client = self.client.clone();
        Box::new(async move {
            let response = send(&client, request).await?;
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
    let mut types = linker.instance("wasi:http/types@0.2.12")?;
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

async fn send(client: &Arc<Client>, request: hyper::Request<WasiBody>) -> Result<hyper::Response<WasiBody>, Error> {
    let turn = client.turn().await.map_err(error_code)?;
    let (parts, body) = request.into_parts();
    let limit = client.limits().request_body_bytes;
    let (mut frames, mut body) = (Limited::new(body, limit), BytesMut::new());
    while let Some(frame) = frames.frame().await {
        let frame = frame.map_err(|error| {
            if error.is::<LengthLimitError>() { Error::HttpRequestBodySize(None) } else { Error::HttpProtocolError }
        })?;
        // Concatenated immediately, because a guest may write single bytes and each frame costs far more than that.
        body.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
    }
    let body = body.freeze();
    let mut headers = parts.headers;
    strip_content_length(&mut headers, &body).map_err(error_code)?;
    let headers = headers.iter().map(|(name, value)| (name.to_string(), value.as_bytes().to_vec())).collect();
    let request = Request { method: parts.method.to_string(), url: parts.uri.to_string(), headers, body };
    let response = send_in_task(client, turn, request).await.map_err(error_code)?;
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
        Kind::Denied => Error::HttpRequestDenied,
        // The only code that carries a text; what is malformed here is for the author to read.
        Kind::Invalid => Error::InternalError(Some(error.to_string())),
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
