//! Debian's BIND and Knot as the primary server of `example.org`, set up as docs/rfc2136.md says.
//!
//! Their own tools make the keys, and `dig` and `nsupdate` read and change the zone, so picored's code checks nothing of
//! its own. The key `picored` has the page's policy, and the key `admin` may change everything.

use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use picored::sys::children::die_with_parent;
use picored_testkit::process::Process;
use picored_testkit::site::free_address;
use picored_testkit::wait::{found, until};
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/rfc2136.md");
const NEEDED: &str = "apt-get install bind9 bind9-dnsutils knot";
const HEAD: &str =
    "$ORIGIN example.org.\n$TTL 60\n@ SOA ns.invalid. admin.invalid. 1 3600 600 86400 60\n@ NS ns.invalid.\n";
const ADMIN_SECRET: &str = "YWRtaW4ta2V5LW9mLXRoZS10ZXN0cy0wMTIzNDU2Nzg5";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Bind,
    Knot,
}

/// A running server. It ends when it is dropped.
pub(super) struct Primary {
    pub(super) kind: Kind,
    pub(super) address: SocketAddr,
    _process: Process,
    folder: TempDir,
}

impl Primary {
    /// Both servers, with these lines in their zone files.
    pub(super) async fn both(records: &str) -> [Self; 2] {
        let (bind, knot) = tokio::join!(Self::start(Kind::Bind, records), Self::start(Kind::Knot, records));
        [bind, knot]
    }

    async fn start(kind: Kind, records: &str) -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), free_address("127.0.0.1"));
        let write = |name: &str, text: &str| {
            fs::write(folder.path().join(name), text).unwrap();
            fs::set_permissions(folder.path().join(name), Permissions::from_mode(0o600)).unwrap();
        };
        write("example.org.zone", &format!("{HEAD}{records}\n"));
        write("picored.key", &new_key(kind, "picored").await);
        write("admin.key", &format!("hmac-sha512:admin:{ADMIN_SECRET}\n"));
        write("config", &config(kind, folder.path().to_str().unwrap(), address));
        let (program, arguments) = match kind {
            Kind::Bind => ("/usr/sbin/named", &["-g", "-4", "-n", "1", "-c"][..]),
            Kind::Knot => ("/usr/sbin/knotd", &["-c"][..]),
        };
        let (mut command, log) = (Command::new(program), File::create(folder.path().join("log")).unwrap());
        command.args(arguments).arg(folder.path().join("config")).stdout(log.try_clone().unwrap()).stderr(log);
        die_with_parent(&mut command);
        let server = Self { kind, address, _process: Process::new(command.spawn().expect(NEEDED)), folder };
        let is_ready = found(async || server.dig(&["example.org", "SOA"]).await.filter(|lines| !lines.is_empty()));
        until("the zone is loaded", || server.log(), is_ready).await;
        server
    }

    /// The file of the key `picored` or `admin`.
    pub(super) fn key(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.key"))
    }

    pub(super) fn log(&self) -> String {
        format!("\n{:?}:\n{}", self.kind, fs::read_to_string(self.folder.path().join("log")).unwrap())
    }

    /// All records but SOA and NS as `NAME TTL TYPE VALUE`, with relative names, sorted.
    pub(super) async fn zone(&self) -> Vec<String> {
        let lines = self.dig(&["example.org", "AXFR"]).await.unwrap_or_else(|| panic!("no transfer{}", self.log()));
        let short =
            |line: &String| line.replace(".example.org. ", " ").replace("example.org. ", "@ ").replace("IN ", "");
        let mut records: Vec<_> = lines.iter().filter(|line| !line.contains("ns.invalid.")).map(short).collect();
        records.sort();
        records
    }

    /// Changes the zone with a command of `nsupdate`.
    pub(super) async fn update(&self, command: &str) {
        let (script, ip, port) = (self.folder.path().join("script"), self.address.ip(), self.address.port());
        fs::write(&script, format!("server {ip} {port}\nzone example.org\n{command}\nsend\n")).unwrap();
        let key = format!("hmac-sha512:admin:{ADMIN_SECRET}");
        output("nsupdate", &["-v", "-y", &key, script.to_str().unwrap()]).await.expect(command);
    }

    async fn dig(&self, question: &[&str]) -> Option<Vec<String>> {
        let (server, port) = (format!("@{}", self.address.ip()), self.address.port().to_string());
        let options = ["-r", &server, "-p", &port, "+tcp", "+tries=1", "+time=60", "+noall", "+answer"];
        let text = output("dig", &[&options[..], question].concat()).await?;
        Some(text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect())
    }
}

/// A key file as the server's own tool prints it.
pub(super) async fn new_key(kind: Kind, name: &str) -> String {
    match kind {
        Kind::Bind => output("/usr/sbin/tsig-keygen", &[name]).await.unwrap(),
        Kind::Knot => output("/usr/sbin/keymgr", &["-t", name]).await.unwrap(),
    }
}

/// What the program prints; `None` if it fails.
async fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = tokio::process::Command::new(program).args(arguments).output().await.expect(NEEDED);
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

/// The page's config, for a server that stays in `folder` and sends nothing of its own accord.
fn config(kind: Kind, folder: &str, address: SocketAddr) -> String {
    let (ip, port) = (address.ip(), address.port());
    let mut blocks = PAGE.split("```text\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let block = blocks.find(|block| block.contains(if kind == Kind::Bind { "/bind/" } else { "/knot/" })).unwrap();
    let block = block.replace("/etc/bind", folder).replace("/var/lib/bind", folder).replace("/etc/knot", folder);
    match kind {
        Kind::Bind => format!(
            "options {{ directory \"{folder}\"; pid-file none; session-keyfile none; recursion no; notify no;\n\
             dnssec-validation no; allow-transfer {{ any; }}; listen-on port {port} {{ {ip}; }}; }};\ncontrols {{ }};\n\
             key admin {{ algorithm hmac-sha512; secret \"{ADMIN_SECRET}\"; }};\n{}",
            block.replace("update-policy {", "update-policy { grant admin zonesub ANY;")
        ),
        Kind::Knot => format!(
            "server:\n  rundir: {folder}\n  listen: {ip}@{port}\n  udp-workers: 1\n  tcp-workers: 1\n\
             log:\n  - target: stderr\n    any: info\ndatabase:\n  storage: {folder}\n\
             template:\n  - id: default\n    storage: {folder}\n\
             key:\n  - id: admin\n    algorithm: hmac-sha512\n    secret: {ADMIN_SECRET}\n\
             acl:\n  - id: admin\n    key: admin\n    action: update\n  - id: transfer\n    action: transfer\n{}",
            block.replace("acl: picored", "acl: [picored, admin, transfer]")
        ),
    }
}
