//! The accept loop of all TCP servers. It limits the number of connections and serves them in parallel. They end when
//! the loop is dropped. Each server handles its own protocol.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The pause after the system could not accept a connection, for example because no file descriptors are left.
const PAUSE: Duration = Duration::from_millis(200);
/// Such a failure is logged at most this often.
const COMPLAIN_EVERY: Duration = Duration::from_secs(60);

/// Serves each connection with `serve` until dropped, at most `room` at once. More connections wait.
///
/// Returns an error if the listener's address is unknown, and otherwise never returns.
pub(crate) async fn each_connection<F, S>(listener: &TcpListener, room: usize, serve: F) -> io::Result<()>
where
    F: Fn(TcpStream) -> S,
    S: Future<Output = ()> + Send + 'static,
{
    let address = listener.local_addr()?;
    match each_accepted(address, move || listener.accept(), room, serve).await {}
}

/// Serves the connections from `accept`. If that fails, the current connections continue.
async fn each_accepted<A, T, F, S>(address: SocketAddr, accept: A, room: usize, serve: F) -> Infallible
where
    A: Fn() -> T,
    T: Future<Output = io::Result<(TcpStream, SocketAddr)>>,
    F: Fn(TcpStream) -> S,
    S: Future<Output = ()> + Send + 'static,
{
    let room = Arc::new(Semaphore::new(room));
    let mut connections = JoinSet::new();
    let mut complained: Option<Instant> = None;
    loop {
        let permit = Arc::clone(&room).acquire_owned().await.expect("the semaphore is never closed");
        let stream = match accept().await {
            Ok((stream, _)) => stream,
            // The client closed the connection before it was accepted.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => {
                if complained.is_none_or(|at| at.elapsed() >= COMPLAIN_EVERY) {
                    complained = Some(Instant::now());
                    tracing::warn!(target: "picored::accept", %address, %error, "cannot accept connections; trying again");
                }
                sleep(PAUSE).await;
                continue;
            }
        };
        let served = serve(stream);
        connections.spawn(async move {
            served.await;
            drop(permit);
        });
        while connections.try_join_next().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn connections_continue_when_no_more_can_be_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tries = Cell::new(0);
        let accept = || async {
            tries.set(tries.get() + 1);
            match tries.get() {
                2 => Err(io::Error::from_raw_os_error(libc::EMFILE)),
                _ => listener.accept().await,
            }
        };
        let echo = |mut stream: TcpStream| async move {
            while let Ok(byte) = stream.read_u8().await {
                stream.write_u8(byte).await.unwrap();
            }
        };
        let clients = async {
            let mut first = TcpStream::connect(address).await.unwrap();
            let mut second = TcpStream::connect(address).await.unwrap();
            for client in [&mut second, &mut first] {
                client.write_u8(7).await.unwrap();
                assert_eq!(client.read_u8().await.unwrap(), 7);
            }
        };
        tokio::select! {
            never = each_accepted(address, accept, 2, echo) => match never {},
            () = clients => {}
        }
        assert_eq!(tries.get(), 3, "one of them failed");
    }
}
