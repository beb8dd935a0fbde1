//! An HTTP client whose errors convert to the right failure. An error that would recur is permanent. All others are
//! retried, no sooner than the server asks.
//!
//! It never follows redirects, and leaves retries of a run to the host.

mod parallel;
mod status;

use std::fmt::{Display, Write as _};
use std::thread::sleep;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::parallel::{Pending, send_all, wait_any};
use self::status::Origin;
pub(crate) use self::status::{is_rate_limit, reason};
use crate::bindings::picored::handler::http;
pub use crate::bindings::picored::handler::http::Response;
use crate::{Delay, Failure};

/// The maximum number of characters that a failure quotes from a response.
const MAX_QUOTE: usize = 200;

/// The delay before [`Request::once_more_after`] repeats a request.
const PAUSE: Duration = Duration::from_millis(500);

/// Some servers refuse requests without a user agent.
const USER_AGENT: &str = concat!("picored-handler/", env!("CARGO_PKG_VERSION"));

/// Follows the status in the reason of a failure that [`Request::throttled_if`] has recognized.
const THROTTLED: &str = " (throttled)";

/// A request to be sent.
#[derive(Clone, Debug)]
pub struct Request {
    inner: http::Request,
    explain: Explain,
    passing: Option<u16>,
    transient: Option<u16>,
    transient_html: Option<u16>,
    is_throttled: fn(&Response) -> bool,
}

/// Parses the body of a non-2xx response in an API's error format.
pub type Explain = fn(&[u8]) -> Option<Explained>;

/// An error that a server reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The server's message.
    pub text: String,
    /// Whether the error is transient, although the status blames the request.
    pub passing: bool,
}

impl Request {
    /// A request without headers and body. `url` is absolute.
    pub fn new(method: &str, url: &str) -> Self {
        let (method, url) = (method.to_string(), url.to_string());
        let inner = http::Request { method, url, headers: Vec::new(), body: Vec::new() };
        Self { inner, explain: |_| None, passing: None, transient: None, transient_html: None, is_throttled: |_| false }
            .header("user-agent", USER_AGENT)
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.inner.headers.push((name.to_string(), value.to_string()));
        self
    }

    /// Replaces the SDK's user agent.
    pub fn user_agent(mut self, agent: &str) -> Self {
        self.inner.headers.retain(|(name, _)| name != "user-agent");
        self.header("user-agent", agent)
    }

    /// Sets the body and its type.
    pub fn body(mut self, content_type: &str, body: Vec<u8>) -> Self {
        self.inner.body = body;
        self.header("content-type", content_type)
    }

    /// Sets the body to `value` in JSON.
    pub fn json(self, value: &impl Serialize) -> Result<Self, Failure> {
        let body = serde_json::to_vec(value);
        let body = body.map_err(|error| Failure::Permanent(format!("the request could not be written: {error}")))?;
        Ok(self.body("application/json", body))
    }

    /// Sets the parser for the server's errors. Without one, a failure quotes the start of the body.
    pub fn explained_by(mut self, explain: Explain) -> Self {
        self.explain = explain;
        self
    }

    /// Makes [`send`](Self::send) repeat the request once after `status`, for servers that sporadically refuse valid
    /// requests. Use it only if the server has not applied the refused request.
    pub fn once_more_after(mut self, status: u16) -> Self {
        self.passing = Some(status);
        self
    }

    /// Makes `status` a failure that the host retries, although it blames the request.
    pub fn retry_on(mut self, status: u16) -> Self {
        self.transient = Some(status);
        self
    }

    /// Like [`retry_on`](Self::retry_on), but only for an HTML page, which comes from a proxy in front of the API.
    pub fn retry_on_html(mut self, status: u16) -> Self {
        self.transient_html = Some(status);
        self
    }

    /// Treats the non-2xx responses that `is_throttled` accepts like status 429, for an API that reports its rate limit
    /// in another way.
    pub fn throttled_if(mut self, is_throttled: fn(&Response) -> bool) -> Self {
        self.is_throttled = is_throttled;
        self
    }

    /// Sends the request. A status other than 2xx is an error.
    pub fn send(self) -> Result<Response, Failed> {
        self.checked(http::fetch(&self.inner))
    }

