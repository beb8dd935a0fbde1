//! Tests HTTP/2 and gRPC probes against servers that stall or break off. `tests/external` has the healthy ones.

use bytes::Bytes;

use super::*;

/// What a server does after the first part of a body.
#[derive(Clone, Copy, Debug)]
enum Then {
    Stall,
    Reset,
    End,
}

/// Probes a server that sends a `SERVING` message, but no trailers. `keys` has `ADDRESS` for its address.
async fn verdict(keys: &str, then: Then) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let check = configured(&keys.replace("ADDRESS", &listener.local_addr().unwrap().to_string()), "");
    tokio::spawn(async move {
        let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
        let head = hyper::Response::builder().header("content-type", "application/grpc").body(()).unwrap();
        let mut body = respond.send_response(head, false).unwrap();
        body.send_data(Bytes::from_static(b"\0\0\0\0\x02\x08\x01"), matches!(then, Then::End)).unwrap();
        if matches!(then, Then::Reset) {
            body.send_reset(h2::Reason::INTERNAL_ERROR);
        }
        while let Some(Ok(_)) = connection.accept().await {}
    });
    probe(&check, if matches!(then, Then::Stall) { SHORT } else { PATIENT }).await
}

#[tokio::test]
async fn incomplete_responses_fail() {
    let (http, grpc) = ("http = 'http://ADDRESS/', http2 = true", "grpc = 'ADDRESS'");
    for keys in [http, grpc] {
        assert!(verdict(keys, Then::Stall).await.unwrap_err().starts_with("timed out"), "{keys}");
        assert_eq!(
            verdict(keys, Then::Reset).await.unwrap_err(),
            "the server ended the HTTP/2 request (INTERNAL_ERROR)"
        );
    }
    assert_eq!(verdict(http, Then::End).await, Ok(()));
    assert_eq!(verdict(grpc, Then::End).await.unwrap_err(), "the gRPC response is incomplete");
}

#[tokio::test]
async fn page_beyond_the_limit_passes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let check = configured(&format!("http = 'http://{}/', http2 = true", listener.local_addr().unwrap()), "");
    tokio::spawn(async move {
        let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
        let mut body = respond.send_response(hyper::Response::new(()), false).unwrap();
        body.send_data(vec![b'x'; 2 * MAX_READ_BYTES].into(), true).unwrap();
        while let Some(Ok(_)) = connection.accept().await {}
    });
    assert_eq!(probe(&check, PATIENT).await, Ok(()));
}
