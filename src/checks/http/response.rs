//! Reads one HTTP/1 response as leniently as curl and browsers do, and finds the end of its body.
//!
//! A check must pass whenever visitors get the page. hyper refuses responses that they accept, such as a chunked body
//! in HTTP/1.0 or with bare line feeds, to prevent request smuggling. A check neither forwards a response nor reuses a
//! connection, so it needs no such protection. Called by the HTTP probe, which limits the time and the total size.
//!
//! The headers may have up to 64 KiB. Folded lines, bare line feeds and spaces before the colon are accepted, and
//! invalid lines are skipped.
//!
//! A body with neither a length nor chunks ends with its connection, so a check cannot tell whether it is complete.

use std::collections::BTreeMap;
use std::io;

use picored_core::config::CheckMethod;
use picored_core::types::failure::Failure;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

use crate::checks::{io_failure, io_reason};

/// The maximum size of the header lines of a response, and of any other line, in bytes.
pub(super) const MAX_HEADER_BYTES: usize = 64 * 1024;

/// A plain or a TLS connection.
type Connection<'c> = &'c mut (dyn AsyncRead + Unpin + Send);

/// Why a response cannot be read. The text is the reason of the failed check, and never quotes the server.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("{}", io_reason(.0))]
    Io(#[from] io::Error),
    #[error("the response is not valid HTTP/1")]
    NotHttp,
    #[error("the response's headers are too large")]
    HeadersTooLarge,
    #[error("the response has an invalid Content-Length")]
    ContentLength,
    #[error("the response's chunked encoding is invalid")]
    Chunk,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(error) => io_failure(&error),
            other => other.to_string().into(),
        }
    }
}

/// The headers that a check uses. A missing one is empty, and repeated ones are joined with commas.
#[derive(Debug, Default)]
pub(super) struct Headers {
    content_encoding: String,
    content_length: String,
    pub(super) content_type: String,
    pub(super) location: String,
    /// Those about a rate limit, which have many names.
    pub(super) rate_limit: BTreeMap<String, String>,
    pub(super) server: String,
    transfer_encoding: String,
}

impl Headers {
    /// Picks them from the headers of an HTTP/2 response.
    pub(super) fn of(all: &hyper::HeaderMap) -> Self {
        let mut headers = Self::default();
        for (name, text) in all {
            if let Some(value) = headers.value_mut(name.as_str()) {
                let separator = if value.is_empty() { "" } else { ", " };
                value.extend([separator, String::from_utf8_lossy(text.as_bytes()).trim()]);
            }
        }
        headers
    }

    fn value_mut(&mut self, name: &str) -> Option<&mut String> {
        match name.trim_end().to_ascii_lowercase().as_str() {
            "content-encoding" => Some(&mut self.content_encoding),
            "content-length" => Some(&mut self.content_length),
            "content-type" => Some(&mut self.content_type),
            "location" => Some(&mut self.location),
            "server" => Some(&mut self.server),
            "transfer-encoding" => Some(&mut self.transfer_encoding),
            name if name.contains("ratelimit") || name.contains("rate-limit") => {
                Some(self.rate_limit.entry(name.to_owned()).or_default())
            }
            _ => None,
        }
    }

    /// The compressions that were applied to the body, in lower case and separated by commas.
    pub(super) fn compression(&self) -> String {
        let codings = list(&self.content_encoding).chain(list(&self.transfer_encoding)).map(str::to_ascii_lowercase);
        let codings = codings.filter(|coding| !matches!(coding.as_str(), "chunked" | "identity" | "none"));
        codings.collect::<Vec<_>>().join(", ")
    }

    fn framing(&self) -> Result<Framing, Error> {
        if list(&self.transfer_encoding).any(|coding| coding.eq_ignore_ascii_case("chunked")) {
            return Ok(Framing::Chunked { left: 0, is_first: true });
        }
        let mut lengths = list(&self.content_length).map(|length| length.parse().ok());
        match lengths.next() {
            None => Ok(Framing::UntilClose),
            Some(Some(left)) if lengths.all(|other| other == Some(left)) => Ok(Framing::Length { left }),
            Some(_) => Err(Error::ContentLength),
        }
    }
}

fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// How the end of the body is marked. `left` counts the unread bytes of the body, or of the current chunk.
#[derive(Clone, Copy, Debug)]
enum Framing {
    Length { left: u64 },
    Chunked { left: u64, is_first: bool },
    UntilClose,
}

const EMPTY: Framing = Framing::Length { left: 0 };

/// A response whose head has been read.
pub(super) struct Response<'c> {
    pub(super) status: u16,
    pub(super) headers: Headers,
    reader: Reader<'c>,
    framing: Framing,
}

