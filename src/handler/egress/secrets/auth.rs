//! Injects secrets into a request that a grant with `auth` allowed, after the rest of the request is final.
//!
//! A header that the guest set in the same place is replaced; a query parameter or body field is refused. Only the HTTP
//! client calls this module; guests have no call that signs data for them.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::{
    ACCEPT_CHARSET, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
    PROXY_AUTHORIZATION, RANGE,
};
use picored_core::permissions::policy::{
    Auth, AuthScheme, FieldPlace, Hmac, Login, SignaturePlace, Target, path_with_secret, same_header,
};
use picored_core::types::name::SecretName;
use picored_core::types::time::Wall;
use zeroize::Zeroizing;

use crate::handler::egress::fields::FORM_TYPE;
use crate::handler::egress::secrets::redact::Needles;
use crate::handler::egress::secrets::sigv4::{self, Scope};
use crate::handler::egress::secrets::value::Value;
use crate::handler::egress::secrets::{Known, Secrets, hmac, insert, jwt, ovh};
use crate::handler::egress::{EgressError, Kind};

/// What the scheme `hmac` has signed for one request.
#[derive(Default)]
pub(crate) struct Signatures {
    /// The signed texts. They may contain the secret.
    pub(crate) messages: Vec<Zeroizing<Vec<u8>>>,
    /// The signatures, to redact them from the response.
    pub(crate) known: Known,
}

/// Adds the secrets of a grant to `message`, which goes to `target` at the time `now`.
pub(crate) async fn attach(
    secrets: &Secrets,
    auths: &[Auth],
    target: &Target,
    message: &mut Request<Full<Bytes>>,
    now: Wall,
) -> Result<Signatures, EgressError> {
    let mut ordered: Vec<&Auth> = auths.iter().collect();
    // The path replaces the whole URI, and a signature must cover the request as it is sent.
    ordered.sort_by_key(|auth| match auth.scheme {
        AuthScheme::Path => 0,
        AuthScheme::Hmac(_) if auth.scheme.field().is_some() => 2,
        AuthScheme::Hmac(_) | AuthScheme::Ovh | AuthScheme::HmacSha256Header { .. } => 3,
        AuthScheme::SigV4 { .. } => 4,
        _ => 1,
    });

    let Ok(mut body) = std::mem::take(message.body_mut()).collect().await.map(|it| it.to_bytes());
    let mut signatures = Signatures::default();
    for auth in ordered {
        if auth.scheme.discloses() {
            request_plain_response(message.headers_mut());
        }
        match &auth.scheme {
            AuthScheme::Hmac(scheme) => {
                let key = value(secrets, &auth.secret)?.key(scheme.secret_encoding);
                let key =
                    key.map_err(|advice| Kind::Denied.because(format!("the secret {}: {advice}", auth.secret)))?;
                signatures.add(attach_hmac(scheme, &key, &mut body, message, now)?);
            }
            AuthScheme::Jwt(scheme) => {
                let token = jwt::token(secrets, auth, scheme, now).await?;
                let value = Zeroizing::new([scheme.prefix.as_bytes(), token.text.as_bytes()].concat());
                replace(message.headers_mut(), &scheme.header, &value)?;
            }
            _ => attach_one(secrets, auth, target, &mut body, message, now)?,
        }
    }
    *message.body_mut() = Full::new(body);
    Ok(signatures)
}

impl Signatures {
    fn add(&mut self, signature: hmac::Signature) {
        let needles = Needles::of_each([signature.tag.as_ref(), signature.encoded.as_bytes()]);
        self.known.0.push(Arc::new(needles));
        self.messages.push(signature.message);
    }
}

fn attach_hmac(
    scheme: &Hmac,
    key: &[u8],
    body: &mut Bytes,
    message: &mut Request<Full<Bytes>>,
    now: Wall,
) -> Result<hmac::Signature, EgressError> {
    if let SignaturePlace::Field(place, _) = scheme.place {
        // A template reads the fields of the body by this type.
        set_media_type(message.headers_mut(), place)?;
    }

    let signature = hmac::sign(scheme, key, message, body, now)?;
    match &scheme.place {
        SignaturePlace::Header(header) => replace(message.headers_mut(), header, &signature.value)?,
        SignaturePlace::Field(place, name) => insert_field((*place, name), &signature.value, body, message)?,
    }
    Ok(signature)
}

fn insert_field(
    (place, name): (FieldPlace, &str),
    value: &[u8],
    body: &mut Bytes,
    message: &mut Request<Full<Bytes>>,
) -> Result<(), EgressError> {
    let query = message.uri().query().unwrap_or_default();
    match place {
        FieldPlace::Query => set_uri(message, &insert::in_query(uri(message), name, value)?)?,
        FieldPlace::Form => *body = Bytes::from_owner(insert::in_form(body, query, name, value)?),
        FieldPlace::Json => *body = Bytes::from_owner(insert::in_json(body, name, value)?),
    }
    set_media_type(message.headers_mut(), place)
}

