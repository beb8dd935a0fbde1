//! The nginx recipe and `on-change`, while servers are on standby, in maintenance, stopped or misconfigured.

use std::fs;

use picored_testkit::node::{Node, has_ended};
use picored_testkit::site::Site;
use rustix::process::Signal;

use super::server::{Server, block, sections};
use super::{becomes, enter_network};

/// A file with the state of each server of `api`, and the servers of `blog`.
const STATES: &str = r#"
[file.states]
path = "/run/states"
lines = ["{member} {word}", "blog {endpoint}"]

[[handler]]
name = "states"
source = "builtin:template"
files = ["states"]
config.template = """
{% for e in servers("api") %}
{{ e.member }} {{ e.state }}
{% endfor %}
{% for e in endpoints("blog") %}
blog {{ e }}
{% endfor %}"""

[action.slot]
command = ["/usr/local/bin/slot"]
arguments = ["{word}", "{member}"]

[[handler]]
name = "slots"
source = "builtin:on-change"
actions = ["slot"]
config = { app = "api", arguments = "{change} {member}" }
"#;
const BLOG: &str = "[[app]]\nname = \"blog\"\npublish = [\"10.0.0.1\"]\ncheck = { tcp = \"10.0.0.1:8080\" }\n";

async fn command(node: &Node<'_>, arguments: &[&str]) {
    let (code, _, error) = node.told(arguments).await;
    assert_eq!(code, Some(0), "{error}");
}

#[tokio::test]
async fn files_show_each_state_and_outlast_a_wrong_tag_and_a_vanished_application() {
    enter_network();
    let site = Site::cold();
    let servers = [1, 2, 3].map(|number| Server::new(&site, number));
    let [web1, web2, web3] = &servers;
    let recipe = sections(&["nginx"]);
    let (app, governor) = (&recipe[0], "[governor]\nflap_hold = \"0s\"\n".to_owned());
    let setups = [
        web1.setup(&[&recipe[..], &[STATES.to_owned(), governor.clone()]].concat()),
        web2.setup(&[app.clone(), BLOG.to_owned(), governor.clone()]),
        web3.setup(&[format!("{app}priority = 2\n"), governor]),
    ];
    web1.create_dir("/etc/nginx/picored");
    web1.install("/usr/local/bin/slot", "#!/bin/sh\necho \"$*\" >> /run/slots\n");
    // The recipe's check needs this config; the test does not need a running proxy.
    drop(web1.start_nginx("nginx", "/etc/nginx/nginx.conf", "", &block("nginx", "nginx")));
    let mut backends = servers.each_ref().map(|server| Some(server.start_backend()));
    let [node1, node2, node3] = setups.each_ref().map(|setup| site.start(setup));
    let files_have = async |upstream: &[(u8, &str)], [second, third]: [&str; 2]| {
        let states = format!("web1 published\nweb2 {second}\nweb3 {third}\nblog 10.0.0.2:8080\n");
        becomes(&site, "the states", &states, async || web1.read("/run/states")).await;
        let upstream: String =
            upstream.iter().map(|(n, end)| format!("server 10.0.0.{n}:8080 weight=2{end};\n")).collect();
        becomes(&site, "the upstream", &upstream, async || web1.read("/etc/nginx/picored/api.conf")).await;
    };
    files_have(&[(1, ""), (2, ""), (3, " backup")], ["published", "standby"]).await;

    command(&node1, &["handler", "run", "slots"]).await;
    web1.install("/run/slots", "");
    command(&node1, &["handler", "run", "slots"]).await;
    assert_eq!(web1.read("/run/slots"), "");
    command(&node1, &["handler", "run", "slots", "--replay"]).await;
    assert_eq!(web1.read("/run/slots"), "added web1\nadded web2\n");

    // nginx rejects the weight 0, and no server has `blog` any more.
    let config = site.write(&setups[1]);
    let wrong =
        fs::read_to_string(&config).unwrap().replace("weight = 2", "weight = 0").replace("\"blog\"", "\"wiki\"");
    fs::write(config, wrong).unwrap();
    command(&node2, &["reload"]).await;
    files_have(&[(1, ""), (3, " backup")], ["published", "standby"]).await;
    for (handler, text) in [("nginx", "omitted web2"), ("states", "kept the last servers of `blog`")] {
        let says = |line: &_| has_ended(line, handler) && line["text"].as_str().is_some_and(|it| it.contains(text));
        node1.logs(text, 1, says).await;
    }

    backends[2] = None;
    files_have(&[(1, "")], ["published", "failing"]).await;
    command(&node3, &["maintenance", "on"]).await;
    files_have(&[(1, "")], ["published", "maintenance"]).await;
    node3.signal(Signal::TERM);
    files_have(&[(1, "")], ["published", "stopped"]).await;

    site.write(&setups[1]);
    command(&node2, &["reload"]).await;
    files_have(&[(1, ""), (2, "")], ["published", "stopped"]).await;

    let (_, case, _) = node1.told(&["handler", "run", "states", "--dry-run", "--write-case", "-"]).await;
    assert!(case.contains(r#"departure = "stopped""#) && case.contains(r#"state = "stopped""#), "{case}");
}
