//! Warnings about checks that only meet a redirect, each with the check to write instead.

use std::sync::Arc;
use std::time::Duration;

use picored_core::config::{App, Check, HttpCheck};
use tokio::task::JoinSet;
use url::Url;

use crate::checks::Prober;
use crate::telemetry::log::printable;

/// How long all URLs together may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Checks whose URL does nothing but redirect: the redirect may come from a web server whose application is down. Each
/// URL is asked once, as the daemon would. What does not answer is no concern of this one.
pub(super) async fn redirects(apps: &[App]) -> Vec<String> {
    let asked = apps.iter().filter(|app| matches!(&app.check, Check::Http(check) if !wants(check)));
    let Ok(prober) = Prober::new(apps, Arc::default()) else { return Vec::new() };
    let mut asking = JoinSet::new();
    for (place, app) in asked.enumerate() {
        let (prober, app) = (prober.clone(), app.clone());
        asking.spawn(async move {
            let to = prober.redirect(&app).await?;
            let Check::Http(check) = &app.check else { return None };
            Some((place, redirected(app.name.as_str(), check, &to)))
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
    found.into_iter().map(|(_, warning)| warning).collect()
}

/// Whether nothing but a redirect is what the check expects.
fn wants(check: &HttpCheck) -> bool {
    check.expect_status.iter().all(|(from, to)| (300..400).contains(from) && (300..400).contains(to))
}

fn redirected(app: &str, check: &HttpCheck, to: &str) -> String {
    let counts = check.expect_status.iter().any(|(from, to)| (*from..=*to).contains(&301));
    let effect = if counts {
        "which counts as good even where the application behind it is down"
    } else {
        "which `expect_status` does not take"
    };
    let remedy = instead(&check.url, to).unwrap_or_else(|| "a URL that the application itself answers".into());
    format!("the check of app {app} only gets a redirect to {}, {effect}: check {remedy}", printable(to))
}

/// The check of what `url` redirects to, on the same machine.
fn instead(url: &Url, to: &str) -> Option<String> {
    let mut target = url.join(to).ok().filter(|target| matches!(target.scheme(), "http" | "https"))?;
    target.set_fragment(None);
    let (host, asked) = (target.host_str()?.to_owned(), url.host_str()?);
    if host == asked {
        return Some(format!("http = \"{target}\""));
    }
    let authority = target.port().map_or_else(|| host.clone(), |port| format!("{host}:{port}"));
    if target.scheme() == url.scheme() {
        // The name changes, and this machine still serves it where it was asked.
        target.set_port(url.port()).ok()?;
    }
    target.set_host(Some(asked)).ok()?;
    Some(format!("http = \"{target}\", headers = {{ Host = \"{authority}\" }}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_answered_by_the_check_to_write() {
        let cases = [
            ("http://127.0.0.1/", "https://www.example.org/", "https://127.0.0.1/", Some("www.example.org")),
            ("http://127.0.0.1:8080/", "http://www.example.org/a", "http://127.0.0.1:8080/a", Some("www.example.org")),
            ("http://[::1]/", "https://www.example.org:8443/", "https://[::1]:8443/", Some("www.example.org:8443")),
            ("http://127.0.0.1:8080/", "/login?to=%2F", "http://127.0.0.1:8080/login?to=%2F", None),
        ];
        for (url, to, expected, host) in cases {
            let header = host.map(|host| format!(", headers = {{ Host = \"{host}\" }}")).unwrap_or_default();
            let remedy = instead(&url.parse().unwrap(), to);
            assert_eq!(remedy, Some(format!("http = \"{expected}\"{header}")), "{url} to {to}");
        }
        assert_eq!(instead(&"http://127.0.0.1/".parse().unwrap(), "ftp://x/"), None);
    }
}
