//! Searches a body for `expect_body` or `reject_body` while it arrives, and decompresses gzip and deflate for that.
//!
//! Decompression stops at the first match or after [`MAX_READ_BYTES`], so a small body that expands enormously is as
//! cheap as any other. The body itself is not stored. Called by the HTTP probe.

use std::io::{self, Write};

use flate2::write::{DeflateDecoder, GzDecoder, ZlibDecoder};
use picored_core::types::text::truncate;

use super::MAX_READ_BYTES;

/// How much of the searched text, or of a compression's name, a reason quotes, in bytes.
const MAX_QUOTED: usize = 60;

/// The search in one body.
pub(super) struct Search<'a> {
    expected: &'a str,
    /// As the response's headers name it; empty if there is none.
    compression: String,
    /// Created for the first bytes of the body.
    decoder: Option<Box<Decoder<'a>>>,
}

impl<'a> Search<'a> {
    /// `expected` must not be empty.
    pub(super) fn new(expected: &'a str, compression: String) -> Self {
        Self { expected, compression, decoder: None }
    }

    /// Searches the next bytes of the body, and returns whether the text was found. An error says why the body
    /// cannot be decoded.
    pub(super) fn feed(&mut self, data: &[u8]) -> Result<bool, String> {
        let Some(&first) = data.first().filter(|_| !self.is_exhausted()) else { return Ok(false) };
        let matcher = Matcher { expected: self.expected.as_bytes(), tail: Vec::new(), searched: 0, is_found: false };
        let decoder = self.decoder.get_or_insert_with(|| Box::new(Decoder::new(&self.compression, first, matcher)));
        let decoded = decoder.decode(data);
        match (decoder.matcher(), decoded) {
            (Matcher { is_found: true, .. }, _) => Ok(true),
            (Matcher { searched: MAX_READ_BYTES, .. }, _) | (_, Ok(())) => Ok(false),
            (_, Err(_)) => Err(format!("the body is not valid {}", self.compression)),
        }
    }

    /// Whether [`MAX_READ_BYTES`] have been searched.
    pub(super) fn is_exhausted(&self) -> bool {
        self.decoder.as_ref().is_some_and(|decoder| decoder.matcher().searched == MAX_READ_BYTES)
    }

    /// Why the body may contain the text although it was not found.
    pub(super) fn obstacle(&self) -> Option<String> {
        let is_unknown = matches!(self.decoder.as_deref(), Some(Decoder::Plain(_))) && !self.compression.is_empty();
        let compression = is_unknown.then(|| truncate(&self.compression, MAX_QUOTED))?;
        Some(format!("cannot search the body: its compression {compression:?} is neither gzip nor deflate"))
    }

    /// The reason for a body with the text.
    pub(super) fn found(&self) -> String {
        format!("body contains {:?}", truncate(self.expected, MAX_QUOTED))
    }

    /// The reason for a body without the text. `is_complete` says whether the whole body was searched.
    pub(super) fn not_found(&self, is_complete: bool) -> String {
        let expected = truncate(self.expected, MAX_QUOTED);
        if let Some(obstacle) = self.obstacle() {
            obstacle
        } else if is_complete {
            format!("body does not contain {expected:?}")
        } else {
            format!("the first {} KiB of the response do not contain {expected:?}", MAX_READ_BYTES / 1024)
        }
    }
}

enum Decoder<'a> {
    /// Also used for unknown encodings: some servers put a charset into `Content-Encoding`, which browsers ignore.
    Plain(Matcher<'a>),
    Gzip(GzDecoder<Matcher<'a>>),
    Zlib(ZlibDecoder<Matcher<'a>>),
    RawDeflate(DeflateDecoder<Matcher<'a>>),
}

impl<'a> Decoder<'a> {
    fn new(compression: &str, first_byte: u8, matcher: Matcher<'a>) -> Self {
        match compression {
            "gzip" | "x-gzip" => Self::Gzip(GzDecoder::new(matcher)),
            // `deflate` means zlib, whose header starts with the method 8 (RFC 1950). Some servers omit that header.
            "deflate" if first_byte & 0x0f == 8 => Self::Zlib(ZlibDecoder::new(matcher)),
            "deflate" => Self::RawDeflate(DeflateDecoder::new(matcher)),
            _ => Self::Plain(matcher),
        }
    }

    /// Passes everything that can be decoded so far to the matcher.
    fn decode(&mut self, data: &[u8]) -> io::Result<()> {
        let writer: &mut dyn Write = match self {
            Self::Plain(matcher) => matcher,
            Self::Gzip(decoder) => decoder,
            Self::Zlib(decoder) => decoder,
            Self::RawDeflate(decoder) => decoder,
        };
        match writer.write_all(data) {
            // `WriteZero` means that bytes follow the end of the compressed data. Browsers ignore them.
            Err(error) if error.kind() != io::ErrorKind::WriteZero => Err(error),
            _ => writer.flush(),
        }
    }

    fn matcher(&self) -> &Matcher<'a> {
        match self {
            Self::Plain(matcher) => matcher,
            Self::Gzip(decoder) => decoder.get_ref(),
            Self::Zlib(decoder) => decoder.get_ref(),
            Self::RawDeflate(decoder) => decoder.get_ref(),
        }
    }
}

/// Searches the bytes that are written to it. Writes fail once the search is over, which stops the decoder.
struct Matcher<'a> {
    expected: &'a [u8],
    /// The last searched bytes, with which a match may start.
    tail: Vec<u8>,
    searched: usize,
    is_found: bool,
}

impl Write for Matcher<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.is_found || self.searched == MAX_READ_BYTES {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let count = data.len().min(MAX_READ_BYTES - self.searched);
        self.searched += count;
        self.tail.extend_from_slice(&data[..count]);
        self.is_found = memchr::memmem::find(&self.tail, self.expected).is_some();
        self.tail.drain(..self.tail.len().saturating_sub(self.expected.len() - 1));
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
