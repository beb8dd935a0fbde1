//! PowerDNS for the tests, with the zone `example.org.`: the server inside picored, or Debian's with its SQLite
//! backend. Both are asked and changed by their API alone, as an operator would, so that a test cannot tell which it
//! has.

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use picored::demo::api;
use picored::demo::zone::Zone;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::debian_powerdns::{NEEDED, PROGRAM, arguments, create_database};
use crate::process::Process;
use crate::wait::{found, until};

/// What the API wants to see.
pub const KEY: &str = "key-of-the-api";
/// The name whose records are kept.
pub const NAME: &str = "www.example.org.";
/// Where the API keeps all zones.
pub const ZONES: &str = "/api/v1/servers/localhost/zones";

/// Which server.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// The one inside picored.
    Embedded,
    /// Debian's.
    Debian,
}

/// A server with the zone, and nothing in it but what a zone must have. Dropped, it is gone.
pub struct Server {
    address: SocketAddr,
    _alive: Alive,
}

enum Alive {
    Embedded { _tasks: JoinSet<()> },
    Debian { _process: Process, _folder: TempDir },
}

impl Server {
    /// Starts it on a loopback address.
    pub async fn start(kind: Kind) -> Self {
        match kind {
            Kind::Embedded => Self::embedded().await,
            Kind::Debian => Self::debian().await,
        }
    }

    async fn embedded() -> Self {
        let zone = Arc::new(Zone::new("example.org.", [127, 0, 0, 1].into()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, mut tasks) = (listener.local_addr().unwrap(), JoinSet::new());
        tasks.spawn(async move { panic!("{:?}", api::serve(listener, zone, KEY).await) });
        Self { address, _alive: Alive::Embedded { _tasks: tasks } }
    }

    async fn debian() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (database, log) = (create_database(folder.path()).unwrap(), folder.path().join("log"));
        let (address, dns) = own_addresses();
        let process = Command::new(PROGRAM)
            .args(arguments(&database, dns, address, "127.0.0.0/8", KEY))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .map(Process::new)
            .expect(NEEDED);
        let says = || format!(": {}", fs::read_to_string(&log).unwrap_or_default());
        let takes_connections = found(async || TcpStream::connect(address).await.ok());
        until("PowerDNS takes connections", says, takes_connections).await;
        let server = Self { address, _alive: Alive::Debian { _process: process, _folder: folder } };
        let zone = json!({ "name": "example.org.", "kind": "Native", "nameservers": ["ns.example.org."] });
        let (status, said) = server.exchange(Method::POST, ZONES, &zone).await;
        assert_eq!(status, 201, "{said}");
        server
    }

    /// `http://ADDRESS:PORT`
    pub fn origin(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Where Debian's server answers queries: at the port after that of its API.
    pub fn dns_address(&self) -> SocketAddr {
        SocketAddr::new(self.address.ip(), self.address.port() + 1)
    }

    /// Replaces the records of one type of the name. A record is its content, and whether it is disabled.
    pub async fn put(&self, kind: &str, ttl: u32, records: &[(&str, bool)]) {
        self.put_at(NAME, kind, ttl, records).await;
    }

    /// The same for another name, which has the final dot.
    pub async fn put_at(&self, name: &str, kind: &str, ttl: u32, records: &[(&str, bool)]) {
        let records: Vec<_> =
            records.iter().map(|(content, off)| json!({ "content": content, "disabled": off })).collect();
        let set = json!({ "name": name, "type": kind, "changetype": "REPLACE", "ttl": ttl, "records": records });
        self.patch(&[set]).await;
    }

    /// Replaces the A record of a name by a CNAME in one request, so that no handler can write in between.
    pub async fn replace_by_cname(&self, name: &str, target: &str) {
        let delete = json!({ "name": name, "type": "A", "changetype": "DELETE" });
        let records = json!([{ "content": target, "disabled": false }]);
        let add = json!({ "name": name, "type": "CNAME", "changetype": "REPLACE", "ttl": 60, "records": records });
        self.patch(&[delete, add]).await;
    }

    async fn patch(&self, sets: &[Value]) {
        let (path, body) = (format!("{ZONES}/example.org."), json!({ "rrsets": sets }));
        // With SQLite, PowerDNS answers 500 while a handler's write has locked the database.
        let answer = found(async || Some(self.exchange(Method::PATCH, &path, &body).await).filter(|it| it.0 != 500));
        let (status, said) = until("PowerDNS can write", String::new, answer).await;
        assert_eq!(status, 204, "{said}");
    }

    /// Changes settings of the zone, such as its kind.
    pub async fn set(&self, settings: &Value) {
        let (status, said) = self.exchange(Method::PUT, &format!("{ZONES}/example.org."), settings).await;
        assert_eq!(status, 204, "{said}");
    }

    /// The records of the name by type, each with its TTL, its content and whether it is disabled; in order.
    pub async fn records(&self) -> Vec<(String, u64, String, bool)> {
        self.records_at(NAME).await
    }

    /// The same for another name, which has the final dot.
    pub async fn records_at(&self, name: &str) -> Vec<(String, u64, String, bool)> {
        let mut found = Vec::new();
        for set in self.zone().await["rrsets"].as_array().unwrap() {
            for record in set["records"].as_array().unwrap().iter().filter(|_| set["name"] == name) {
                let text = |value: &Value| value.as_str().unwrap().to_owned();
                let (ttl, off) = (set["ttl"].as_u64().unwrap(), record["disabled"].as_bool().unwrap());
                found.push((text(&set["type"]), ttl, text(&record["content"]), off));
            }
        }
        found.sort();
        found
    }

    /// The addresses that the name answers with.
    pub async fn published(&self) -> Vec<IpAddr> {
        let records = self.records().await.into_iter().filter(|(.., disabled)| !disabled);
        let mut addresses: Vec<_> = records.map(|(_, _, content, _)| content.parse().unwrap()).collect();
        addresses.sort();
        addresses
    }

    /// Grows with every change.
    pub async fn serial(&self) -> u64 {
        self.zone().await["serial"].as_u64().unwrap()
    }

    async fn zone(&self) -> Value {
        let (status, zone) = self.exchange(Method::GET, &format!("{ZONES}/example.org."), &Value::Null).await;
        assert_eq!(status, 200, "{zone}");
        zone
    }

    async fn exchange(&self, method: Method, path: &str, body: &Value) -> (u16, Value) {
        let stream = TokioIo::new(TcpStream::connect(self.address).await.unwrap());
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        let _connection = tokio::spawn(connection);
        let body: Full<Bytes> = if body.is_null() { Full::default() } else { Full::from(body.to_string()) };
        let request = Request::builder().method(method).uri(path).header("host", self.address.to_string());
        let request = request.header("x-api-key", KEY).body(body).unwrap();
        let response = sender.send_request(request).await.unwrap();
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }
}

/// Addresses for an API and for DNS that nobody else has: the loopback network has room for every process.
pub fn own_addresses() -> (SocketAddr, SocketAddr) {
    static NEXT: AtomicU16 = AtomicU16::new(20_000);
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ports = NEXT.fetch_add(2, Ordering::Relaxed);
    let address = Ipv4Addr::new(127, 64 | high, middle, low);
    ((address, ports).into(), (address, ports + 1).into())
}
