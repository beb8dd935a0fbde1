//! Request bodies of commands: none, or an upload that is streamed to disk and never held in memory.
//!
//! The client sends the bytes rather than a path, because the daemon may lack permission to read the file and the file
//! may change in the meantime.

use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::body::Incoming;

use super::{ApiError, Commands};

/// The request body that a command takes.
pub trait Body: Debug + Send + Sized {
    /// Whether the client sends bytes, which must be drained if the command is refused.
    const IS_UPLOAD: bool;

    /// Reads the body.
    fn receive(body: Incoming, commands: &Commands) -> impl Future<Output = Result<Self, ApiError>> + Send;
}

impl Body for () {
    const IS_UPLOAD: bool = false;

    async fn receive(body: Incoming, _: &Commands) -> Result<(), ApiError> {
        let empty = Limited::new(body, 0).collect().await;
        empty.map(drop).map_err(|_| ApiError::bad_request("send no body with this request"))
    }
}

impl Body for Upload {
    const IS_UPLOAD: bool = true;

    async fn receive(body: Incoming, commands: &Commands) -> Result<Self, ApiError> {
        Self::write(&commands.upload_dir, commands.max_upload_bytes, body).await
    }
}

/// A file (0600) in the upload directory. It is removed on drop unless it was moved.
#[derive(Debug)]
pub struct Upload {
    path: PathBuf,
}

impl Drop for Upload {
    fn drop(&mut self) {
        // Fails harmlessly if the file was moved.
        let _ = fs::remove_file(&self.path);
    }
}

impl Upload {
    /// Takes ownership of the file at `path`.
    pub fn of(path: PathBuf) -> Self {
        Self { path }
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes `body` to a new file in `directory`. Fails if it is too large, is interrupted, or cannot be written.
    async fn write(directory: &Path, max_bytes: u64, mut body: Incoming) -> Result<Self, ApiError> {
        let failed = |error: io::Error| {
            let reason = format!("cannot write to {}: {error}", directory.display());
            ApiError::new(StatusCode::INSUFFICIENT_STORAGE, reason)
        };
        let (upload, mut file) = Self::create(directory).map_err(failed)?;
        let mut remaining = max_bytes;
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| ApiError::bad_request(format!("the upload was interrupted: {error}")))?;
            let Some(bytes) = frame.data_ref() else { continue };
            remaining = remaining.checked_sub(bytes.len() as u64).ok_or_else(|| {
                let reason = format!("the upload is too large: at most {} MiB are accepted", max_bytes >> 20);
                ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
            })?;
            // Writing a few KiB to the page cache is too quick to need a blocking thread.
            file.write_all(bytes).map_err(failed)?;
        }
        Ok(upload)
    }

    fn create(directory: &Path) -> io::Result<(Self, File)> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let path = directory.join(format!("upload-{}", NUMBER.fetch_add(1, Ordering::Relaxed)));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok((Self::of(path), file))
    }
}
