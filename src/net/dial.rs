//! Opens outgoing TCP connections: tries a name's addresses with Happy Eyeballs (RFC 8305), and tunnels through HTTP
//! proxies.
//!
//! Used for the witness, and by the HTTP clients of handlers, registries and `init`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::host;

/// The delay before the next address is tried in parallel (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
/// The maximum size of a proxy's response to `CONNECT`.
const HEAD_LIMIT: usize = 8 << 10;

/// Finds the host `name`, and connects as [`connect`] does. Not for handlers, whose addresses must pass a filter.
pub(crate) async fn connect_to_host(name: &str, port: u16, limit: Duration) -> Result<TcpStream, String> {
    let addresses = host::find(name).await.map_err(|error| error.to_string())?;
    connect(&addresses, port, limit).await
}

/// Connects to the first address that accepts. Attempts overlap, and each lasts at most `limit`. The error gives the
/// reason for each address.
pub(crate) async fn connect(addresses: &[IpAddr], port: u16, limit: Duration) -> Result<TcpStream, String> {
    let (mut attempts, mut failures) = (JoinSet::new(), Vec::new());
    let mut waiting = alternating(addresses).into_iter();
    loop {
        if let Some(address) = waiting.next() {
            let address = SocketAddr::new(address, port);
            attempts.spawn(async move {
                match timeout(limit, TcpStream::connect(address)).await {
                    Ok(connected) => connected.map_err(|error| format!("{address}: {error}")),
                    Err(_) => Err(format!("{address}: no answer within {limit:?}")),
                }
            });
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(HEAD_START), if !waiting.as_slice().is_empty() => continue,
        };
        match ended {
            Some(Ok(Ok(stream))) => {
                // Send small requests without delay. The socket still works if this fails.
                _ = stream.set_nodelay(true);
                return Ok(stream);
            }
            Some(Ok(Err(failure))) => failures.push(failure),
            Some(Err(fault)) => failures.push(fault.to_string()),
            None => break,
        }
    }
    failures.truncate(4);
    Err(failures.join("; "))
}

/// Interleaves the address families, starting with that of the first address and keeping the resolver's order within
/// each.
fn alternating(addresses: &[IpAddr]) -> Vec<IpAddr> {
    let (first, second): (Vec<IpAddr>, Vec<IpAddr>) =
        addresses.iter().partition(|address| address.is_ipv4() == addresses[0].is_ipv4());
    let pairs = (0..addresses.len()).flat_map(|index| [first.get(index), second.get(index)]);
    pairs.flatten().copied().collect()
}

/// Asks the proxy on `stream` for a tunnel to `server` (`host:port`). `login` is `user:password` in base64. On success
/// the stream is connected to the server. An error is phrased to follow the proxy's name.
pub(crate) async fn tunnel<S>(stream: &mut S, server: &str, login: Option<&str>) -> Result<(), String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let login = login.map(|login| format!("Proxy-Authorization: Basic {login}\r\n")).unwrap_or_default();
    let request = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n{login}\r\n");
    let broken = |error: std::io::Error| format!("closed the connection before it answered: {error}");
    stream.write_all(request.as_bytes()).await.map_err(broken)?;
    stream.flush().await.map_err(broken)?;
    let mut head = Vec::new();
    // Read one byte at a time, because anything after the head comes from the server.
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == HEAD_LIMIT {
            return Err("does not answer as an HTTP proxy does".into());
        }
        head.push(stream.read_u8().await.map_err(broken)?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.strip_prefix("HTTP/1.").and_then(|rest| rest.split_whitespace().nth(1)?.parse::<u16>().ok());
    match status {
        Some(200..=299) => Ok(()),
        Some(407) if login.is_empty() => Err("asks for a user and a password (407)".into()),
        Some(407) => Err("does not accept this user and password (407)".into()),
        Some(status) => Err(format!("does not connect us to {server}: it answers with status {status}")),
        None => Err("does not answer as an HTTP proxy does".into()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[test]
    fn address_families_are_interleaved() {
        for (found, expected) in [
            ("::1 ::2 ::3 0.0.0.1", "::1 0.0.0.1 ::2 ::3"),
            ("0.0.0.1 ::1 ::2 0.0.0.2", "0.0.0.1 ::1 0.0.0.2 ::2"),
            ("0.0.0.2 0.0.0.1", "0.0.0.2 0.0.0.1"),
            ("", ""),
        ] {
            let found: Vec<IpAddr> = found.split_whitespace().map(|address| address.parse().unwrap()).collect();
            let taken: Vec<String> = alternating(&found).iter().map(IpAddr::to_string).collect();
            assert_eq!(taken.join(" "), expected);
        }
    }

    #[tokio::test]
    async fn unresponsive_address_does_not_block_the_others() {
        // Fill a backlog of one, which holds two connections on Linux, and never accept.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        let full = socket.listen(1).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = [TcpStream::connect(silent).await.unwrap(), TcpStream::connect(silent).await.unwrap()];
        let open = SocketAddr::from(([127, 0, 0, 3], silent.port()));
        let _open = TcpListener::bind(open).await.unwrap();

        let hour = Duration::from_secs(3600);
        let dialed = timeout(Duration::from_secs(60), connect(&[silent.ip(), open.ip()], silent.port(), hour)).await;
        let stream = dialed.expect("the second is tried beside the first").unwrap();
        assert_eq!(stream.peer_addr().unwrap(), open);
    }

    /// Returns the result of tunneling through a proxy that sends `answer`, and the request that the proxy received.
    async fn through(answer: &[u8], login: Option<&str>) -> (Result<(), String>, String) {
        let (mut near, mut far) = tokio::io::duplex(64 << 10);
        far.write_all(answer).await.unwrap();
        let outcome = tunnel(&mut near, "api.example.org:443", login).await;
        let mut next = [0; 5];
        if outcome.is_ok() {
            near.read_exact(&mut next).await.unwrap();
            assert_eq!(&next, b"hello", "what the server says is left to read");
        }
        drop(near);
        let mut asked = String::new();
        far.read_to_string(&mut asked).await.unwrap();
        (outcome, asked)
    }

    #[tokio::test]
    async fn tunnel_opens_or_reports_the_proxy_error() {
        let (outcome, asked) =
            through(b"HTTP/1.1 200 Connection established\r\nVia: x\r\n\r\nhello", Some("YTpi")).await;
        assert_eq!(outcome, Ok(()));
        let head = "CONNECT api.example.org:443 HTTP/1.1\r\nHost: api.example.org:443\r\n";
        assert_eq!(asked, format!("{head}Proxy-Authorization: Basic YTpi\r\n\r\n"));
        for (answer, login, reason) in [
            (&b"HTTP/1.1 407 Who\r\n\r\n"[..], None, "asks for a user and a password"),
            (b"HTTP/1.1 407 Who\r\n\r\n", Some("YTpi"), "does not accept this user and password"),
            (b"HTTP/1.0 403 Forbidden\r\n\r\n", None, "api.example.org:443: it answers with status 403"),
            (b"SSH-2.0-x\r\n\r\n", None, "does not answer as an HTTP proxy does"),
            (&[b'x'; HEAD_LIMIT + 1], None, "does not answer as an HTTP proxy does"),
        ] {
            let error = through(answer, login).await.0.unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
