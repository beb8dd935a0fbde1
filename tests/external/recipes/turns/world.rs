//! The programs around the three daemons: nginx on each server, PowerDNS, unbound and a chat.

use std::fs::{self};
use std::os::unix::fs::symlink;
use std::process::Command;

use picored_testkit::chat::Chat;
use picored_testkit::node::{Node, program};
use picored_testkit::powerdns::{self, KEY, Kind};
use picored_testkit::site::{Setup, Site};

use super::visitor::resolve;
use crate::recipes::becomes;
use crate::recipes::programs::{Program, get};
use crate::recipes::server::{Server, block, sections};

/// Stands in for the service manager. The site needs a second to start again.
const SUPERVISOR: &str = "#!/bin/sh
while :; do
    setpriv --pdeathsig KILL /usr/sbin/nginx -c /etc/site.conf
    sleep 1
    echo >> /run/restarts
done
";
/// Returns when the new nginx listens.
const RESTART: &str = r#"#!/bin/sh -e
old=$(cat /run/site.pid)
kill "$old"
until new=$(cat /run/site.pid 2> /dev/null) && [ "${new:-$old}" != "$old" ]; do sleep 0.05; done
"#;
const DEPLOY: &str = "#!/bin/sh -e\n/usr/local/bin/switch \"$1\"\n/usr/local/bin/restart\n";
const UNBOUND: &str = r#"server:
    interface: 127.0.0.1
    do-ip6: no
    username: ""
    chroot: ""
    pidfile: ""
    use-syslog: no
    module-config: "iterator"
    do-not-query-localhost: no
stub-zone:
    name: example.org
    stub-addr: "#;

pub(super) struct World<'s> {
    site: &'s Site,
    pub(super) servers: [Server<'s>; 3],
    pub(super) chat: Chat,
    setups: [Setup; 3],
    _powerdns: powerdns::Server,
    _unbound: Program,
}

/// A running server. Dropping it cuts its power.
pub(super) struct Machine<'s> {
    pub(super) node: Node<'s>,
    _nginx: Program,
}

impl<'s> World<'s> {
    /// The servers have the deploy recipe with a script that restarts nginx, and `turns` in `[turns]`. They serve the
    /// release v0. The releases v1 to v9 are unpacked too, and so is `bad`, which has no page.
    pub(super) async fn new(site: &'s Site, ttl: u32, turns: &str) -> Self {
        let (powerdns, chat) = (powerdns::Server::start(Kind::Debian).await, Chat::start().await);
        let (api, token) = (powerdns.origin(), site.write_private("token", KEY));
        let mut config = sections(&["deploy"]);
        config[0] = "[[app]]\nname = \"www\"\npublish = [\"10.0.0.1\"]\ncheck = { http = \"http://10.0.0.1:8080/\" }\n\
                     interval = \"500ms\"\ntimeout = \"20s\"\n"
            .into();
        config[1] = config[1].replace("user = \"www-data\"\n", "");
        config.extend([
            chat.section(),
            format!("[turns]\n{turns}\n"),
            format!(
                "[[handler]]\nprovider = \"powerdns\"\napi = {api:?}\nzone = \"example.org\"\nrecord = \"www\"\n\
                 ttl = {ttl}\ntoken_file = {token:?}\n"
            ),
        ]);

        let servers = [1, 2, 3].map(|number| Server::new(site, number));
        servers.iter().for_each(install_site);
        let setups = servers.each_ref().map(|server| server.setup(&config));
        let dns = powerdns.dns_address();
        let unbound = servers[0].install("/etc/unbound.conf", &format!("{UNBOUND}{}@{}\n", dns.ip(), dns.port()));
        let unbound = servers[0].start("unbound", Command::new("/usr/sbin/unbound").args(["-d", "-c"]).arg(unbound));
        Self { site, servers, chat, setups, _powerdns: powerdns, _unbound: unbound }
    }

    /// Starts all servers, and waits until the resolver has them.
    pub(super) async fn boot_all(&self) -> [Machine<'s>; 3] {
        let machines = [self.boot(0, "first").await, self.boot(1, "first").await, self.boot(2, "first").await];
        for Machine { node, .. } in &machines {
            let is_ready = |status: &picored_core::types::status::Status| {
                let is_published = status.receipts.first()?.published.len() == 3;
                (is_published && status.handlers.iter().all(|handler| handler.state == "ready")).then_some(())
            };
            node.shows("three servers in DNS", is_ready).await;
        }
        self.until_resolved(&[0, 1, 2]).await;
        machines
    }

    /// Starts a server. Its daemon has a mount namespace of its own, in which the kernel's boot id reads `boot_id`.
    /// The last server is a container: it sees the host's id there, and its unit passes its own.
    pub(super) async fn boot(&self, index: usize, boot_id: &str) -> Machine<'s> {
        let server = &self.servers[index];
        let nginx = server.start("site", &mut Command::new(server.path("/usr/local/bin/supervisor")));
        let address = format!("{}:8080", server.address);
        becomes(self.site, "the page", &self.releases()[index], async || get(&address, "/").await.unwrap_or_default())
            .await;
        let mut daemon = Command::new("unshare");
        daemon.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /proc/sys/kernel/random/boot_id; exec "$@""#]);
        let is_container = index + 1 == self.servers.len();
        daemon.arg(server.install("/run/boot_id", if is_container { "host" } else { boot_id }));
        if is_container {
            daemon.arg("env").arg(format!("PICORED_BOOT_ID={boot_id}"));
        }
        daemon.arg(program());
        Machine { node: self.site.start_by(daemon, &self.setups[index]), _nginx: nginx }
    }

    /// Waits until the resolver answers with exactly these servers.
    pub(super) async fn until_resolved(&self, indices: &[usize]) {
        let expected: String = indices.iter().map(|index| format!("{} ", self.servers[*index].address)).collect();
        let answer = async || resolve().await.iter().flatten().map(|address| format!("{address} ")).collect();
        becomes(self.site, "the resolver's answer", &expected, answer).await;
    }

    /// The release that each server has. It is also the text of the page.
    pub(super) fn releases(&self) -> [String; 3] {
        self.servers.each_ref().map(|server| {
            let target = fs::read_link(server.path("/srv/www/current")).unwrap();
            target.file_name().unwrap().to_str().unwrap().to_owned()
        })
    }

    /// How often each server has restarted nginx.
    pub(super) fn restarts(&self) -> [usize; 3] {
        self.servers.each_ref().map(|server| server.read("/run/restarts").len())
    }

    /// The script that restarts a server's nginx.
    pub(super) fn restart_script(&self, index: usize) -> String {
        self.servers[index].path("/usr/local/bin/restart").to_str().unwrap().to_owned()
    }
}

fn install_site(server: &Server<'_>) {
    let switch = block("../deploys", "sh");
    for (name, script) in [("supervisor", SUPERVISOR), ("restart", RESTART), ("switch", &switch), ("deploy", DEPLOY)] {
        server.install(&format!("/usr/local/bin/{name}"), script);
    }
    for number in 0..10 {
        server.install(&format!("/srv/www/releases/v{number}/index.html"), &format!("v{number}"));
    }
    server.create_dir("/srv/www/releases/bad");
    symlink("releases/v0", server.path("/srv/www/current")).unwrap();
    let http = "server { listen 10.0.0.1:8080; root /srv/www/current; }";
    server.install_nginx("site", "/etc/site.conf", "master_process off;", http);
}
