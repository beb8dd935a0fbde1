//! The HTTP client of one run. Every request of a guest leaves through it, from `picored:handler/http` and from
//! `wasi:http`.
//!
//! The order is fixed: count, queue, canonical URL and grant, stub, token, write lock, resolve once, address filter, fence, dial
//! exactly those addresses, TLS, fence, send, read within limits, redact. If the grant names a proxy, the proxy is dialled
//! and resolves the name. A grant's secret is added after the grant is found, and is redacted from the response before the
//! guest sees it. Redirects are not followed, and connections are not shared. [`picored_core::permissions::policy`] has
//! the rules.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use picored_core::permissions::policy::{self, Grant, Host, HostHeader, Origin, Scheme, Target};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio::time::{timeout, timeout_at};

use super::queue::{Queue, Slot, Ticket};
use super::select::{Selected, select};
use super::stub::Stub;
use super::trace::Tracer;
use super::trouble::Trouble;
use super::write_lock::WriteLocks;
use super::writes::{WriteId, Writes};
use crate::handler::egress::secrets::{Known, auth, compressed};
use crate::handler::egress::{Egress, EgressError, Kind};
use crate::handler::limits::HttpLimits;
use crate::handler::memory::{Buffer, Share};
use crate::net::dial;
use crate::net::http::{Metered, metered};
use crate::net::tls::{self, Tls};
use crate::sys::clock;
use crate::telemetry::metrics::HandlerMetrics;

/// A guest's request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) body: Bytes,
}

impl Request {
    /// The bytes of memory that the request holds.
    pub(crate) fn size(&self) -> usize {
        let headers = self.headers.iter().map(|header| size_of_val(header) + header.0.len() + header.1.len());
        self.method.len() + self.url.len() + headers.sum::<usize>() + self.body.len()
    }
}

/// A request that is ready to be sent.
pub(super) type Message = hyper::Request<Full<Bytes>>;

/// Where and how a message is sent.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub(super) grant: &'a Grant,
    pub(super) target: &'a Target,
    /// The name that the server's certificate must have.
    pub(super) tls_name: &'a Host,
    /// Set for a write, which also waits for the writes of other handlers.
    pub(super) write: Option<WriteId>,
}

/// A whole response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Counts the body towards the memory budget. It moves into the body once that is redacted.
    pub(super) buffer: Buffer,
}

impl Response {
    fn with_counted_body(self) -> Self {
        Self { body: self.buffer.attach_to(self.body), buffer: Buffer::default(), ..self }
    }

    fn replace_body(&mut self, body: Vec<u8>) {
        if self.headers.contains_key(CONTENT_LENGTH) {
            self.headers.insert(CONTENT_LENGTH, body.len().into());
        }
        self.body = body.into();
    }
}

/// What the guest gets for a request.
pub(crate) type Outcome = Result<Response, EgressError>;

/// A request that has ended.
pub(crate) struct Ended {
    pub(crate) outcome: Outcome,
    /// The simulated time at which the guest may see the outcome; zero unless a test case has delays.
    pub(crate) at: Duration,
    /// Its index in the stub's transcript.
    pub(crate) index: Option<usize>,
}

pub(crate) struct Client {
    egress: Arc<Egress>,
    pub(crate) share: Arc<Share>,
    grants: Vec<Grant>,
    limits: HttpLimits,
    metrics: HandlerMetrics,
    tls: Arc<Tls>,
    pub(crate) stub: Stub,
    pub(crate) tracer: Tracer,
    pub(crate) queue: Queue,
    pub(crate) writes: Writes,
    write_locks: WriteLocks,
    pub(crate) trouble: Trouble,
    /// Bytes of all responses' bodies. Each chunk is counted before it is stored, so parallel responses share the limit.
    received: AtomicUsize,
    /// Bytes that may still be read from all connections, including TLS and headers.
    left: Arc<AtomicUsize>,
}

