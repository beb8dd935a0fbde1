//! The journal's file format: a version line followed by records, each a group of changes under one checksum.
//!
//! Records are appended and synced. When most of the file is obsolete, it is compacted into a new file and renamed.
//! Each record is atomic. After a damaged record, reading resumes at the next mark. These functions block on disk I/O,
//! so they are called only on blocking threads.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ring::hmac;

use super::JournalError;

/// The values of the journal.
pub type Values = BTreeMap<String, Vec<u8>>;
/// New values by key; `None` deletes the key.
pub type Changes = BTreeMap<String, Option<Vec<u8>>>;

const VERSION: u32 = 1;
const TITLE: &[u8] = b"picored journal ";
const MARK: [u8; 4] = *b"rec\n";
/// Mark, length and checksum.
const HEAD: usize = 16;
/// The maximum size of a record: more than all handlers together may store.
const MAX_RECORD: usize = 8 << 20;
/// The file is not rewritten below this size.
const SMALL: u64 = 256 << 10;
/// The size of a record when the file is rewritten. Small records limit the loss if one is damaged.
const GROUP: usize = 4096;
const NONE: u32 = u32::MAX;
/// The maximum number of bytes read at false record starts. A handler's data may contain many of them.
const SEARCH: u64 = 16 << 20;

/// The key that authenticates records.
struct Key(hmac::Key);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key")
    }
}

impl Key {
    fn new(secret: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, &[TITLE, secret].concat()))
    }

    fn sum(&self, body: &[u8]) -> [u8; 8] {
        hmac::sign(&self.0, body).as_ref()[..8].try_into().expect("SHA-256 has more than 8 bytes")
    }

    fn record(&self, body: &[u8]) -> io::Result<Vec<u8>> {
        let length = u32::try_from(body.len()).ok().filter(|_| body.len() <= MAX_RECORD);
        let length = length.ok_or_else(|| io::Error::other("the changes are too large for the journal"))?;
        Ok([&MARK, &length.to_be_bytes()[..], &self.sum(body), body].concat())
    }
}

/// An open journal file.
#[derive(Debug)]
pub(super) struct Log {
    path: PathBuf,
    key: Key,
    /// The file; `None` until there is a value to store.
    file: Option<File>,
    /// The length of the part that is valid and synced.
    length: u64,
    /// The length at which the file is compacted.
    rewrite_at: u64,
    /// Whether the last error leaves the file's content uncertain, so that it must be rewritten.
    is_suspect: bool,
}

