//! The status page in Chromium: what people see when a server dies, returns or a handler fails, and that names from the
//! cluster stay text.
//!
//! The test makes up the states, so that each lasts until the page was looked at. `PICORED_SCREENSHOTS` names a folder for
//! pictures of the page.

mod uptime;

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored::daemon::driver::wall;
use picored::telemetry::check_history::CheckHistory;
use picored::telemetry::events::Events;
use picored::telemetry::status::StatusReader;
use picored::web::{self, Sources};
use picored_core::node::Notice;
use picored_core::types::status::{AppStatus, CertificateStatus, HandlerStatus, MemberStatus, ReceiptStatus, Status};
use picored_testkit::ports::free_port;
use picored_testkit::wait::{found, until};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;

/// A name that would run a script if it ever became markup.
const HOSTILE: &str = "<img src=x onerror=document.title='hostile'>";
const STARTED: &str = "was started successfully on port ";

/// A Chromium, driven by WebDriver.
struct Browser {
    driver: SocketAddr,
    session: String,
    _process: Child,
}

impl Browser {
    async fn start() -> Self {
        let mut command = Command::new("chromedriver");
        command.arg(format!("--port={}", free_port())).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut process = command.spawn().expect("apt-get install chromium chromium-driver");
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let port = async {
            loop {
                let line = lines.next_line().await.unwrap().expect("it says where it listens");
                if let Some((_, port)) = line.split_once(STARTED) {
                    return port.trim_end_matches('.').parse::<u16>().unwrap();
                }
            }
        };
        let driver = SocketAddr::from(([127, 0, 0, 1], until("ChromeDriver starts", String::new, port).await));
        let mut arguments = vec![
            "--headless=new",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            "--window-size=900,730",
            "--hide-scrollbars",
        ];
        if rustix::process::geteuid().is_root() {
            // Chromium does not start as root otherwise.
            arguments.push("--no-sandbox");
        }
        let wanted = json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "ALL" } });
        let body = json!({ "capabilities": { "alwaysMatch": wanted } });
        let answer = request(driver, "POST", "/session", &body).await;
        let session = answer["sessionId"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned();
        Self { driver, session, _process: process }
    }

    async fn call(&self, command: &str, body: Value) -> Value {
        request(self.driver, "POST", &format!("/session/{}/{command}", self.session), &body).await
    }

    async fn run(&self, script: &str) -> Value {
        self.call("execute/sync", json!({ "script": script, "args": [] })).await
    }

    /// Waits until the page has this text in the element `id`.
    async fn reads(&self, id: &str, text: &str) {
        let script = format!("return document.getElementById('{id}').innerText");
        let look = found(async || self.run(&script).await.as_str().filter(|found| found.contains(text)).map(|_| ()));
        until(&format!("{id} says {text:?}"), String::new, look).await;
    }

    /// Opens the lower half of the page.
    async fn unfold(&self) {
        self.run("document.querySelectorAll('.card > summary').forEach(it => it.click())").await;
    }

    /// Waits for this verdict, and checks its colour and the tab's title.
    async fn has_verdict(&self, verdict: &str, tone: &str) {
        self.reads("summary", verdict).await;
        let shown = self.run("return [document.title, $('summary').className]").await;
        assert_eq!(shown, json!([format!("{verdict} · shop · picored"), format!("summary {tone}")]));
    }

    /// Shows the page in this width, light or dark, and with `forced` colours or its own.
    async fn show_as(&self, width: u32, scheme: &str, forced: &str) {
        let metrics = json!({ "width": width, "height": 1400, "deviceScaleFactor": 1, "mobile": false });
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme },
            { "name": "forced-colors", "value": forced }] });
        for (command, parameters) in
            [("Emulation.setDeviceMetricsOverride", metrics), ("Emulation.setEmulatedMedia", features)]
        {
            self.call("goog/cdp/execute", json!({ "cmd": command, "params": parameters })).await;
        }
    }

    /// Checks the page on a desktop, on a phone, in the dark and without colours, and saves pictures if asked to.
    async fn inspect(&self, name: &str) {
        for (width, scheme, forced) in
            [(380, "light", "none"), (380, "dark", "none"), (380, "light", "active"), (1000, "light", "none")]
        {
            self.show_as(width, scheme, forced).await;
            let fits = "const page = document.documentElement; return page.scrollWidth <= page.clientWidth";
            assert_eq!(self.run(fits).await, true, "all fits into {width} pixels");
            let color = self.run("return getComputedStyle(document.body).backgroundColor").await;
            assert_eq!(color == "rgb(18, 22, 28)", scheme == "dark", "{color}");
            if let Ok(folder) = std::env::var("PICORED_SCREENSHOTS") {
                let picture =
                    request(self.driver, "GET", &format!("/session/{}/screenshot", self.session), &json!({})).await;
                let picture = BASE64_STANDARD.decode(picture.as_str().unwrap()).unwrap();
                std::fs::write(format!("{folder}/{name}-{width}-{scheme}-{forced}.png"), picture).unwrap();
            }
        }
    }

    async fn end(self) {
        request(self.driver, "DELETE", &format!("/session/{}", self.session), &Value::Null).await;
    }
}