impl Client {
    pub(crate) fn new(
        egress: Arc<Egress>,
        share: Arc<Share>,
        grants: Vec<Grant>,
        limits: HttpLimits,
        metrics: HandlerMetrics,
        tls: Arc<Tls>,
    ) -> Arc<Self> {
        // Twice the bodies, because they may arrive in small chunks and after certificates.
        let headers = limits.requests as usize * limits.response_header_bytes;
        Arc::new(Self {
            share,
            grants,
            metrics,
            tls,
            stub: Stub::new(egress.mode()),
            tracer: Tracer::new(egress.mode()),
            queue: Queue::new(limits.requests, egress.mode()),
            writes: Writes::default(),
            write_locks: WriteLocks::default(),
            trouble: Trouble::default(),
            received: AtomicUsize::new(0),
            left: Arc::new(AtomicUsize::new(2 * limits.run_body_bytes + headers)),
            limits,
            egress,
        })
    }

    pub(crate) fn limits(&self) -> &HttpLimits {
        &self.limits
    }

    pub(crate) fn egress(&self) -> &Egress {
        &self.egress
    }

    /// Whether any grant lets the guest set `Host`.
    pub(crate) fn allows_host_header(&self) -> bool {
        self.grants.iter().any(|grant| !grant.host_headers.is_empty())
    }

    /// Counts `request` towards the memory budget, and suspends the guest until there is room for it.
    pub(crate) async fn counted(&self, request: Request) -> wasmtime::Result<Request> {
        // A test case keeps all requests for its comparison, which a live run does not.
        if self.egress.mode().is_simulated() {
            return Ok(request);
        }
        let mut buffer = self.share.buffer();
        buffer.resize(request.size()).await?;
        Ok(Request { body: buffer.attach_to(request.body), ..request })
    }

    /// Counts a request before it is validated.
    pub(crate) fn admit(&self) -> Result<Ticket, EgressError> {
        self.count_error(self.queue.admit(self.egress.clock().simulated()))
    }

    /// Counts a request, and queues it behind the earlier ones.
    pub(crate) fn enqueue(&self) -> Result<impl Future<Output = Slot> + Send + use<>, EgressError> {
        Ok(self.queue.enter(self.admit()?))
    }

    /// Sends `request` in a separate task, because host calls are polled on the guest's small stack, which has no room
    /// for a TLS handshake or an HTTP parser. Dropping the future cancels the request.
    pub(crate) async fn send_in_task(self: Arc<Self>, slot: Slot, request: Request) -> Ended {
        let mut task = JoinSet::new();
        task.spawn(async move { self.send(slot, request).await });
        match task.join_next().await {
            Some(Ok(ended)) => ended,
            _ => Ended { outcome: Err(Kind::Protocol.because("a fault in the host")), at: Duration::ZERO, index: None },
        }
    }

    /// Sends `request`. Never call it on the guest's stack.
    pub(crate) async fn send(&self, slot: Slot, request: Request) -> Ended {
        self.egress.mode().record_attempt();
        let index = self.stub.record_request(&request, self.egress.secrets());
        let traced = self.tracer.begin(&request);
        let target = Target::canonical(&request.url);
        let mut delay = None;
        let mut signatures = Known::default();
        let result = self.count_error(self.check_and_send(index, request, &mut delay, &mut signatures).await);
        let is_disclosed = target.as_ref().is_ok_and(|target| self.discloses_to(target));
        // An invalid URL was never sent, so no secret can come back.
        let known = target.map(|target| self.egress.secrets().sent_to(&target, &self.grants)).unwrap_or_default();
        let known = known.with(signatures);
        let result = match result {
            Ok(response) if is_disclosed => self.count_error(self.redact_compressed(&known, response).await),
            result => result,
        };
        let result = self.redacted(&known, result).await.map(Response::with_counted_body);
        self.stub.record_result(index, &result, self.egress.secrets());
        self.tracer.end(traced, &result, delay.is_none());
        Ended { outcome: result, at: self.queue.leave(slot, delay.unwrap_or_default()), index: Some(index) }
    }

