//! Collects what a command prints, in bounded memory, and redacts it.
//!
//! People get the end of the output. A handler that decides by it gets the whole standard output or none of it, and no
//! warnings from standard error. Called by `command`.

use std::io::{self, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::Command;
use std::time::Duration;

use picored_core::types::text::printable;
use rustix::event::{PollFd, PollFlags, poll};

use super::action::Redact;
use super::{Error, ErrorKind};

/// How much of the end of a command's output people get, in bytes.
const MAX_TAIL_LEN: usize = 4 << 10;
/// How much standard output a handler may read, in bytes.
const MAX_STDOUT_LEN: usize = 64 << 10;
/// The capacity of a pipe: one read of this size empties it.
const PIPE_CAPACITY: usize = 64 << 10;

/// Whether standard output and standard error share one pipe.
#[derive(Clone, Copy)]
pub(super) enum Capture {
    Merged,
    Separate,
}

pub(super) struct Output {
    stdout: Stream,
    /// `None` if it is merged into `stdout`.
    stderr: Option<Stream>,
}

impl Output {
    /// Redirects the output of `command`.
    pub(super) fn attach(command: &mut Command, capture: Capture) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let stderr = match capture {
            Capture::Merged => {
                command.stderr(writer.try_clone()?);
                None
            }
            Capture::Separate => {
                let (reader, writer) = io::pipe()?;
                command.stderr(writer);
                Some(Stream::new(reader))
            }
        };

        command.stdout(writer);
        Ok(Self { stdout: Stream::new(reader), stderr })
    }

    /// Reads once from each pipe, waiting at most `timeout`.
    pub(super) fn collect(&mut self, timeout: Duration) {
        self.stdout.collect(timeout);
        if let Some(stderr) = &mut self.stderr {
            stderr.collect(Duration::ZERO);
        }
    }

    /// The last lines, made printable. A separate standard error is preferred, because it explains a failure.
    pub(super) fn into_tail(mut self, redact: &Redact) -> String {
        self.collect(Duration::ZERO);
        let mut stream = self.stderr.filter(|it| !it.bytes.is_empty()).unwrap_or(self.stdout);
        stream.keep_last(MAX_TAIL_LEN);

        let text = redact(&String::from_utf8_lossy(&stream.bytes));
        // The cut may be inside a secret, whose rest could not be redacted. No secret has a line break.
        let text = match text.split_once('\n') {
            _ if !stream.is_truncated => &*text,
            Some((_, rest)) if !rest.trim().is_empty() => rest,
            _ => "(the last line is too long to show)",
        };
        let lines: Vec<_> = text.trim().lines().map(printable).collect();
        format!("{}{}", if stream.is_truncated { "..." } else { "" }, lines.join("\n"))
    }

    /// The standard output, without the white space at its end.
    pub(super) fn into_stdout(mut self, redact: &Redact) -> Result<String, Error> {
        self.collect(Duration::ZERO);
        if self.stdout.is_truncated {
            let limit = MAX_STDOUT_LEN >> 10;
            let reason = format!("the command has run, but printed more than {limit} KiB: let it print less");
            return Err(Error::new(ErrorKind::Limit, reason));
        }

        Ok(redact(&String::from_utf8_lossy(&self.stdout.bytes)).trim_end().to_owned())
    }
}

/// The end of what was written to a pipe.
struct Stream {
    /// `None` once all writers have closed it.
    pipe: Option<PipeReader>,
    bytes: Vec<u8>,
    is_truncated: bool,
}

impl Stream {
    const fn new(pipe: PipeReader) -> Self {
        Self { pipe: Some(pipe), bytes: Vec::new(), is_truncated: false }
    }

    fn collect(&mut self, timeout: Duration) {
        let Some(pipe) = &mut self.pipe else { return std::thread::sleep(timeout) };
        if !wait_readable(pipe.as_fd(), timeout) {
            return;
        }

        let mut chunk = [0; PIPE_CAPACITY];
        match pipe.read(&mut chunk) {
            Ok(count @ 1..) => self.bytes.extend_from_slice(&chunk[..count]),
            Ok(_) | Err(_) => self.pipe = None,
        }
        self.keep_last(MAX_STDOUT_LEN);
    }

    fn keep_last(&mut self, len: usize) {
        let excess = self.bytes.len().saturating_sub(len);
        self.bytes.drain(..excess);
        self.is_truncated |= excess > 0;
    }
}

/// Returns whether a read would not block, waiting at most `timeout`.
pub(super) fn wait_readable(fd: BorrowedFd<'_>, timeout: Duration) -> bool {
    let timeout = timeout.try_into().expect("timeouts are short");
    matches!(poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timeout)), Ok(1..))
}
