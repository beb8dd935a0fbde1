//! Tries the DNS provider's token, and reads the site's names with it. Nothing is changed there.
//!
//! A name is read by a dry run of the provider's handler, because a resolver would hide wildcards and all that is behind
//! a CDN. The run publishes addresses that nobody has, so the handler reports each existing one as foreign.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use picored_core::config::Trust;
use picored_core::types::event::RunEnd;
use picored_core::types::text::trim_invisible;
use rustix::fs::{MemfdFlags, memfd_create};
use url::Url;
use zeroize::Zeroizing;

use super::trial;
use super::zone::{Entry, Zone};
use crate::checks::look::Request;
use crate::cli::common::host::with_host;
use crate::cli::init::files::answers::{Answers, Check, UNNAMED_CHECK};
use crate::cli::init::files::dns::{self, Dns};
use crate::diagnostics::config_lint::scene;
use crate::handler::{Host, MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError, Secrets};
use crate::sys::small_file;

/// How long the DNS handler may take to be compiled and run, which is a matter of seconds.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The most names that are read, with the targets of CNAMEs and the wildcards.
const MAX_NAMES: usize = 32;
/// The network addresses of two ranges that are reserved for documentation.
const NOBODY: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 0)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0))];

/// Locked while a handler runs, which may need a temporary folder.
static RUNNING: Mutex<()> = Mutex::new(());

/// Waits until a trial that a signal has interrupted has cleaned up.
pub(crate) fn wait_for_end() {
    drop(RUNNING.lock());
}

/// Validates the format of a token. The error never quotes the token.
pub(crate) fn token(answers: &Answers, token: &str) -> anyhow::Result<Result<(), String>> {
    let Some((answers, _in_memory)) = with_token(answers, token)? else { return Ok(Ok(())) };
    let config = answers.config().map_err(anyhow::Error::msg)?;
    let found = Secrets::read(&config.secrets, &config.handlers);
    Ok(found.map(drop).map_err(|errors| match errors.first() {
        // Its path would be that of the copy in memory.
        Some(SecretError::Content { reason, .. }) => {
            format!("{reason}: a token is one line of {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} characters")
        }
        Some(SecretError::Format { advice, .. }) => advice.clone(),
        error => format!("it cannot be a token{}", error.map(|error| format!(": {error}")).unwrap_or_default()),
    }))
}

/// The answers with a token that is only in memory, for as long as the file is open.
fn with_token(answers: &Answers, token: &str) -> anyhow::Result<Option<(Answers, File)>> {
    let mut answers = answers.clone();
    let Some(dns) = &mut answers.dns else { return Ok(None) };
    let (file, path) = in_memory(token)?;
    dns.token_file = Path::new(&path).to_owned();
    Ok(Some((answers, file)))
}

/// Stores the token in a memory-only file. The path is valid while the file is open.
fn in_memory(token: &str) -> anyhow::Result<(File, String)> {
    let file = memfd_create("token", MemfdFlags::CLOEXEC).context("cannot hold the token in memory")?;
    let mut file = File::from(file);
    file.write_all(token.as_bytes())?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok((file, path))
}

/// Asks Cloudflare for the first of `zones` that it has. Returns its name and its id. Without a `token`, its file is used.
pub(crate) fn cloudflare_zone(dns: &Dns, zones: &[String], token: Option<&str>) -> anyhow::Result<(String, String)> {
    let token = Zeroizing::new(match token {
        Some(token) => token.as_bytes().to_vec(),
        None => {
            small_file::read(&dns.token_file).with_context(|| format!("cannot read {}", dns.token_file.display()))?
        }
    });
    let token = trim_invisible(small_file::decode(&token)?);
    ensure!(!token.contains(char::is_control), "the token has more than one line, or a control character");
    let bearer = Zeroizing::new(["Bearer ", token].concat());

    for zone in zones {
        // Cloudflare names zones in Unicode.
        let unicode = url::quirks::domain_to_unicode(zone);
        let url = Url::parse_with_params(&format!("{}/zones", dns.api), [("name", &unicode)])?;
        let header = Some(("Authorization", bearer.as_str()));
        let request = Request { header, trust: Trust::Platform, ..Request::new(&url, None) };
        let response = trial::send(&request).with_context(|| format!("cannot ask {}", dns.api))?;
        ensure!(response.status == 200, "Cloudflare answers this token with status {}", response.status);

        let list: serde_json::Value = serde_json::from_slice(&response.body).context("the answer is not JSON")?;
        let listed = list["result"].as_array().into_iter().flatten();
        let found: Vec<_> = listed.filter(|it| it["name"] == unicode || it["name"] == *zone).collect();
        ensure!(found.len() < 2, "the token sees several zones {zone}: limit it to one, or pass --zone-id");
        if let Some(id) = found.first().and_then(|it| it["id"].as_str()) {
            return Ok((zone.clone(), dns::id(id).map_err(anyhow::Error::msg)?));
        }
    }
    bail!("the token sees no zone {}", zones.join(" or "))
}