    fn count_error<T>(&self, result: Result<T, EgressError>) -> Result<T, EgressError> {
        result.inspect_err(|error| self.metrics.http_error(error.kind.as_str()))
    }

    /// A stubbed reply comes at once, and sets `simulated_delay` to the time that it would have taken. The request's
    /// `signatures` must be redacted from the outcome.
    async fn check_and_send(
        &self,
        index: usize,
        mut request: Request,
        simulated_delay: &mut Option<Duration>,
        signatures: &mut Known,
    ) -> Outcome {
        let target = Target::canonical(&request.url)?;
        let selected = select(&self.grants, &mut request, &target).await;
        let Selected { grant, site, is_write } = selected.map_err(|error| self.refusal(&request, &target, error))?;
        let mut message = self.message(request, &target, site.as_ref())?;
        self.stub.show_signed(index, &target, &message).await?;
        *signatures =
            auth::attach(self.egress.secrets(), &grant.auth, &target, &mut message, clock::now()).await?.known;
        self.address_to_proxy(&mut message, &target, grant)?;
        let tls_name = site.as_ref().map_or(target.host(), HostHeader::host);
        let write = is_write.then(|| self.writes.begin(message.method().clone(), &target));
        let route = Route { grant, target: &target, tls_name, write };

        let outcome = if self.egress.mode().stubs(is_write) {
            self.stubbed(index, route, simulated_delay).await
        } else {
            self.stub.record_sent(index);
            match grant.issuer() {
                // Boxed, so that other requests do not pay for the size of this future.
                Some(issuer) => Box::pin(self.transmit_with_token(route, issuer, message)).await,
                None => self.transmit(route, message).await,
            }
        };

        self.trouble.record(&self.grants, &target, &outcome);
        match (write, &outcome) {
            (Some(id), Ok(response)) => self.writes.record_answer(id, &target, response),
            (Some(id), Err(error)) => self.writes.record_error(id, &self.egress.secrets().scrub(&error.reason)),
            (None, _) => {}
        }
        outcome
    }

    /// The error for a request without a grant. A denial is also recorded for the run.
    fn refusal(&self, request: &Request, target: &Target, mut error: EgressError) -> EgressError {
        if error.kind != Kind::Denied {
            return error;
        }

        if let Some(reason) = self.writes.redirect_denial(target).filter(|_| request.method == "GET") {
            error.reason = reason;
        }
        self.egress.record_denial(&error.reason);
        error
    }

    async fn stubbed(&self, index: usize, route: Route<'_>, simulated_delay: &mut Option<Duration>) -> Outcome {
        let (delay, reply) = self.stub.reply(index, route.write.is_some());
        let is_unsent = reply.as_ref().is_err_and(|it| matches!(it.kind, Kind::Resolve | Kind::Connect | Kind::Tls));
        if let Some(id) = route.write.filter(|_| !is_unsent) {
            self.writes.record_sent(id);
        }

        *simulated_delay = Some(delay.min(self.limits.total));
        if delay > self.limits.total {
            return Err(late(route.target, self.limits.total));
        }
        self.read_body(reply?.map(|body| body.map_err(|never| match never {}))).await
    }

