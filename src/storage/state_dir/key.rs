//! Key files: 32 bytes as one line of standard base64, made by `picored keygen` or by the state directory. The cluster's
//! file has two such lines while its key is rotated.
//!
//! Keys never appear in logs or error messages. The daemon reads them at startup and on each reload, and
//! `picored check` verifies that it can.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored_core::protocol::keys::{ClusterKey, Keyring};
use picored_core::types::text::trim_invisible;

use super::{damage, make_folder, replace};
use crate::storage::journal;
use crate::sys::random;
use crate::sys::shell::shell_word;
use crate::sys::small_file;

/// The node's own key, in the state directory.
pub(super) const NODE_KEY: &str = "node.key";
/// A file with two keys has 90 bytes.
const MAX_FILE_BYTES: usize = 4 << 10;

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file could not be read.
    #[error("cannot read the key file {}: {error}{}", .path.display(), remedy(.error))]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The path is not a regular file, but for example a directory, device or FIFO.
    #[error("the key file {} is not a regular file: name the file that `picored keygen --out` wrote", .0.display())]
    NotAFile(PathBuf),
    /// Any user who can read the key can impersonate a node, so this is an error rather than a warning.
    #[error(
        "the key file {} is open to every user of this machine (mode {mode:04o}): `chmod o= {}`, and make a new key if \
         others were on it", .path.display(), shell_word(.path)
    )]
    OpenToOthers {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A line is not 32 bytes in base64, or there are too many.
    #[error(
        "the key file {} holds no key that can be used ({reason}): it must be one line, 32 bytes in base64, or two \
         while the key is rotated; `picored keygen` makes one",
        .path.display()
    )]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong, without the content.
        reason: String,
    },
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => ": copy another server's; if none has one, `picored keygen --out FILE` makes it",
        io::ErrorKind::PermissionDenied => ": give the user that picored runs as the right to read it",
        _ => "",
    }
}

/// Generates a key with the system's random number generator.
pub fn new_key() -> [u8; 32] {
    random::bytes()
}

/// Encodes the key as in a key file, without the newline.
pub fn encode_key(key: &[u8; 32]) -> String {
    STANDARD.encode(key)
}

/// Writes the key to a new file (0600). Fails if the file exists, leaving it unchanged.
pub fn create_key_file(path: &Path, key: &[u8; 32]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all((encode_key(key) + "\n").as_bytes())
        .and_then(|()| file.sync_all())
        .inspect_err(|_| drop(fs::remove_file(path)))
}

/// Reads the cluster's key file: the key to send with, and during a rotation a second one to accept. Without a file, the
/// cluster has the public key for loopback.
pub fn cluster_keys(path: Option<&Path>) -> Result<Keyring, KeyError> {
    let Some(path) = path else { return Ok(ClusterKey::none().into()) };
    let content = |reason: String| KeyError::Content { path: path.to_owned(), reason };
    match read_keys(path)?[..] {
        [only] => Ok(ClusterKey::new(only).into()),
        [first, second] => Keyring::pair(ClusterKey::new(first), ClusterKey::new(second))
            .ok_or_else(|| content("it has the same key twice".into())),
        ref keys => Err(content(format!("it has {} keys", keys.len()))),
    }
}

/// Reads a file with exactly one key.
pub fn read_key(path: &Path) -> Result<[u8; 32], KeyError> {
    match read_keys(path)?[..] {
        [only] => Ok(only),
        _ => Err(KeyError::Content { path: path.to_owned(), reason: "it has more than one line".into() }),
    }
}

/// Reads a key from each line. A world-readable or world-writable file is rejected; group read access is allowed.
fn read_keys(path: &Path) -> Result<Vec<[u8; 32]>, KeyError> {
    let read = |error| KeyError::Read { path: path.to_owned(), error };
    let content = |reason: String| KeyError::Content { path: path.to_owned(), reason };
    // Check before opening, because opening a FIFO would block until it has a writer.
    let found = fs::metadata(path).map_err(read)?;
    if !found.is_file() {
        return Err(KeyError::NotAFile(path.to_owned()));
    }
    let mode = found.mode() & 0o7777;
    if mode & 0o007 != 0 {
        return Err(KeyError::OpenToOthers { path: path.to_owned(), mode });
    }
    let text = small_file::read_text(path, MAX_FILE_BYTES).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::FileTooLarge => content(error.to_string()),
        _ => read(error),
    })?;
    if trim_invisible(&text).is_empty() {
        return Err(content("it is empty".into()));
    }
    let lines = text.lines().map(trim_invisible).zip(1..);
    let decode = |(line, number): (&str, usize)| {
        let decoded = STANDARD.decode(line).map_err(|_| content(format!("line {number} is not base64")))?;
        <[u8; 32]>::try_from(decoded).map_err(|decoded| content(format!("line {number} has {} bytes", decoded.len())))
    };
    lines.filter(|(line, _)| !line.is_empty()).map(decode).collect()
}

