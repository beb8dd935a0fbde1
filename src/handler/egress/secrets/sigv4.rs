//! AWS Signature Version 4: computes the `Authorization` header from the exact request that will be sent.
//!
//! The signature covers the method, path, query, body, time and host, and any headers present that AWS requires to be
//! signed. This module reads no clock and sends nothing, and uses the secret only for the signature. Only `auth` calls
//! it.

use std::collections::BTreeMap;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode};
use picored_core::types::digest::Digest;
use picored_core::types::time::Wall;
use ring::hmac;
use zeroize::Zeroizing;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
/// All headers with this prefix are signed.
const AWS_HEADER_PREFIX: &str = "x-amz-";

/// All but unreserved characters.
pub(super) const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// The access key, region, service and time of a signature.
pub(super) struct Scope<'a> {
    pub(super) access_key_id: &'a str,
    pub(super) region: &'a str,
    pub(super) service: &'a str,
    pub(super) time: Wall,
}

/// Sets the date header of `message` and signs it together with `body`.
pub(super) fn sign(scope: &Scope<'_>, secret: &[u8], message: &mut Request<Full<Bytes>>, body: &[u8]) -> String {
    let time = basic_format(scope.time);
    if let Ok(value) = HeaderValue::from_str(&time) {
        message.headers_mut().insert(DATE, value);
    }
    let date = &time[..8];
    let Scope { access_key_id, region, service, .. } = scope;
    let credentials = format!("{date}/{region}/{service}/aws4_request");
    let (request, signed) = canonical(message, body, *service == "s3");
    let text = format!("{ALGORITHM}\n{time}\n{credentials}\n{}", Digest::of(request.as_bytes()));

    let first = Zeroizing::new([b"AWS4", secret].concat());
    let parts = [date, region, service, "aws4_request"];
    let key = parts.iter().fold(hmac::Key::new(hmac::HMAC_SHA256, &first), |key, part| {
        hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
    });
    let signature = HEXLOWER.encode(hmac::sign(&key, text.as_bytes()).as_ref());
    format!("{ALGORITHM} Credential={access_key_id}/{credentials}, SignedHeaders={signed}, Signature={signature}")
}

/// `20150830T123600Z`
fn basic_format(time: Wall) -> String {
    let text = time.rfc3339();
    let seconds = text.split('.').next().unwrap_or_default();
    format!("{}Z", seconds.replace(['-', ':'], ""))
}

/// Returns the canonical request and the list of signed headers.
fn canonical(message: &Request<Full<Bytes>>, body: &[u8], is_s3: bool) -> (String, String) {
    // The path is already percent-encoded. All services except S3 expect it to be encoded a second time.
    let path = message.uri().path();
    let path = if is_s3 { path.to_owned() } else { utf8_percent_encode(path, IN_PATH).to_string() };
    let plain = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(text).collect();
        percent_encode(&bytes, IN_QUERY).to_string()
    };
    let pairs = message.uri().query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let mut query: Vec<(String, String)> = pairs.map(|(key, value)| (plain(key), plain(value))).collect();
    query.sort_unstable();
    let query: Vec<String> = query.into_iter().map(|(key, value)| format!("{key}={value}")).collect();

    let mut headers = BTreeMap::new();
    for (name, value) in message.headers() {
        if name == HOST || name == CONTENT_TYPE || name.as_str().starts_with(AWS_HEADER_PREFIX) {
            let text = String::from_utf8_lossy(value.as_bytes());
            let words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
            headers.entry(name.as_str()).or_insert_with(Vec::new).push(words.join(" "));
        }
    }
    let signed = headers.keys().copied().collect::<Vec<_>>().join(";");
    let headers: String = headers.iter().map(|(name, values)| format!("{name}:{}\n", values.join(","))).collect();
    let method = message.method();
    let query = query.join("&");
    let body = Digest::of(body);
    (format!("{method}\n{path}\n{query}\n{headers}\n{signed}\n{body}"), signed)
}

#[cfg(test)]
mod tests {
    //! The requests and signatures of AWS's own test suite for the algorithm.

    use super::*;

    /// Signs with the suite's parameters and returns the header without the prefix common to all cases.
    fn signed(method: &str, path: &str, headers: &[(&'static str, &str)], body: &'static str) -> String {
        let mut message = Request::new(Full::new(Bytes::from_static(body.as_bytes())));
        *message.method_mut() = method.parse().unwrap();
        *message.uri_mut() = path.parse().unwrap();
        for (name, value) in [("host", "example.amazonaws.com")].iter().chain(headers) {
            message.headers_mut().append(*name, value.parse().unwrap());
        }
        let time = Wall(1_440_938_160_000);
        let scope = Scope { access_key_id: "AKIDEXAMPLE", region: "us-east-1", service: "service", time };
        let value = sign(&scope, b"wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", &mut message, body.as_bytes());
        assert_eq!(message.headers()[DATE], "20150830T123600Z");
        let common = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=";
        value.strip_prefix(common).unwrap_or_else(|| panic!("{value}")).to_owned()
    }

    #[test]
    fn signatures_match_the_aws_test_suite() {
        let vanilla = "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        for (name, path, expected) in [
            ("get-vanilla", "/", vanilla),
            (
                "get-unreserved",
                "/-._~0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz",
                "07ef7494c76fa4850883e2b006601f940f8a34d404d0cfa977f52a65bbf5f24f",
            ),
            (
                "get-vanilla-query-order-key-case",
                "/?Param2=value2&Param1=value1",
                "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
            ),
            (
                "get-vanilla-query-order-key",
                "/?Param1=value2&Param1=Value1",
                "eedbc4e291e521cf13422ffca22be7d2eb8146eecf653089df300a15b2382bd1",
            ),
            (
                "get-vanilla-utf8-query",
                "/?%E1%88%B4=bar",
                "2cdec8eed098649ff3a119c94853b13c643bcf08f8b0a1d91e12c9027818dd04",
            ),
        ] {
            assert_eq!(signed("GET", path, &[], ""), format!("host;x-amz-date, Signature={expected}"), "{name}");
        }
    }

    #[test]
    fn the_body_and_its_type_are_signed() {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let expected = "content-type;host;x-amz-date, \
                        Signature=ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a";
        assert_eq!(signed("POST", "/", &form, "Param1=value1"), expected, "post-x-www-form-urlencoded");
        assert_ne!(signed("POST", "/", &form, "Param1=value2"), expected);
    }

    #[test]
    fn guest_date_is_replaced_and_non_aws_headers_are_not_signed() {
        let expected = signed("GET", "/", &[], "");
        assert_eq!(signed("GET", "/", &[("x-amz-date", "20000101T000000Z"), ("x-other", "1")], ""), expected);
        assert!(signed("GET", "/", &[("x-amz-meta", "1")], "").starts_with("host;x-amz-date;x-amz-meta, "));
    }
}
