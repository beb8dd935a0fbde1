//! `picored drill` with two real daemons, a real handler and a name server: its findings, its safeguards and its signals.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use picored::demo::dns;
use picored::demo::zone::{Edit, NewSet, Zone, absolute};
use picored_core::types::status::{DrillResult, ProblemKind};
use picored_testkit::http::{path, read, response};
use picored_testkit::node::Node;
use picored_testkit::ports::free_port;
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::tcp::Listener;
use picored_testkit::wait::found;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tokio::io::AsyncWriteExt;

use super::record::{APP, KEY, RECORD, handlers, provider, secret};

/// A page that only the application serves, and one that a cache serves without it.
const HEALTH: &str = "/health";
const CACHED: &str = "/";

/// The surroundings of web1 and web2. The application of a server is dead while its file exists.
struct Lab {
    site: Site,
    zone: Arc<Zone>,
    api: String,
    resolver: SocketAddr,
    gossip: [SocketAddr; 2],
    port: u16,
}

fn address(number: u8) -> IpAddr {
    [127, 0, 0, number].into()
}

impl Lab {
    async fn new() -> Self {
        let (zone, api) = provider().await;
        let name_server = dns::Server::bind(free_address("127.0.0.1")).await.unwrap();
        let resolver = name_server.address();
        tokio::spawn(name_server.serve(zone.clone()));

        let gossip = [(); 2].map(|()| free_address("127.0.0.1"));
        let lab = Self { site: Site::new().on_lan(), zone, api, resolver, gossip, port: free_port() };
        secret(&lab.site, "pdns.key", KEY);
        lab.serve(1);
        lab.serve(2);
        lab
    }

    fn dead(&self, number: u8) -> PathBuf {
        self.site.path(&format!("dead{number}"))
    }

    /// Starts a web server whose cache has the home page, whatever the query. The file `redirect` can give it a header, and
    /// `title` another title.
    fn serve(&self, number: u8) {
        let (dead, redirect, title) = (self.dead(number), self.site.path("redirect"), self.site.path("title"));
        Listener::at((address(number), self.port)).serve(move |mut stream| {
            let is_dead = dead.exists();
            let location = fs::read_to_string(&redirect).unwrap_or_default();
            let body = format!("<title>{}</title>", fs::read_to_string(&title).unwrap_or_else(|_| "Shop".into()));
            async move {
                let status = match path(&read(&mut stream).await?) {
                    CACHED if !location.is_empty() => 301,
                    CACHED => 200,
                    _ if is_dead => 502,
                    HEALTH => 200,
                    _ => 404,
                };
                stream.write_all(response(status, &location, &body).as_bytes()).await.ok()
            }
        });
    }

    /// The config of a server that checks `page`. `more` are further keys of its application.
    fn setup(&self, number: u8, page: &str, more: &str) -> Setup {
        let (address, port) = (address(number), self.port);
        let setup = self.site.setup(&format!("web{number}"), self.gossip[usize::from(number) - 1]);
        let setup = self.gossip.iter().fold(setup, Setup::seed);
        // The drill waits for a blind check for as long as its timeout.
        let timing = if page == CACHED { APP.replace("30s", "3s") } else { APP.to_owned() };
        let sections = format!(
            "[[app]]\nname = 'www'\npublish = ['{address}']\nport = {port}\n\
             check.http = 'http://{address}:{port}{page}'\n{timing}\n{more}\n[turns]\nhealthy_for = '0s'\n"
        );

        let setup = setup.in_cluster(&format!("expect = 2\nresolver = '{}'\n{sections}", self.resolver));
        handlers(setup, &self.api, &self.site.path("pdns.key"), 1, "ok")
    }

    async fn start(&self, page: &str, more: [&str; 2]) -> [Node<'_>; 2] {
        let nodes = [self.setup(1, page, more[0]), self.setup(2, page, more[1])].map(|it| self.site.start(&it));
        until_idle(&nodes).await;
        nodes
    }

    fn record(&self) -> BTreeSet<IpAddr> {
        self.zone.subscribe().borrow().addresses(&absolute(RECORD).unwrap())
    }

    /// The flags that stop and start the application of web1.
    fn commands(&self) -> [String; 2] {
        [format!("--stop=touch {:?}", self.dead(1)), format!("--start=rm {:?}", self.dead(1))]
    }

    async fn config_flag(&self, node: &Node<'_>) -> String {
        format!("--config={}", self.site.path(&format!("{}.toml", node.status().await.node)).display())
    }

