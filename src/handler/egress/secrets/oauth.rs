//! Exchanges a secret for an OAuth 2 access token: builds the request to the token endpoint, and reads its response.
//!
//! The HTTP client sends the request, under the egress rules of the grant. A guest chooses no part of it, and gets no
//! text of the response: an error has only the status and a standard error code, and the rest goes to the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, HeaderMap, RETRY_AFTER};
use hyper::{Request, StatusCode};
use percent_encoding::percent_encode;
use picored_core::permissions::policy::{Auth, AuthScheme, ClientAuth, TokenEndpoint};
use picored_core::types::text::printable;
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::auth::{pair, replace, value};
use super::service_key::Key;
use super::sigv4::IN_QUERY;
use super::tokens::Token;
use super::{MAX_TOKEN_BYTES, MIN_SECRET_BYTES, Secrets};
use crate::handler::egress::{EgressError, Kind};
use crate::sys::clock::now;
use crate::sys::uptime::uptime;

const JWT_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// The errors of RFC 6749, section 5.2.
const ERROR_CODES: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];
/// The lifetime of a token that comes without `expires_in`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(600);
const MAX_LIFETIME: Duration = Duration::from_secs(86_400);
/// How much of an `error_description` is logged, in characters.
const MAX_DESCRIPTION_CHARS: usize = 300;

/// Returns the token for `auth`, and has `send` fetch a new one from `endpoint` if necessary. `rejected` is a token that
/// the API has answered with 401; it is returned again if it may not be replaced yet.
pub(crate) async fn token<F: Future<Output = Result<(StatusCode, HeaderMap, Bytes), EgressError>>>(
    secrets: &Secrets,
    (auth, endpoint): (&Auth, &TokenEndpoint),
    rejected: Option<&Arc<Token>>,
    send: impl FnOnce(Request<Full<Bytes>>) -> F,
) -> Result<Arc<Token>, EgressError> {
    let (name, url) = (&auth.secret, endpoint.url());
    let failed = |error: EgressError| error.kind.because(format!("no token from {url}: {}", error.reason));
    let series = secrets.tokens(name).series(&auth.scheme);
    let mut current = series.current.lock().await;
    let (source, requested_at) = (value(secrets, name)?, uptime());
    if let Some(token) = current.usable(&source, rejected, requested_at) {
        return Ok(token);
    }
    if let Some(outcome) = current.during_backoff(&source, requested_at) {
        return outcome;
    }

    let assertion = matches!(auth.scheme, AuthScheme::OAuth2Jwt { .. })
        .then(|| Key::parse(source.bytes())?.assertion(endpoint, now().0 / 1000))
        .transpose()
        .map_err(|advice| Kind::Denied.because(format!("the secret {name}: {advice}")))?;
    let credential = assertion.as_ref().map_or(source.bytes(), |assertion| assertion.as_bytes());
    let (status, headers, body) = send(request(&auth.scheme, endpoint, credential)?).await.map_err(failed)?;

    let signature = assertion.as_ref().and_then(|assertion| assertion.rsplit('.').next()).map(str::as_bytes);
    let mut answer: Json = serde_json::from_slice(&body).unwrap_or_default();
    let issued = if !status.is_success() || answer["error"].is_string() {
        let description = answer["error_description"].as_str().or(answer["error"].as_str()).unwrap_or_default();
        // Only a limited part is scanned, because this is the daemon's thread.
        let description = &description[..description.floor_char_boundary(super::MAX_INLINE_SCAN_BYTES)];
        let description = secrets.known_with(signature.into_iter()).scrub(description);
        let description: String = printable(&description).chars().take(MAX_DESCRIPTION_CHARS).collect();
        tracing::warn!(target: "picored::handler::secrets", secret = %name, url, status = status.as_u16(), description, "the token endpoint issued no token");
        Err(refusal(status, &answer, auth))
    } else {
        read_token(&mut answer).map_err(|reason| Kind::Protocol.because(reason))
    };
    let (text, lifetime) = match issued {
        Ok(issued) => issued,
        Err(error) => {
            let seconds = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let refused_at = uptime();
            current.back_off(source.clone(), failed(error), Duration::from_secs(seconds.unwrap_or(0)), refused_at);
            return current.during_backoff(&source, refused_at).expect("the pause has just begun");
        }
    };
    let token = Arc::new(Token { text, source, requested_at, lifetime });
    series.record(&token, signature);
    current.replace(token.clone());
    Ok(token)
}

/// Sets `Authorization` in place of the guest's.
pub(crate) fn attach(token: &Token, headers: &mut HeaderMap) -> Result<(), EgressError> {
    replace(headers, "authorization", &Zeroizing::new([b"Bearer ", token.text.as_bytes()].concat()))
}