    /// Connects, sends `message`, and reads the response, which is not redacted yet.
    pub(super) async fn transmit(
        &self,
        Route { grant, target, tls_name, write }: Route<'_>,
        message: Message,
    ) -> Outcome {
        let host = target.authority();
        let out_of_time = || {
            let text =
                "did not answer before the run's time was over: if it is slow, raise `timeout` in this [[handler]]";
            Kind::Timeout.because(format!("{host} {text}"))
        };
        let until = self.egress.fence().until();
        let _lock =
            if write.is_some() { Some(self.write_locks.acquire(Origin::of(target), until).await) } else { None };
        let (limit, allowed) = self.egress.silence().begin_request(self.limits.total);
        let deadline = until.min(limit);
        let mut dropped = None;
        let work = async {
            let stream = self.connection(target, grant, &mut dropped).await?;
            dropped = None;
            match target.scheme() {
                Scheme::Http => self.exchange(stream, message, write).await,
                Scheme::Https => {
                    let handshake = self.tls.handshake_by(grant.ca_file.as_deref(), tls_name, stream);
                    let stream = timeout(self.limits.connect, handshake).await.map_err(|_| {
                        Kind::Timeout.because(format!("no TLS with {host} within {:?}", self.limits.connect))
                    })?;
                    let stream = stream.map_err(|error| Kind::Tls.because(error))?;
                    let (handler, server) = (self.metrics.handler().to_owned(), tls_name.to_string());
                    let end = self.tls.end_if_soon(grant.ca_file.as_deref(), tls_name, &stream, clock::now());
                    self.tls.expiring.record(handler, server, end);
                    self.exchange(stream, message, write).await
                }
            }
        };
        let Ok(result) = timeout_at(deadline, work).await else {
            // After a stall the response may be waiting although the timer fired first.
            if self.egress.fence().stood_still().is_some() {
                self.egress.check_fence()?;
            }
            if self.share.is_starved() {
                return Err(Kind::Timeout.because(format!("other runs held the memory for the answer of {host}")));
            }
            let error = if deadline < limit { out_of_time() } else { late(target, allowed) };
            return Err(error.with_dropped(dropped.as_deref()));
        };
        result.map_err(|error| error.with_dropped(dropped.as_deref()))
    }

    /// Whether any grant sends a secret or a token to the server of `target`.
    fn discloses_to(&self, target: &Target) -> bool {
        self.grants.iter().any(|grant| grant.discloses() && grant.origins().any(|origin| origin.matches(target)))
    }