fn attach_one(
    secrets: &Secrets,
    auth: &Auth,
    target: &Target,
    body: &mut Bytes,
    message: &mut Request<Full<Bytes>>,
    now: Wall,
) -> Result<(), EgressError> {
    let value = value(secrets, &auth.secret)?;
    let secret = value.bytes();
    match &auth.scheme {
        AuthScheme::Path => set_uri(message, &Zeroizing::new(path_with_secret(target, secret)?)),
        AuthScheme::Query { parameter } => insert_field((FieldPlace::Query, parameter), secret, body, message),
        AuthScheme::Form { field } => insert_field((FieldPlace::Form, field), secret, body, message),
        AuthScheme::Json { field } => insert_field((FieldPlace::Json, field), secret, body, message),
        AuthScheme::Ovh => {
            let keys = ovh::Keys::parse(secret);
            let keys = keys.ok_or_else(|| Kind::Invalid.because(format!("the secret is not {}", ovh::FORM)))?;
            let url = format!("{}://{}{}", target.scheme(), target.authority(), uri(message));
            let timestamp = (now.0 / 1000).to_string();
            let signature = keys.sign(message.method().as_str(), &url, body, &timestamp);
            let headers = message.headers_mut();
            replace(headers, "x-ovh-application", keys.application_key)?;
            replace(headers, "x-ovh-consumer", keys.consumer_key)?;
            replace(headers, "x-ovh-timestamp", timestamp.as_bytes())?;
            set(headers, &auth.scheme, signature.as_bytes())
        }
        // The client adds the token once it is certain that the request leaves the daemon.
        AuthScheme::OAuth2 { .. } | AuthScheme::OAuth2Jwt { .. } => Ok(()),
        AuthScheme::Hmac(_) | AuthScheme::Jwt(_) => unreachable!("`attach` signs with these"),
        AuthScheme::Bearer => set(message.headers_mut(), &auth.scheme, &[b"Bearer ", secret].concat()),
        AuthScheme::Token => set(message.headers_mut(), &auth.scheme, &[b"Token ", secret].concat()),
        AuthScheme::Basic { user } => {
            set(message.headers_mut(), &auth.scheme, format!("Basic {}", *pair(user, secret)).as_bytes())
        }
        AuthScheme::Header { .. } => set(message.headers_mut(), &auth.scheme, secret),
        AuthScheme::HmacSha256Header { .. } => {
            let signature = ring::hmac::sign(&ring::hmac::Key::new(ring::hmac::HMAC_SHA256, secret), body);
            set(
                message.headers_mut(),
                &auth.scheme,
                format!("sha256={}", HEXLOWER.encode(signature.as_ref())).as_bytes(),
            )
        }
        AuthScheme::SigV4 { access_key_id, region, service } => {
            let scope = Scope { access_key_id, region, service, time: now };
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

pub(super) fn value(secrets: &Secrets, name: &SecretName) -> Result<Arc<Value>, EgressError> {
    secrets.value(name).ok_or_else(|| Kind::Denied.because(format!("the secret {name} is not there")))
}

/// `user:password` in base64.
pub(super) fn pair(user: &str, password: &[u8]) -> Zeroizing<String> {
    let pair = Zeroizing::new([user.as_bytes(), b":", password].concat());
    Zeroizing::new(STANDARD.encode(&*pair))
}

/// A partial response could contain a piece of the secret, which redaction does not detect.
fn request_plain_response(headers: &mut HeaderMap) {
    request_default_encoding(headers);
    headers.remove(RANGE);
}

/// In another compression or charset, a response could contain a secret in a form that redaction does not detect.
pub(crate) fn request_default_encoding(headers: &mut HeaderMap) {
    remove(headers, ACCEPT_ENCODING.as_str());
    remove(headers, ACCEPT_CHARSET.as_str());
}

/// Read as another type or in another encoding, a secret in the body could become part of a value that the guest chose.
fn set_media_type(headers: &mut HeaderMap, place: FieldPlace) -> Result<(), EgressError> {
    let media_type = match place {
        FieldPlace::Query => return Ok(()),
        FieldPlace::Form => FORM_TYPE,
        FieldPlace::Json => "application/json",
    };
    remove(headers, CONTENT_ENCODING.as_str());
    replace(headers, CONTENT_TYPE.as_str(), media_type.as_bytes())
}

fn uri(message: &Request<Full<Bytes>>) -> &str {
    message.uri().path_and_query().map_or("/", |path| path.as_str())
}

fn set_uri(message: &mut Request<Full<Bytes>>, uri: &str) -> Result<(), EgressError> {
    *message.uri_mut() = uri.parse().map_err(|_| Kind::Invalid.because("no path with this secret can be sent"))?;
    Ok(())
}

/// Sets the scheme's header.
fn set(headers: &mut HeaderMap, scheme: &AuthScheme, value: &[u8]) -> Result<(), EgressError> {
    replace(headers, scheme.header().unwrap_or_default(), value)
}

/// Sets `header` in place of the guest's.
pub(super) fn replace(headers: &mut HeaderMap, header: &str, value: &[u8]) -> Result<(), EgressError> {
    let wrong = || Kind::Invalid.because(format!("the secret cannot be in the header {header:?}"));
    let name: HeaderName = header.parse().map_err(|_| wrong())?;
    let mut value = HeaderValue::from_bytes(value).map_err(|_| wrong())?;
    // Keeps it out of `Debug`.
    value.set_sensitive(true);
    remove(headers, header);
    headers.insert(name, value);
    Ok(())
}

/// Removes every header that a server might treat as `header`.
fn remove(headers: &mut HeaderMap, header: &str) {
    let same: Vec<HeaderName> = headers.keys().filter(|key| same_header(key.as_str(), header)).cloned().collect();
    for name in same {
        headers.remove(name);
    }
}
