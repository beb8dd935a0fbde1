//! Raw TCP servers, on which all other servers of the tests are built.
//!
//! A server runs on the test's runtime and ends with it. If the test has none, the server runs until the process ends.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::thread;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::task::{JoinHandle, JoinSet};

/// A runtime on a thread of its own. Enter it to keep a new server off the thread that is being measured.
pub fn background() -> &'static Handle {
    static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let handle = runtime.handle().clone();
        thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        handle
    });
    &RUNTIME
}

/// Sends `request`, and returns all that comes until the server closes the connection.
pub async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// The same on a new connection.
pub async fn ask(address: SocketAddr, request: &str) -> String {
    exchange(TcpStream::connect(address).await.unwrap(), request).await
}

/// A listening socket. The test either takes its connections one by one, or turns it into a server.
pub struct Listener {
    socket: TcpListener,
    runtime: Handle,
}

impl Listener {
    /// Listens on a free port of 127.0.0.1.
    pub fn new() -> Self {
        Self::at("127.0.0.1:0")
    }

    /// Listens at `address`.
    pub fn at(address: impl ToSocketAddrs) -> Self {
        let socket = std::net::TcpListener::bind(address).unwrap();
        socket.set_nonblocking(true).unwrap();
        let runtime = Handle::try_current().unwrap_or_else(|_| background().clone());
        let _entered = runtime.enter();
        Self { socket: TcpListener::from_std(socket).unwrap(), runtime: runtime.clone() }
    }

    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.socket.local_addr().unwrap()
    }

    /// `http://ADDRESS:PORT`
    pub fn origin(&self) -> String {
        format!("http://{}", self.address())
    }

    /// Waits for the next connection, without a time limit.
    pub async fn connection(&self) -> TcpStream {
        self.socket.accept().await.unwrap().0
    }

    /// Closes the socket, and returns the number of connections that were still waiting.
    pub fn count_waiting(self) -> usize {
        self.socket.into_std().unwrap().incoming().map_while(Result::ok).count()
    }

    /// Serves one connection after the other within the caller's task, so `handle` may borrow and its panic fails the test.
    /// Never returns.
    pub async fn serve_inline(&self, mut handle: impl AsyncFnMut(TcpStream)) {
        loop {
            handle(self.connection().await).await;
        }
    }

    /// Serves each connection in a task of its own.
    pub fn serve<F>(self, mut handle: impl FnMut(TcpStream) -> F + Send + 'static) -> Serving
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let address = self.address();
        let task = self.runtime.clone().spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    stream = self.connection() => drop(connections.spawn(handle(stream))),
                    // A failed assertion ends the server, so that a client's retry cannot hide it.
                    Some(ended) = connections.join_next() => drop(ended.unwrap()),
                }
            }
        });
        Serving { address, task }
    }

    /// Serves each connection on a thread of its own until the process ends, even while the test blocks its runtime.
    pub fn serve_blocking(self, handle: impl Fn(std::net::TcpStream) + Send + Sync + 'static) -> SocketAddr {
        let (address, socket, handle) = (self.address(), self.socket.into_std().unwrap(), Arc::new(handle));
        socket.set_nonblocking(false).unwrap();
        thread::spawn(move || {
            for stream in socket.incoming() {
                let handle = handle.clone();
                thread::spawn(move || handle(stream.unwrap()));
            }
        });
        address
    }

    /// Closes each connection at once, which is enough for a TCP check.
    pub fn serve_nothing(self) -> Serving {
        self.serve(|_| async {})
    }

    /// Forwards each connection to `target`.
    pub fn relay_to(self, target: SocketAddr) -> Serving {
        self.serve(move |mut client| async move {
            tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
        })
    }
}

/// A running server. Dropping this value does not stop it.
pub struct Serving {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Serving {
    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// `http://ADDRESS:PORT`
    pub fn origin(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Stops the server, and waits until its port is closed.
    pub async fn stop(self) {
        self.abort();
        assert!(self.task.await.unwrap_err().is_cancelled());
    }

    pub(crate) fn abort(&self) {
        self.task.abort();
    }
}

/// An address that refuses connections. No other test can get it while the socket lives.
pub fn closed_port() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    (socket.local_addr().unwrap(), socket)
}
