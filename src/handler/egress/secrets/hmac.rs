//! The scheme `hmac`: fills a grant's templates in from a request, and signs the result.
//!
//! A field must be in the request exactly once and in its standard spelling. Otherwise a guest could have one value signed,
//! and let the server read another. This module reads no clock and sends nothing.

use hyper::Request;
use percent_encoding::percent_encode;
use picored_core::permissions::policy::{FieldPlace, Hash, Hmac, Template, TemplatePart, same_header};
use picored_core::types::time::Wall;
use ring::hmac;
use zeroize::Zeroizing;

use super::sigv4::IN_QUERY;
use crate::handler::egress::fields::{Fields, Found};
use crate::handler::egress::{EgressError, Kind};

/// The seconds from now to `{expires}`.
const VALID_SECONDS: u64 = 600;

/// The signature of one request.
pub(super) struct Signature {
    /// The text that was signed.
    pub(super) message: Zeroizing<Vec<u8>>,
    pub(super) tag: hmac::Tag,
    /// The tag in the grant's encoding.
    pub(super) encoded: String,
    /// That text after the grant's prefix, as it is sent.
    pub(super) value: Vec<u8>,
}

/// All that the words of a template stand for.
struct Words<'a, B> {
    request: &'a Request<B>,
    body: &'a [u8],
    secret: &'a [u8],
    expires: u64,
}

/// Signs `request`, which is sent with `body`. The `secret` is decoded already.
pub(super) fn sign<B>(
    scheme: &Hmac,
    secret: &[u8],
    request: &Request<B>,
    body: &[u8],
    now: Wall,
) -> Result<Signature, EgressError> {
    let words = Words { request, body, secret, expires: now.0 / 1000 + VALID_SECONDS };
    let algorithm = match scheme.hash {
        Hash::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        Hash::Sha256 => hmac::HMAC_SHA256,
        Hash::Sha384 => hmac::HMAC_SHA384,
        Hash::Sha512 => hmac::HMAC_SHA512,
    };

    let message = words.fill(&scheme.message)?;
    let tag = hmac::sign(&hmac::Key::new(algorithm, &words.fill(&scheme.key)?), &message);
    let encoded = scheme.encoding.encode(tag.as_ref());
    let value = [&words.fill(&scheme.prefix)?, encoded.as_bytes()].concat();
    Ok(Signature { message, tag, encoded, value })
}

impl<B> Words<'_, B> {
    fn fill(&self, template: &Template) -> Result<Zeroizing<Vec<u8>>, EgressError> {
        let mut pieces = Zeroizing::new(Vec::new());
        for part in template.parts() {
            pieces.push(self.text(part)?);
        }
        // Joined at once, because a growing buffer would leave copies of the secret in memory.
        Ok(Zeroizing::new(pieces.concat()))
    }

    fn text(&self, part: &TemplatePart) -> Result<Vec<u8>, EgressError> {
        Ok(match part {
            TemplatePart::Text(text) => text.as_str().into(),
            TemplatePart::Method => self.request.method().as_str().into(),
            TemplatePart::Path => self.request.uri().path().into(),
            TemplatePart::Body => self.body.into(),
            TemplatePart::PercentBody => String::from_iter(percent_encode(self.body, IN_QUERY)).into(),
            TemplatePart::Length => self.body.len().to_string().into(),
            TemplatePart::Expires => self.expires.to_string().into(),
            TemplatePart::Secret => self.secret.into(),
            TemplatePart::Header(name) => self.header(name)?.into(),
            TemplatePart::Field(place, name) => self.field(*place, name)?.into(),
        })
    }

    fn header(&self, name: &str) -> Result<&[u8], EgressError> {
        let similar = self.request.headers().iter().filter(|(own, _)| same_header(own.as_str(), name));
        match Vec::from_iter(similar)[..] {
            // The server does not get the white space around a value.
            [(own, value)] if own == name => Ok(value.as_bytes().trim_ascii()),
            [] | [_] => Err(unsigned("header", name, "the request lacks it")),
            _ => Err(unsigned("header", name, "the request has it more than once")),
        }
    }

    fn field(&self, place: FieldPlace, name: &str) -> Result<String, EgressError> {
        let headers = self.request.headers().iter().filter(|(name, _)| name.as_str().starts_with("content"));
        let headers = Vec::from_iter(headers.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec())));
        let fields =
            Fields { query: self.request.uri().query().unwrap_or_default(), headers: &headers, body: self.body };

        let reason = match fields.find(place, name) {
            Found::Value(value) => return Ok(value),
            Found::Missing => "the request lacks it",
            Found::Ambiguous => "the request has it in another spelling, place or type, or has another Content-Type",
            Found::Repeated => "the request has it more than once",
            Found::Unreadable => "the body is compressed, multipart, malformed JSON or not UTF-8",
        };
        Err(unsigned(place.as_str(), name, reason))
    }
}

fn unsigned(kind: &str, name: &str, reason: &str) -> EgressError {
    Kind::Invalid.because(format!("the grant signs {{{kind}:{name}}}, but {reason}"))
}
