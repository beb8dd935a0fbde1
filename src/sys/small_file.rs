//! Reads whole files that an operator names, such as certificates and `/etc/passwd`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a file, in bytes. A bundle of all public CA certificates takes a fifth of it.
const LIMIT: u64 = 1 << 20;
const BOM: &str = "\u{feff}";

/// Reads the whole file, without a byte order mark. A file above the limit is an error.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(LIMIT + 1).read_to_end(&mut content)?;
    if content.len() as u64 > LIMIT {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it has more than 1 MiB"));
    }
    content.drain(..content.len() - without_bom(&content).len());
    Ok(content)
}

/// `content` without the byte order mark that some editors put at the start of a UTF-8 file.
pub(crate) fn without_bom(content: &[u8]) -> &[u8] {
    content.strip_prefix(BOM.as_bytes()).unwrap_or(content)
}

/// [`without_bom`] for text.
pub(crate) fn text_without_bom(text: &str) -> &str {
    text.strip_prefix(BOM).unwrap_or(text)
}
