//! What the keys for addresses, turns, fallbacks and the secrets of checks mean, and which values they refuse.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{Config, ConfigFile, Defaults};
use picored_core::permissions::policy::domain::config_value;
use picored_core::permissions::wants::Want;

/// A config whose `[node]` has these keys, with these sections at its end.
fn text(node: &str, sections: &str) -> String {
    format!("cluster = {{ name = 'c', key_file = '/key' }}\n[node]\nname = 'a'\n{node}\n{sections}")
}

fn with_sections(sections: &str) -> String {
    text("bind = '127.0.0.1:1'", sections)
}

fn with_app(keys: &str) -> String {
    with_sections(&format!("[secrets]\ns = {{ file = '/s' }}\n[[app]]\nname = 'www'\n{keys}"))
}

fn with_check(keys: &str) -> String {
    with_app(&format!("publish = ['192.0.2.1']\ncheck = {{ {keys} }}"))
}

#[track_caller]
fn parse(text: &str) -> Config {
    Config::parse(text).unwrap_or_else(|errors| panic!("{text}\n{errors}"))
}

#[track_caller]
fn assert_refused(text: &str, part: &str) {
    let errors = Config::parse(text).expect_err(text).to_string();
    assert!(errors.contains(part), "{text}\n{errors}");
}

#[test]
fn advertised_source_gets_the_family_and_the_port_of_bind() {
    for (bind, advertise, expected) in [
        ("0.0.0.0:7000", "auto", "auto/ipv4/private 7000"),
        ("[::]:7000", "eth0:8000", "eth0/private 8000"),
        ("[::]:7000", "eth0/ipv4", "eth0/ipv4/private 7000"),
    ] {
        let config = parse(&text(&format!("bind = '{bind}'\nadvertise = '{advertise}'"), ""));
        let (source, port) = config.node.advertise_from.unwrap();
        assert_eq!(format!("{source} {port}"), expected);
    }
}

#[test]
fn advertised_source_must_be_one_that_bind_listens_on() {
    for (bind, advertise) in [("0.0.0.0:7000", "auto/ipv6"), ("127.0.0.1:7000", "auto"), ("192.0.2.1:7000", "eth0")] {
        assert_refused(&text(&format!("bind = '{bind}'\nadvertise = '{advertise}'"), ""), "does not listen there");
    }
}

#[test]
fn published_source_has_known_options_and_is_named_once() {
    let publishing = |sources: &str| with_app(&format!("publish = [{sources}]\ncheck.ttl = '9s'"));

    assert_eq!(parse(&publishing("'eth0/ipv6'")).apps[0].publish_from[0].to_string(), "eth0/ipv6");
    assert_refused(&publishing("'eth0/ipv5'"), "cannot have the option `/ipv5`");
    assert_refused(&publishing("'eth0', 'eth0'"), "twice");
}

#[test]
fn turns_have_their_keys_and_only_the_rolling_actions() {
    let turns = "[turns]\nhealthy_for = '1s'\nrecover_within = '2s'\nreboot_within = '3s'\ntogether_ratio = 0.5";
    let actions = "[action.deploy]\ncommand = ['/a']\nrolling = true\n[action.purge]\ncommand = ['/b']";
    let rules = parse(&with_sections(&format!("{turns}\n{actions}"))).turn_rules();

    assert_eq!([rules.healthy_for, rules.recover_within, rules.reboot_within], [1, 2, 3].map(Duration::from_secs));
    assert_ne!(rules.together_ratio, parse(&with_sections("")).turn_rules().together_ratio);
    assert_eq!(rules.rolling, ["deploy".parse().unwrap()].into());
    assert_refused(&with_sections("[turns]\nrecover_within = '0s'"), "`recover_within`");
}

#[test]
fn fallback_has_sorted_addresses_that_visitors_can_reach() {
    let with_fallback =
        |list: &str| with_app(&format!("publish = ['192.0.2.1']\ncheck.ttl = '9s'\nfallback = [{list}]"));

    let expected: [IpAddr; 2] = ["192.0.2.8", "192.0.2.9"].map(|text| text.parse().unwrap());
    assert_eq!(parse(&with_fallback("'192.0.2.9', '192.0.2.8'")).apps[0].selection.fallback, expected);
    assert_refused(&with_fallback("'192.0.2.9', '192.0.2.9'"), "`fallback` has 192.0.2.9 twice");
    assert_refused(&with_fallback("'0.0.0.0'"), "write the address of the fallback page");
}

#[test]
fn secret_of_a_check_goes_only_to_loopback_or_a_verified_host() {
    let sending_to = |url: &str| with_check(&format!("http = '{url}', auth = {{ scheme = 'token', secret = 's' }}"));

    parse(&sending_to("http://[::1]/"));
    parse(&sending_to("https://app.example.org/"));
    assert_refused(&sending_to("http://[2001:db8::1]/"), "others on the network could read it");
}

#[test]
fn auth_of_a_check_has_a_scheme_and_only_its_keys() {
    let with_auth = |keys: &str| with_check(&format!("http = 'http://localhost/', auth = {{ secret = 's'{keys} }}"));

    assert_refused(&with_auth(""), "no `scheme`");
    assert_refused(&with_auth(", scheme = 'bearer', user = 'u'"), "`user` does not go with the scheme bearer");
}

