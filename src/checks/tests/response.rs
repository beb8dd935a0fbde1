//! Tests how HTTP probes read a response: where its body ends, sloppy syntax, compression and streams.

use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};

use super::*;

const CUT: &str = "connection closed before the response was complete";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

/// What a server does after it has sent its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    Close,
    StayOpen,
}

/// Returns a check for a server that sends `response` on every connection.
async fn serving(response: impl AsRef<[u8]>, then: Then) -> HttpCheck {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let (check, response) = (check(listener.local_addr().unwrap()), response.as_ref().to_vec());
    tokio::spawn(async move {
        let mut open = Vec::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_head(&mut stream).await;
            // The probe closes the connection as soon as it has a verdict.
            let _ = stream.write_all(&response).await;
            if then == Then::StayOpen {
                open.push(stream);
            }
        }
    });
    check
}

fn expecting(text: &str, check: HttpCheck) -> HttpCheck {
    HttpCheck { expect_body: Some(text.into()), ..check }
}

async fn observe(check: HttpCheck, limit: Duration) -> Result<(), String> {
    let app = App { publish: vec![Ipv4Addr::LOCALHOST.into()], ..app(Check::Http(check), limit) };
    stepping_prober(&[]).observe(&app).await.map_err(|failure| failure.text)
}

#[tokio::test]
async fn body_that_breaks_off_fails() {
    let chunks =
        ["9\r\n<html>", "6\r\n<html>", "6\r\n<html>\r\n", "6\r\n<html>\r\n0\r\n", "6\r\n<html>\r\n0\r\nA: b\r\n"];
    let sized = "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n<html>".to_owned();
    for response in chunks.map(|chunks| format!("{CHUNKED}{chunks}")).into_iter().chain([sized]) {
        let check = serving(&response, Then::Close).await;
        assert_eq!(probe(&check, PATIENT).await, Err(CUT.into()), "{response:?}");
        assert_eq!(observe(check.clone(), PATIENT).await, Err(CUT.into()), "{response:?}");
        assert_eq!(probe(&expecting("<html>", check), PATIENT).await, Err(CUT.into()), "{response:?}");
    }
}

#[tokio::test]
async fn body_that_hangs_fails_unless_it_is_a_stream() {
    let timed_out = Err("timed out after 1s reading the body".to_owned());
    for rest in ["Content-Length: 7\r\n\r\n<html>", "Transfer-Encoding: chunked\r\n\r\n6\r\n<html>\r\n", "\r\n<html>"] {
        let response = format!("HTTP/1.1 200 OK\r\n{rest}");
        let plain = serving(&response, Then::StayOpen).await;
        let searching = expecting("<html>", plain.clone());
        let missing = HttpCheck { stream: true, ..expecting("</html>", plain.clone()) };
        let verdicts = tokio::join!(
            probe(&plain, SHORT),
            probe(&searching, SHORT),
            probe(&missing, SHORT),
            observe(plain.clone(), SHORT)
        );
        assert_eq!(<[_; 4]>::from(verdicts).to_vec(), vec![timed_out.clone(); 4], "{response:?}");
        for check in [plain, searching] {
            assert_eq!(probe(&HttpCheck { stream: true, ..check }, PATIENT).await, Ok(()), "{response:?}");
        }
    }
}

#[tokio::test]
async fn timeout_on_an_event_stream_names_the_key() {
    let check = serving("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n", Then::StayOpen).await;
    let reason = "timed out after 1s reading an event stream, which needs `stream = true`";
    assert_eq!(probe(&check, SHORT).await, Err(reason.into()));
}

#[tokio::test]
async fn body_may_break_off_only_after_the_limit() {
    for (size, expected) in [(MAX_READ_BYTES, Ok(())), (LONG, Err(CUT.to_owned()))] {
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n{}", "x".repeat(size));
        assert_eq!(probe(&serving(response, Then::Close).await, PATIENT).await, expected, "{size}");
    }
}

#[tokio::test]
async fn responses_without_a_body_end_with_their_headers() {
    for (method, head) in [
        (CheckMethod::Head, "200 OK\r\nContent-Length: 5000"),
        (CheckMethod::Head, "200 OK\r\nTransfer-Encoding: chunked"),
        (CheckMethod::Get, "200 OK\r\nContent-Length: 0"),
        (CheckMethod::Get, "204 No Content"),
        (CheckMethod::Get, "304 Not Modified\r\nContent-Length: 5000"),
    ] {
        let check = HttpCheck { method, ..serving(format!("HTTP/1.1 {head}\r\n\r\n"), Then::StayOpen).await };
        assert_eq!(probe(&check, PATIENT).await, Ok(()), "{head:?}");
    }
}

#[tokio::test]
async fn sloppy_responses_pass() {
    for response in [
        "HTTP/1.1 200\r\nContent-Length: 2\r\n\r\nOK",
        "\r\nhttp/1.1  200  Tr\u{e8}s bien\r\ncontent-length:2\r\n\r\nOK",
        "HTTP/1.1 200 OK\nContent-Length: 2\n\nOK",
        "HTTP/1.1 200 OK\r\nContent-Length : 2 \r\n\r\nOK",
        "HTTP/1.1 200 OK\r\nContent-Length:\r\n\t2\r\nX-Folded: a\r\n Content-Length: 9\r\n\r\nOK",
        "HTTP/1.1 200 OK\r\n indented\r\nno colon\r\n: no name\r\nA b: \u{1}\0\r\nContent-Length: 2\r\n\r\nOK",
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2, 2\r\n\r\nOK and more",
        "HTTP/1.1 200 OK\r\nContent-Encoding: UTF-8\r\nContent-Length: 2\r\n\r\nOK",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nContent-Length: 9\r\n\r\n\
         HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: Chunked\r\nContent-Length: 99\r\n\r\n2\r\nOK\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n1\nO\n01 ;name=value\nK\n0\nX-Trailer: a\n\n",
    ] {
        // The connection stays open, so the probe passes only if it finds the end of the body.
        let check = expecting("OK", serving(response, Then::StayOpen).await);
        assert_eq!(probe(&check, PATIENT).await, Ok(()), "{response:?}");
    }
}

