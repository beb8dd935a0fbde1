//! Derives the requests of test visits from an application's config and its published names.
//!
//! Only websites are visited. A check on a port of its own says nothing about the port of the visitors, and that port
//! need not be open to other servers. So such a site is asked where a browser asks: at ports 80 and 443.

use url::Url;

use crate::boundary::visit::{Question, Site};
use crate::cluster::known::websites::{origins, page_check};
use crate::config::{App, CheckMethod, HttpCheck, Trust};
use crate::permissions::policy::domain::is_among;
use crate::types::name::AppName;

/// Each name takes requests. So a visit asks for no more, and an application with more is not compared with its check.
const MAX_COMPARED_NAMES: usize = 16;

/// The published name that the check sends to its server, if it sends one.
fn checked_name(check: &HttpCheck, names: &[&str]) -> Option<String> {
    check.visible_url().domain().filter(|name| is_among(name, names)).map(str::to_owned)
}

/// The name under which the site is visited.
fn site_name(app: &App, names: &[&str]) -> Option<String> {
    // If `www` is a CNAME, only the bare domain is published, although that may just redirect to `www`.
    if let Some(check) = page_check(app)
        && let Some(name) = check.visible_url().domain()
        && name.strip_prefix("www.").is_some_and(|bare| names.contains(&bare))
    {
        return Some(name.to_owned());
    }

    let checked = page_check(app).and_then(|check| checked_name(check, names));
    let exact = names.iter().find(|name| !name.starts_with('*'));
    match (checked, exact) {
        // A name that only a wildcard covers may be that of one server.
        (Some(checked), _) if exact.is_none() || names.contains(&checked.as_str()) => Some(checked),
        (_, Some(exact)) => Some((*exact).to_owned()),
        _ => names.first().map(|wildcard| wildcard.replacen('*', "www", 1)),
    }
}

/// Those of the published `names` that belong to `app`.
pub(super) fn names_of<'a>(app: &App, names: &'a [(AppName, String)]) -> Vec<&'a str> {
    names.iter().filter(|(of, _)| *of == app.name).map(|(_, name)| name.as_str()).collect()
}

/// How to ask for the site. `None` if it is not known to be a website.
pub(super) fn site(app: &App, names: &[&str], is_trial: bool) -> Option<Site> {
    if let Some(observe) = &app.observe {
        let trust = observe.check.trust().cloned().unwrap_or(Trust::Anyone);
        return Some(Site { urls: vec![observe.check.url.clone()], aliases: Vec::new(), trust });
    }
    let (name, check) = (site_name(app, names)?, page_check(app));
    let origins = origins(app, is_trial)?;
    let urls = origins.into_iter().map(|(scheme, port)| Url::parse(&format!("{scheme}://{name}:{port}/")).ok());
    // The site may have a private CA, unless the check shows that the system's roots accept it.
    let tls = check.and_then(|check| check.tls.as_ref());
    let verifies = tls.is_some_and(|tls| tls.trust == Trust::Platform && tls.server_name.to_string() == name);
    let trust = if verifies { Trust::Platform } else { Trust::Anyone };
    let aliases = names.iter().filter(|it| **it != name && !it.starts_with('*')).take(MAX_COMPARED_NAMES);
    let aliases = aliases.chain(names.iter().filter(|it| it.starts_with('*')));
    Some(Site { urls: urls.collect::<Option<_>>()?, aliases: aliases.map(|it| (*it).to_owned()).collect(), trust })
}

/// What there is to doubt about the check. `is_alone` says that no other member has the application.
pub(super) fn check_question(app: &App, names: &[&str], site: Option<&Site>, is_alone: bool) -> Option<Question> {
    if let Some(name) = app.check.host_name().filter(|name| is_among(name, names)) {
        return (!is_alone).then(|| Question::Destination(name.to_owned()));
    }
    let (check, urls) = (page_check(app)?, &site?.urls);
    let is_at_site = urls.iter().any(|url| url.port_or_known_default() == Some(app.check.port()));
    let is_read = matches!(check.method, CheckMethod::Get | CheckMethod::Head);
    let is_named = checked_name(check, names).is_some() || urls[0].host() == check.visible_url().host();
    let names: Vec<_> = names.iter().filter(|name| !name.starts_with('*')).map(|name| (*name).to_owned()).collect();
    let is_comparable = is_read && check.options.socket.is_none() && (1..=MAX_COMPARED_NAMES).contains(&names.len());
    (is_at_site && is_comparable && !is_named).then(|| Question::SamePage { check: check.clone(), names })
}