    /// Runs a drill, expects this result, and returns its lines for people.
    async fn drill(&self, node: &Node<'_>, flags: &[&str], result: &str) -> String {
        let config = self.config_flag(node).await;
        let (code, json, lines) = node.told(&[&["drill", "--json", &config], flags].concat()).await;
        let report: Value = serde_json::from_str(&json).expect(&lines);

        assert_eq!(report["result"], result, "{lines}");
        assert_eq!(code, Some(i32::from(!matches!(result, "passed" | "partial"))), "{lines}");
        lines
    }

    async fn assert_restored(&self, nodes: &[Node<'_>; 2]) {
        assert!(!self.dead(1).exists(), "the application is still stopped");
        assert_eq!(self.record(), [address(1), address(2)].into());
        until_idle(nodes).await;
    }
}

/// Waits until both servers are healthy, the record is written, and no turn is left.
async fn until_idle(nodes: &[Node<'_>; 2]) {
    for node in nodes {
        node.shows("two healthy servers, a record and no turn", |status| {
            let apps = status.members.iter().flat_map(|member| &member.apps);
            let ready = apps.filter(|app| app.state == "up" && (app.wanted || app.standby)).count();
            (ready == 2 && !status.contents("www").is_empty() && status.turns.is_empty()).then_some(())
        })
        .await;
    }
}

/// The last result, and whether the status warns of it.
async fn last_drill(node: &Node<'_>) -> (DrillResult, bool) {
    let status = node.shows("its last drill", |it| (!it.drills.is_empty()).then(|| it.clone())).await;
    (status.drills[0].result.clone(), status.problems.iter().any(|it| it.kind == ProblemKind::Drill))
}

#[tokio::test]
async fn good_site_passes_and_the_result_outlasts_a_restart() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Untested, false));

    lab.drill(&nodes[0], &[], "partial").await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Partial, false));
    lab.assert_restored(&nodes).await;

    let [stop, start] = lab.commands();
    let lines = lab.drill(&nodes[0], &[&stop, &start], "passed").await;
    assert!(lines.contains("DNS answers 127.0.0.2 for www.example.org") && lines.contains("status 502"), "{lines}");
    lab.assert_restored(&nodes).await;

    let [web1, web2] = nodes;
    web1.signal(Signal::TERM);
    web1.end().await;
    let nodes = [lab.site.start(&lab.setup(1, HEALTH, "")), web2];
    until_idle(&nodes).await;
    let (_, status, _) = nodes[0].told(&["status"]).await;
    assert!(status.contains("\n  drill of web1: passed at "), "{status}");
    assert_eq!(last_drill(&nodes[1]).await, (DrillResult::Untested, false));
}

#[tokio::test]
async fn blind_check_is_a_warning_until_the_check_changes() {
    let lab = Lab::new().await;
    let nodes = lab.start(CACHED, ["", ""]).await;

    let [stop, start] = lab.commands();
    let lines = lab.drill(&nodes[0], &[&stop, &start], "failed").await;
    assert!(lines.contains("the check of www still passes"), "{lines}");
    lab.assert_restored(&nodes).await;

    // The cache hides the death of web2 from its check, but not from the drill. That refusal leaves the warning in place.
    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("at 127.0.0.2 gives status 502"), "{lines}");
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));

    lab.site.write(&lab.setup(1, HEALTH, ""));
    assert_eq!(nodes[0].reload(&[]).await.0, Some(0));
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Outdated, false));
}

/// Sends `signal` to the drill's process group while the stop command runs, as a terminal does. Nothing reads its output.
async fn interrupt(signal: Signal) {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    let (signalled, survived) = (lab.site.path("signalled"), lab.site.path("survived"));
    let [stop, start] = lab.commands();
    let stop = format!("{stop}; until [ -e {signalled:?} ]; do sleep 0.05; done; echo >&2; touch {survived:?}");

    let mut command = nodes[0].command(&["drill", &lab.config_flag(&nodes[0]).await, &stop, &start]);
    let mut child = command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    lab.site.until("the application stops", found(async || lab.dead(1).exists().then_some(()))).await;
    assert_eq!(lab.record(), [address(2)].into());

    drop((child.stdout.take(), child.stderr.take()));
    kill_process_group(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    fs::write(signalled, "").unwrap();

    assert_eq!(lab.site.until("the drill ends", child.wait()).await.unwrap().code(), Some(1));
    assert!(survived.exists(), "the signal has reached the stop command");
    lab.assert_restored(&nodes).await;
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Untested, false));
}

#[tokio::test]
async fn ctrl_c_restores_the_site() {
    interrupt(Signal::INT).await;
}

#[tokio::test]
async fn lost_terminal_restores_the_site() {
    interrupt(Signal::HUP).await;
}