/// Reads the names in the first of `zones` that the provider has, or says why that fails. Without a `token`, its file is
/// used. The outer error ends `init`.
pub(crate) fn read(answers: &Answers, zones: &[String], token: Option<&str>) -> anyhow::Result<Result<Zone, String>> {
    let in_memory = token.map(|token| with_token(answers, token)).transpose()?.flatten();
    let answers = in_memory.as_ref().map_or(answers, |(answers, _)| answers);
    let dns = answers.dns.as_ref().context("there is no provider to try")?;

    let _running = RUNNING.lock();
    with_host(async |host| {
        let mut first_error = None;
        for zone in zones {
            match read_zone(&host, answers, &Dns { zone: zone.clone(), ..dns.clone() }).await {
                Ok(zone) => return Ok(Ok(zone)),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Ok(Err(format!("{:#}", first_error.context("there is no zone to try")?)))
    })
}

async fn read_zone(host: &Host, answers: &Answers, dns: &Dns) -> anyhow::Result<Zone> {
    let mut zone = Zone { name: dns.zone.clone(), entries: BTreeMap::new(), proxied: BTreeSet::new() };
    let mut waiting = VecDeque::from(dns.records.clone());
    waiting.extend(dns.records.iter().filter_map(|name| zone.twin(name)));

    while let Some(name) = waiting.pop_front() {
        if zone.entries.contains_key(&name) || zone.entries.len() == MAX_NAMES {
            continue;
        }
        let (entry, is_proxied) = match read_name(host, answers, dns, &name).await {
            Ok(found) => found,
            Err(error) if dns.records.contains(&name) => return Err(error),
            // The token may be limited to the given names.
            Err(_) => continue,
        };
        zone.entries.insert(name.clone(), entry);
        waiting.extend(zone.depends_on(&name));
        if is_proxied {
            zone.proxied.insert(name);
        }
    }
    Ok(zone)
}

/// What `name` has, and whether it is behind the provider's proxy.
async fn read_name(host: &Host, answers: &Answers, dns: &Dns, name: &str) -> anyhow::Result<(Entry, bool)> {
    let answers = Answers {
        publish: NOBODY.to_vec(),
        check: Some(Check::Given(UNNAMED_CHECK.to_owned())),
        dns: Some(Dns { records: vec![name.to_owned()], ..dns.clone() }),
        chat: None,
        ..answers.clone()
    };
    let config = answers.config().map_err(anyhow::Error::msg)?;
    let handler = config.handlers.first().context("there is no handler to try")?;
    let apps: BTreeSet<_> = config.apps.iter().map(|app| &app.name).collect();
    let (event, snapshot) = scene(&config, handler, &apps).context("there is no application to publish")?;

    host.replace_secrets(Secrets::read(&config.secrets, &config.handlers).map_err(|errors| anyhow!("{}", errors[0]))?);
    let run = async { anyhow::Ok(host.load(handler).await?.dry_run(event, Arc::new(snapshot)).await) };
    let Ok(ended) = tokio::time::timeout(TIMEOUT, run).await else {
        bail!("this machine is too busy: the trial did not end within {TIMEOUT:?}");
    };

    match ended?.0 {
        RunEnd::Done { attributes, .. } => {
            let values = |wanted: &'static str| attributes.iter().filter(move |(key, _)| key == wanted);
            let addresses: Vec<IpAddr> = values("dns-foreign").filter_map(|(_, it)| it.parse().ok()).collect();
            let ttl = values("dns-ttl").filter_map(|(_, it)| it.parse().ok()).max();
            let entry = if addresses.is_empty() { Entry::Empty } else { Entry::Addresses(addresses, ttl) };
            Ok((entry, values("dns-proxied").next().is_some()))
        }
        RunEnd::Retry(why) | RunEnd::RetryAfter(_, why) | RunEnd::Permanent(why) | RunEnd::Stopped(_, why) => {
            Ok((Entry::Alias(alias_target(&why, &dns.zone).context(why)?), false))
        }
    }
}

/// The full name of the target, if a stock handler has failed because of a CNAME. A failure has no attributes.
fn alias_target(failure: &str, zone: &str) -> Option<String> {
    let (target, _) = failure.split_once("is a CNAME for `")?.1.split_once('`')?;
    Some(dns::full_name(&target.to_lowercase(), zone).trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_providers_spelling_of_a_target_becomes_a_full_name() {
        for (target, expected) in [("@", "z.org"), ("web", "web.z.org"), ("Z.org.", "z.org"), ("a.net", "a.net")] {
            let failure = format!("`www.z.org` is a CNAME for `{target}`, so it cannot have addresses");
            assert_eq!(alias_target(&failure, "z.org").as_deref(), Some(expected));
        }
        assert_eq!(alias_target("status 403", "z.org"), None);
    }
}