impl Log {
    /// Opens the file, if there is one, and reads it.
    pub(super) fn open(path: &Path, key: &[u8; 32]) -> Result<(Self, Values), JournalError> {
        let failed = |error| JournalError::Io { path: path.to_owned(), error };
        let mut is_closed = false;
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // The values can still be read. New ones go into a new file, if it can be created by then.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                is_closed = true;
                Some(File::open(path).map_err(failed)?)
            }
            Err(error) => return Err(failed(error)),
        };
        let key = Key::new(key);
        let mut log = Self { path: path.to_owned(), key, file, length: 0, rewrite_at: SMALL, is_suspect: false };
        let Some(file) = &log.file else { return Ok((log, Values::new())) };
        let end = file.metadata().map_err(failed)?.len();
        if let Some(found) = version(file, end).map_err(failed)?.filter(|found| *found > VERSION) {
            return Err(JournalError::Newer { path: path.to_owned(), found, known: VERSION });
        }
        let Replayed { values, length, damaged } = replay(file, end, &log.key).map_err(failed)?;
        let is_unreadable = values.is_empty() && length <= super::EMPTY.len() as u64;
        if length < end && !is_unreadable {
            tracing::warn!(
                target: "picored::store", file = %path.display(), bytes = end - length,
                "the end of the journal is incomplete: a write was cut off, or the file is damaged. The values before it are used"
            );
        }
        log.length = length;
        log.rewrite_at = SMALL.max(length.saturating_mul(2));
        let damaged = if is_unreadable { end - length } else { damaged };
        log.is_suspect = is_closed || length < end || damaged > 0;
        // A journal always has its first line.
        if damaged > 0 || end == 0 {
            log.put_aside(damaged);
        }
        Ok((log, values))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps a copy of the damaged file for the operator. The file itself is rewritten with the next change.
    fn put_aside(&self, damaged: u64) {
        let aside = self.path.with_extension("damaged");
        let kept = fs::remove_file(&aside).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        });
        let kept = kept.and_then(|()| fs::hard_link(&self.path, &aside));
        tracing::error!(
            target: "picored::store", file = %self.path.display(), bytes = damaged,
            copy = kept.is_ok().then(|| aside.display().to_string()),
            "the journal is damaged: some retries, dead letters or handler state may be lost or old. Check the disk"
        );
    }

    /// Writes these changes and returns when they are on disk. After an error, all earlier values remain intact.
    pub(super) fn write(&mut self, changes: &Changes) -> io::Result<()> {
        let written = match &self.file {
            Some(file) if !self.is_suspect && self.length < self.rewrite_at => {
                append(file, self.length, changes, &self.key).map(|length| self.length = length)
            }
            _ => self.rewrite(changes),
        };
        self.is_suspect = written.is_err();
        written
    }

    fn rewrite(&mut self, changes: &Changes) -> io::Result<()> {
        let mut values = match &self.file {
            Some(file) => replay(file, self.length, &self.key)?.values,
            None => Values::new(),
        };
        apply(&mut values, changes.iter().map(|(key, value)| (key.clone(), value.clone())));
        let beside = self.path.with_extension("new");
        let written = write_new(&beside, &values, &self.key).and_then(|new| {
            fs::rename(&beside, &self.path)?;
            Ok(new)
        });
        let (file, length) = written.inspect_err(|_| {
            // On a full disk, the unfinished file would waste space.
            let _ = fs::remove_file(&beside);
        })?;
        (self.file, self.length) = (Some(file), length);
        self.rewrite_at = SMALL.max(length.saturating_mul(4));
        // The new file is complete, but without this sync the old one may come back after a power cut.
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }
}

fn append(file: &File, length: u64, changes: &Changes, key: &Key) -> io::Result<u64> {
    let record = key.record(&encode(changes.iter().map(|(key, value)| (key.as_str(), value.as_deref()))))?;
    file.write_all_at(&record, length)?;
    file.sync_data()?;
    Ok(length + record.len() as u64)
}

/// Writes a new file with all `values`, and syncs it.
fn write_new(path: &Path, values: &Values, key: &Key) -> io::Result<(File, u64)> {
    let mut options = OpenOptions::new();
    let mut file = options.read(true).write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let title = [TITLE, VERSION.to_string().as_bytes(), b"\n"].concat();
    file.write_all(&title)?;
    let (mut length, mut group) = (title.len() as u64, Vec::new());
    let mut left = values.iter().peekable();
    while let Some((name, value)) = left.next() {
        group.extend(encode([(name.as_str(), Some(value.as_slice()))]));
        if group.len() >= GROUP || left.peek().is_none() {
            let record = key.record(&std::mem::take(&mut group))?;
            file.write_all(&record)?;
            length += record.len() as u64;
        }
    }
    file.sync_all()?;
    Ok((file, length))
}

/// The version in the first line; `None` if the line is not valid.
fn version(file: &File, end: u64) -> io::Result<Option<u32>> {
    let mut line = [0; TITLE.len() + 11];
    let some = line.len().min(usize::try_from(end).unwrap_or(usize::MAX));
    file.read_exact_at(&mut line[..some], 0)?;
    let rest = line[..some].strip_prefix(TITLE).and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    Ok(rest.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok()))
}

struct Replayed {
    values: Values,
    /// The end of the last valid record.
    length: u64,
    /// The number of damaged bytes before that.
    damaged: u64,
}