    /// Sends the request and returns the response, whatever its status.
    pub fn exchange(self) -> Result<Response, Failed> {
        self.answered(http::fetch(&self.inner))
    }

    fn answered(&self, outcome: Result<Response, http::Error>) -> Result<Response, Failed> {
        outcome.map_err(|error| refused(&self.subject(), error))
    }

    /// The response if its status is 2xx, after the repetition that [`once_more_after`](Self::once_more_after) asks for.
    fn checked(&self, outcome: Result<Response, http::Error>) -> Result<Response, Failed> {
        let mut response = self.answered(outcome)?;
        if self.passing == Some(response.status) && !(self.is_throttled)(&response) {
            sleep(PAUSE);
            response = self.answered(http::fetch(&self.inner))?;
        }
        if (200..300).contains(&response.status) {
            return Ok(response);
        }
        let is_html = response.body.trim_ascii_start().starts_with(b"<");
        let is_transient = [self.transient, self.transient_html.filter(|_| is_html)].contains(&Some(response.status));
        Err(match bad_status(&self.subject(), &response, self.explain, (self.is_throttled)(&response)) {
            Failed { kind, failure: Failure::Permanent(reason) } if is_transient => {
                Failed { kind, failure: Failure::Retry(reason) }
            }
            failed => failed,
        })
    }

    /// Names the request in a failure. The query is omitted, because it is long and may be confidential.
    fn subject(&self) -> String {
        let url = self.inner.url.split(['?', '#']).next().unwrap_or_default();
        shortened(format!("{} {url}", self.inner.method).as_bytes())
    }
}

/// A failed request. `?` converts it to the run's failure.
#[derive(Clone, Debug)]
pub struct Failed {
    /// An error kind of the contract, `status` for a non-2xx response, or `handler` for an error that the handler
    /// found.
    pub kind: String,
    /// The failure to return if this error ends the run.
    pub failure: Failure,
}

impl Failed {
    /// Whether the server has answered, and would refuse the same request again.
    pub fn is_refusal(&self) -> bool {
        self.kind == "status" && matches!(self.failure, Failure::Permanent(_))
    }
}

impl From<Failed> for Failure {
    fn from(failed: Failed) -> Self {
        failed.failure
    }
}

/// Wraps an error that the handler found during a request, such as a response that it cannot parse.
impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { kind: "handler".to_string(), failure }
    }
}

impl Response {
    /// The first header of that name, which is lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// Whether it is a refusal, such as 403, that says when to try again. Pass this to [`Request::throttled_if`].
    pub fn is_timed_refusal(&self) -> bool {
        let has_delay = self.header("retry-after").and_then(milliseconds).is_some();
        has_delay && (400..500).contains(&self.status) && self.status != 429
    }

    /// Whether the status is 204 (no content). A dry run answers every write this way.
    pub fn is_silent(&self) -> bool {
        self.status == 204
    }
}

/// Parses a JSON response. `from` names the server in a failure.
pub fn json<T: DeserializeOwned>(answer: &[u8], from: &str) -> Result<T, Failure> {
    // Invalid JSON may come from a proxy in front of the API, so it is retried. JSON of the wrong shape is not.
    serde_json::from_slice(answer).map_err(|error| {
        if error.is_data() { unlike(from, error) } else { Failure::Retry(format!("the answer is not JSON: {error}")) }
    })
}

/// The permanent failure for a response that lacks required data.
pub fn unlike(from: &str, problem: impl Display) -> Failure {
    Failure::Permanent(format!("unexpected answer from {from}: {problem}"))
}

/// Percent-encodes all but the unreserved characters, for a path segment or a query value.
pub fn encoded(text: &str) -> String {
    text.bytes().fold(String::with_capacity(text.len()), |mut encoded, byte| {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => encoded.push(char::from(byte)),
            _ => write!(encoded, "%{byte:02X}").expect("writing to a String cannot fail"),
        }
        encoded
    })
}

/// Converts an error of the host. Its reason is not truncated, because it ends with advice.
fn refused(subject: &str, error: http::Error) -> Failed {
    let reason = format!("{subject}: {}: {}", error.kind, error.reason);
    let failure = match error.kind.as_str() {
        "denied" | "invalid" => Failure::Permanent(reason),
        _ => Failure::Retry(reason),
    };
    Failed { kind: error.kind, failure }
}

