//! The built `dns-powerdns` in the real host, in Rust, JavaScript, C and Python: one list of tests for all, against the
//! embedded server and Debian's PowerDNS, and one file of cases.
//!
//! The component in Python is too large to be committed: `PICORED_PYTHON_GUEST` names the file, and without it its
//! tests say that they were not tried.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use picored::handler::Loaded;
use picored_core::config::Handler;
use picored_core::config::case::{Case, Reply};
use picored_core::permissions::policy::AuthScheme;
use picored_core::types::event::RunEnd;
use serde_json::json;
use tokio::sync::OnceCell;

use crate::cases::{cases, pass};
use crate::powerdns::{KEY, Kind, NAME, Server, ZONES, not_tried};
use crate::support::{addresses, cluster, grant, guest, handler, host_with_secret, run_in as run};

/// What is tried.
#[derive(Clone, Copy, Debug)]
enum Component {
    Rust,
    JavaScript,
    C,
    Python,
}

use Component::{C, JavaScript, Python, Rust};
use Kind::{Debian, Embedded};

/// Makes a test of each function for each subject.
macro_rules! tests {
    ([$($module:ident: $subject:expr),* $(,)?] $names:tt) => { $(tests!(@ $module, $subject, $names);)* };
    (@ $module:ident, $subject:expr, [$($name:ident),* $(,)?]) => {
        mod $module {
            use super::*;

            $(#[tokio::test]
            async fn $name() {
                if Component::from($subject).file().is_some() {
                    super::$name($subject).await;
                }
            })*
        }
    };
}

tests!([rust: Rust, javascript: JavaScript, c: C, python: Python] [
    it_passes_the_cases,
    a_zone_too_large_to_be_read_is_written_all_the_same,
    the_longest_wait_is_the_longest_that_it_can_ask_for,
    what_would_allow_a_refused_call_is_told_whole,
]);

tests!([
    rust_at_embedded: (Rust, Embedded),
    rust_at_debian: (Rust, Debian),
    javascript_at_embedded: (JavaScript, Embedded),
    javascript_at_debian: (JavaScript, Debian),
    c_at_embedded: (C, Embedded),
    c_at_debian: (C, Debian),
    python_at_embedded: (Python, Embedded),
    python_at_debian: (Python, Debian),
] [
    it_makes_the_record_and_then_leaves_it_alone,
    it_takes_out_what_is_the_clusters_and_keeps_what_is_not,
    a_family_that_nobody_has_any_more_goes_and_one_that_nobody_had_stays,
    another_time_to_live_is_a_difference,
    what_the_operator_disabled_stays_disabled_and_stays,
    a_wrong_key_and_a_wrong_zone_are_told_and_not_tried_again,
]);

impl From<(Component, Kind)> for Component {
    fn from((component, _): (Component, Kind)) -> Self {
        component
    }
}

impl Component {
    /// The committed one, or that which a variable names, such as a fresh build. `None` if there is neither, which is
    /// told.
    fn file(self) -> Option<PathBuf> {
        let (variable, committed) = match self {
            Rust => return Some(guest("dns-powerdns")),
            JavaScript => ("PICORED_JS_GUEST", Some("examples/dns-powerdns-js/dist/dns-powerdns-js.wasm")),
            C => ("PICORED_C_GUEST", Some("examples/dns-powerdns-c/dist/dns-powerdns-c.wasm")),
            Python => ("PICORED_PYTHON_GUEST", None),
        };
        let committed = committed.map(|file| Path::new(env!("CARGO_MANIFEST_DIR")).join(file));
        let file = std::env::var_os(variable).map(PathBuf::from).or(committed);
        static TOLD: Once = Once::new();
        if file.is_none() {
            TOLD.call_once(|| {
                not_tried("dns-powerdns in Python: examples/dns-powerdns-python/build makes it, and says how to go on");
            });
        }
        file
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
            ..handler(self.file().expect("a test is for what is there"))
        };
        // Whoever is first has it compiled; the others find the code.
        static COMPILED: [OnceCell<()>; 4] = [const { OnceCell::const_new() }; 4];
        let scheme = AuthScheme::Header { header: "x-api-key".into() };
        let (host, handler) = host_with_secret(key, scheme, handler);
        let load = async || host.load(&handler).await.unwrap();
        COMPILED[self as usize].get_or_init(async || drop(load().await)).await;
        load().await
    }
}

async fn it_passes_the_cases(component: Component) {
    pass(&component.load("http://127.0.0.1:1", &[]).await, "dns-powerdns").await;
}

/// Runs one of the cases after a change to it.
async fn passes(component: Component, name: &str, change: impl FnOnce(&mut Case)) {
    let mut case = cases("dns-powerdns").cases.into_iter().find(|case| case.name == name).unwrap();
    change(&mut case);
    assert_eq!(component.load("http://127.0.0.1:1", &[]).await.test(&case).await, []);
}

async fn a_zone_too_large_to_be_read_is_written_all_the_same(component: Component) {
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
        (9_000, "a zone too large to be read is written all the same"),
    ] {
        let whole = Reply { status: 200, headers: Vec::new(), body: zone(others) };
        passes(component, name, |case| case.http[1].answer.reply = Ok(whole)).await;
    }
}

async fn the_longest_wait_is_the_longest_that_it_can_ask_for(component: Component) {
    // QuickJS hands the host no larger number, though the contract has room for twice as much.
    let longest = if matches!(component, JavaScript) { i32::MAX as u64 } else { u32::MAX.into() };
    let busy = |case: &mut Case| {
        case.http[0].answer.reply.as_mut().unwrap().headers[0].1 = "99999999999".into();
        case.end = RunEnd::RetryAfter(Duration::from_millis(longest), "*".into());
    };
    passes(component, "a busy server is given the time that it asks for", busy).await;
}

