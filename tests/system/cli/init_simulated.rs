//! The simulated year runs the config that `picored init` writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use picored_core::config::Config;

use super::init::{init, written};

const FLAGS: &str = "--yes --try no --service no --name web1 --publish 203.0.113.1 --check-site http://www.example.org/ \
    --expect 2 --witness api.hetzner.cloud:443 --dns hetzner --zone example.org --record www.example.org \
    --token-file token --chat pagerduty --chat-secret-file token";

#[test]
fn the_simulated_config_is_that_of_init() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("token"), "a".repeat(32)).unwrap();
    fs::set_permissions(dir.path().join("token"), fs::Permissions::from_mode(0o600)).unwrap();

    let output = init(dir.path(), "", &Vec::from_iter(FLAGS.split(' ')));
    assert!(output.status.success(), "{output:?}");

    let simulated = Config::parse(include_str!("../../storms/life/init.toml")).unwrap();
    assert_eq!(written(dir.path()), simulated);
}
