//! Feeds mutated responses to the checks' HTTP/1 parser.
//!
//! Nothing may panic or loop, and the result must not depend on how the bytes are split into packets.

use picored_core::config::CheckMethod;
use tokio::io::AsyncWriteExt;

use super::response::{Error, Response};
use crate::fuzzing::mutations::mutations;

const SAMPLES: [&str; 3] = [
    "HTTP/1.1 200 OK\r\nContent-Type: text/plain;\r\n charset=utf-8\r\nContent-Length: 5\r\n\r\nhello",
    "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;a=b\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n",
    "HTTP/1.0 301 Moved\nLocation: /new\nContent-Encoding: identity\n\nhello",
];
const PIECES: [&str; 12] = [
    "\r",
    "\n",
    "\r\n\t",
    ":",
    ",",
    "-",
    "é",
    "0\r\n\r\n",
    "ffffffffffffffff",
    "18446744073709551615",
    "\nContent-Length: 3\n",
    "\nTransfer-Encoding: gzip, chunked\n",
];

/// The head and the body of `input`, which arrives and is read in parts of at most `part` bytes.
async fn parse(input: &[u8], part: usize) -> Result<(String, Vec<u8>), String> {
    let (mut server, mut client) = tokio::io::duplex(part);
    let read = async move {
        let mut response = Response::read(&mut client, CheckMethod::Get).await?;
        let mut body = Vec::new();
        while let Some(data) = response.data(part).await? {
            assert!((1..=part).contains(&data.len()) && body.len() < input.len());
            body.extend(data);
        }
        Ok((format!("{} {:?} {}", response.status, response.headers, response.headers.compression()), body))
    };
    // The parser may stop before the end.
    let (_, result) = tokio::join!(async move { server.write_all(input).await }, read);
    result.map_err(|error: Error| error.to_string())
}

#[tokio::test]
async fn mutated_responses_are_read_the_same_in_any_packets() {
    for sample in SAMPLES.map(str::as_bytes) {
        assert_eq!(parse(sample, 1).await.unwrap().1, b"hello");
        let (mut accepted, mut refused) = (0, 0);
        for (seed, input) in mutations(sample, &PIECES, 500) {
            let whole = parse(&input, 4096).await;
            assert_eq!(whole, parse(&input, 1 + input.len() % 5).await, "seed {seed}: {}", input.escape_ascii());
            *(if whole.is_ok() { &mut accepted } else { &mut refused }) += 1;
        }
        assert!(accepted > 600 && refused > 200, "{accepted} accepted, {refused} refused");
    }
}
