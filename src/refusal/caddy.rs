//! Reloads Caddy with the config that it is running, through its admin API.
//!
//! `systemctl reload caddy` loads the Caddyfile. That would erase for good whatever a deploy has changed through the API. And
//! unless the unit has `--force`, it does nothing if the file is unchanged.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HOST};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Caddy's default.
const ADMIN: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 2019));
/// A Caddy that hangs must not delay the renewal of the lease.
const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONFIG_LEN: usize = 64 << 20;

pub(super) fn reload() -> anyhow::Result<()> {
    block_on(async {
        let config = running_config().await?;
        let load = Request::post("/load").header(CONTENT_TYPE, "application/json");
        send(load.header(CACHE_CONTROL, "must-revalidate"), config).await.map(drop)
    })
}

/// Fails if a reload would fail for lack of the API.
pub(super) fn verify_api() -> anyhow::Result<()> {
    block_on(async { running_config().await.map(drop) })
}

async fn running_config() -> anyhow::Result<Bytes> {
    send(Request::get("/config/"), Bytes::new()).await
}

async fn send(request: Builder, body: Bytes) -> anyhow::Result<Bytes> {
    let stream = TcpStream::connect(ADMIN).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let response = sender.send_request(request.header(HOST, ADMIN.to_string()).body(Full::new(body))?).await?;
    ensure!(response.status().is_success(), "status {}", response.status().as_u16());
    let body = Limited::new(response.into_body(), MAX_CONFIG_LEN).collect().await;
    Ok(body.map_err(anyhow::Error::from_boxed)?.to_bytes())
}

fn block_on(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async { tokio::time::timeout(TIMEOUT, work).await? });
    result.with_context(|| format!("its admin API at {ADMIN} fails"))
}