/// Converts a non-2xx response.
fn bad_status(subject: &str, response: &Response, explain: Explain, is_throttled: bool) -> Failed {
    let status = response.status;
    let explained = explain(&response.body);
    let message = explained.as_ref().map_or(response.body.as_slice(), |explained| explained.text.as_bytes());
    let mut reason = format!("{subject}: status {status}{}", if is_throttled { THROTTLED } else { "" });
    match (status, response.header("location")) {
        (300..400, Some(target)) => {
            let target = shortened(target.as_bytes());
            reason.push_str(&format!(": redirects are not followed, and it points to {target}"));
        }
        _ if !message.is_empty() => reason.push_str(&format!(": {}", shortened(message))),
        _ => {}
    }
    let failure = match status {
        _ if is_throttled || matches!(status, 429 | 503) => match response.header("retry-after").and_then(milliseconds)
        {
            Some(milliseconds) => Failure::RetryAfter(Delay { milliseconds, reason }),
            None => Failure::Retry(reason),
        },
        408 | 500..=599 => Failure::Retry(reason),
        _ if explained.is_some_and(|explained| explained.passing) => Failure::Retry(reason),
        _ => Failure::Permanent(reason),
    };
    Failed::from_origin(Origin { subject: subject.to_string(), status, is_throttled }, failure)
}

/// Parses a `retry-after` in seconds. A date is ignored, and the usual backoff applies.
fn milliseconds(seconds: &str) -> Option<u32> {
    let seconds: u64 = seconds.trim().parse().ok()?;
    Some(u32::try_from(seconds.saturating_mul(1000)).unwrap_or(u32::MAX))
}