impl<'c> Response<'c> {
    /// Reads the head of the response to a request with `method`, and skips interim responses.
    pub(super) async fn read(connection: Connection<'c>, method: CheckMethod) -> Result<Self, Error> {
        let mut reader = Reader(BufReader::new(connection));
        loop {
            let (status, headers) = (reader.status().await?, reader.headers().await?);
            let framing = match status {
                100 | 102..=199 => continue,
                101 | 204 | 304 => EMPTY,
                _ if method == CheckMethod::Head => EMPTY,
                _ => headers.framing()?,
            };
            return Ok(Self { status, headers, reader, framing });
        }
    }

    /// Returns the next 1 to `max` bytes of the body, or `None` once the body is complete.
    pub(super) async fn data(&mut self, max: usize) -> Result<Option<Vec<u8>>, Error> {
        if let Framing::Chunked { left: 0, is_first } = self.framing {
            self.framing = match self.reader.chunk_size(is_first).await? {
                0 => {
                    // Trailers have the syntax of headers.
                    self.reader.headers().await?;
                    EMPTY
                }
                left => Framing::Chunked { left, is_first: false },
            };
        }
        match &mut self.framing {
            Framing::Length { left: 0 } => Ok(None),
            Framing::Length { left } | Framing::Chunked { left, .. } => {
                let data = self.reader.data(usize::try_from(*left).map_or(max, |left| left.min(max))).await?;
                *left -= data.len() as u64;
                Ok(Some(data))
            }
            Framing::UntilClose => match self.reader.data(max).await {
                Err(error) if is_close(&error) => Ok(None),
                data => Ok(Some(data?)),
            },
        }
    }
}

/// Whether this is a way in which healthy servers close a connection. Many omit TLS's `close_notify`, and closing
/// without having read the whole request causes a reset.
fn is_close(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

/// Reads the elements of a response. The end of the connection is an error everywhere.
struct Reader<'c>(BufReader<Connection<'c>>);

impl Reader<'_> {
    /// Reads a status line and returns its code.
    async fn status(&mut self) -> Result<u16, Error> {
        // Compare byte by byte, because another protocol may never send a line feed.
        let mut expected = &b"HTTP/"[..];
        while let [next, rest @ ..] = expected {
            match self.0.read_u8().await? {
                byte if byte.eq_ignore_ascii_case(next) => expected = rest,
                byte if byte.is_ascii_whitespace() && *next == b'H' => {}
                _ => return Err(Error::NotHttp),
            }
        }
        let (line, _) = self.line(MAX_HEADER_BYTES).await?.ok_or(Error::HeadersTooLarge)?;
        let code = line.split_ascii_whitespace().nth(1).and_then(|code| code.parse().ok());
        code.filter(|code| (100..=999).contains(code)).ok_or(Error::NotHttp)
    }

    /// Reads header lines up to the empty one. Joins folded lines, and skips lines that are not headers.
    async fn headers(&mut self) -> Result<Headers, Error> {
        let mut headers = Headers::default();
        let mut current: Option<&mut String> = None;
        let mut room = MAX_HEADER_BYTES + "\r\n".len();
        loop {
            let (line, size) = self.line(room).await?.ok_or(Error::HeadersTooLarge)?;
            room -= size;
            if line.is_empty() {
                return Ok(headers);
            }
            let (separator, text) = if line.starts_with([' ', '\t']) {
                (" ", line.as_str())
            } else {
                let (name, text) = line.split_once(':').unwrap_or_default();
                current = headers.value_mut(name);
                (", ", text)
            };
            if let Some(value) = &mut current {
                let separator = if value.is_empty() { "" } else { separator };
                value.extend([separator, text.trim()]);
            }
        }
    }

    /// Reads the line end after the previous chunk, if there was one, and the size of the next chunk.
    async fn chunk_size(&mut self, is_first: bool) -> Result<u64, Error> {
        if !is_first && !self.line("\r\n".len()).await?.is_some_and(|(line, _)| line.is_empty()) {
            return Err(Error::Chunk);
        }
        let (line, _) = self.line(MAX_HEADER_BYTES).await?.ok_or(Error::Chunk)?;
        let size = line.split_once(';').map_or(line.as_str(), |(size, _extensions)| size);
        u64::from_str_radix(size.trim(), 16).map_err(|_| Error::Chunk)
    }

    /// Returns a line without its LF or CRLF, and its size with them. Returns `None` if that size exceeds `max`.
    async fn line(&mut self, max: usize) -> io::Result<Option<(String, usize)>> {
        let mut line = Vec::new();
        let size = (&mut self.0).take(max as u64).read_until(b'\n', &mut line).await?;
        match line.strip_suffix(b"\n") {
            Some(line) => Ok(Some((String::from_utf8_lossy(line).trim_end_matches('\r').to_owned(), size))),
            None if size == max => Ok(None),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Returns the 1 to `max` bytes that arrive next.
    async fn data(&mut self, max: usize) -> io::Result<Vec<u8>> {
        let buffered = self.0.fill_buf().await?;
        if buffered.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let data = buffered[..buffered.len().min(max)].to_vec();
        self.0.consume(data.len());
        Ok(data)
    }
}