#[test]
fn values_that_cannot_work_are_refused() {
    let long_name = "s".repeat(2000);
    let grant = "[secrets]\ns = { file = '/s' }\n[[handler]]\nname = 'h'\nsource = 'file:/h.wasm'\n[[handler.http]]";
    let with_grant = |keys: &str| with_sections(&format!("{grant}\npaths = ['/']\n{keys}"));
    let in_query = "{ scheme = 'query', parameter = 'key', secret = 's' }";
    let updates = "[[handler]]\nname = 'h'\nsource = 'file:/h.wasm'\n[[handler.dns]]\nserver = 'ns.example.org'";

    for (text, part) in [
        (with_check(&format!("grpc = 'http://localhost:1', service = '{long_name}'")), "`service` has 2000 bytes"),
        (with_sections(&format!("[file.f]\npath = '/f'\nlines = ['{long_name}']")), "2000"),
        (with_sections("[secrets]\ns = { credential = '..' }"), "`credential` names a directory"),
        (with_sections("tags = { zone = { name = 'a' } }"), "a single value"),
        (with_sections("[[handler]]\nprovider = 'desec'\nconfig = 1"), "`config` takes a section"),
        (with_grant("allow = 'http://a.example'\nca_file = '/ca'"), "`ca_file` is for https"),
        (with_grant(&format!("allow = 'https://a.example'\nauth = [{in_query}, {in_query}]")), "same"),
        (with_grant("allow = 'https://a.example'\nauth = { scheme = 'json', field = '', secret = 's' }"), "valid name"),
        (with_sections(&format!("{updates}\nzone = 'example.org'\nnames = []")), "`names` is empty"),
    ] {
        assert_refused(&text, part);
    }
}

#[test]
fn short_section_is_refused_if_it_cannot_express_what_its_component_needs() {
    let config = parse(&with_sections("[[handler]]\nprovider = 'file:/h.js'\ntoken_file = '/token'"));
    let request = Want::new("http", "GET https://a.example/", "");
    let dependent = Want { applies: "required if kind=a".into(), ..Want::new("config", "zone", "") };

    for (wants, part) in [
        (vec![Want::new("secret", "oauth2", ""), request], "cannot have the scheme oauth2"),
        (vec![Want::new("config", "timeout", "")], "cannot have the setting `timeout`"),
        (vec![Want::new("config", "other", ""), Want::new("config", "kind", ""), dependent], "needs `kind`"),
    ] {
        let errors = config.handlers[0].described(&wants, Defaults::default()).unwrap_err();
        assert!(errors.iter().all(|error| error.message.contains(part)), "{errors}");
    }
}

#[test]
fn name_server_that_is_written_as_a_private_address_is_granted() {
    let section = "provider = 'rfc2136'\nzone = 'example.org'\nrecord = 'www'\nserver = 'fd00::53'\ntoken_file = '/k'";
    let config = parse(&with_sections(&format!("[[handler]]\n{section}")));

    assert_eq!(config.handlers[0].dns[0].allow_private, ["fd00::53/128".parse().unwrap()]);
}

#[test]
fn each_name_of_a_record_can_be_read_in_unicode() {
    let settings = [("record".to_owned(), "www xn--bcher-kva".to_owned())].into();

    assert_eq!(config_value(&settings, "unicode:record").unwrap(), "www bücher");
}

#[test]
fn provider_can_name_a_built_in_handler_as_its_source() {
    let section = "[[handler]]\nname = 'dns'\nzone = 'example.org'\nrecord = 'www'\ntoken_file = '/t'";
    let with_provider = |provider: &str| parse(&with_sections(&format!("{section}\nprovider = '{provider}'")));

    assert_eq!(with_provider("builtin:dns-desec"), with_provider("desec"));
}

#[test]
fn admin_socket_is_found_in_a_config_that_is_invalid_elsewhere() {
    for (text, expected) in [
        ("[node\nadmin_socket = '/run/a.sock'", Some("/run/a.sock")),
        ("name = \n  node.admin_socket = '/run/a.sock' # moved", Some("/run/a.sock")),
        ("[node\n# admin_socket = '/run/a.sock'", None),
        ("admin_socket = 1", None),
    ] {
        let file = ConfigFile { name: String::new(), text: text.to_owned() };
        assert_eq!(file.admin_socket(), expected.map(Into::into), "{text}");
    }
}

#[test]
fn priority_comes_with_the_addresses_of_a_backup_server() {
    let section = |name: &str, keys: &str| format!("[[app]]\nname = '{name}'\ncheck = {{ ttl = '5m' }}\n{keys}\n");
    let backup = "publish = ['192.0.2.1']\npriority = 2";
    for (first, name, keys, other, expected) in [
        (backup, "shop", "", "", Some(2)),
        (backup, "shop", "priority = 2", "", Some(2)),
        (backup, "shop", "priority = 1", "", None),
        (backup, "shop", "priority = 3", "", None),
        (backup, "shop", "publish = ['192.0.2.1']", "", None),
        (backup, "shop", "", &section("api", "publish = ['192.0.2.1']"), None),
        (backup, "shop", "", &section("standby-pages", ""), None),
        (backup, "standby-copy", "", "", None),
        ("publish = ['192.0.2.1']", "shop", "", "", None),
    ] {
        let text = with_sections(&(section("www", first) + &section(name, keys) + other));
        let apps = parse(&text).apps;
        let app = apps.iter().find(|app| app.name.as_str() == name).unwrap();
        assert_eq!(app.selection.inherited_priority, expected, "{text}");
    }
}
