//! Injects a secret into a request that a grant with `auth` allowed, after the rest of the request is final.
//!
//! Any value that the guest set in the same place is replaced. Only the HTTP client calls this module; guests have no
//! call that signs data for them.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{ACCEPT_ENCODING, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHORIZATION, RANGE};
use picored_core::permissions::policy::{Auth, AuthScheme, Login, Target, path_with_secret, same_header};
use picored_core::types::name::SecretName;
use ring::hmac;
use zeroize::Zeroizing;

use crate::handler::egress::secrets::Secrets;
use crate::handler::egress::secrets::sigv4::{self, Scope};
use crate::handler::egress::secrets::value::Value;
use crate::handler::egress::{EgressError, Kind};
use crate::telemetry::log::now;

/// Adds the secret that `auth` names to `message`, which goes to `target` with `body`.
pub(crate) fn attach(
    secrets: &Secrets,
    auth: &Auth,
    target: &Target,
    body: &[u8],
    message: &mut Request<Full<Bytes>>,
) -> Result<(), EgressError> {
    let value = value(secrets, &auth.secret)?;
    let secret = value.bytes();
    if auth.scheme.discloses() {
        request_plain_response(message.headers_mut());
    }
    match &auth.scheme {
        AuthScheme::Path => {
            let path = Zeroizing::new(path_with_secret(target, secret)?);
            *message.uri_mut() =
                path.parse().map_err(|_| Kind::Invalid.because("no path with this secret can be sent"))?;
            Ok(())
        }
        AuthScheme::Bearer => set(message.headers_mut(), &auth.scheme, &[b"Bearer ", secret].concat()),
        AuthScheme::Token => set(message.headers_mut(), &auth.scheme, &[b"Token ", secret].concat()),
        AuthScheme::Basic { user } => {
            set(message.headers_mut(), &auth.scheme, format!("Basic {}", *pair(user, secret)).as_bytes())
        }
        AuthScheme::Header { .. } => set(message.headers_mut(), &auth.scheme, secret),
        AuthScheme::HmacSha256Header { .. } => {
            let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), body);
            set(message.headers_mut(), &auth.scheme, format!("sha256={}", hex(signature.as_ref())).as_bytes())
        }
        AuthScheme::SigV4 { access_key_id, region, service } => {
            let scope = Scope { access_key_id, region, service, time: now() };
            let value = sigv4::sign(&scope, secret, message, body);
            set(message.headers_mut(), &auth.scheme, value.as_bytes())
        }
    }
}

/// Returns the user name and password for a proxy, in base64.
pub(crate) fn login(secrets: &Secrets, login: &Login) -> Result<Zeroizing<String>, EgressError> {
    Ok(pair(&login.user, value(secrets, &login.secret)?.bytes()))
}

/// Adds the [`login`] to a request that the proxy itself reads.
pub(crate) fn attach_login(login: &str, message: &mut Request<Full<Bytes>>) -> Result<(), EgressError> {
    let value = HeaderValue::try_from(format!("Basic {login}"));
    let mut value = value.map_err(|_| Kind::Invalid.because("the proxy's login cannot be in a header"))?;
    value.set_sensitive(true);
    request_plain_response(message.headers_mut());
    message.headers_mut().insert(PROXY_AUTHORIZATION, value);
    Ok(())
}

fn value(secrets: &Secrets, name: &SecretName) -> Result<Arc<Value>, EgressError> {
    secrets.value(name).ok_or_else(|| Kind::Denied.because(format!("the secret {name} is not there")))
}

/// `user:password` in base64.
fn pair(user: &str, password: &[u8]) -> Zeroizing<String> {
    let pair = Zeroizing::new([user.as_bytes(), b":", password].concat());
    Zeroizing::new(STANDARD.encode(&*pair))
}

/// A compressed or partial response could contain the secret in a form that redaction does not detect.
fn request_plain_response(headers: &mut HeaderMap) {
    headers.remove(ACCEPT_ENCODING);
    headers.remove(RANGE);
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Sets the scheme's header, removing every guest header that a server might treat as the same one.
fn set(headers: &mut HeaderMap, scheme: &AuthScheme, value: &[u8]) -> Result<(), EgressError> {
    let header = scheme.header().unwrap_or_default();
    let wrong = || Kind::Invalid.because(format!("the secret cannot be in the header {header:?}"));
    let name: HeaderName = header.parse().map_err(|_| wrong())?;
    let mut value = HeaderValue::from_bytes(value).map_err(|_| wrong())?;
    // Keeps it out of `Debug`.
    value.set_sensitive(true);
    let same: Vec<HeaderName> = headers.keys().filter(|key| same_header(key.as_str(), header)).cloned().collect();
    for name in same {
        headers.remove(name);
    }
    headers.insert(name, value);
    Ok(())
}
