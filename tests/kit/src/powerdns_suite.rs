//! One list of tests for `dns-powerdns` in Rust, JavaScript, C and Python. `tests/system/handlers` runs it for the committed
//! components and the embedded server, and `tests/external` for Python and for Debian's PowerDNS.
#![allow(missing_docs, reason = "the name of each test states its behaviour")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use picored::handler::Loaded;
use picored::handler::case::{Case, Reply};
use picored_core::config::Handler;
use picored_core::permissions::policy::AuthScheme;
use picored_core::types::event::RunEnd;
use serde_json::json;
use tokio::sync::OnceCell;

use crate::cases::{cases, pass};
use crate::paths;
use crate::powerdns::{KEY, Kind, NAME, Server, ZONES};
use crate::support::{addresses, cluster, grant, guest, handler, host_with_secret, outcome, permanent, run_in as run};

/// What is tried.
#[derive(Clone, Copy, Debug)]
pub enum Component {
    Rust,
    JavaScript,
    C,
    Python,
}

use Component::{C, JavaScript, Python, Rust};

/// Defines a module with the tests that need no server, for one component.
#[macro_export]
macro_rules! component_tests {
    ($module:ident, $component:ident) => {
        $crate::suite_tests!(
            $module,
            $crate::powerdns_suite::Component::$component,
            [
                it_passes_the_cases,
                a_zone_too_large_to_be_read_is_written_all_the_same,
                the_longest_wait_is_the_longest_that_it_can_ask_for,
                what_would_allow_a_refused_call_is_told_whole,
            ]
        );
    };
}

/// Defines a module with the tests of one component against one kind of server.
#[macro_export]
macro_rules! server_tests {
    ($module:ident, $component:ident, $kind:ident) => {
        $crate::suite_tests!(
            $module,
            ($crate::powerdns_suite::Component::$component, $crate::powerdns::Kind::$kind),
            [
                it_makes_the_record_and_then_leaves_it_alone,
                it_takes_out_what_is_the_clusters_and_keeps_what_is_not,
                a_family_that_nobody_has_any_more_goes_and_one_that_nobody_had_stays,
                another_time_to_live_is_a_difference,
                what_the_operator_disabled_stays_disabled_and_stays,
                a_wrong_key_and_a_wrong_zone_are_told_and_not_tried_again,
            ]
        );
    };
}

/// Defines a module with a test for each named function.
#[macro_export]
macro_rules! suite_tests {
    ($module:ident, $subject:expr, [$($name:ident),* $(,)?]) => {
        mod $module {
            $(#[tokio::test]
            async fn $name() {
                $crate::powerdns_suite::$name($subject).await;
            })*
        }
    };
}

pub use {component_tests, server_tests};

impl Component {
    /// The committed one, or that which a variable names, such as a fresh build.
    fn file(self) -> PathBuf {
        let (variable, committed) = match self {
            Rust => return guest("dns-powerdns"),
            JavaScript => ("PICORED_JS_GUEST", Some("examples/dns-powerdns-js/dist/dns-powerdns-js.wasm")),
            C => ("PICORED_C_GUEST", Some("examples/dns-powerdns-c/dist/dns-powerdns-c.wasm")),
            Python => ("PICORED_PYTHON_GUEST", None),
        };
        let committed = committed.map(|file| paths::repository().join(file));
        let file = std::env::var_os(variable).map(PathBuf::from).or(committed);
        file.expect("run examples/dns-powerdns-python/build, and name its output in PICORED_PYTHON_GUEST")
    }

    /// Loads it for the API at `origin`, with that config beside what it needs.
    async fn load(self, origin: &str, config: &[(&str, &str)]) -> Arc<Loaded> {
        self.load_with_key(KEY, origin, config).await
    }