/// The question for a check that would pass with a redirect, although it does not ask for one.
pub(super) fn redirect_question(app: &App, names: &[&str]) -> Option<Question> {
    let check = page_check(app).filter(|check| check.options.redirects.is_none())?;
    let is_read = matches!(check.method, CheckMethod::Get | CheckMethod::Head);
    let accepts = |low, high| check.expect_status.iter().any(|(from, to)| *from <= high && *to >= low);

    let is_doubtful = is_read && accepts(200, 299) && accepts(300, 399) && !names.is_empty();
    is_doubtful.then(|| Question::Redirect(names.iter().map(|name| (*name).to_owned()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const WWW: &[&str] = &["www.example.org"];

    fn app(keys: &str) -> App {
        let text = format!(
            "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n\
             [[app]]\nname = 'www'\npublish = ['192.0.2.1']\n{keys}"
        );
        Config::parse(&text).unwrap().apps.remove(0)
    }

    fn urls(keys: &str, names: &[&str], is_trial: bool) -> String {
        let urls = site(&app(keys), names, is_trial).into_iter().flat_map(|site| site.urls);
        urls.map(String::from).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn checked_www_is_visited_although_only_its_bare_domain_is_published() {
        for (checked, visited) in [("www.example.org", "www.example.org"), ("www.example.net", "example.org")] {
            let keys = format!("check = {{ http = 'http://127.0.0.1/', headers = {{ Host = '{checked}' }} }}");
            assert_eq!(urls(&keys, &["example.org"], false), format!("http://{visited}/ https://{visited}/"));
        }
    }

    #[test]
    fn only_websites_are_visited_and_never_at_a_health_port() {
        let (both, https) = ("http://www.example.org/ https://www.example.org/", "https://www.example.org/");
        for (keys, expected) in [
            ("check.http = 'http://127.0.0.1/health?token=1'", both),
            ("check.http = 'http://127.0.0.1:9000/health'", both),
            ("check.http = 'https://127.0.0.1/'", https),
            ("check.tcp = '127.0.0.1:443'", https),
            ("check.ttl = '9s'\nport = 443", https),
            ("check.http = 'https://127.0.0.1:8443/'\nport = 8443", "https://www.example.org:8443/"),
            ("check.ttl = '9s'\nobservers = 2\nobserve = 'http://a.example:81/b'", "http://a.example:81/b"),
            ("check.tcp = '127.0.0.1:25'", ""),
            ("check.ttl = '9s'", ""),
            ("check.grpc = '127.0.0.1:50051'", ""),
            ("check.http = 'http://127.0.0.1/health'\nport = 25", ""),
            ("check.http = 'http://127.0.0.1:8008/primary'\nmode = 'primary'", ""),
        ] {
            assert_eq!(urls(keys, WWW, false), expected, "{keys}");
        }
        assert_eq!(urls("check.http = 'http://127.0.0.1/'", &[], false), "");
        assert_eq!(urls("check.http = 'http://127.0.0.1:9000/'", WWW, true), "");
    }

    #[test]
    fn site_has_the_name_of_its_check_or_else_a_published_one() {
        for (host, names, expected) in [
            ("www.a.org", &["a.org", "www.a.org"][..], "www.a.org"),
            ("other.org", &["*.a.org", "a.org"], "a.org"),
            ("web1.a.org", &["*.a.org", "a.org"], "a.org"),
            ("shop.a.org", &["*.a.org"], "shop.a.org"),
            ("localhost", &["*.a.org"], "www.a.org"),
        ] {
            let keys = format!("check = {{ http = 'https://127.0.0.1/', headers = {{ Host = '{host}' }} }}");
            assert_eq!(urls(&keys, names, false), format!("https://{expected}/"));
            let verifies = site(&app(&keys), names, false).unwrap().trust == Trust::Platform;
            assert_eq!(verifies, host == expected, "{host}");
            let aliases = site(&app(&keys), names, false).unwrap().aliases;
            assert_eq!(aliases, [if host == "www.a.org" { "a.org" } else { "*.a.org" }], "{host}");
        }
    }

    #[test]
    fn check_is_compared_only_at_the_port_of_the_site_and_without_its_name() {
        for (check, names, expected) in [
            ("http = 'http://127.0.0.1/'", WWW, "page"),
            ("http = 'https://localhost/health'", WWW, "page"),
            ("http = 'http://127.0.0.1/', headers = { Host = 'example.org' }", WWW, "page"),
            ("http = 'http://127.0.0.1/', headers = { Host = 'WWW.example.org:80' }", WWW, ""),
            ("http = 'http://127.0.0.1/'", &["*.example.org"], ""),
            ("http = 'http://127.0.0.1:9000/health'", WWW, ""),
            ("http = 'http://127.0.0.1/', method = 'POST'", WWW, ""),
            ("http = 'http://www.example.org/', socket = '/run/app'", WWW, ""),
            ("http = 'http://www.example.org.:8000/'", WWW, "destination"),
            ("http = 'http://shop.example.org/'", &["*.example.org"], "destination"),
            ("tcp = 'www.example.org:25'", WWW, "destination"),
        ] {
            let app = app(&format!("check = {{ {check} }}"));
            let found = match check_question(&app, names, site(&app, names, false).as_ref(), false) {
                Some(Question::SamePage { .. }) => "page",
                Some(_) => "destination",
                None => "",
            };
            assert_eq!(found, expected, "{check}");
        }
    }
}
