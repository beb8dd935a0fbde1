//! Three nodes whose handlers all have short sections, with Debian's PowerDNS and imitations of the chats.

use picored_testkit::http::{Recorder, response};
use picored_testkit::wait::found;

use crate::trio::Trio;

#[tokio::test]
async fn short_sections_keep_the_record_and_notify_each_service() {
    let (trio, services) = (Trio::new(90).await, Recorder::start(|_| response(202, "", "")));
    let url = services.origin();
    let (api, key) = (trio.dns.origin(), trio.site.path("token"));
    let token = trio.site.write_private("chat-token", "123:chat-token\n");
    let dns = format!(
        "provider = \"powerdns\"\napi = {api:?}\nzone = \"example.org\"\nrecord = \"www\"\ntoken_file = {key:?}\n\
         [governor]\nflap_hold = \"0s\""
    );
    let chats = [
        ("telegram", format!("api = {url:?}\nchat_id = -100")),
        ("matrix", format!("url = {url:?}\nroom = \"!a:example.org\"")),
        ("teams", format!("url = \"{url}/paths/invoke?sp=%2Frun\"")),
        ("pagerduty", format!("api = {url:?}")),
    ];
    let setups = [0, 1, 2].map(|index| {
        let setup = trio.with_app(trio.bare(index), index, "").short_handler(&dns);
        chats.iter().fold(setup, |setup, (name, settings)| {
            setup.short_handler(&format!("name = {name:?}\nprovider = {name:?}\n{settings}\ntoken_file = {token:?}"))
        })
    });
    let _nodes = setups.each_ref().map(|setup| trio.site.start(setup));
    let until_request = async |parts: &[&str]| {
        let is_it = |request: &String| parts.iter().all(|part| request.contains(part));
        let arrived = found(async || services.seen().iter().any(is_it).then_some(()));
        trio.site.until(&format!("a request with {parts:?}"), arrived).await;
    };
    trio.until_record(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;

    trio.set_healthy(1, false);
    trio.until_record(&["192.0.2.1", "192.0.2.3"]).await;
    let (down, alert) = ("www is down on web2", r#""dedup_key":"picored/server/web2""#);
    until_request(&["POST /bot123:chat-token/sendMessage ", down]).await;
    until_request(&["PUT /_matrix/client/v3/rooms/!a:example.org/send/", "Bearer 123:chat-token", down]).await;
    until_request(&["POST /paths/invoke?sig=123%3Achat-token&sp=%2Frun ", down]).await;
    until_request(&["POST /v2/enqueue ", r#""routing_key":"123:chat-token""#, r#""trigger""#, alert, down]).await;
    trio.set_healthy(1, true);
    until_request(&["POST /v2/enqueue ", r#""resolve""#, alert]).await;

    let mut inspect = tokio::process::Command::new(env!("CARGO_BIN_EXE_picored"));
    inspect.args(["handler", "inspect", "--handler", "dns", "--config"]).arg(trio.site.write(&setups[0]));
    let said = String::from_utf8(inspect.output().await.unwrap().stdout).unwrap();
    let grant = "  methods = [\"GET\", \"PATCH\"]\n  paths = [\"/api/v1/servers/localhost/zones/example.org\"]\n";
    assert!(said.contains(grant), "{said}");
}
