//! Reads whole files that an operator names, such as certificates and `/etc/passwd`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a file, in bytes. A bundle of all public CA certificates takes a fifth of it.
const LIMIT: u64 = 1 << 20;

/// Reads the whole file. A file above the limit is an error.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(LIMIT + 1).read_to_end(&mut content)?;
    if content.len() as u64 > LIMIT {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it has more than 1 MiB"));
    }
    Ok(content)
}
