//! The lines that picored proposes for a short section do what they promise once they are pasted.

use picored_core::config::{Config, Defaults, Handler};
use picored_core::permissions::policy::{Grant, GrantAccess};
use picored_core::permissions::wants::Want;

/// A short section that ends with `more`, for a script that asks for these `methods`.
fn section(methods: &[&str], more: &str) -> Handler {
    let config = format!(
        "node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\nsecrets.proxy.file = '/proxy'\n\
         [[handler]]\nprovider = 'file:/dns.js'\nname = 'dns'\ntoken_file = '/token'\nca_file = '/my \"ca\".pem'\n\
         proxy = 'http://proxy.example:3128'\nproxy_auth = {{ user = 'u', secret = 'proxy' }}\n{more}"
    );
    let mut wants = vec![Want::new("secret", "header:X-Key", "")];
    wants.extend(methods.iter().map(|method| Want::new("http", &format!("{method} https://a.example/zone"), "")));
    Config::parse(&config).unwrap().handlers[0].described(&wants, Defaults::default()).unwrap()
}

#[test]
fn pasted_lines_mark_only_the_gets_and_keep_token_and_route() {
    let before = section(&["GET", "PUT"], "");
    let after = section(&["GET", "PUT"], &before.lines_to_mark_reads().unwrap());

    let derived = before.http[0].clone();
    let read = Grant { methods: vec!["GET".parse().unwrap()], access: Some(GrantAccess::Read), ..derived.clone() };
    assert_eq!(after.http, [read, derived]);
    assert_eq!((after.lines_to_mark_reads(), after.grant_that_hides_token()), (None, None));
}

#[test]
fn pasted_lines_mark_nothing_if_the_method_does_not_tell_reads_from_writes() {
    let writing_get = "[[handler.http]]\nallow = 'https://a.example'\npaths = ['/zone/drop']\naccess = 'write'\n";
    for (methods, more) in [(&["GET"][..], ""), (&["POST"], ""), (&["GET", "PUT"], writing_get)] {
        let lines = section(methods, more).lines_to_mark_reads().unwrap();
        assert!(lines.contains("dns-token") && lines.contains("# access"), "{lines}");
        assert!(!section(methods, &(lines + more)).has_declared_reads(), "{methods:?}");
    }
}

#[test]
fn only_a_grant_for_the_same_requests_hides_the_token() {
    for (keys, is_hidden) in [
        ("allow = 'https://a.example'", true),
        ("allow = 'https://a.example'\npaths = ['/zone/www']", true),
        ("allow = 'https://a.example'\npaths = ['/zones']", false),
        ("allow = 'https://a.example'\nmethods = ['POST']", false),
        ("allow = 'https://b.example'", false),
    ] {
        let grant = format!("[[handler.http]]\n{keys}\n");
        let line = section(&["GET", "PUT"], &grant).grant_that_hides_token().map(|(_, line)| line);
        assert_eq!(line.is_some(), is_hidden, "{keys}");

        let repaired = section(&["GET", "PUT"], &(grant + &line.unwrap_or_default()));
        assert_eq!(repaired.grant_that_hides_token(), None, "{keys}");
    }
}
