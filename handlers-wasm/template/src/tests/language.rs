//! The template language.

use std::sync::Arc;

use crate::context::Awaited;
use crate::render::{self, Stop};
use crate::serial::Serial;
use crate::snapshot::Snapshot;

fn snapshot() -> Arc<Snapshot> {
    Arc::new(super::cluster(&[
        "* alive web1 10.0.0.1 0 weight=5 zone=fra",
        "* down web2 fd00::2 0",
        "api published web1 192.0.2.1 8080 weight=5 zone=fra",
        "api published web2 2001:db8::2 8080",
        "api standby web4 192.0.2.4 8080",
    ]))
}

fn render(source: &str) -> Result<String, Stop> {
    render::render(source, &snapshot(), 7).map(|rendered| rendered.text).map_err(|stopped| stopped.stop)
}

/// Checks all rows before it fails.
fn assert_all(rows: &[(&str, &str)], matches: impl Fn(&Result<String, Stop>, &str) -> bool) {
    let results = rows.iter().map(|(source, expected)| (source, expected, render(source)));
    let wrong: Vec<_> = results.filter(|(_, expected, found)| !matches(found, expected)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn valid_templates_render() {
    let rows = [
        ("{# a #} \n{% if true %}\t\r\nb \n{% endif %} \nc", "b \nc"),
        ("{{ endpoints('api') | join(' ') }}", "192.0.2.1:8080 [2001:db8::2]:8080"),
        ("{% set e = endpoints('api')[1] %}{{ e.member }} {{ e.address }} {{ e.port + 1 }}", "web2 2001:db8::2 8081"),
        ("{{ endpoints('api') | map(attribute='family') | join }}", "46"),
        ("{{ endpoints('api') | tojson }}", r#"["192.0.2.1:8080", "[2001:db8::2]:8080"]"#),
        (
            "{% for m in members %}{{ m }} {{ m.address }} {{ m.status }},{% endfor %}",
            "web1 10.0.0.1 alive,web2 fd00::2 down,",
        ),
        ("{% for m in members if m != node %}{{ m.name }}{% endfor %}", "web2"),
        ("{{ (members + members) | unique | sort(reverse=true) | join }}", "web2web1"),
        ("{{ node.tags | tojson }} {{ 'rack' in node.tags }}", r#"{"weight": "5", "zone": "fra"} False"#),
        ("{% for key, text in node.tags | items %}{{ key }}={{ text }} {% endfor %}", "weight=5 zone=fra "),
        ("{% for e in endpoints('api') %}{{ e.tags.weight | default(1) | int * 2 }} {% endfor %}", "10 2 "),
        ("{{ members | selectattr('tags.zone', 'eq', 'fra') | join }}", "web1"),
        ("{{ members | join(',', attribute='status') }} {{ [1] | tojson(indent=1) }}", "alive,down [\n 1\n]"),
        ("{{ apps | join }} {{ value('release') }} {{ serial }}", "api v2 7"),
        ("{{ value('unset') | default('v1') }} {{ endpoints('db') | default([]) | length }}", "v1 0"),
        ("{% set v = value('unset') %}{{ node.tags.rack | d(0) }}{{ v if v is defined else '-' }}", "0-"),
        (
            "{% if node.family == 4 %}{% set x = node %}{% else %}{% set x = endpoints('api')[0] %}{% endif %}{{ x.name }}",
            "web1",
        ),
        (
            "{% set n = namespace(sum=0) %}{% for m in members %}{% set n.sum = n.sum + loop.index %}{% endfor %}{{ n.sum }}",
            "3",
        ),
        ("{{ servers('api') | join(' ', attribute='state') }}", "published published standby"),
        ("{% for e in servers('api') %}{{ {'published': '+'}[e.state] | default('-') }}{% endfor %}", "++-"),
        ("{% set servers = endpoints('api') %}{{ servers | length }}", "2"),
        ("{% for m in members %}{{ loop.cycle('<', '&') }}{% endfor %}", "<&"),
    ];
    assert_all(&rows, |found, expected| found.as_deref() == Ok(expected));
}

#[test]
fn only_lines_of_statements_lose_their_newline() {
    let rows = [
        ("  {% for m in members %}\n  {{ m }}\n  {% endfor %} {# all #}\nend\n", "  web1\n  web2\n end\n"),
        ("{% for m in members %}\n{{ m }}{% if loop.last %} backup{% endif %}\n{% endfor %}\n", "web1\nweb2 backup\n"),
        ("a {# comment #}\r\nb{% if true -%}\nc{% endif +%}\n", "a \r\nbc\n"),
        ("{% raw %}{{ a }}{% endraw %}\nb", "{{ a }}\nb"),
    ];
    assert_all(&rows, |found, expected| found.as_deref() == Ok(expected));
}

#[test]
fn missing_application_or_value_yields_no_text() {
    let (app, value) = ("application `db` has nothing to publish", "value `unset` is not set");
    let rows = [
        ("upstream {\n{% for e in endpoints('db') %}{{ e }} {{ e.tags.rack }}{% endfor %}}", app),
        ("{{ endpoints('db') | tojson }}", app),
        ("{{ endpoints('db') | length }}", app),
        ("{{ servers('db') | length }}", app),
        ("{{ endpoints('db') | map(attribute='address') | join }}", app),
        ("{{ endpoints('db')[2].address }}", app),
        ("{{ value('unset') | int + 1 }}", value),
        ("{{ [value('unset')] | join }}", value),
        ("{{ (value('unset') | split(':'))[1] }}", value),
        ("{% set host, port = value('unset') | split(':') %}{{ port }}", value),
        ("{{ endpoints(value('unset')) }}", value),
        ("{% set v = value('unset') %}{{ node.tags.rack | default(0) }}{{ v | tojson }}", value),
    ];
    assert_all(&rows, |found, expected| matches!(found, Err(Stop::Waiting(it)) if it.to_string() == expected));

    let empty = Snapshot { apps: Vec::new(), ..Arc::into_inner(snapshot()).unwrap() };
    let found = render::render("[{% for app in apps %}{{ endpoints(app) }}{% endfor %}]", &Arc::new(empty), 0);
    assert_eq!(found.unwrap_err().stop, Stop::Waiting(Awaited::AnyApp));
}

#[test]
fn missing_tag_or_item_is_not_a_mistake_of_the_template() {
    let rows = [
        ("{% for e in endpoints('api') %}\n{{ e.tags.zone }}{% endfor %}", "line 2: web2 has no tag `zone`"),
        ("{% if node.tags.rack == 'a' %}{% endif %}", "line 1: web1 has no tag `rack`"),
        ("{{ node.tags.rack | int }}", "line 1: web1 has no tag `rack`"),
        ("{{ node.tags.rack | upper }}", "line 1: web1 has no tag `rack`"),
        ("{{ node.tags.rack | length }}", "line 1: web1 has no tag `rack`"),
        ("{{ node.tags.rack + 'a' }}", "; web1 has no tag `rack`"),
        ("{{ value(node.tags.rack) }}", "; web1 has no tag `rack`"),
        ("{{ {'a': [node.tags.rack]} | tojson }}", "line 1: web1 has no tag `rack`"),
        ("{{ members | map(attribute='tags.zone') | join(',') }}", "line 1: web2 has no tag `zone`"),
        ("{{ node.tags.rack | default(1) }}\n{{ endpoints('api')[2] }}", "line 2: undefined value"),
    ];
    assert_all(&rows, |found, expected| matches!(found, Err(Stop::Undefined(it)) if it.contains(expected)));
}

#[test]
fn mistakes_are_found_with_their_line_wherever_they_are() {
    let rows = [
        ("a\n{% for e in %}", "line 2: unexpected"),
        ("{% if false %}\n{{ nod }}{% endif %}", "line 2: `nod` is undefined"),
        ("{% for m in members %}{% endfor %}\n{{ m }}", "line 2: `m` is undefined"),
        ("{% for x in [] %}\n{{ endpoint('api') }}{% endfor %}", "line 2: `endpoint` is undefined"),
        ("{% if false %}\n{{ 1 | uper }}{% endif %}", "line 2: there is no filter `uper`"),
        ("{% if false and 1 is od %}{% endif %}", "line 1: there is no test `od`"),
        ("{% if false %}{{ node.tags.items() }}{% endif %}", "line 1: there is no method `items`"),
        ("{{ members() }}", "line 1: `members` is not a function"),
        (
            "{% for e in endpoints('db') | sort if false %}\n{{ e.name }}{% endfor %}",
            "line 2: an endpoint has no `name`",
        ),
        ("{% set m = members | first %}{{ m.port if false }}", "line 1: a server has no `port`; it has name, status"),
        ("{% for e in servers('db') if false %}{{ e.status }}{% endfor %}", "line 1: an endpoint has no `status`"),
        ("{{ members | map(attribute='adress') | join }}", "line 1: a server has no `adress`"),
        ("{{ endpoints('db') | selectattr('prt') | join }}", "line 1: an endpoint has no `prt`"),
        ("{% for e in endpoints('db') %}\n{{ e.tags.a }}\n{{ e.port + 'x' }}{% endfor %}", "line 3: tried to use +"),
        ("{{ node.tags.rack }}\n{{ endpoints() }}", "line 2: missing argument"),
        ("{{ value('unset') }}\n{{ value('other') | default(1) }}", "line 2: this handler may not read value `other`"),
    ];
    assert_all(&rows, |found, expected| matches!(found, Err(Stop::Mistake(it)) if it.starts_with(expected)));
}

#[test]
fn serial_grows_only_when_the_text_changes() {
    let next = |last: Serial, now, source| {
        let (rendered, serial) = last.render(now, |it| render::render(source, &snapshot(), it)).unwrap();
        (rendered.text, serial)
    };
    let (text, first) = next(Serial::default(), 100, "a {{ serial }}");
    assert_eq!(text, "a 100");
    assert_eq!(next(first, 200, "a {{ serial }}"), (text, first));
    assert_eq!(next(first, 200, "b {{ serial }}").0, "b 200");
    assert_eq!(next(first, 50, "b {{ serial }}").0, "b 101");
    assert_eq!(next(first, 200, "b").1, first);
}
