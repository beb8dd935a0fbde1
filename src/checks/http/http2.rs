//! One request over HTTP/2, for `http2 = true` and for gRPC. The connection runs inside the probe, so it ends with it.
//! Called by the HTTP probe.

use std::pin::pin;

use bytes::Bytes;
use h2::RecvStream;
use hyper::header::HeaderValue;
use picored_core::config::CheckProtocol;
use url::Position;

use super::response::{Headers, MAX_HEADER_BYTES};
use super::transport::{Stream, is_over_limit};
use super::{Answer, Body, BodyError, Request, evaluate, grpc};
use crate::checks::io_reason;

/// Sends the request and evaluates the response.
pub(super) async fn exchange(
    request: &Request<'_>,
    stream: Box<dyn Stream>,
    doing: &mut &'static str,
) -> Result<Answer, String> {
    let head = head(request).map_err(|_| "the request cannot be sent over HTTP/2")?;
    let mut builder = h2::client::Builder::new();
    builder.enable_push(false).max_header_list_size(MAX_HEADER_BYTES as u32);
    let (sender, connection) = builder.handshake::<_, Bytes>(stream).await.map_err(reason)?;
    let mut answer = pin!(async {
        let mut sender = sender.ready().await?;
        if let CheckProtocol::Grpc { service } = &request.check.options.protocol {
            let (response, mut body) = sender.send_request(head, false)?;
            body.send_data(grpc::request(service), true)?;
            let response = response.await?;
            let (status, verdict) = (response.status().as_u16(), grpc::evaluate(response, service).await);
            return Ok(Answer::bare(status, verdict));
        }
        let (head, body) = sender.send_request(head, true)?.0.await?.into_parts();
        let headers = Headers::of(&head.headers);
        Ok::<_, h2::Error>(evaluate(request, head.status.as_u16(), headers, body, doing).await)
    });
    let answer = tokio::select! {
        biased;
        answer = &mut answer => answer,
        // The response may be complete all the same. If it is missing, the connection's error has the cause.
        ended = connection => answer.await.map_err(|error| ended.err().unwrap_or(error)),
    };
    answer.map_err(reason)
}

fn head(request: &Request<'_>) -> Result<hyper::Request<()>, hyper::http::Error> {
    let check = request.check;
    let mut uri = hyper::Uri::builder().scheme(check.url.scheme());
    let mut head = hyper::Request::builder().method(check.method.as_str());
    for (name, value) in request.headers() {
        if name.eq_ignore_ascii_case("host") {
            uri = uri.authority(value);
        } else {
            let mut value = HeaderValue::from_bytes(value.as_bytes())?;
            value.set_sensitive(true);
            head = head.header(name, value);
        }
    }
    head.uri(uri.path_and_query(&check.url[Position::BeforePath..Position::AfterQuery]).build()?).body(())
}

impl Body for RecvStream {
    async fn next(&mut self, max: usize) -> Result<Option<Vec<u8>>, BodyError> {
        let failure = |error: h2::Error| {
            let is_over_limit = error.get_io().is_some_and(is_over_limit);
            BodyError { reason: reason(error), is_over_limit }
        };
        let Some(data) = self.data().await.transpose().map_err(failure)? else { return Ok(None) };
        self.flow_control().release_capacity(data.len()).map_err(failure)?;
        Ok(Some(data[..data.len().min(max)].to_vec()))
    }
}

/// Describes an error without quoting the server.
pub(super) fn reason(error: h2::Error) -> String {
    match (error.get_io(), error.reason()) {
        (Some(error), _) => io_reason(error),
        (None, Some(reason)) if error.is_remote() => format!("the server ended the HTTP/2 request ({reason:?})"),
        _ => "the response is not valid HTTP/2".into(),
    }
}
