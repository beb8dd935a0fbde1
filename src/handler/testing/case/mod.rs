//! One case of a handler, tried: the real component in the real store behind the real gate, with the answers that the
//! case has in the place of the network.
//!
//! Granted is what the component itself asks for, so that an author learns what its `describe` lacks. Nothing is sent,
//! and nobody waits. `compare` tells what differs, `fields` whether the cases would notice an answer that has changed.
//! Called by `picored handler test` and by the tests of the stock handlers.

mod compare;
mod fields;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Method;
use picored_core::config::Handler;
use picored_core::config::case::{Case, Exchange, NetworkError, Reply};
use picored_core::permissions::policy::Target;
use picored_core::permissions::wants;

pub use self::compare::Difference;

use crate::handler::Loaded;
use crate::handler::capabilities::http::{HttpError, Kind, Request, Response, Stub, StubReply};
use crate::handler::capabilities::keyvalue::Kept;
use crate::handler::egress::secrets::Secrets;
use crate::handler::runtime::loaded::Setting;

impl Loaded {
    /// Runs the handler as `case` has it, and tells what went otherwise. The handler's own config, grants and state are
    /// not looked at.
    pub async fn test(self: &Arc<Self>, case: &Case) -> Vec<Difference> {
        let section = Handler { config: case.config.clone(), ..self.handler().clone() };
        let requests: Vec<Target> = case.http.iter().map(|exchange| exchange.target.clone()).collect();
        let asks = self.description().wants.iter().filter(|want| want.kind == "http");
        // What is malformed, or about a value that this config does not have, comes to nothing.
        let asked = asks.filter_map(|want| wants::granted(&want.value, &section, &requests).ok());
        let grants = asked.chain(case.grants.iter().cloned()).collect();
        let script = Arc::new(Script { exchanges: case.http.clone(), sent: Mutex::default() });
        let state = case.state.iter().map(|(key, value)| (key.clone(), value.as_bytes().into()));
        let kept = Kept::apart(Arc::new(state.collect()));
        let setting =
            Setting { config: Arc::new(section.config), grants, keyvalue: kept.clone(), stub: Some(script.clone()) };
        let end = self.run_in(setting, case.event(), 1, Arc::new(case.snapshot())).await;
        compare::run(case, &script.sent(), &end, &kept.entries())
    }
}

/// A request that the handler made, and the error that it was told, if any.
#[derive(Debug)]
struct Sent {
    request: Request,
    error: Option<Kind>,
}

/// The answers of a case, each for the request that is expected at its place.
struct Script {
    exchanges: Vec<Exchange>,
    sent: Mutex<Vec<Sent>>,
}

impl Script {
    fn sent(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stub for Script {
    fn begin(&self, request: &Request, _: &Secrets) {
        self.sent().push(Sent { request: request.clone(), error: None });
    }

    fn answer(&self, method: &Method, target: &Target) -> Option<(Duration, StubReply)> {
        let place = self.sent().len() - 1;
        let expected = self.exchanges.get(place);
        let expected = expected.filter(|it| it.method.as_str() == method.as_str() && it.target == *target);
        let Some(Exchange { answer, .. }) = expected else {
            return Some((Duration::ZERO, Err(Kind::Protocol.because("the case has no such request here"))));
        };
        let reply = answer.reply.as_ref().map_err(|error| kind(*error).because("as the case has it"));
        Some((answer.delay, reply.and_then(response)))
    }

    fn end(&self, result: &Result<Response, HttpError>, _: &Secrets) {
        if let Some(last) = self.sent().last_mut() {
            last.error = result.as_ref().err().map(|error| error.kind);
        }
    }
}

fn response(reply: &Reply) -> StubReply {
    let mut response = hyper::Response::builder().status(reply.status);
    for (name, value) in &reply.headers {
        response = response.header(name, value);
    }
    let body = Full::new(Bytes::from(reply.body.clone()));
    response.body(body).map_err(|error| Kind::Protocol.because(error.to_string()))
}

fn kind(error: NetworkError) -> Kind {
    match error {
        NetworkError::Resolve => Kind::Resolve,
        NetworkError::Connect => Kind::Connect,
        NetworkError::Tls => Kind::Tls,
        NetworkError::Timeout => Kind::Timeout,
        NetworkError::TooLarge => Kind::TooLarge,
        NetworkError::Protocol => Kind::Protocol,
    }
}
