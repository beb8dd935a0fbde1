//! The real servers that the checks run against, and the files that they need.

use std::fs::{self};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use picored::checks::Prober;
use picored_core::config::{App, Config};
use picored_testkit::site::Site;
use picored_testkit::wait::{found, until};
use tokio::net::TcpStream;

use crate::recipes::programs::{Program, output};

/// A root, and a certificate for `localhost` from it.
pub(super) const CA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tls/ca.pem");
const CERTIFICATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tls/cert.pem");
const KEY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tls/key.pem");
/// The content of the secret `key`.
pub(super) const SECRET: &str = "correct-horse-battery";

/// gRPC's own health service. Its arguments are the plain address, the TLS address, the socket and the PEM files.
const GRPC_SERVER: &str = r#"
import concurrent.futures, sys
import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

plain, secure, socket, secret, *files = sys.argv[1:]
key, certificate, clients = (open(name, "rb").read() for name in files)

class Health(health.HealthServicer):
    def Check(self, request, context):
        token = dict(context.invocation_metadata()).get("authorization")
        if request.service == "private" and token != f"Bearer {secret}":
            context.abort(grpc.StatusCode.UNAUTHENTICATED, f"wrong token: {token}")
        return super().Check(request, context)

service, server = Health(), grpc.server(concurrent.futures.ThreadPoolExecutor(2))
for name, status in {"private": "SERVING", "a" * 200: "SERVING", "shop.Orders": "NOT_SERVING"}.items():
    service.set(name, health_pb2.HealthCheckResponse.ServingStatus.Value(status))
health_pb2_grpc.add_HealthServicer_to_server(service, server)
server.add_insecure_port(f"unix:{socket}")
server.add_secure_port(secure, grpc.ssl_server_credentials([(key, certificate)], clients, True))
server.add_insecure_port(plain)
server.start()
server.wait_for_termination()
"#;

/// Creates the self-signed `NAME.crt` and `NAME.key`.
pub(super) fn client_certificate(site: &Site, name: &str) -> (PathBuf, PathBuf) {
    let (certificate, key) = (site.path(&format!("{name}.crt")), site.path(&format!("{name}.key")));
    let arguments = format!("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN={name}");
    output(Command::new("openssl").args(arguments.split(' ')).arg("-out").arg(&certificate).arg("-keyout").arg(&key));
    (certificate, key)
}

/// Starts a server, and waits until it listens at all `addresses`.
async fn start(site: &Site, name: &str, command: &mut Command, addresses: &[SocketAddr]) -> Program {
    let log = site.path(&format!("{name}.log"));
    let program = Program::start(command, &log);
    for address in addresses {
        let listens = found(async || TcpStream::connect(address).await.ok());
        until(&format!("{name} listens\n"), || fs::read_to_string(&log).unwrap(), listens).await;
    }
    program
}

/// Starts nginx with these `server` blocks. It opens their sockets in order, so `last` is the last one's address.
pub(super) async fn nginx(site: &Site, name: &str, servers: &str, last: SocketAddr) -> Program {
    let own = site.path(name).display().to_string();
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path {own}.{it};"));
    let config = format!(
        "daemon off; master_process off; pid {own}.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; {} ssl_certificate {CERTIFICATE}; ssl_certificate_key {KEY};\n{servers}\n}}",
        temporary.concat()
    );
    let config = site.write_private(&format!("{name}.conf"), &config);
    let program = start(site, name, Command::new("/usr/sbin/nginx").arg("-c").arg(config), &[last]).await;
    // nginx writes this file once all its sockets listen.
    let is_ready = found(async || Path::new(&format!("{own}.pid")).exists().then_some(()));
    site.until("nginx is ready", is_ready).await;
    program
}

/// Starts HAProxy with these frontends. `site.path("server.pem")` is its certificate.
pub(super) async fn haproxy(site: &Site, frontends: &str, addresses: &[SocketAddr]) -> Program {
    site.write_private("server.pem", &[CERTIFICATE, KEY].map(|path| fs::read_to_string(path).unwrap()).concat());
    let config = format!("global\nmaxconn 64\nnbthread 1\ndefaults\nmode http\ntimeout client 3m\n{frontends}\n");
    let config = site.write_private("haproxy.cfg", &config);
    start(site, "haproxy", Command::new("/usr/sbin/haproxy").args(["-db", "-f"]).arg(config), addresses).await
}

/// Starts the gRPC server, also at `site.path("grpc.sock")`. At `secure` it wants a certificate from `clients`.
pub(super) async fn grpc(site: &Site, plain: SocketAddr, secure: SocketAddr, clients: &Path) -> Program {
    let python = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/grpc/bin/python");
    assert!(python.exists(), "no {}: run .ci/install", python.display());
    let mut command = Command::new(python);
    command.args(["-c", GRPC_SERVER, &plain.to_string(), &secure.to_string()]).arg(site.path("grpc.sock"));
    start(site, "grpc", command.args([SECRET, KEY, CERTIFICATE]).arg(clients), &[plain, secure]).await
}

/// The text of a config with one application, whose check has these keys. The secret `key` is [`SECRET`], and `wrong`
/// is another one.
pub(super) fn config(site: &Site, keys: &str) -> String {
    let (key, wrong) = (site.write_private("secret", SECRET), site.write_private("wrong", "not-the-secret"));
    format!(
        "[node]\nname = 'a'\nbind = '127.0.0.1:7946'\nstate_dir = {:?}\n[cluster]\nname = 'b'\n\
         [secrets]\nkey = {{ file = {key:?} }}\nwrong = {{ file = {wrong:?} }}\n\
         [[app]]\nname = 'www'\npublish = ['192.0.2.1']\ntimeout = '1m'\ncheck = {{ {keys} }}",
        site.path("state")
    )
}

/// The application of [`config`], and its prober.
pub(super) fn prober(site: &Site, keys: &str) -> (Prober, App) {
    let mut apps = Config::parse(&config(site, keys)).unwrap_or_else(|errors| panic!("{errors}")).apps;
    (Prober::new(&apps, Arc::default()).unwrap(), apps.remove(0))
}

/// Probes each check. It must pass if its text is empty, and otherwise fail for a reason that has the text.
pub(super) async fn assert_verdicts(site: &Site, rows: &[(String, &str)]) {
    let mut wrong = Vec::new();
    for (keys, expected) in rows {
        let (prober, app) = prober(site, keys);
        match prober.probe(&app).await {
            Ok(()) if expected.is_empty() => {}
            Err(reason) if !expected.is_empty() && reason.contains(expected) && !reason.contains(SECRET) => {}
            verdict => wrong.push(format!("{keys}\n  expected {expected:?}, got {verdict:?}")),
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