/// Returns the node's own key from the state directory `dir`, or a new key if that one is unusable. Files authenticated
/// with the old key are then lost, which is logged. `is_known` says whether a daemon has run here before.
pub(super) fn node_key(dir: &Path, cache: &Path, is_known: bool) -> [u8; 32] {
    let (path, journal) = (dir.join(NODE_KEY), dir.join("journal"));
    if fs::metadata(&path).is_ok_and(|found| found.is_file() && found.mode() & 0o077 != 0) {
        // A user who has read it could have forged compiled code.
        let text = "its permissions are corrected, and handlers are compiled again";
        tracing::warn!(target: "picored::store", file = %path.display(), text, "other users could read the server's own key");
        let _ = damage::remove(cache).and_then(|()| make_folder(cache));
    }
    let reason = damage::unusable(&path).map_or_else(|| read_key(&path).map_err(plain), Err);
    let reason = match reason {
        Ok(key) => return key,
        Err(reason) => reason,
    };
    let owes = fs::metadata(&journal).is_ok_and(|found| found.len() > journal::EMPTY.len() as u64);
    if path.exists() {
        damage::give_up(dir, NODE_KEY, &reason);
    } else if is_known || owes {
        damage::report(dir, NODE_KEY, "it is missing", None);
    }
    if owes {
        damage::give_up(dir, "journal", "the node.key that it was written with is lost");
    }
    let key = new_key();
    if let Err(error) = replace(dir, NODE_KEY, (encode_key(&key) + "\n").as_bytes())
        && dir.exists()
    {
        let text = "the next start can read neither the journal nor the compiled handlers of this one: make room, or see to \
                    the disk";
        tracing::error!(target: "picored::store", file = %path.display(), %error, text, "the server's own key cannot be kept");
    }
    key
}

/// Describes the error without its advice, which applies only to cluster keys.
fn plain(error: KeyError) -> String {
    match error {
        KeyError::Read { error, .. } => error.to_string(),
        KeyError::Content { reason, .. } => reason,
        KeyError::NotAFile(_) => "it is not a regular file".into(),
        KeyError::OpenToOthers { mode, .. } => format!("it is open to every user of this machine (mode {mode:04o})"),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn written_key_reads_back_and_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let key = new_key();
        create_key_file(&path, &key).unwrap();
        assert_eq!(read_key(&path).unwrap(), key);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
        assert_eq!(create_key_file(&path, &new_key()).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(read_key(&path).unwrap(), key);
    }

    #[test]
    fn bad_files_are_refused_with_file_and_reason_but_without_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let good = encode_key(&[7; 32]);
        for (text, reason) in [
            (String::new(), "empty"),
            (" \n\n".into(), "empty"),
            (format!("{good}\n{good}\n"), "the same key twice"),
            (format!("{good}\n{good}\n{good}\n"), "3 keys"),
            (format!("{good}\n\n{good}{good}\n"), "line 3 is not base64"),
            ("correct horse battery staple".into(), "not base64"),
            (good.trim_end_matches('=').into(), "not base64"),
            (STANDARD.encode([7; 31]), "31 bytes"),
            (STANDARD.encode([7; 64]), "64 bytes"),
        ] {
            fs::write(&path, &text).unwrap();
            fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
            let error = cluster_keys(Some(&path)).unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains(&path.display().to_string()), "{error}");
            assert!(text.trim().is_empty() || !error.contains(text.trim()), "{error}");
        }
    }

    #[test]
    fn whitespace_around_the_key_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        for text in [encode_key(&[7; 32]), format!(" {}\r\n\n", encode_key(&[7; 32]))] {
            fs::write(&path, &text).unwrap();
            fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
            assert_eq!(read_key(&path).unwrap(), [7; 32]);
        }
    }

    #[test]
    fn first_of_two_lines_is_the_primary_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        create_key_file(&path, &new_key()).unwrap();
        fs::write(&path, format!("{}\r\n{}", encode_key(&[7; 32]), encode_key(&[8; 32]))).unwrap();
        let found: Vec<_> = cluster_keys(Some(&path)).unwrap().fingerprints().iter().collect();
        assert_eq!(found, [7, 8].map(|byte| ClusterKey::new([byte; 32]).fingerprint()));
        assert!(read_key(&path).is_err(), "the node's own key is never rotated");
    }

    #[test]
    fn a_key_open_to_others_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        create_key_file(&path, &new_key()).unwrap();
        for mode in [0o644, 0o602, 0o604] {
            fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
            assert!(matches!(read_key(&path), Err(KeyError::OpenToOthers { mode: found, .. }) if found == mode));
        }
    }

    #[test]
    fn non_regular_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(read_key(dir.path()), Err(KeyError::NotAFile(_))));
        let error = read_key(&dir.path().join("none")).unwrap_err().to_string();
        assert!(error.contains("none") && error.contains("picored keygen"), "{error}");
    }
}
