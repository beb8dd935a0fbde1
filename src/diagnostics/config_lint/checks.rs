//! Warns about checks that only get a redirect, speak the wrong protocol, cannot reach their socket or connect to a
//! published name, and suggests the check to use instead.

use std::net::IpAddr;
use std::os::unix::fs::FileTypeExt;
use std::sync::Arc;
use std::time::Duration;

use picored_core::config::warnings::asks_published_name;
use picored_core::config::{App, Check, Config, HttpCheck, TcpCheck};
use picored_core::types::text::printable;
use picored_core::types::visit::Finding;
use rustix::fs::{Access, access};
use tokio::task::JoinSet;
use url::Url;

use crate::checks::{Mistake, Prober};

/// The timeout for all URLs together.
const TIMEOUT: Duration = Duration::from_secs(2);

const COUNTS_AS_GOOD: &str = "which counts as good even where the application behind it is down";
const OWN_URL: &str = "a URL that the application itself answers";

/// Requests each URL as the daemon would. URLs that do not respond are ignored here. A redirect is doubtful, since a web
/// server may redirect even when its application is down.
pub(super) async fn warnings(config: &Config) -> Vec<String> {
    let apps = &config.apps;
    let asked = apps.iter().filter(|app| matches!(&app.check, Check::Http(check) if !wants(check)));
    let Ok(prober) = Prober::new(apps, Arc::default()) else { return Vec::new() };
    let mut asking = JoinSet::new();
    for (place, app) in asked.enumerate() {
        let names = config.published_names(app);
        let prober = prober.for_site(names.clone(), None);
        let app = app.clone();
        asking.spawn(async move {
            let Check::Http(check) = &app.check else { return None };
            let warning = match prober.diagnose(&app).await? {
                Mistake::Redirect(to) => redirected(app.name.as_str(), check, &to, &names),
                Mistake::DeadEnd(to) => only_redirect(app.name.as_str(), &to, COUNTS_AS_GOOD, OWN_URL),
                Mistake::Setting { reason, remedy } => {
                    format!("the check of app {} fails ({reason}), but passes if you {remedy}", app.name)
                }
            };
            Some((place, warning))
        });
    }
    let mut found = Vec::new();
    let all = async {
        while let Some(answer) = asking.join_next().await {
            found.extend(answer.ok().flatten());
        }
    };
    let _ = tokio::time::timeout(TIMEOUT, all).await;
    found.sort();
    let found = found.into_iter().map(|(_, warning)| warning);
    found.chain(apps.iter().filter_map(socket)).chain(apps.iter().filter_map(tcp)).chain(prober.warnings()).collect()
}

/// Warns about checks that connect to a published name, unless that leads only to this server. `size` is the number of
/// servers in the cluster.
pub(super) async fn published_names(config: &Config, size: usize) -> Vec<String> {
    let is_alone = size.max(config.cluster.expect) < 2;
    let Ok(prober) = Prober::new(&[], Arc::default()) else { return Vec::new() };
    let (deadline, mut found) = (tokio::time::Instant::now() + TIMEOUT, Vec::new());
    for app in config.apps.iter().filter(|_| !is_alone) {
        let Some(name) = config.published_check_name(app) else { continue };
        if tokio::time::timeout_at(deadline, prober.destination(app, name)).await != Ok(Finding::Right) {
            found.extend(asks_published_name(app).as_ref().map(super::sentence));
        }
    }
    found
}

/// Warns about a TCP check that takes a refusal for health, or that gets its own server blocked.
fn tcp(app: &App) -> Option<String> {
    let Check::Tcp(TcpCheck { host, port, expect_body }) = &app.check else { return None };
    let name = &app.name;
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let greeting = match port {
        3306 if !is_loopback => {
            return Some(format!(
                "the check of app {name} never logs in, so MariaDB and MySQL block this server after 100 checks at {host}: \
                 check 127.0.0.1:3306, or use an `exec` check"
            ));
        }
        21 | 25 | 587 => "220",
        110 => "+OK",
        143 => "* OK",
        _ => return None,
    };

    expect_body.is_none().then(|| {
        format!(
            "the check of app {name} does not read the greeting, so it passes while the service turns all clients away: \
             add expect_body = \"{greeting}\""
        )
    })
}

/// Warns about a Unix socket that the daemon cannot connect to.
fn socket(app: &App) -> Option<String> {
    let Check::Http(check) = &app.check else { return None };
    let path = check.options.socket.as_ref()?;
    let problem = match (path.metadata(), access(path, Access::WRITE_OK)) {
        (Ok(found), _) if !found.file_type().is_socket() => "is not a socket",
        (_, Err(rustix::io::Errno::ACCESS)) => {
            "is not writable for this user: add picored's user to the socket's group"
        }
        (Err(_), _) => "does not exist: is the application running?",
        _ if has_private_tmp() && (path.starts_with("/tmp") || path.starts_with("/var/tmp")) => {
            "is hidden from picored's service by PrivateTmp: move it to /run"
        }
        _ => return None,
    };
    Some(format!("the socket {} of app {} {problem}", path.display(), app.name))
}

/// Whether picored's systemd unit is installed, which gives the daemon a `/tmp` of its own.
fn has_private_tmp() -> bool {
    ["/etc", "/usr/lib", "/lib"]
        .iter()
        .any(|root| std::path::Path::new(root).join("systemd/system/picored.service").exists())
}

