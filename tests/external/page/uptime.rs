//! The page's uptime, outages and deploys, with made-up histories.

use picored_core::types::event::{Event, EventKind};
use picored_core::types::status::{DeployStatus, LeaderStatus, TurnPhase, TurnStatus, TurnWork};
use picored_core::types::time::Wall;
use picored_core::types::uptime::Cause;
use picored_core::uptime::{Period, Segment, Watch, report};

use super::*;

const DAY: u64 = 86_400_000;
const RED: &str = ".bad, .wrong, #uptime .day-bad, #uptime .day-wait";

pub(super) fn serve_history(reader: &mut StatusReader, history: Vec<Segment>, now: Wall) {
    let mut requests = reader.connect_uptime();
    tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            let report = report("web1", history.clone(), &request.query, now);
            let _ = request.reply.send(Ok(serde_json::to_vec(&report).unwrap()));
        }
    });
}

/// An outage of `www` that ends after `day` days of a history.
fn outage(server: &str, day: u64, seconds: u64, cause: Cause, detail: &str) -> Period {
    Period {
        app: "www".parse().unwrap(),
        server: server.parse().ok(),
        from: day * DAY - seconds * 1000,
        until: day * DAY,
        down: seconds * 1000,
        lost: if cause.is_planned() { 0 } else { 12_000 },
        starts: 1,
        is_open: day == 20,
        cause,
        detail: detail.into(),
        was_in_dns: Some(true),
        dns_after: Some(6000),
    }
}

impl Browser {
    /// Opens the page of a site that has a history of 20 days if there are any `periods`.
    async fn open(&self, status: Status, periods: Vec<Period>) -> Events {
        self.open_after(status, periods, 0).await
    }