/// Untrusted bytes as one line of text, truncated for the log.
fn shortened(bytes: &[u8]) -> String {
    // A character has at most four bytes and long runs of whitespace are rare, so this prefix is enough.
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(8 * MAX_QUOTE)]);
    let mut line = String::new();
    for word in text.split(|character: char| character.is_whitespace() || character.is_control()) {
        if !word.is_empty() {
            line.push_str(if line.is_empty() { "" } else { " " });
            line.push_str(word);
        }
    }
    match line.char_indices().nth(MAX_QUOTE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(kind: &str) -> http::Error {
        http::Error { kind: kind.to_string(), reason: "because".to_string() }
    }

    fn response(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
        let headers = headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Response { status, headers, body: body.as_bytes().to_vec() }
    }

    fn failed(subject: &str, response: &Response) -> Failed {
        bad_status(subject, response, |_| None, false)
    }

    #[test]
    fn denied_or_malformed_request_fails_permanently() {
        for kind in ["denied", "invalid"] {
            let Failure::Permanent(reason) = refused("GET http://a/", error(kind)).failure else {
                panic!("{kind} is retried")
            };
            assert_eq!(reason, format!("GET http://a/: {kind}: because"));
        }
    }

    #[test]
    fn host_advice_is_not_truncated() {
        let reason = format!("to allow it add {}", "x".repeat(5 * MAX_QUOTE));
        let error = http::Error { kind: "denied".to_string(), reason: reason.clone() };
        let Failure::Permanent(told) = refused("GET http://a/", error).failure else { panic!("retried") };
        assert_eq!(told, format!("GET http://a/: denied: {reason}"));
    }

    #[test]
    fn other_and_unknown_errors_are_retried() {
        for kind in ["resolve", "connect", "tls", "timeout", "too-large", "protocol", "limit", "unknown"] {
            let Failure::Retry(reason) = refused("GET http://a/", error(kind)).failure else {
                panic!("{kind} is not retried")
            };
            assert_eq!(reason, format!("GET http://a/: {kind}: because"));
        }
    }

    #[test]
    fn status_decides_between_permanent_and_retry() {
        for status in [400, 401, 403, 404, 409, 422] {
            let Failure::Permanent(reason) = failed("PATCH u", &response(status, &[], "{\"error\":\n \"no\"}")).failure
            else {
                panic!("{status} is retried")
            };
            assert_eq!(reason, format!("PATCH u: status {status}: {{\"error\": \"no\"}}"));
        }
        for status in [408, 429, 500, 502, 503, 504] {
            let Failure::Retry(reason) = failed("GET u", &response(status, &[], "")).failure else {
                panic!("{status} is not retried")
            };
            assert_eq!(reason, format!("GET u: status {status}"));
        }
    }

    #[test]
    fn parsed_server_error_is_quoted_and_can_be_transient() {
        let explain: Explain = |body| {
            let text = str::from_utf8(body).ok()?.strip_prefix("E:")?.to_string();
            Some(Explained { passing: text == "busy", text })
        };
        let failure = |status, body| bad_status("GET u", &response(status, &[], body), explain, false).failure;
        let Failure::Permanent(reason) = failure(400, "E:no such thing") else { panic!("retried") };
        assert_eq!(reason, "GET u: status 400: no such thing");
        let Failure::Retry(reason) = failure(400, "E:busy") else { panic!("not retried") };
        assert_eq!(reason, "GET u: status 400: busy");
        assert!(matches!(failure(500, "E:no such thing"), Failure::Retry(_)), "a 5xx status is always retried");
        let Failure::Permanent(reason) = failure(400, "<html>") else { panic!("retried") };
        assert_eq!(reason, "GET u: status 400: <html>");
    }

    #[test]
    fn throttled_response_is_a_rate_limit_whatever_its_status() {
        let failure =
            |status, is_throttled| bad_status("GET u", &response(status, &[], "no"), |_| None, is_throttled).failure;
        assert!(matches!(failure(400, true), Failure::Retry(reason) if reason == "GET u: status 400 (throttled): no"));
        for (status, is_throttled, expected) in
            [(400, true, true), (429, false, true), (400, false, false), (500, false, false)]
        {
            assert_eq!(is_rate_limit(&failure(status, is_throttled)), expected, "{status} {is_throttled}");
        }
    }

    #[test]
    fn redirect_fails_permanently_and_names_its_target() {
        let moved = response(302, &[("location", "http://b/")], "<html>");
        let Failure::Permanent(reason) = failed("GET u", &moved).failure else { panic!("retried") };
        assert_eq!(reason, "GET u: status 302: redirects are not followed, and it points to http://b/");
    }

    #[test]
    fn a_retry_after_is_passed_on() {
        for (value, expected) in [("7", 7000), (" 0 ", 0), ("99999999999", u32::MAX)] {
            for status in [429, 503] {
                let failure = failed("GET u", &response(status, &[("retry-after", value)], "busy")).failure;
                let Failure::RetryAfter(delay) = failure else { panic!("{value} is lost") };
                assert_eq!((delay.milliseconds, delay.reason), (expected, format!("GET u: status {status}: busy")));
            }
        }
        let date = response(503, &[("retry-after", "Fri, 31 Dec 1999 23:59:59 GMT")], "");
        assert!(matches!(failed("GET u", &date).failure, Failure::Retry(_)));
        assert!(matches!(failed("GET u", &response(500, &[("retry-after", "7")], "")).failure, Failure::Retry(_)));
    }

    #[test]
    fn long_response_is_truncated_at_a_character_boundary() {
        let Failure::Permanent(reason) = failed("GET u", &response(404, &[], &"ä".repeat(100_000))).failure else {
            panic!("retried")
        };
        assert_eq!(reason, format!("GET u: status 404: {}…", "ä".repeat(MAX_QUOTE)));
    }

    #[test]
    fn invalid_utf8_and_control_characters_are_replaced() {
        assert_eq!(shortened(b"\xff\x00\x1b[31mred\r\n"), "\u{fffd} [31mred");
    }

    #[test]
    fn query_is_omitted_from_failures() {
        assert_eq!(Request::new("GET", "http://a/b?token=1#c").subject(), "GET http://a/b");
    }

    #[test]
    fn path_segments_cannot_break_out() {
        assert_eq!(encoded("example.org."), "example.org.");
        assert_eq!(encoded("a/../b?c#d%2e é"), "a%2F..%2Fb%3Fc%23d%252e%20%C3%A9");
    }
}