    /// The same, with that API key at the host.
    async fn load_with_key(self, key: &str, origin: &str, config: &[(&str, &str)]) -> Arc<Loaded> {
        let mut all = BTreeMap::from(
            [("api", origin), ("zone", "example.org."), ("record", NAME), ("ttl", "30")]
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        all.extend(config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let handler = Handler {
            config: all,
            http: vec![grant(origin, &["GET", "PATCH"], &[ZONES], &["127.0.0.0/8"])],
            ..handler(self.file())
        };
        // The first test compiles it; the others find the code.
        static COMPILED: [OnceCell<()>; 4] = [const { OnceCell::const_new() }; 4];
        let scheme = AuthScheme::Header { header: "x-api-key".into() };
        let (host, handler) = host_with_secret(key, scheme, handler);
        let load = async || host.load(&handler).await.unwrap();
        COMPILED[self as usize].get_or_init(async || drop(load().await)).await;
        load().await
    }
}

pub async fn it_passes_the_cases(component: Component) {
    pass(&component.load("http://127.0.0.1:1", &[]).await, "dns-powerdns").await;
}

/// Runs one of the cases after a change to it.
async fn passes(component: Component, name: &str, change: impl FnOnce(&mut Case)) {
    let mut case = cases("dns-powerdns").cases.into_iter().find(|case| case.name == name).unwrap();
    change(&mut case);
    assert_eq!(component.load("http://127.0.0.1:1", &[]).await.test(&case).await, []);
}

pub async fn a_zone_too_large_to_be_read_is_written_all_the_same(component: Component) {
    let zone = |others: usize| {
        let record = |content: &str, off: bool| json!({ "content": content, "disabled": off });
        let other = |number| {
            let (name, records) = (format!("host{number}.example.org."), [record("\"stra\u{df}e\"", false)]);
            json!({ "name": name, "type": "TXT", "ttl": 300, "records": records, "comments": [] })
        };
        let records = [record("192.0.2.2", false), record("192.0.2.9", true)];
        let own = json!({ "name": NAME, "type": "A", "ttl": 30, "records": records, "comments": [] });
        let sets: Vec<_> = (0..others).map(other).chain([own]).collect();
        json!({ "name": "example.org.", "rrsets": sets }).to_string()
    };
    // Within the host's limit of 1 MiB the disabled record is seen, beyond it is not.
    for (others, name) in [
        (6_000, "disabled records that only the whole zone shows are kept too"),
        (9_000, "a zone that is too large to read is still written"),
    ] {
        let whole = Reply { status: 200, headers: Vec::new(), body: zone(others).into() };
        passes(component, name, |case| case.http[1].answer.reply = Ok(whole)).await;
    }
}

pub async fn the_longest_wait_is_the_longest_that_it_can_ask_for(component: Component) {
    let busy = |case: &mut Case| {
        case.http[0].answer.reply.as_mut().unwrap().headers[0].1 = "99999999999".into();
        case.end = Some(RunEnd::RetryAfter(Duration::from_millis(u32::MAX.into()), "*".into()));
    };
    passes(component, "retry-after is respected", busy).await;
}

pub async fn what_would_allow_a_refused_call_is_told_whole(component: Component) {
    let loaded = component.load("http://127.0.0.1:1", &[("server", "second")]).await;
    let text = permanent(run(&loaded, cluster(&["192.0.2.1"], &[])).await);
    let advice = "`paths = [\"/api/v1/servers/second/zones/example.org.\"]` `allow_private = [\"127.0.0.1/32\"]` \
                  `auth = { scheme = \"header\", header = \"x-api-key\", secret = \"key\" }`";
    assert!(text.ends_with(advice), "{text}");
}

/// The zone behind its API, and the handler that writes it.
pub struct Scene {
    pub server: Server,
    loaded: Arc<Loaded>,
}

impl Scene {
    pub async fn new((component, kind): (Component, Kind)) -> Self {
        let server = Server::start(kind).await;
        let loaded = component.load(&server.origin(), &[]).await;
        Self { server, loaded }
    }

    /// Runs once; whether it says that it changed something, and what it says.
    pub async fn publish(&self, wanted: &[&str], claimed: &[&str]) -> (bool, String) {
        outcome(run(&self.loaded, cluster(wanted, claimed)).await)
    }
}

pub async fn it_makes_the_record_and_then_leaves_it_alone(subject: (Component, Kind)) {
    let scene = Scene::new(subject).await;
    let both = ["192.0.2.1", "192.0.2.2", "2001:db8::1"];
    let (changed, text) = scene.publish(&both, &both).await;
    let words = "A: 192.0.2.1 192.0.2.2 (added 192.0.2.1 192.0.2.2), AAAA: 2001:db8::1 (added 2001:db8::1)";
    assert_eq!((changed, text), (true, format!("{NAME} {words}")));
    assert_eq!(scene.server.published().await, addresses(&both));
    let serial = scene.server.serial().await;
    let (changed, text) = scene.publish(&both, &both).await;
    let words = "A: 192.0.2.1 192.0.2.2 (unchanged), AAAA: 2001:db8::1 (unchanged)";
    assert_eq!((changed, text), (false, format!("{NAME} {words}")));
    assert_eq!(scene.server.serial().await, serial, "nothing was written");
}

pub async fn it_takes_out_what_is_the_clusters_and_keeps_what_is_not(subject: (Component, Kind)) {
    let scene = Scene::new(subject).await;
    scene.server.put("A", 30, &[("192.0.2.1", false), ("192.0.2.2", false), ("198.51.100.9", false)]).await;
    let (changed, text) = scene.publish(&["192.0.2.1"], &["192.0.2.1", "192.0.2.2"]).await;
    let words = "A: 192.0.2.1 (removed 192.0.2.2; kept foreign 198.51.100.9)";
    assert_eq!((changed, text), (true, format!("{NAME} {words}")));
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1", "198.51.100.9"]));
}

pub async fn a_family_that_nobody_has_any_more_goes_and_one_that_nobody_had_stays(subject: (Component, Kind)) {
    let scene = Scene::new(subject).await;
    scene.server.put("AAAA", 30, &[("2001:db8::2", false)]).await;
    scene.publish(&["192.0.2.1"], &["192.0.2.1"]).await;
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1", "2001:db8::2"]), "somebody else's");
    scene.publish(&["192.0.2.1"], &["192.0.2.1", "2001:db8::2"]).await;
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1"]));
}

pub async fn another_time_to_live_is_a_difference(subject: (Component, Kind)) {
    let scene = Scene::new(subject).await;
    scene.server.put("AAAA", 300, &[("2001:db8::1", false)]).await;
    let (changed, text) = scene.publish(&["2001:db8::1"], &["2001:db8::1"]).await;
    assert_eq!((changed, text), (true, format!("{NAME} AAAA: 2001:db8::1 (ttl 300 to 30)")));
    assert_eq!(scene.server.records().await, [("AAAA".to_owned(), 30, "2001:db8::1".to_owned(), false)]);
}

pub async fn what_the_operator_disabled_stays_disabled_and_stays(subject: (Component, Kind)) {
    let scene = Scene::new(subject).await;
    scene.server.put("A", 30, &[("192.0.2.1", false), ("192.0.2.2", true), ("198.51.100.9", true)]).await;
    let ours = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    let (changed, text) = scene.publish(&["192.0.2.2", "192.0.2.3"], &ours).await;
    let words = "A: 192.0.2.3 (added 192.0.2.3; removed 192.0.2.1), left disabled 192.0.2.2";
    assert_eq!((changed, text), (true, format!("{NAME} {words}")));
    let expected = [("192.0.2.2", true), ("192.0.2.3", false), ("198.51.100.9", true)];
    let expected = expected.map(|(content, disabled)| ("A".to_owned(), 30, content.to_owned(), disabled));
    assert_eq!(scene.server.records().await, expected);
}

pub async fn a_wrong_key_and_a_wrong_zone_are_told_and_not_tried_again(subject: (Component, Kind)) {
    let Scene { server, .. } = Scene::new(subject).await;
    let elsewhere = [("zone", "example.com."), ("record", "www.example.com.")];
    for (key, config, word) in [
        ("the wrong key", &[][..], "status 401"),
        (KEY, &[("record", "www.example.com.")], "`www.example.com.` does not lie in zone `example.org.`"),
        (KEY, &elsewhere, "status 404"),
    ] {
        let loaded = subject.0.load_with_key(key, &server.origin(), config).await;
        let text = permanent(run(&loaded, cluster(&["192.0.2.1"], &["192.0.2.1"])).await);
        assert!(text.contains(word), "{text}");
        assert!(server.published().await.is_empty());
    }
}
