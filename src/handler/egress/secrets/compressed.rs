//! Redacts compressed responses. The client asks for none, but some servers compress regardless.
//!
//! A body without a secret stays as it is. Otherwise its redacted content is compressed again, so the guest always gets
//! the coding that the server chose. A body whose content cannot be searched is refused.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder};
use hyper::header::{CONTENT_ENCODING, HeaderMap, TRANSFER_ENCODING};

use super::{Known, Secrets};
use crate::handler::egress::{EgressError, Kind};
use crate::sys::threads::blocking;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b, 8];
/// The registered codings that compress. Other values are ignored, because some servers send `none` or `utf-8`.
const COMPRESSIONS: [&str; 9] = ["gzip", "x-gzip", "deflate", "br", "zstd", "compress", "x-compress", "dcb", "dcz"];

/// A compression that can be undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    Zlib,
    /// Some servers send `deflate` without zlib's header.
    Raw,
}

/// How `body` is compressed, if it is. gzip is recognized without a header too.
pub(crate) fn coding(headers: &HeaderMap, body: &[u8]) -> Result<Option<Coding>, EgressError> {
    let values = headers.get_all(CONTENT_ENCODING).iter().chain(headers.get_all(TRANSFER_ENCODING));
    let names = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    let known = |name: &[u8]| COMPRESSIONS.into_iter().find(|known| name.eq_ignore_ascii_case(known.as_bytes()));
    match (&names.filter_map(known).take(2).collect::<Vec<_>>()[..], body) {
        (_, []) => Ok(None),
        ([], _) => Ok(body.starts_with(GZIP_MAGIC).then_some(Coding::Gzip)),
        (["gzip" | "x-gzip"], _) => Ok(Some(Coding::Gzip)),
        (["deflate"], [a, b, ..]) if a & 15 == 8 && u16::from_be_bytes([*a, *b]).is_multiple_of(31) => {
            Ok(Some(Coding::Zlib))
        }
        (["deflate"], _) => Ok(Some(Coding::Raw)),
        (names, _) => Err(unsearchable(&format!("is compressed with {}", names.join(" and ")))),
    }
}

fn unsearchable(reason: &str) -> EgressError {
    Kind::Protocol.because(format!("the response {reason}, so it cannot be searched for secrets"))
}

impl Coding {
    pub(super) fn compress(self, content: &[u8]) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        match self {
            Self::Gzip => GzEncoder::new(content, Compression::fast()).read_to_end(&mut body),
            Self::Zlib => ZlibEncoder::new(content, Compression::fast()).read_to_end(&mut body),
            Self::Raw => DeflateEncoder::new(content, Compression::fast()).read_to_end(&mut body),
        }?;
        Ok(body)
    }

    /// Decompresses all of `body` into `content`, or fails after `limit` bytes.
    pub(super) fn decompress(self, mut body: &[u8], limit: usize, content: &mut Vec<u8>) -> Result<(), EgressError> {
        let decoder: Box<dyn Read + '_> = match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(&mut body)),
            Self::Zlib => Box::new(ZlibDecoder::new(&mut body)),
            Self::Raw => Box::new(DeflateDecoder::new(&mut body)),
        };
        let read = decoder.take(limit as u64 + 1).read_to_end(content);
        if content.len() > limit {
            Err(Kind::Limit
                .because(format!("the decompressed response has more than the {limit} bytes left to this run")))
        } else if read.is_err() || !body.is_empty() {
            Err(unsearchable("has a damaged compression"))
        } else if content.starts_with(GZIP_MAGIC) {
            Err(unsearchable("is compressed twice"))
        } else {
            Ok(())
        }
    }
}

impl Secrets {
    /// Like [`Self::scrub_body`] for a compressed `body`. Also returns how many bytes were decompressed, even on failure.
    pub(crate) async fn scrub_compressed(
        &self,
        known: &Known,
        coding: Coding,
        body: &Bytes,
        limit: usize,
    ) -> (usize, Result<Option<Vec<u8>>, EgressError>) {
        let fault = |_| Kind::Protocol.because("a fault in the host");
        let (known, body) = (known.clone(), body.clone());
        let scan = move || {
            let mut content = Vec::new();
            let clean = coding.decompress(&body, limit, &mut content).and_then(|()| {
                known.scrub_bytes(&content).map(|clean| coding.compress(&clean)).transpose().map_err(fault)
            });
            Ok((content.len(), clean))
        };
        blocking(&self.scan_permit, scan).await.unwrap_or_else(|error| (0, Err(fault(error))))
    }
}