fn replay(file: &File, end: u64, key: &Key) -> io::Result<Replayed> {
    let title = (TITLE.len() + VERSION.to_string().len() + 1) as u64;
    let begin = if version(file, end)? == Some(VERSION) { title.min(end) } else { 0 };
    let mut found = Replayed { values: Values::new(), length: begin, damaged: 0 };
    let (mut at, mut searched) = (begin, 0);
    while let Some(mark) = find_mark(file, at, end)?.filter(|_| searched <= SEARCH) {
        let Some(body) = read_body(file, mark, end)? else {
            at = mark + 1;
            continue;
        };
        match decode(&body.bytes).filter(|_| key.sum(&body.bytes) == body.sum) {
            Some(changes) => {
                found.damaged += mark - found.length;
                apply(&mut found.values, changes);
                (found.length, at) = (body.next, body.next);
            }
            None => (at, searched) = (mark + 1, searched + body.bytes.len() as u64),
        }
    }
    Ok(found)
}

fn apply(values: &mut Values, changes: impl IntoIterator<Item = (String, Option<Vec<u8>>)>) {
    for (key, value) in changes {
        match value {
            Some(value) => drop(values.insert(key, value)),
            None => drop(values.remove(&key)),
        }
    }
}

/// Finds the next offset at which a record may start.
fn find_mark(file: &File, from: u64, end: u64) -> io::Result<Option<u64>> {
    let (mut window, mut at) = ([0; 4096], from);
    while at + HEAD as u64 <= end {
        let some = window.len().min(usize::try_from(end - at).unwrap_or(usize::MAX));
        file.read_exact_at(&mut window[..some], at)?;
        if let Some(place) = window[..some].windows(MARK.len()).position(|bytes| bytes == MARK) {
            return Ok(Some(at + place as u64));
        }
        at += (some - MARK.len() + 1) as u64;
    }
    Ok(None)
}

struct Body {
    bytes: Vec<u8>,
    sum: [u8; 8],
    /// The end of the record.
    next: u64,
}

/// The possible record at `at`, if the file is long enough.
fn read_body(file: &File, at: u64, end: u64) -> io::Result<Option<Body>> {
    if at + HEAD as u64 > end {
        return Ok(None);
    }
    let (mut length, mut sum) = ([0; 4], [0; 8]);
    file.read_exact_at(&mut length, at + 4)?;
    file.read_exact_at(&mut sum, at + 8)?;
    let (length, begin) = (u32::from_be_bytes(length), at + HEAD as u64);
    let next = begin + u64::from(length);
    if next > end || length as usize > MAX_RECORD {
        return Ok(None);
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, begin)?;
    Ok(Some(Body { bytes, sum, next }))
}

/// Keys and values as bytes. Each is shorter than 4 GiB.
pub fn encode<'a>(changes: impl IntoIterator<Item = (&'a str, Option<&'a [u8]>)>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (key, value) in changes {
        let length = u32::try_from(key.len()).expect("keys are short");
        bytes.extend(length.to_be_bytes());
        bytes.extend(key.as_bytes());
        let length = value.map_or(NONE, |value| u32::try_from(value.len()).expect("values are small"));
        bytes.extend(length.to_be_bytes());
        bytes.extend(value.unwrap_or_default());
    }
    bytes
}

/// The changes that [`encode`] encoded; `None` if the bytes are not valid.
pub fn decode(mut bytes: &[u8]) -> Option<Vec<(String, Option<Vec<u8>>)>> {
    let mut changes = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let (value, rest) = match u32::from_be_bytes(*length) {
            NONE => (None, rest),
            length => rest.split_at_checked(length as usize).map(|(value, rest)| (Some(value.to_vec()), rest))?,
        };
        changes.push((String::from_utf8(key.to_vec()).ok()?, value));
        bytes = rest;
    }
    Some(changes)
}