/// Whether the check explicitly expects only a redirect.
fn wants(check: &HttpCheck) -> bool {
    check.expect_status.iter().all(|(from, to)| (300..400).contains(from) && (300..400).contains(to))
}

fn redirected(app: &str, check: &HttpCheck, to: &str, names: &[String]) -> String {
    let counts = check.expect_status.iter().any(|(from, to)| (*from..=*to).contains(&301));
    let effect = if counts { COUNTS_AS_GOOD } else { "which `expect_status` does not accept" };
    // Another site, such as a login service, says nothing about the application.
    let target = instead(&check.url, &check.headers, to).filter(|_| check.other_site(to, names).is_none());
    only_redirect(app, to, effect, target.as_deref().unwrap_or(OWN_URL))
}

fn only_redirect(app: &str, to: &str, effect: &str, remedy: &str) -> String {
    format!("the check of app {app} only gets a redirect to {}, {effect}: check {remedy}", printable(to))
}

/// Suggests a check for the redirect's target on the same machine. `headers` are those of the present check.
fn instead(url: &Url, headers: &[(String, String)], to: &str) -> Option<String> {
    let mut target = url.join(to).ok().filter(|target| matches!(target.scheme(), "http" | "https"))?;
    // A check can have none of these.
    target.set_fragment(None);
    target.set_username("").and_then(|()| target.set_password(None)).ok()?;
    let (host, asked) = (target.host_str()?.to_owned(), url.host_str()?);
    if host == asked {
        return (target != *url).then(|| format!("http = \"{target}\""));
    }
    let authority = target.port().map_or_else(|| host.clone(), |port| format!("{host}:{port}"));
    if target.scheme() == url.scheme() {
        // Only the host name changes; this machine still serves it on the original port.
        target.set_port(url.port()).ok()?;
    }
    target.set_host(Some(asked)).ok()?;
    if headers.iter().any(|(name, _)| name != "host") {
        return Some(format!("http = \"{target}\", with Host = \"{authority}\" among your `headers`"));
    }
    Some(format!("http = \"{target}\", headers = {{ Host = \"{authority}\" }}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_warning_suggests_a_check() {
        let cases = [
            ("http://127.0.0.1/", "https://www.example.org/", "https://127.0.0.1/", Some("www.example.org")),
            ("http://127.0.0.1:8080/", "http://www.example.org/a", "http://127.0.0.1:8080/a", Some("www.example.org")),
            ("http://[::1]/", "https://www.example.org:8443/", "https://[::1]:8443/", Some("www.example.org:8443")),
            ("http://127.0.0.1:8080/", "/login?to=%2F", "http://127.0.0.1:8080/login?to=%2F", None),
        ];
        for (url, to, expected, host) in cases {
            let header = host.map(|host| format!(", headers = {{ Host = \"{host}\" }}")).unwrap_or_default();
            let remedy = instead(&url.parse().unwrap(), &[], to);
            assert_eq!(remedy, Some(format!("http = \"{expected}\"{header}")), "{url} to {to}");
        }
    }

    #[test]
    fn tcp_check_is_doubted_only_at_a_mail_port_without_a_greeting_or_at_a_remote_database() {
        for (keys, advice) in [
            ("tcp = '127.0.0.1:25'", Some("add expect_body = \"220\"")),
            ("tcp = 'localhost:143'", Some("add expect_body = \"* OK\"")),
            ("tcp = '10.0.0.1:3306', expect_body = 'MariaDB'", Some("or use an `exec` check")),
            ("tcp = '127.0.0.1:25', expect_body = '220'", None),
            ("tcp = '127.0.0.1:993'", None),
            ("tcp = '[::1]:3306'", None),
            ("tcp = 'localhost:3306'", None),
        ] {
            let text = format!(
                "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n\
                 [[app]]\nname = 'mail'\npublish = ['192.0.2.1']\ncheck = {{ {keys} }}"
            );
            let warning = tcp(&Config::parse(&text).unwrap().apps[0]);
            assert_eq!(warning.as_deref().and_then(|it| it.rsplit([':', ',']).next()).map(str::trim), advice, "{keys}");
        }
    }

    #[test]
    fn another_site_is_never_suggested() {
        let text = "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n\
                    [[app]]\nname = 'www'\npublish = ['192.0.2.1']\ncheck.http = 'http://127.0.0.1/'";
        let Check::Http(check) = Config::parse(text).unwrap().apps.remove(0).check else { panic!("another check") };
        let advice = |to| redirected("www", &check, to, &["example.org".into()]);

        assert!(advice("https://login.example.org/").ends_with("check a URL that the application itself answers"));
        assert!(advice("https://www.example.org/").ends_with("{ Host = \"www.example.org\" }"));
    }

    #[test]
    fn the_suggested_check_is_valid_and_keeps_other_headers() {
        let url = "http://127.0.0.1/".parse().unwrap();
        assert_eq!((instead(&url, &[], "ftp://x/"), instead(&url, &[], "/")), (None, None));
        let remedy = instead(&url, &[("x-check".into(), "1".into())], "http://me:secret@www.example.org/a").unwrap();
        assert_eq!(remedy, "http = \"http://127.0.0.1/a\", with Host = \"www.example.org\" among your `headers`");
    }
}
