//! The limits of the HTTP capability, each with its default and a sensible range.

use std::time::Duration;

use crate::net::lookup;

/// What one run may do over HTTP. Exceeding a limit returns an error to the guest and does not stop the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpLimits {
    /// Requests in a run, refused ones included. Default 100; 1 to 10 000.
    pub requests: u32,
    /// Bytes of a request's headers. Default 16 KiB; 1 KiB to 64 KiB.
    pub request_header_bytes: usize,
    /// Bytes of a request's body. Default 1 MiB; 0 to 32 MiB.
    pub request_body_bytes: usize,
    /// Bytes of a response's status line and headers. Default 16 KiB; 8 KiB (the least that the HTTP library reads
    /// with) to 256 KiB.
    pub response_header_bytes: usize,
    /// Bytes of a response's body. Default 1 MiB; 1 KiB to 32 MiB.
    pub response_body_bytes: usize,
    /// Bytes of all responses' bodies in a run. Default 8 MiB; `response_body_bytes` to 256 MiB.
    pub run_body_bytes: usize,
    /// Resolving a name. Default 12 s; 100 ms to 30 s.
    pub resolve: Duration,
    /// Connecting to one address, and TLS. Default 3 s each; 100 ms to 30 s.
    pub connect: Duration,
    /// A whole request, from the first to the last byte. Default 15 s; 100 ms to 300 s; never beyond the run's
    /// deadline.
    pub total: Duration,
    /// The time without any answer after which a stock DNS handler leaves its work to a stand-in. Default 10 s; 100 ms to
    /// `total`.
    pub silence: Duration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            requests: 100,
            request_header_bytes: 16 << 10,
            request_body_bytes: 1 << 20,
            response_header_bytes: 16 << 10,
            response_body_bytes: 1 << 20,
            run_body_bytes: 8 << 20,
            resolve: lookup::TIMEOUT,
            connect: Duration::from_secs(3),
            total: Duration::from_secs(15),
            silence: Duration::from_secs(10),
        }
    }
}
