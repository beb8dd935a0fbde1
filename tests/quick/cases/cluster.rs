//! The cluster that a case file gives its handler: the health of the servers, and the mistakes in it.

use picored::handler::case::Cases;

const WANTED: &str = "wanted = ['192.0.2.1']\nclaimed = ['192.0.2.2']";
const CLUSTER: &str = "[case.cluster]\nnode = 'web1'\nmembers = [{ name = 'web1', address = '192.0.2.1' }]";

fn text(lines: &str) -> String {
    format!("[[case]]\nname = 'x'\nexpect = {{ retry = '' }}\n{lines}\n")
}

/// Each instance of `www`: its server, its health, and whether it is published.
fn instances(lines: &str) -> Vec<String> {
    let cases = Cases::parse(&text(lines)).unwrap_or_else(|errors| panic!("{lines}\n{errors}"));
    let snapshot = cases.cases[0].snapshot();
    let instances = snapshot.instances["www"].iter();
    instances.map(|it| format!("{} {} {}", it.member, it.health.as_str(), it.is_published)).collect()
}

#[test]
fn event_implies_the_health_of_its_server_unless_the_case_names_one() {
    for (kind, cause, health) in [
        ("app-up", "", "healthy"),
        ("app-down", "check", "failing"),
        ("app-down", "unreachable", "unreachable"),
        ("app-down", "stop", "stopped"),
        ("app-down", "maintenance", "maintenance"),
        ("member-left", "", "stopped"),
    ] {
        let event = format!("event = {{ kind = '{kind}', member = 'web2', attributes.cause = '{cause}' }}");
        assert_eq!(instances(&format!("{WANTED}\n{event}"))[1], format!("web2 {health} false"));

        let named = instances(&format!("{WANTED}\n{event}\nservers.web2.health = 'unreachable'"));
        assert_eq!(named[1], "web2 unreachable false");
    }
}

#[test]
fn endpoints_imply_the_health_unless_the_case_lists_instances() {
    for (status, state, expected) in [
        ("alive", "published", "healthy true"),
        ("alive", "standby", "healthy false"),
        ("alive", "failing", "failing false"),
        ("alive", "maintenance", "maintenance false"),
        ("down", "failing", "unreachable false"),
        ("left", "failing", "stopped false"),
    ] {
        let cluster = CLUSTER.replace(" }]", &format!(", status = '{status}' }}]"));
        let endpoint = format!("{{ member = 'web1', address = '192.0.2.1', state = '{state}' }}");
        let app = format!("{cluster}\n[[case.cluster.app]]\nname = 'www'\nendpoints = [{endpoint}]");
        assert_eq!(instances(&app), [format!("web1 {expected}")]);

        let listed = instances(&format!("{app}\ninstances = [{{ member = 'web1', health = 'failing' }}]"));
        assert_eq!(listed, [format!("web1 failing {}", state == "published")]);
    }
}

#[test]
fn contradictions_in_a_case_are_refused() {
    let twice = "[[case.cluster.app]]\nname = 'www'\ninstances = [{ member = 'web1' }, { member = 'web1' }]";
    let request = "[[case.http]]\nrequest = 'GET http://a'";

    for (text, part) in [
        (text(&format!("{CLUSTER}\n{twice}")), "`instances` has `web1` twice"),
        (text(&CLUSTER.replace(" }]", ", departure = 'stopped' }]")), "the member has not left"),
        (text("[[case.dns]]\nrequest = 'QUERY a'\nrecords = []\nerror = 'timeout'"), "`error` replaces the answer"),
        (text(&format!("{request}\nunanswered = true\nstatus = 200")), "a request that is `unanswered`"),
        (text(&format!("{request}\nsends.hex = 'ff'")), "`sends` is not UTF-8 text"),
        (text("").replace("retry = ''", "retry = '', attributes.a = 'b'"), "only a successful run has attributes"),
    ] {
        let errors = Cases::parse(&text).expect_err(&text).to_string();
        assert!(errors.contains(part), "{text}\n{errors}");
    }
}