    /// The message to send: the guest's headers, checked, and the host's own. It has no secrets yet.
    fn message(&self, request: Request, target: &Target, site: Option<&HostHeader>) -> Result<Message, EgressError> {
        let invalid = |reason: String| Kind::Invalid.because(reason);
        let limits = &self.limits;
        if request.body.len() > limits.request_body_bytes {
            let (size, limit) = (request.body.len(), limits.request_body_bytes);
            return Err(Kind::TooLarge.because(format!("the request's body has {size} bytes, the limit is {limit}")));
        }
        let bytes: usize = request.headers.iter().map(|(name, value)| name.len() + value.len() + 4).sum();
        if bytes > limits.request_header_bytes {
            let limit = limits.request_header_bytes;
            return Err(
                Kind::TooLarge.because(format!("the request's headers have {bytes} bytes, the limit is {limit}"))
            );
        }
        let host = site.map_or_else(|| target.authority(), HostHeader::to_string);
        let uri: Uri =
            target.path_and_query().parse().map_err(|_| invalid("the URL has no path that can be sent".into()))?;
        let method: Method = request.method.parse().map_err(|_| invalid("the method is malformed".into()))?;
        let expects_body = matches!(method, Method::POST | Method::PUT | Method::PATCH);
        let mut message = hyper::Request::new(Full::new(request.body.clone()));
        *message.method_mut() = method;
        *message.uri_mut() = uri;
        let headers = message.headers_mut();
        headers.insert(HOST, HeaderValue::try_from(&host).map_err(|_| invalid("the host is malformed".into()))?);
        // hyper omits the length of an empty body, and some servers answer that with 411.
        if expects_body && request.body.is_empty() {
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        for (name, value) in request.headers {
            if policy::forbidden_request_header(&name) {
                return Err(invalid(format!("the header {:?} is the host's to set", clip(&name))));
            }
            let name: HeaderName =
                name.parse().map_err(|_| invalid(format!("{:?} is not a header name", clip(&name))))?;
            let value = HeaderValue::try_from(value)
                .map_err(|_| invalid(format!("the value of {name} cannot be in a header")))?;
            headers.try_append(name, value).map_err(|_| invalid("too many headers".into()))?;
        }
        if self.discloses_to(target) {
            auth::request_default_encoding(headers);
        }
        Ok(message)
    }

    /// A proxy needs the absolute URL. For https it only tunnels.
    pub(super) fn address_to_proxy(
        &self,
        message: &mut Message,
        target: &Target,
        grant: &Grant,
    ) -> Result<(), EgressError> {
        if let Some(proxy) = &grant.proxy
            && target.scheme() == Scheme::Http
        {
            let whole = format!("http://{}{}", target.authority(), message.uri());
            *message.uri_mut() =
                whole.parse().map_err(|_| Kind::Invalid.because("the URL cannot be sent to a proxy"))?;
            if let Some(login) = proxy.login() {
                auth::attach_login(&auth::login(self.egress.secrets(), login)?, message)?;
            }
        }
        Ok(())
    }

    /// The connection for a request that `grant` allows: to the server, or to the grant's proxy, which passes it on.
    /// `dropped` receives the addresses that the filter drops, so that the caller has them after a timeout too.
    async fn connection(
        &self,
        target: &Target,
        grant: &Grant,
        dropped: &mut Option<String>,
    ) -> Result<Metered, EgressError> {
        let Some(proxy) = &grant.proxy else {
            let resolved = self.egress.resolve(target.host(), self.limits.resolve).await?;
            let addresses = policy::allowed_addresses(grant, &resolved)?;
            *dropped = policy::dropped_addresses(&grant.origin, &resolved, &addresses);
            return self.dial(&addresses, target.port()).await;
        };
        // The proxy resolves names, so only an address in the URL can be looked at here.
        if let Host::Address(address) = target.host() {
            policy::allowed_addresses(grant, &[*address])?;
        }
        // The operator named the proxy, so it may be at a private address.
        let addresses = self.egress.resolve(proxy.host(), self.limits.resolve).await?;
        let broken = |reason: String| Kind::Connect.because(format!("the proxy {proxy} {reason}"));
        let dialled = self.dial(&addresses, proxy.port()).await;
        let mut stream = dialled.map_err(|error| error.kind.because(format!("the proxy {proxy}: {}", error.reason)))?;
        if target.scheme() == Scheme::Https {
            let server = format!("{}:{}", target.host(), target.port());
            let login = proxy.login().map(|login| auth::login(self.egress.secrets(), login)).transpose()?;
            let login = login.as_ref().map(|login| login.as_str());
            let tunnel = timeout(self.limits.connect, dial::tunnel(&mut stream, &server, login)).await;
            tunnel
                .unwrap_or_else(|_| Err(format!("does not answer within {:?}", self.limits.connect)))
                .map_err(broken)?;
        }
        Ok(stream)
    }

    async fn dial(&self, addresses: &[IpAddr], port: u16) -> Result<Metered, EgressError> {
        Ok(metered(self.egress.dial(addresses, port, self.limits.connect).await?, self.left.clone()))
    }

    /// Sends one request, reads its response, and closes the connection.
    async fn exchange<S>(&self, stream: S, message: Message, write: Option<WriteId>) -> Result<Response, EgressError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (mut sender, connection) = http1::Builder::new()
            .max_buf_size(self.limits.response_header_bytes)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| Kind::Protocol.because(error.to_string()))?;
        self.egress.pass_fence().await?;
        if let Some(id) = write {
            self.writes.record_sent(id);
        }
        let exchange = async {
            let response = sender.send_request(message).await.map_err(|error| self.protocol_error(&error))?;
            self.egress.silence().record_answer();
            self.read_body(response.map(|body| body.map_err(|error| self.protocol_error(&error)))).await
        };
        let mut exchange = std::pin::pin!(exchange);
        tokio::select! {
            result = &mut exchange => result,
            // The connection may be over before the last of the response is taken out of it.
            _ = connection => exchange.await,
        }
    }

    /// The response with all of its body, within the limits.
    async fn read_body<B>(&self, response: hyper::Response<B>) -> Result<Response, EgressError>
    where
        B: Body<Data = Bytes, Error = EgressError> + Unpin,
    {
        let (parts, mut body) = response.into_parts();
        let (mut whole, mut buffer) = (BytesMut::new(), self.share.buffer());
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame?.into_data() else { continue };
            let limit = self.limits.response_body_bytes;
            if whole.len() + data.len() > limit {
                return Err(Kind::TooLarge.because(format!("the response's body has more than {limit} bytes")));
            }
            let limit = self.limits.run_body_bytes;
            if self.received.fetch_add(data.len(), Ordering::Relaxed) + data.len() > limit {
                return Err(Kind::Limit.because(format!("responses of more than {limit} bytes in one run")));
            }
            let room = buffer.resize_in_background(whole.len() + data.len()).await;
            room.map_err(|overrun| Kind::Limit.because(format!("the run {overrun}")))?;
            whole.extend_from_slice(&data);
        }
        Ok(Response { status: parts.status, headers: parts.headers, body: whole.freeze(), buffer })
    }

    /// Redacts the content of a compressed body, which counts against the limit for all bodies of the run.
    async fn redact_compressed(&self, known: &Known, mut response: Response) -> Outcome {
        let Some(coding) = compressed::coding(&response.headers, &response.body)? else { return Ok(response) };
        let limit = self.limits.run_body_bytes.saturating_sub(self.received.load(Ordering::Relaxed));
        let (size, clean) = self.egress.secrets().scrub_compressed(known, coding, &response.body, limit).await;
        self.received.fetch_add(size.saturating_sub(response.body.len()), Ordering::Relaxed);
        if let Some(clean) = clean? {
            response.replace_body(clean);
        }
        Ok(response)
    }

    /// The result without the secrets that this server was sent. The server controls header names too.
    async fn redacted(&self, known: &Known, result: Result<Response, EgressError>) -> Result<Response, EgressError> {
        let mut response = match result {
            Ok(response) => response,
            Err(error) => return Err(error.kind.because(known.scrub(&error.reason))),
        };
        let headers = &mut response.headers;
        let named: Vec<HeaderName> =
            headers.keys().filter(|name| known.scrub_bytes(name.as_str().as_bytes()).is_some()).cloned().collect();
        for name in named {
            headers.remove(name);
        }
        for value in headers.values_mut() {
            if let Some(clean) = known.scrub_bytes(value.as_bytes()) {
                *value = HeaderValue::try_from(clean).unwrap_or(HeaderValue::from_static(""));
            }
        }
        let clean = self.egress.secrets().scrub_body(known, &response.body).await;
        if let Some(clean) = clean.map_err(|_| Kind::Protocol.because("a fault in the host"))? {
            response.replace_body(clean);
        }
        Ok(response)
    }

    fn protocol_error(&self, error: &hyper::Error) -> EgressError {
        if error.is_parse_too_large() {
            let limit = self.limits.response_header_bytes;
            return Kind::TooLarge
                .because(format!("the response's headers have more than {limit} bytes, or are too many"));
        }
        let cause = std::error::Error::source(error).map(|cause| {
            let fault = cause.downcast_ref::<io::Error>().and_then(tls::of_connection);
            format!(": {}", fault.map_or_else(|| cause.to_string(), |fault| fault.text))
        });
        let cause = cause.unwrap_or_default();
        Kind::Protocol.because(format!("{error}{cause}"))
    }
}

fn late(target: &Target, limit: Duration) -> EgressError {
    Kind::Timeout.because(format!("{} did not answer within {limit:?}", target.authority()))
}

fn clip(name: &str) -> String {
    name.chars().take(64).collect()
}
