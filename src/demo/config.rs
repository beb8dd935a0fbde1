//! The config with which each of the demo's nodes starts. `testbed` writes it, and later steps append their sections.

use std::net::SocketAddr;

use picored_core::types::quoting::toml_string;

use super::scratch::Scratch;
use super::testbed::{RECORD, Site, ZONE};

/// The file with the key for the DNS server's API.
pub(super) const API_KEY_FILE: &str = "api.key";
/// The file with the chat's token.
pub(super) const TOKEN_FILE: &str = "chat.token";

/// The config of a node: what a person would write, with short times for the check.
pub(super) fn node_config(
    site: &Site,
    sites: &[Site],
    web_port: u16,
    scratch: &Scratch,
    api: SocketAddr,
    dns: SocketAddr,
) -> String {
    let Site { name, address, gossip, page, .. } = site;
    let file = |file: String| toml_string(&scratch.path().join(file).to_string_lossy());
    let others = sites.iter().filter(|other| other.name != *name);
    let seeds: Vec<_> = others.map(|other| toml_string(&other.gossip.to_string())).collect();
    let witness = if sites.len() == 2 { format!("witness = \"{api}\"\n") } else { String::new() };
    format!(
        r#"[node]
name = "{name}"
bind = "{gossip}"
state_dir = {state_dir}
admin_socket = {socket}
drain_wait = "0s"    # no resolver caches the demo's record

[cluster]
name = "demo"
seeds = [{seeds}]
key_file = {key_file}
resolver = "{dns}"
{witness}
[governor]
flap_hold = "0s"    # the demo breaks the same servers again and again

[web]
listen = "{page}"

[secrets]
api = {{ file = {api_key_file} }}

[[app]]
name = "www"
publish = ["{address}"]
check = {{ http = "http://{address}:{web_port}/health" }}
interval = "1s"
timeout = "500ms"
rise = 2
fall = 2

[[handler]]
name = "dns"
source = "builtin:dns-powerdns"
on = ["member-*", "app-*", "reconcile"]
apps = ["www"]
reconcile_every = "30s"
timeout = "10s"

[handler.config]
api = "http://{api}"
zone = "{ZONE}"
record = "{RECORD}"
ttl = 5

[[handler.http]]
allow = "http://{api}"
methods = ["GET", "PATCH"]
paths = ["/api/v1/servers/localhost/zones/{ZONE}"]
allow_private = ["{api_host}/32"]
auth = {{ header = "X-API-Key", secret = "api" }}
"#,
        state_dir = file(format!("{name}.state")),
        socket = file(format!("{name}.sock")),
        key_file = file("cluster.key".into()),
        api_key_file = file(API_KEY_FILE.into()),
        seeds = seeds.join(", "),
        api_host = api.ip(),
    )
}