/// The request for a token. `credential` is the client secret or an assertion.
fn request(
    scheme: &AuthScheme,
    endpoint: &TokenEndpoint,
    credential: &[u8],
) -> Result<Request<Full<Bytes>>, EgressError> {
    let encoded = |text: &[u8]| Zeroizing::new(percent_encode(text, IN_QUERY).to_string());
    let (mut fields, login): (Vec<(&str, &[u8])>, _) = match scheme {
        AuthScheme::OAuth2 { client_id, client_auth, .. } => {
            let grant = ("grant_type", &b"client_credentials"[..]);
            match client_auth {
                ClientAuth::Form => {
                    (vec![grant, ("client_id", client_id.as_bytes()), ("client_secret", credential)], None)
                }
                // RFC 6749, section 2.3.1, has both parts form-encoded first.
                ClientAuth::Basic => {
                    (vec![grant], Some(pair(&encoded(client_id.as_bytes()), encoded(credential).as_bytes())))
                }
            }
        }
        _ => (vec![("grant_type", JWT_GRANT.as_bytes()), ("assertion", credential)], None),
    };
    fields.extend(endpoint.scope.as_ref().map(|scope| ("scope", scope.as_bytes())));
    fields.extend(endpoint.parameters.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    let form: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", *encoded(value))).collect();
    let body = Zeroizing::new(Zeroizing::new(form).join("&").into_bytes());
    let mut request = Request::post(endpoint.target.path_and_query())
        .header(HOST, endpoint.target.authority())
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(ACCEPT, "application/json")
        .body(Full::new(Bytes::from_owner(body)))
        .map_err(|_| Kind::Invalid.because("the grant's `token_url` cannot be sent"))?;
    if let Some(login) = login {
        replace(request.headers_mut(), "authorization", &Zeroizing::new([b"Basic ", login.as_bytes()].concat()))?;
    }
    Ok(request)
}

/// The error for a response without a token. It is permanent if the endpoint has refused the credentials.
fn refusal(status: StatusCode, answer: &Json, auth: &Auth) -> EgressError {
    let code = ERROR_CODES.into_iter().find(|code| answer["error"] == *code);
    let reason = format!("status {}{}", status.as_u16(), code.map(|code| format!(", {code}")).unwrap_or_default());
    if status.is_server_error() || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) {
        return Kind::Protocol.because(reason);
    }
    let more = match auth.scheme {
        AuthScheme::OAuth2 { .. } => "`client_id` and `client_auth`",
        _ => "and this machine's clock",
    };
    Kind::Denied.because(format!(
        "{reason}; check the secret {}, the grant's `token_url`, `scope`, {more}. The daemon's log has the server's explanation",
        auth.secret
    ))
}

/// The token in a successful response, and its lifetime.
fn read_token(answer: &mut Json) -> Result<(Zeroizing<String>, Duration), String> {
    let Some(Json::String(text)) = answer.get_mut("access_token").map(Json::take) else {
        return Err("its answer is not JSON with an `access_token`; check the grant's `token_url`".to_owned());
    };
    let text = Zeroizing::new(text);
    // Any other token could not be both sent and redacted.
    if !(MIN_SECRET_BYTES..=MAX_TOKEN_BYTES).contains(&text.len()) || !text.bytes().all(|it| it.is_ascii_graphic()) {
        return Err(format!(
            "its token does not have {MIN_SECRET_BYTES} to {MAX_TOKEN_BYTES} visible ASCII characters"
        ));
    }
    if answer["token_type"].as_str().is_some_and(|kind| !kind.eq_ignore_ascii_case("bearer")) {
        return Err("its token is not a bearer token".to_owned());
    }
    // Some servers send the number as a string.
    let seconds = answer["expires_in"].as_u64().or_else(|| answer["expires_in"].as_str()?.parse().ok());
    Ok((text, seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs).min(MAX_LIFETIME)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lifetime_has_a_default_and_a_limit() {
        for (sent, seconds) in [(json!(70), 70), (json!("70"), 70), (Json::Null, 600), (json!(u64::MAX), 86_400)] {
            let mut answer = json!({ "access_token": "12345678", "token_type": "BEARER", "expires_in": sent });
            assert_eq!(read_token(&mut answer).unwrap().1.as_secs(), seconds);
        }
    }

    #[test]
    fn token_that_cannot_be_sent_and_redacted_is_refused() {
        let tokens =
            [json!(12_345_678), json!("1234567"), json!("1234\r\n5678"), json!("x".repeat(MAX_TOKEN_BYTES + 1))];
        let others = [Json::Null, json!([]), json!({ "access_token": "12345678", "token_type": "DPoP" })];
        for mut answer in tokens.map(|token| json!({ "access_token": token })).into_iter().chain(others) {
            assert!(read_token(&mut answer).is_err(), "{answer}");
        }
    }
}