    /// The same, if the server has recorded nothing in the last days.
    async fn open_after(&self, status: Status, periods: Vec<Period>, missed_days: u64) -> Events {
        let apps = status.members[0].apps.iter().map(|it| it.name.parse().unwrap()).collect();
        let servers = status.members.iter().map(|it| it.name.parse().ok()).chain([None]).collect();
        let (now, watches) = (wall(), vec![Watch { from: 0, until: 20 * DAY, apps, servers }]);
        let history = (!periods.is_empty()).then(|| Segment {
            start: Wall(now.0 - (20 + missed_days) * DAY),
            length: 20 * DAY,
            watches,
            periods,
        });
        let (mut reader, mut asked) = StatusReader::channel();
        serve_history(&mut reader, Vec::from_iter(history), now);
        let (events, folder) = (Events::default(), tempfile::tempdir().unwrap());
        let sources = Sources {
            hosts: [].into(),
            status: reader,
            events: events.clone(),
            checks: CheckHistory::new(folder.path()),
        };
        tokio::spawn(async move {
            while let Some(reply) = asked.recv().await {
                let _ = reply.send(status.clone());
            }
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(web::serve(listener, sources));
        self.call("url", json!({ "url": url })).await;
        self.reads("live", "Live").await;
        self.unfold().await;
        events
    }

    async fn count(&self, selector: &str) -> u64 {
        self.run(&format!("return document.querySelectorAll('{selector}').length")).await.as_u64().unwrap()
    }

    async fn click(&self, selector: &str) {
        self.run(&format!("document.querySelector('{selector}').click()")).await;
    }
}

/// The site while `www` on web2 has this state, and is out of DNS.
fn without_web2(state: &str) -> Status {
    let mut status = site();
    status.members[1].apps[0].state = state.into();
    status.receipts[0].published.remove(1);
    status
}

fn report_web2_down(events: &Events) {
    let event = Event::new("1".to_owned(), EventKind::AppDown, "www".parse().ok(), "web2".parse().ok(), wall());
    events.note(&Notice::Event(event), wall());
}

async fn an_empty_history_claims_nothing(browser: &Browser) {
    browser.open(site(), Vec::new()).await;
    browser.reads("coverage", "No history yet").await;
    assert_eq!(browser.run("return /%|No outage/.test(document.body.innerText)").await, false);
    browser.inspect("empty").await;
}

async fn an_outage_has_its_cause_and_length(browser: &Browser) {
    let flaps = (5..19).map(|day| outage("web3", day, 40, Cause::Check, HOSTILE));
    let others = [outage("web1", 2, 7200, Cause::Unreachable, ""), outage("web2", 20, 185, Cause::Check, "status 503")];
    report_web2_down(&browser.open(without_web2("down"), flaps.chain(others).collect()).await);
    for text in
        ["3 min 5 s so far", "the check failed (status 503); left DNS after 6 s", "the server was unreachable", HOSTILE]
    {
        browser.reads("outages", text).await;
    }
    // 16 outages have each cost 12 s of all visits.
    browser.reads("uptime", "99.988%").await;
    browser.reads("events", "www went out of service on web2: the check failed (status 503)").await;
    assert_eq!((browser.count("img").await, browser.count("#summary.wait, #events .wrong").await), (0, 2));
    assert_eq!(browser.count("#uptime .day-area").await, 4 * 21, "the bars begin with the history");
    browser.inspect("outage").await;
}

async fn a_failover_marks_only_the_start_of_a_long_outage_for_the_site(browser: &Browser) {
    browser.open(without_web2("down"), vec![outage("web2", 20, 43_200, Cause::Unreachable, "")]).await;
    browser.reads("uptime", "a box is a day").await;
    browser.run("$('days').add(new Option('1 day', '1', true, true)); refresh_uptime()").await;
    browser.reads("uptime", "a box is 1 h").await;

    let site = browser.count("#uptime .track:has(> strong) :is(.day-bad, .day-wait)").await;
    assert!((1..=2).contains(&site), "{site} boxes");
    assert!(browser.count("#uptime .day-bad").await >= 12);
}

async fn planned_work_lowers_no_figure_and_unknown_time_gives_a_range(browser: &Browser) {
    let maintenance = || vec![outage("web2", 9, 8 * 86_400, Cause::Maintenance, "")];
    let figures =
        "return [...document.querySelectorAll('.figures strong, .track > span:nth-child(3)')].map(it => it.innerText)";
    browser.open(site(), maintenance()).await;
    browser.reads("uptime", "The site").await;
    assert_eq!(browser.run(figures).await, json!(vec!["100%"; 6]));
    browser.open_after(site(), maintenance(), 5).await;
    browser.reads("uptime", "The range counts 5 d of unknown time").await;
    assert_eq!(browser.run(figures).await, json!(["80.000% to 100%", "100%", "≥ 80.000%", "100%", "100%", "100%"]));
    assert!(browser.count("#uptime .day-unknown").await >= 4 * 5, "the missed days are unknown");
    browser.inspect("range").await;
}

/// The top of this page is `docs/status-page.png`.
async fn who_is_in_dns_is_above_the_uptime(browser: &Browser) {
    let (since, voters) =
        (wall().before(Duration::from_secs(7200)).rfc3339(), vec!["web1".into(), "web2".into(), "web3".into()]);
    let protection =
        json!([{ "app": "www", "state": "protected", "text": "protected against the failure of any one server" }]);
    let protection = serde_json::from_value(protection).unwrap();
    let status = Status { leader: Some(LeaderStatus { name: "web2".into(), since, voters }), protection, ..site() };
    let reboots = [4, 11, 18]
        .into_iter()
        .flat_map(|day| ["web1", "web2", "web3"].map(|it| outage(it, day, 150, Cause::Turn, "a reboot")));
    let failures = [
        outage("web3", 6, 5400, Cause::Unreachable, ""),
        outage("web2", 13, 45, Cause::Check, "connection refused"),
        outage("web3", 17, 380, Cause::Check, "status 502"),
    ];
    browser.open(status, reboots.chain(failures).collect()).await;
    browser.reads("uptime", "99.997%").await;
    let is_above = "return $('apps').getBoundingClientRect().bottom < $('uptime').getBoundingClientRect().top";
    assert_eq!(browser.run(is_above).await, true);
    browser.inspect("manual").await;
}

async fn a_deploy_is_progress_and_red_only_if_it_fails(browser: &Browser) {
    let mut status = without_web2("maintenance");
    let servers =
        [("web1", "v2"), ("web2", "v1"), ("web3", "v1")].map(|(name, it)| (name.into(), Some(it.into()))).into();
    status.deploys = vec![DeployStatus {
        key: "release".into(),
        value: Some("v2".into()),
        servers,
        under_way: true,
        ..DeployStatus::default()
    }];
    let turn = |node: &str, phase, text: &str| TurnStatus {
        node: node.into(),
        work: TurnWork::Action,
        phase,
        text: text.into(),
        failure: None,
        failed_release: None,
        stuck: None,
        remedy: None,
    };
    status.turns =
        vec![turn("web2", TurnPhase::Working, "runs a deploy"), turn("web3", TurnPhase::Waiting, "waits for its turn")];
    report_web2_down(&browser.open(status.clone(), vec![outage("web2", 20, 70, Cause::Turn, "a deploy")]).await);
    browser.reads("deploys", "Deploying release v2: 1 of 3 servers done").await;
    browser.reads("deploys", "v1 · runs a deploy").await;
    browser.reads("events", "a turn for a deploy").await;
    assert_eq!(browser.count(RED).await, 0);
    let run = json!({ "kind": "ended", "time": wall().rfc3339(), "handler": "deploy", "outcome": "superseded" });
    assert_eq!(browser.run(&format!("lately.push({run}); list(); return $('events').children.length")).await, 1);
    browser.click("#runs").await;
    browser.reads("events", "superseded").await;
    browser.inspect("deploy").await;

    (status.turns[0].phase, status.turns[0].failure) = (TurnPhase::Failed, Some("its check fails".into()));
    browser.open(status.clone(), Vec::new()).await;
    browser.reads("deploys", "The deploy of release v2 has stopped").await;
    assert_eq!(browser.count("#summary.wait, #deploys .bad").await, 2);

    status.deploys[0].value = None;
    status.deploys[0].servers.insert("web3".into(), None);
    browser.open(status, Vec::new()).await;
    browser.reads("deploys", "release is not set").await;
    assert_eq!(browser.count("#deploys .good, #deploys progress").await, 0);
}

async fn a_stopped_server_differs_from_one_that_has_left(browser: &Browser) {
    for (departure, label) in [("stopped", "stopped, not in DNS"), ("left", "gone, not in DNS")] {
        let mut status = without_web2("maintenance");
        status.members[1].state = "left".into();
        status.members[1].departure = serde_json::from_value(json!(departure)).unwrap();
        browser.open(status, Vec::new()).await;
        browser.reads("apps", label).await;
    }
}

async fn a_large_site_stays_short(browser: &Browser) {
    let height = async || browser.run("return document.body.scrollHeight").await.as_u64().unwrap();
    let mut status = Status { members: (1..=200).map(server).collect(), known_size: 200, ..site() };
    status.receipts[0].published = status.members.iter().map(|it| it.name.clone()).collect();
    browser.open(status, vec![outage("web177", 9, 900, Cause::Unreachable, "")]).await;
    browser.reads("uptime", "web177").await;
    browser.inspect("200-servers").await;
    assert!(height().await < 3000);

    let mut status = site();
    for member in &mut status.members {
        member.apps =
            (1..=20).map(|zone| AppStatus { name: format!("zone{zone:02}"), ..member.apps[0].clone() }).collect();
    }
    let crash =
        |app: &AppStatus| Period { app: app.name.parse().unwrap(), ..outage("web3", 9, 900, Cause::Unreachable, "") };
    browser.open(status.clone(), status.members[0].apps.iter().map(crash).collect()).await;
    browser.reads("outages", "20 applications on web3").await;
    browser.click("#uptime summary").await;
    browser.reads("uptime", "The site").await;
    browser.inspect("20-zones").await;
    assert!(height().await < 3000);
}

/// One test, because a browser is slow to start.
#[tokio::test]
async fn people_see_uptime_outages_and_deploys() {
    let browser = Browser::start().await;
    an_empty_history_claims_nothing(&browser).await;
    an_outage_has_its_cause_and_length(&browser).await;
    a_failover_marks_only_the_start_of_a_long_outage_for_the_site(&browser).await;
    planned_work_lowers_no_figure_and_unknown_time_gives_a_range(&browser).await;
    who_is_in_dns_is_above_the_uptime(&browser).await;
    a_deploy_is_progress_and_red_only_if_it_fails(&browser).await;
    a_stopped_server_differs_from_one_that_has_left(&browser).await;
    a_large_site_stays_short(&browser).await;
    assert_eq!(browser.call("se/log", json!({ "type": "browser" })).await, json!([]));
    browser.end().await;
}