async fn what_would_allow_a_refused_call_is_told_whole(component: Component) {
    let loaded = component.load("http://127.0.0.1:1", &[("server", "second")]).await;
    let text = permanent(run(&loaded, cluster(&["192.0.2.1"], &[])).await);
    let advice = "paths = [\"/api/v1/servers/second/zones/example.org.\"], allow_private = [\"127.0.0.1/32\"]";
    assert!(text.ends_with(advice), "{text}");
}

fn permanent(end: RunEnd) -> String {
    match end {
        RunEnd::Permanent(text) => text,
        other => panic!("not for good: {other:?}"),
    }
}

/// The zone behind its API, and the handler that writes it.
struct Scene {
    server: Server,
    loaded: Arc<Loaded>,
}

impl Scene {
    async fn new((component, kind): (Component, Kind)) -> Option<Self> {
        let server = Server::start(kind).await?;
        let loaded = component.load(&server.origin(), &[]).await;
        Some(Self { server, loaded })
    }

    /// Runs once; whether it says that it changed something, and what it says.
    async fn publish(&self, wanted: &[&str], claimed: &[&str]) -> (bool, String) {
        match run(&self.loaded, cluster(wanted, claimed)).await {
            RunEnd::Done { changed, text, .. } => (changed, text),
            other => panic!("{other:?}"),
        }
    }
}

async fn it_makes_the_record_and_then_leaves_it_alone(subject: (Component, Kind)) {
    let Some(scene) = Scene::new(subject).await else { return };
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

async fn it_takes_out_what_is_the_clusters_and_keeps_what_is_not(subject: (Component, Kind)) {
    let Some(scene) = Scene::new(subject).await else { return };
    scene.server.put("A", 30, &[("192.0.2.1", false), ("192.0.2.2", false), ("198.51.100.9", false)]).await;
    let (changed, text) = scene.publish(&["192.0.2.1"], &["192.0.2.1", "192.0.2.2"]).await;
    let words = "A: 192.0.2.1 (removed 192.0.2.2; kept foreign 198.51.100.9)";
    assert_eq!((changed, text), (true, format!("{NAME} {words}")));
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1", "198.51.100.9"]));
}

async fn a_family_that_nobody_has_any_more_goes_and_one_that_nobody_had_stays(subject: (Component, Kind)) {
    let Some(scene) = Scene::new(subject).await else { return };
    scene.server.put("AAAA", 30, &[("2001:db8::2", false)]).await;
    scene.publish(&["192.0.2.1"], &["192.0.2.1"]).await;
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1", "2001:db8::2"]), "somebody else's");
    scene.publish(&["192.0.2.1"], &["192.0.2.1", "2001:db8::2"]).await;
    assert_eq!(scene.server.published().await, addresses(&["192.0.2.1"]));
}

async fn another_time_to_live_is_a_difference(subject: (Component, Kind)) {
    let Some(scene) = Scene::new(subject).await else { return };
    scene.server.put("AAAA", 300, &[("2001:db8::1", false)]).await;
    let (changed, text) = scene.publish(&["2001:db8::1"], &["2001:db8::1"]).await;
    assert_eq!((changed, text), (true, format!("{NAME} AAAA: 2001:db8::1 (ttl 300 to 30)")));
    assert_eq!(scene.server.records().await, [("AAAA".to_owned(), 30, "2001:db8::1".to_owned(), false)]);
}

async fn what_the_operator_disabled_stays_disabled_and_stays(subject: (Component, Kind)) {
    let Some(scene) = Scene::new(subject).await else { return };
    scene.server.put("A", 30, &[("192.0.2.1", false), ("192.0.2.2", true), ("198.51.100.9", true)]).await;
    let ours = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    let (changed, text) = scene.publish(&["192.0.2.2", "192.0.2.3"], &ours).await;
    let words = "A: 192.0.2.3 (added 192.0.2.3; removed 192.0.2.1), left disabled 192.0.2.2";
    assert_eq!((changed, text), (true, format!("{NAME} {words}")));
    let expected = [("192.0.2.2", true), ("192.0.2.3", false), ("198.51.100.9", true)];
    let expected = expected.map(|(content, disabled)| ("A".to_owned(), 30, content.to_owned(), disabled));
    assert_eq!(scene.server.records().await, expected);
}

async fn a_wrong_key_and_a_wrong_zone_are_told_and_not_tried_again(subject: (Component, Kind)) {
    let Some(Scene { server, .. }) = Scene::new(subject).await else { return };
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

#[tokio::test]
async fn a_primary_whose_serial_stands_still_is_told_and_what_notifies_its_secondaries() {
    let Some(scene) = Scene::new((Rust, Debian)).await else { return };
    scene.server.set(&json!({ "kind": "Master", "soa_edit_api": "" })).await;
    let (changed, text) = scene.publish(&["192.0.2.1"], &[]).await;
    assert!(changed && text.contains("`pdnsutil set-meta example.org SOA-EDIT-API DEFAULT`"), "{text}");
    assert!(text.ends_with("add \"PUT\" to the methods of the handler's grant"), "{text}");
    scene.server.set(&json!({ "soa_edit_api": "DEFAULT" })).await;
    let (changed, text) = scene.publish(&["192.0.2.2"], &["192.0.2.1"]).await;
    assert!(changed && !text.contains("pdnsutil"), "{text}");
}
