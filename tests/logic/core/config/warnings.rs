//! Warnings that follow from the config: handlers that write one record, and checks that connect to a published name.

use picored_core::config::Config;
use picored_core::config::warnings::asks_published_name;

const HEAD: &str = "node = { name = 'a', bind = '127.0.0.1:0' }\ncluster = { name = 'a' }\n";
const DESEC: &str = "provider = 'desec'\nzone = 'example.org'\ntoken_file = '/t'\n";

fn parse(text: &str) -> Config {
    Config::parse(&format!("{HEAD}{text}")).unwrap_or_else(|errors| panic!("{text}\n{errors}"))
}

fn app(name: &str, address: &str, check: &str) -> String {
    format!("[[app]]\nname = '{name}'\npublish = ['{address}']\ncheck = {{ {check} }}\n")
}

#[test]
fn two_handlers_share_a_record_only_with_one_name_type_and_api() {
    let apps = [("www", "192.0.2.1"), ("api", "192.0.2.1"), ("six", "2001:db8::1")];
    let apps = apps.map(|(name, address)| app(name, address, "ttl = '9s'")).concat();
    let route53 = |id| format!("{}zone_id = '{id}'\naccess_key_id = 'K'\n", DESEC.replace("desec", "route53"));
    let rfc2136 =
        |key| format!("provider = 'rfc2136'\nzone = 'example.org'\nserver = 'ns.example.org'\ntoken_file = '{key}'\n");
    let (desec, api) = (|| DESEC.to_owned(), "record = 'www'\napps = ['api']");
    for (first, second, keys, is_shared) in [
        (desec(), desec(), api, true),
        (desec(), desec(), "record = ['@', 'WWW.example.org.']\napps = ['elsewhere']", true),
        (desec(), desec(), "record = 'api'\napps = ['api']", false),
        (desec(), desec(), "record = 'www'\napps = ['six']", false),
        (desec(), desec() + "dry_run = true\n", api, false),
        (desec(), DESEC.replace("desec", "hetzner"), api, false),
        (route53("Z1"), route53("Z1"), api, true),
        (route53("Z1"), route53("Z2"), api, false),
        (rfc2136("/inner"), rfc2136("/inner"), api, true),
        (rfc2136("/inner"), rfc2136("/outer"), api, false),
    ] {
        let handlers = format!(
            "[[handler]]\nname = 'one'\n{first}record = 'www'\napps = ['www']\n[[handler]]\nname = 'two'\n{second}{keys}"
        );
        let config = parse(&format!("{apps}{handlers}"));
        let subjects: Vec<_> = config.shared_records(&config.handlers).into_iter().map(|it| it.subject).collect();
        assert_eq!(subjects, Vec::from_iter(is_shared.then_some("www.example.org")), "{handlers}");
    }
}

#[test]
fn check_of_a_published_name_gets_a_valid_line_for_this_server() {
    let config = |check| parse(&format!("{}[[handler]]\n{DESEC}record = 'www'", app("www", "192.0.2.1", check)));
    for (check, expected) in [
        (
            "http = 'https://WWW.example.org/up?token=1'",
            r#"http = "https://127.0.0.1/up", headers = { Host = "www.example.org" }"#,
        ),
        (
            "grpc = 'www.example.org:50051'",
            r#"grpc = "http://127.0.0.1:50051", headers = { Host = "www.example.org:50051" }"#,
        ),
        ("tcp = 'www.example.org:25'", r#"tcp = "127.0.0.1:25""#),
    ] {
        let (wrong, right) = (config(check), config(expected));
        assert_eq!(wrong.published_check_name(&wrong.apps[0]), Some("www.example.org"));
        let remedy = asks_published_name(&wrong.apps[0]).unwrap().remedy;
        assert!(remedy.starts_with(&format!("Write check = {{ {expected} }}")), "{remedy}");
        assert_eq!(right.published_check_name(&right.apps[0]), None);
    }
    for check in ["http = 'http://web1.example.org/'", "http = 'http://www.example.org/', socket = '/run/app'"] {
        let config = config(check);
        assert_eq!(config.published_check_name(&config.apps[0]), None, "{check}");
    }
}