async fn request(driver: SocketAddr, method: &str, path: &str, body: &Value) -> Value {
    // The request that ends a session has no body.
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {driver}\r\nConnection: close\r\n");
    let mut stream = TcpStream::connect(driver).await.unwrap();
    let length = body.len();
    let text = format!("{head}Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(text.as_bytes()).await.unwrap();
    // It keeps the connection open, so the answer ends by its length.
    let mut stream = BufReader::new(stream);
    let read = async {
        let mut length = 0;
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await.unwrap();
            match line.trim_end().to_ascii_lowercase().split_once(':') {
                Some(("content-length", value)) => length = value.trim().parse().unwrap(),
                None if line == "\r\n" => break,
                _ => {}
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.unwrap();
        body
    };
    let body = until("ChromeDriver answers", String::new, read).await;
    serde_json::from_slice::<Value>(&body).unwrap()["value"].take()
}

fn server(number: usize) -> MemberStatus {
    let (name, address) = (format!("web{number}"), format!("192.0.2.{number}"));
    let app = AppStatus {
        name: "www".into(),
        state: "up".into(),
        publish: vec![address.parse().unwrap()],
        ..AppStatus::default()
    };
    MemberStatus {
        address: format!("{address}:7946"),
        state: "alive".into(),
        round_trip_us: Some(1200 * number as u64),
        apps: vec![app],
        name,
        ..MemberStatus::default()
    }
}

/// Three servers, all in DNS.
fn site() -> Status {
    let receipt = ReceiptStatus {
        fallback: false,
        handler: Some("dns".into()),
        app: "www".into(),
        node: "web2".into(),
        time: wall().before(Duration::from_secs(600)).rfc3339(),
        revision: "8b86".into(),
        published: (1..=3).map(|number| format!("web{number}")).collect(),
        record: Some("www.example.org.".into()),
        records: vec!["www.example.org.".into()],
    };
    Status {
        node: "web1".into(),
        cluster: "shop".into(),
        state: "joined".into(),
        members: (1..=3).map(server).collect(),
        quorum: true,
        known_size: 3,
        receipts: vec![receipt],
        handlers: vec![HandlerStatus { name: "dns".into(), state: "ready".into(), ..HandlerStatus::default() }],
        ..Status::default()
    }
}

async fn protection_is_a_line_of_text_under_the_name(browser: &Browser) {
    let mut colours = Vec::new();
    for state in ["protected", "unprotected", "by-choice", "planned-work", "unknown"] {
        let protection = json!([{ "app": "api", "state": "protected", "text": "api" }, { "app": "www", "state": state, "text": HOSTILE }]);
        let script = format!(
            "return ask('v1/site').then(it => it.json()).then(site => {{
                show({{ ...site, protection: {protection} }});
                const line = document.querySelector('#apps h2 + p');
                return [line.innerText, getComputedStyle(line).color];
            }})"
        );
        let line = browser.run(&script).await;
        assert_eq!(line[0], HOSTILE, "{line}");
        colours.push(line[1].as_str().unwrap().to_owned());
    }
    colours.dedup();
    assert_eq!(colours.len(), 3, "good, a warning, and neutral: {colours:?}");
}