#[tokio::test]
async fn headers_may_have_64_kib() {
    let fields = format!("Set-Cookie: {}\r\n", "x".repeat(242)).repeat(256);
    assert_eq!(fields.len(), 64 * 1024);
    let too_large = Err("the response's headers are too large".to_owned());
    for (extra, expected) in [("", Ok(())), ("X", too_large)] {
        let check = serving(format!("HTTP/1.1 200 OK\r\n{extra}{fields}\r\nOK"), Then::Close).await;
        assert_eq!(probe(&expecting("OK", check), PATIENT).await, expected);
    }
}

#[tokio::test]
async fn invalid_status_or_framing_fails() {
    let (status, length) = ("the response is not valid HTTP/1", "the response has an invalid Content-Length");
    let chunk = "the response's chunked encoding is invalid";
    for (response, reason) in [
        ("HTTP/1.1 OK\r\n\r\n".to_owned(), status),
        ("HTTP/1.1 2000 OK\r\n\r\n".to_owned(), status),
        ("no line feed".to_owned(), status),
        ("HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n".to_owned(), length),
        ("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nOK".to_owned(), length),
        (format!("{CHUNKED}<html>\r\n"), chunk),
        (format!("{CHUNKED}1\r\nOK\r\n0\r\n\r\n"), chunk),
        (format!("{CHUNKED}10000000000000000\r\n"), chunk),
    ] {
        let check = serving(&response, Then::StayOpen).await;
        assert_eq!(probe(&check, PATIENT).await, Err(reason.into()), "{response:?}");
    }
}

fn compressed(mut encoder: impl io::Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    encoder.read_to_end(&mut bytes).unwrap();
    bytes
}

fn gzip(text: &str) -> Vec<u8> {
    compressed(GzEncoder::new(text.as_bytes(), Compression::default()))
}

/// A response that has `body` in chunks of `size` bytes.
fn encoded(encoding: &str, body: &[u8], size: usize) -> Vec<u8> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Encoding: {encoding}\r\nTransfer-Encoding: chunked\r\n\r\n");
    let chunks =
        body.chunks(size).flat_map(|chunk| [format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
    head.bytes().chain(chunks).chain(*b"0\r\n\r\n").collect()
}

#[tokio::test]
async fn compressed_body_is_searched() {
    let page = "<p>welcome</p>".repeat(40) + "the shop is open";
    for (encoding, body) in [
        ("gzip", gzip(&page)),
        ("X-GZIP", [gzip(&page), b"\r\n".to_vec()].concat()),
        ("deflate", compressed(ZlibEncoder::new(page.as_bytes(), Compression::default()))),
        ("deflate", compressed(DeflateEncoder::new(page.as_bytes(), Compression::default()))),
    ] {
        for size in [1, 7, body.len()] {
            let check = serving(encoded(encoding, &body, size), Then::Close).await;
            assert_eq!(probe(&expecting(&page, check.clone()), PATIENT).await, Ok(()), "{encoding} {size}");
            let verdict = probe(&expecting("closed", check), PATIENT).await;
            assert_eq!(verdict, Err("body does not contain \"closed\"".into()), "{encoding} {size}");
        }
    }
}

#[tokio::test]
async fn compressed_body_that_breaks_off_passes_only_as_a_stream() {
    let response = encoded("gzip", &gzip("the shop is open"), 100);
    // Without the last chunk and gzip's checksum.
    let check = expecting("open", serving(&response[..response.len() - 15], Then::Close).await);
    assert_eq!(probe(&check, PATIENT).await, Err(CUT.into()));
    assert_eq!(probe(&HttpCheck { stream: true, ..check }, PATIENT).await, Ok(()));
}

#[tokio::test]
async fn decompression_stops_at_the_limit() {
    let too_late = Err(NOT_WITHIN_LIMIT.to_owned());
    for (before, expected) in [(MAX_READ_BYTES - 2, Ok(())), (MAX_READ_BYTES - 1, too_late)] {
        let body = gzip(&("x".repeat(before) + "OK" + &"x".repeat(MAX_READ_BYTES)));
        let check = serving(encoded("gzip", &body, body.len()), Then::Close).await;
        assert_eq!(probe(&expecting("OK", check), PATIENT).await, expected);
    }
}

#[tokio::test]
async fn body_that_cannot_be_decompressed_fails_only_a_search() {
    for (encoding, reason) in [
        ("gzip", "the body is not valid gzip"),
        ("deflate", "the body is not valid deflate"),
        ("br", "cannot search the body: its compression \"br\" is neither gzip nor deflate"),
    ] {
        let check = serving(encoded(encoding, &[0xff; 20], 20), Then::Close).await;
        assert_eq!(probe(&check, PATIENT).await, Ok(()), "{encoding}");
        assert_eq!(probe(&expecting("OK", check), PATIENT).await, Err(reason.into()));
    }
}

#[tokio::test]
async fn reason_shortens_a_long_expected_text() {
    let check = expecting(&"\u{e4}".repeat(2000), serving("HTTP/1.0 200 OK\r\n\r\nOK", Then::Close).await);
    assert_eq!(probe(&check, PATIENT).await, Err(format!("body does not contain \"{}…\"", "\u{e4}".repeat(28))));
}
