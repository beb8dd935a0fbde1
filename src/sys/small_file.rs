//! The one reader of files that a user writes or names: configs, secrets, keys, certificates and test cases.
//!
//! Each has a size limit, so a wrong path cannot fill the memory. No encoding is guessed, because a conversion by a wrong
//! guess changes the text. No error quotes the file, which may have a secret.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

/// The limit of a file that has none of its own, in bytes. A bundle of all public CA certificates takes a fifth of it.
const USUAL_LIMIT: usize = 1 << 20;
/// A buffer that grows leaves copies in memory. Every key and secret fits into this one.
const FIRST_CAPACITY: usize = 16 << 10;
const BOM: &str = "\u{feff}";

/// The content is not text in UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8: save the file as UTF-8")]
pub(crate) struct NotUtf8 {
    pub(crate) line: usize,
}

/// The bytes of a file, without a byte order mark. For formats whose comments may have any encoding, such as PEM.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = read_limited(File::open(path)?, USUAL_LIMIT)?;
    content.drain(..content.len() - without_bom(&content).len());
    Ok(content)
}

/// The text of a file of at most `limit` bytes, without a byte order mark.
pub(crate) fn read_text(path: &Path, limit: usize) -> io::Result<String> {
    let content = Zeroizing::new(read_limited(File::open(path)?, limit)?);
    let text = decode(without_bom(&content)).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.to_owned())
}

/// All of `source`. More than `limit` bytes are an error of the kind `FileTooLarge`.
pub(crate) fn read_limited(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut content = Zeroizing::new(Vec::with_capacity(limit.min(FIRST_CAPACITY) + 1));
    source.take(limit as u64 + 1).read_to_end(&mut content)?;
    if content.len() > limit {
        return Err(too_large(limit));
    }
    Ok(std::mem::take(&mut content))
}

/// The error for a file of more than `limit` bytes.
pub(crate) fn too_large(limit: usize) -> io::Error {
    let size = if limit >= 1 << 20 { format!("{} MiB", limit >> 20) } else { format!("{} KiB", limit >> 10) };
    io::Error::new(io::ErrorKind::FileTooLarge, format!("it is larger than {size}"))
}

/// `content` as text. A zero byte is refused too, or ASCII that was saved as UTF-16 would pass.
pub(crate) fn decode(content: &[u8]) -> Result<&str, NotUtf8> {
    let wrong_at = |place: usize| NotUtf8 { line: content[..place].split(|byte| *byte == b'\n').count() };
    let text = str::from_utf8(content).map_err(|error| wrong_at(error.valid_up_to()))?;
    text.find('\0').map_or(Ok(text), |place| Err(wrong_at(place)))
}

/// `content` without the byte order mark that some editors put at the start of a UTF-8 file.
pub(crate) fn without_bom(content: &[u8]) -> &[u8] {
    content.strip_prefix(BOM.as_bytes()).unwrap_or(content)
}