#[tokio::test]
async fn people_see_which_server_is_out_and_why() {
    let browser = Browser::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (mut reader, mut asked) = StatusReader::channel();
    uptime::serve_history(&mut reader, Vec::new(), wall());
    let events = Events::default();
    let (now, states) = watch::channel(site());
    tokio::spawn(async move {
        while let Some(reply) = asked.recv().await {
            let _ = reply.send(states.borrow().clone());
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let checks = CheckHistory::new(folder.path());
    // One check every two minutes for almost a day; for an hour every other fails.
    for number in (0..700).rev() {
        let is_good = !(300..330).contains(&number) || number % 2 == 0;
        let took = Duration::from_millis(3 + (number / 40) * 7 % 11);
        checks.note(wall().before(Duration::from_secs(120 * number)), "www", is_good, took);
    }
    let written = found(async || {
        let entries = checks.read(wall(), &["www".into()]).remove("www")?;
        let count = entries.iter().map(|entry| u64::from(entry.checks)).sum::<u64>();
        Some(()).filter(|()| count == 700)
    });
    until("the checks are on the disk", String::new, written).await;
    let sources = Sources { hosts: [].into(), status: reader, events: events.clone(), checks };
    let serving = tokio::spawn(web::serve(listener, sources));
    // An open page asks again when something happens.
    let changes = |change: &dyn Fn(&mut Status)| {
        now.send_modify(|status| {
            *status = site();
            change(status);
        });
        events.note(&Notice::Joined { members: 3 }, wall());
    };

    browser.call("url", json!({ "url": format!("http://{address}/") })).await;
    browser.reads("summary", "OK: 3 servers, 1 application").await;
    browser.reads("apps", "www (www.example.org): 3 of 3 servers in DNS").await;
    browser.reads("live", "Live").await;
    assert_eq!(browser.run("return document.querySelectorAll('.card:not([open])').length").await, 4);
    browser.unfold().await;
    browser.reads("checks", "www: 97.9% of 700 checks").await;
    protection_is_a_line_of_text_under_the_name(&browser).await;

    changes(&|status| {
        status.members[1].state = "down".into();
        status.receipts[0].published.remove(1);
    });
    browser.has_verdict("WARNING: www on web2 is not in DNS: the server does not answer", "wait").await;
    browser.reads("apps", "unreachable, not in DNS").await;
    browser.inspect("server-down").await;

    changes(&|status| status.members.iter_mut().for_each(|member| member.apps[0].state = "down".into()));
    browser.has_verdict("CRITICAL: www is healthy on no server", "bad").await;

    changes(&|_| {});
    browser.reads("summary", "OK: 3 servers, 1 application").await;
    changes(&|status| status.handlers[0].state = "there is no such file".into());
    browser.reads("attention", "dns cannot run on web1: there is no such file").await;
    changes(&|status| {
        let (host, until) = ("www.example.org".into(), wall().after(Duration::from_secs(9 * 24 * 3600)).rfc3339());
        status.certificates = vec![CertificateStatus { app: Some("www".into()), host, until, ..Default::default() }];
    });
    browser.reads("attention", "the certificate of www.example.org ends on").await;
    changes(&|status| status.members[2].apps[0].name = HOSTILE.into());
    browser.reads("apps", HOSTILE).await;
    assert_eq!(browser.run("return document.images.length").await, 0, "names never become markup");
    browser.reads("events", "joined").await;
    browser
        .run("const it = document.getElementById('group'); it.value = 'problems'; it.dispatchEvent(new Event('input'))")
        .await;
    browser.reads("count", "Nothing of that kind").await;

    let log = browser.call("se/log", json!({ "type": "browser" })).await;
    assert_eq!(log, json!([]), "no error, and nothing that the policy refused");
    serving.abort();
    browser.reads("live", "No answer from the daemon since").await;
    browser.reads("summary", "No answer: this page cannot reach picored").await;
    assert_eq!(browser.run("return document.title").await, "No answer · picored");
    browser.end().await;
}
