//! The connection below TLS and HTTP: TCP or a Unix socket, the PROXY protocol header, and a limit on what is read.
//! Called by the prober.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use picored_core::config::{CheckProtocol, HttpOptions, ProxyProtocol};
use picored_core::types::failure::Failure;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

use super::MAX_READ_BYTES;
use crate::checks::{io_failure, io_reason};

/// The start of a version 2 header.
const PROXY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// A byte stream of any kind.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection that is ready for TLS or a request. Reading is limited here, because a server can send session tickets,
/// interim responses and HTTP/2 frames forever.
pub(in crate::checks) struct Transport {
    stream: Box<dyn Stream>,
    readable: usize,
}

impl Transport {
    pub(in crate::checks) async fn tcp(stream: TcpStream, options: &HttpOptions) -> Result<Self, String> {
        if options.proxy_protocol.is_some() || options.protocol != CheckProtocol::Http1 {
            // Several small writes precede the response. The connection still works if this fails.
            let _ = stream.set_nodelay(true);
        }
        let ends = || stream.local_addr().ok().zip(stream.peer_addr().ok());
        let header = options.proxy_protocol.map(|version| proxy_header(version, ends()));
        Self::start(Box::new(stream), header).await
    }

    pub(in crate::checks) async fn unix(path: &Path, options: &HttpOptions) -> Result<Self, Failure> {
        let stream = UnixStream::connect(path).await.map_err(|error| {
            let failure = match error.kind() {
                io::ErrorKind::NotFound => "it does not exist".into(),
                io::ErrorKind::PermissionDenied => "picored's user may not write to it".into(),
                io::ErrorKind::WouldBlock => "its backlog is full".into(),
                _ => io_failure(&error),
            };
            failure.map_text(|reason| format!("cannot connect to {}: {reason}", path.display()))
        })?;
        Ok(Self::start(Box::new(stream), options.proxy_protocol.map(|version| proxy_header(version, None))).await?)
    }

    async fn start(mut stream: Box<dyn Stream>, header: Option<Vec<u8>>) -> Result<Self, String> {
        if let Some(header) = header {
            stream.write_all(&header).await.map_err(|error| io_reason(&error))?;
        }
        Ok(Self { stream, readable: MAX_READ_BYTES })
    }
}

/// The header for a connection with this source and destination. Without them, it tells the server to use the
/// connection's own addresses.
fn proxy_header(version: ProxyProtocol, ends: Option<(SocketAddr, SocketAddr)>) -> Vec<u8> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;
    match (version, ends) {
        (ProxyProtocol::V1, None) => b"PROXY UNKNOWN\r\n".to_vec(),
        (ProxyProtocol::V1, Some((from, to))) => {
            let family = if to.is_ipv4() { "TCP4" } else { "TCP6" };
            format!("PROXY {family} {} {} {} {}\r\n", from.ip(), to.ip(), from.port(), to.port()).into_bytes()
        }
        (ProxyProtocol::V2, None) => [PROXY_SIGNATURE, &[LOCAL, 0, 0, 0]].concat(),
        (ProxyProtocol::V2, Some((from, to))) => {
            let octets = |address: SocketAddr| match address.ip() {
                IpAddr::V4(ip) => ip.octets().to_vec(),
                IpAddr::V6(ip) => ip.octets().to_vec(),
            };
            let (family, length) = if to.is_ipv4() { (TCP4, 12) } else { (TCP6, 36) };
            let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
            [PROXY_SIGNATURE, &[PROXY, family, 0, length], &octets(from), &octets(to), &ports].concat()
        }
    }
}

/// Whether a read has failed because of [`MAX_READ_BYTES`].
pub(super) fn is_over_limit(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::QuotaExceeded
}

impl AsyncRead for Transport {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
        let left = self.readable.checked_sub(into.filled().len() - before);
        let over_limit = || io::Error::new(io::ErrorKind::QuotaExceeded, "the server sent more than any answer needs");
        self.readable = left.ok_or_else(over_limit)?;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_headers_for_ipv6_have_both_ends() {
        let ends = Some(("[::1]:258".parse().unwrap(), "[::2]:80".parse().unwrap()));
        assert_eq!(proxy_header(ProxyProtocol::V1, ends), b"PROXY TCP6 ::1 ::2 258 80\r\n");
        let zeros = [0; 15];
        let expected = [PROXY_SIGNATURE, b"\x21\x21\x00\x24", &zeros, &[1], &zeros, &[2], &[1, 2, 0, 80]].concat();
        assert_eq!(proxy_header(ProxyProtocol::V2, ends), expected);
    }
}
