//! An HTTP proxy on a loopback address that records its requests. It only connects to loopback addresses.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};

use crate::tcp::Listener;

/// A running proxy, which ends with the test's process.
pub struct Proxy {
    /// Its port at 127.0.0.1.
    pub port: u16,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    /// Starts it on a free port.
    pub fn start() -> Self {
        let seen = Arc::<Mutex<Vec<String>>>::default();
        let kept = seen.clone();
        let port = Listener::new().serve_blocking(move |stream| serve(stream, &kept)).port();
        Self { port, seen }
    }

    /// The heads of the requests so far, in lower case.
    pub fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

fn serve(mut near: TcpStream, seen: &Mutex<Vec<String>>) {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") && matches!(near.read(&mut byte), Ok(1)) {
        head.push(byte[0]);
    }
    let head = String::from_utf8(head).unwrap().to_lowercase();
    seen.lock().unwrap().push(head.clone());
    let Some(server) = head.strip_prefix("connect ") else {
        let body = "from the proxy";
        let _ = write!(near, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        return;
    };
    let server: SocketAddr = server.split(' ').next().unwrap().parse().unwrap();
    assert!(server.ip().is_loopback(), "tests only connect to loopback addresses");
    let Ok(mut far) = TcpStream::connect(server) else {
        let _ = near.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n");
        return;
    };
    near.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").unwrap();
    let (mut from, mut to) = (near.try_clone().unwrap(), far.try_clone().unwrap());
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
    let _ = std::io::copy(&mut far, &mut near);
    let _ = near.shutdown(Shutdown::Write);
}