#[tokio::test]
async fn failed_commands_leave_no_turn_while_the_application_runs() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;

    let lines = lab.drill(&nodes[0], &["--stop=echo no such unit >&2; false", "--start=false"], "failed").await;
    assert!(lines.contains("the stop command failed (exit status: 1): no such unit"), "{lines}");
    lab.assert_restored(&nodes).await;
}

#[tokio::test]
async fn server_that_depends_on_this_one_fails_the_drill() {
    let lab = Lab::new().await;
    let nodes = [lab.setup(1, HEALTH, ""), lab.setup(2, CACHED, "")].map(|it| lab.site.start(&it));
    until_idle(&nodes).await;

    let [stop, start] = lab.commands().map(|flag| format!("{flag} {:?}", lab.dead(2)));
    let lines = lab.drill(&nodes[0], &[&stop, &start], "failed").await;
    assert!(lines.contains("at 127.0.0.2 has stopped working"), "{lines}");
    lab.assert_restored(&nodes).await;
}

#[tokio::test]
async fn application_that_does_not_start_stays_out_and_no_drill_repairs_its_turn() {
    let lab = Lab::new().await;
    let nodes = lab.start(CACHED, ["", ""]).await;
    let config = lab.site.path("web1.toml");
    let impatient = fs::read_to_string(&config).unwrap().replace("[turns]", "[turns]\nrecover_within = '2s'");
    fs::write(config, impatient).unwrap();

    // The check passes, so only the drill's own visit can keep web1 out.
    let stop = format!("{}; false", lab.commands()[0]);
    let lines = lab.drill(&nodes[0], &[&stop, "--start=true"], "failed").await;
    assert!(lines.contains("web1 stays out of DNS"), "{lines}");

    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("the turn of web1 has failed"), "{lines}");
    assert_eq!(lab.record(), [address(2)].into());
}

#[tokio::test]
async fn visitors_move_to_a_backup_only_with_consent() {
    let lab = Lab::new().await;
    let [primary, backup] = &lab.start(HEALTH, ["", "priority = 2"]).await;

    let lines = lab.drill(primary, &[], "refused").await;
    assert!(lines.contains("Drill web2 first"), "{lines}");
    assert_eq!(last_drill(primary).await, (DrillResult::Refused, false));

    lab.drill(primary, &["--yes"], "partial").await;
    assert_eq!(lab.record(), [address(1)].into());

    let lines = lab.drill(backup, &[], "partial").await;
    assert!(lines.contains("web2 is on standby again"), "{lines}");
}

#[tokio::test]
async fn redirect_to_a_name_that_is_fixed_on_this_server_is_refused() {
    let lab = Lab::new().await;
    let [web1, web2] = &lab.start(HEALTH, ["", ""]).await;
    let set = NewSet { ttl: 1, records: vec![(address(1).to_string(), false)] };
    lab.zone.apply(&[Edit { name: "shop.example.org.".into(), kind: "A".into(), set: Some(set) }]).unwrap();
    fs::write(lab.site.path("redirect"), "location: http://shop.example.org/\r\n").unwrap();

    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("visitors also need shop.example.org"), "{lines}");

    let lines = lab.drill(web2, &[], "partial").await;
    assert!(lines.contains("the site to which www redirects"), "{lines}");
}

#[tokio::test]
async fn welcome_page_proves_nothing_about_the_other_server() {
    let lab = Lab::new().await;
    fs::write(lab.site.path("title"), "Welcome to nginx!").unwrap();
    let nodes = [lab.setup(1, HEALTH, ""), lab.setup(2, CACHED, "")].map(|it| lab.site.start(&it));
    until_idle(&nodes).await;

    let lines = lab.drill(&nodes[1], &[], "refused").await;
    assert!(lines.contains("the web server's welcome page"), "{lines}");

    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("/health at 127.0.0.2 gives status 502"), "{lines}");

    fs::remove_file(lab.dead(2)).unwrap();
    lab.drill(&nodes[0], &[], "partial").await;
}

#[tokio::test]
async fn single_mode_is_only_looked_at_and_a_foreign_address_is_refused() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(HEALTH, ["mode = 'single'"; 2]).await;

    let lines = lab.drill(web1, &["--stop=false", "--start=false"], "partial").await;
    assert!(lines.contains("the drill only looks") && !lines.contains("remove"), "{lines}");

    let set = NewSet { ttl: 1, records: vec![("::1".into(), false)] };
    lab.zone.apply(&[Edit { name: RECORD.into(), kind: "AAAA".into(), set: Some(set) }]).unwrap();
    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("are sent to ::1, which no failover removes"), "{lines}");
}
