//! The call `grpc.health.v1.Health/Check`. Its request and its response have one field each, which needs no protobuf
//! library. Called by the HTTP/2 exchange.

use bytes::Bytes;
use h2::RecvStream;
use hyper::{HeaderMap, Response};

use super::Body;
use super::http2::reason;

/// The maximum size of a response's body. A usual one has 7 bytes.
const MAX_RESPONSE_BYTES: usize = 4096;
/// The key of field 1 as a string: `HealthCheckRequest.service`.
const SERVICE: u8 = 0x0a;
/// The key of field 1 as a varint: `HealthCheckResponse.status`.
const STATUS: u64 = 0x08;

/// The body of a request about `service`.
pub(super) fn request(service: &str) -> Bytes {
    let mut message = vec![SERVICE];
    let mut length = service.len();
    while length > 0x7f {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(service.as_bytes());
    // The first byte says that the message is not compressed.
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}

/// Passes if the call succeeded and the status is `SERVING`.
pub(super) async fn evaluate(response: Response<RecvStream>, service: &str) -> Result<(), String> {
    let (head, mut stream) = response.into_parts();
    // A call that fails at once has its result in the headers.
    if let Some(code) = status_code(&head.headers).filter(|code| *code != 0) {
        return Err(failure(code, service));
    }
    let content_type = head.headers.get("content-type");
    if head.status != 200 || !content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
        return Err(format!("the response is not gRPC (HTTP status {})", head.status.as_u16()));
    }
    let mut body = Vec::new();
    while let Some(data) = stream.next(MAX_RESPONSE_BYTES).await.map_err(|error| error.reason)? {
        body.extend(data);
        if body.len() >= MAX_RESPONSE_BYTES {
            return Err("the gRPC response is too large".into());
        }
    }
    match stream.trailers().await.map_err(reason)?.as_ref().and_then(status_code) {
        Some(0) => {}
        Some(code) => return Err(failure(code, service)),
        None => return Err("the gRPC response is incomplete".into()),
    }
    match serving_status(&body) {
        Some(1) => Ok(()),
        Some(2) => Err("the server reports NOT_SERVING".into()),
        Some(3) => Err("the server reports SERVICE_UNKNOWN".into()),
        Some(_) => Err("the server reports UNKNOWN".into()),
        None => Err("the gRPC response is not a HealthCheckResponse".into()),
    }
}

fn status_code(headers: &HeaderMap) -> Option<u32> {
    headers.get("grpc-status")?.to_str().ok()?.parse().ok()
}

/// Describes a failed call. The server's `grpc-message` is left out, because it may repeat a secret.
fn failure(code: u32, service: &str) -> String {
    match code {
        5 => format!("the server's health service does not know the service {service:?} (NOT_FOUND)"),
        7 => "the server denies the call (PERMISSION_DENIED): see `auth`".into(),
        12 => "the server has no grpc.health.v1.Health service (UNIMPLEMENTED)".into(),
        14 => "the server is unavailable (UNAVAILABLE)".into(),
        16 => "the server wants valid credentials (UNAUTHENTICATED): see `auth`".into(),
        _ => format!("the call failed with gRPC status {code}"),
    }
}

/// The `status` in a body with one uncompressed message. Skips fields that a later version may add.
fn serving_status(body: &[u8]) -> Option<u64> {
    let (length, mut message) = body.strip_prefix(&[0])?.split_first_chunk()?;
    if message.len() != usize::try_from(u32::from_be_bytes(*length)).ok()? {
        return None;
    }
    let mut status = 0;
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let skipped = match key & 7 {
            0 => {
                let value = varint(&mut message)?;
                status = if key == STATUS { value } else { status };
                0
            }
            1 => 8,
            2 => usize::try_from(varint(&mut message)?).ok()?,
            5 => 4,
            _ => return None,
        };
        message = message.get(skipped..)?;
    }
    Some(status)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let digits = bytes.split_off(..length)?;
    Some(digits.iter().rev().fold(0, |value, byte| (value << 7) | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_the_length_of_the_service() {
        assert_eq!(request("ab"), b"\0\0\0\0\x04\x0a\x02ab"[..]);
        assert_eq!(request(&"a".repeat(200))[..9], *b"\0\0\0\0\xcb\x0a\xc8\x01a");
    }

    #[test]
    fn unknown_fields_are_skipped_and_damaged_messages_refused() {
        for (message, status) in [
            (&b"\x08\x01"[..], Some(1)),
            (b"", Some(0)),
            (b"\x12\x02\x08\x01\x08\x02\x18\x81\x01\x25abcd", Some(2)),
            (b"\x08", None),
            (b"\x08\x01\x12\x05a", None),
            (b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", None),
        ] {
            assert_eq!(serving_status(&[&[0, 0, 0, 0, message.len() as u8], message].concat()), status, "{message:?}");
        }
        for body in [&b""[..], b"\x01\0\0\0\x02\x08\x01", b"\0\0\0\0\x03\x08\x01"] {
            assert_eq!(serving_status(body), None, "{body:?}");
        }
    }
}
