//! Builds the section of a new order from the flags and from what the component asks for.
//!
//! A component gets the requests, values and tags that it needs, as narrowly as it describes them. It never gets a
//! secret, a file or an action by asking: the operator has to name those.

use std::path::PathBuf;

use anyhow::{Context, anyhow, bail, ensure};
use picored_core::config::{Access, Defaults, EventsFrom, Handler, MAX_TEXT_LEN, Operator, Pattern, RunOn, Source};
use picored_core::permissions::policy::{DnsGrant, Grant, PLACEHOLDER, Target};
use picored_core::permissions::wants::{self, Named, Need, WantStatus};
use picored_core::types::event::EventKind;
use picored_core::types::name::{ActionName, FileName, HandlerName, SecretName, ValueKey};
use picored_core::types::text::printable;

use super::artifact::{Artifact, RegistryArgs};
use super::review::gains;
use crate::cli::common::output;
use crate::handler::{Want, want_status};
use crate::storage::config_file;
use crate::sys::small_file;
use crate::terminal::{Screen, Style};

/// The flags that make a handler's section.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "The signed section, with --cluster")]
pub(in crate::cli::handler) struct SectionArgs {
    /// Start from the [[handler]] section in this file, and derive no grants from the component. If you name no
    /// component, the section's `source` is used
    #[arg(long, value_name = "FILE", requires = "signed")]
    section: Option<PathBuf>,
    /// Set a key of [handler.config]; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, requires = "signed")]
    set: Vec<(String, String)>,
    /// Remove a key of [handler.config]; may be repeated
    #[arg(long, value_name = "KEY", requires = "signed")]
    unset: Vec<String>,
    /// Grant requests with this method to this URL and to the paths below it, in addition to the requests that the
    /// component needs; may be repeated
    #[arg(long, value_name = "METHOD URL", requires = "signed")]
    allow: Vec<String>,
    /// Send this secret with the granted requests, as far as the server's config delegates the secret for them; may be
    /// repeated
    #[arg(long, value_name = "NAME", requires = "signed")]
    secret: Vec<SecretName>,
    /// Grant a file that the servers' configs delegate; may be repeated
    #[arg(long, value_name = "NAME", requires = "signed")]
    file: Vec<FileName>,
    /// Grant an action that the servers' configs delegate; may be repeated
    #[arg(long, value_name = "NAME", requires = "signed")]
    action: Vec<ActionName>,
    /// Grant a cluster-wide value, in addition to the values that the component needs; may be repeated
    #[arg(long, value_name = "KEY", requires = "signed")]
    value: Vec<ValueKey>,
    /// Grant a tag, or all tags with a prefix, in addition to the tags that the component needs; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "signed")]
    tag: Vec<String>,
    /// Let the handler see only these applications; may be repeated [default: all]
    #[arg(long, value_name = "PATTERN", requires = "signed")]
    app: Vec<String>,
    /// Give the handler only these events; may be repeated [default: the events that the component asks for]
    #[arg(long, value_name = "EVENT", value_parser = event, requires = "signed")]
    on: Vec<String>,
    /// What an upgrade grants if the new component asks for more than the old one. With --yes there is no default, and
    /// such an upgrade fails without this flag [default: asked]
    #[arg(long, value_name = "WHICH", requires = "signed")]
    rights: Option<Rights>,
    #[command(flatten)]
    pub(super) registry: RegistryArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Rights {
    /// Also grant what the new component needs
    Asked,
    /// Keep the grants as they are
    Current,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write KEY=VALUE")
}

fn event(text: &str) -> Result<String, String> {
    match EventKind::ALL.iter().any(|kind| kind.fits(text)) {
        true => Ok(text.to_owned()),
        false => Err(format!("the events are {}", EventKind::ALL.map(EventKind::as_str).join(", "))),
    }
}

impl SectionArgs {
    /// The handler of `--section`, with the text of each file that its arguments name.
    pub(super) fn read_section(&self, name: &HandlerName) -> anyhow::Result<Option<Handler>> {
        let Some(path) = &self.section else { return Ok(None) };
        let shown = path.display();
        let text =
            small_file::read_text(path, MAX_TEXT_LEN).with_context(|| format!("cannot read the section {shown}"))?;
        let mut handler =
            Handler::parse_draft(&text).map_err(|it| anyhow!("the section {shown} cannot be used\n{it}"))?;
        config_file::read_arguments(&mut handler.args).map_err(|error| anyhow!("`args` in {shown}: {error}"))?;
        ensure!(handler.name == *name, "{shown} has the section of {}, not of {name}", handler.name);
        ensure!(
            !handler.watch && handler.http.iter().all(|grant| grant.proxy.is_none() && grant.ca_file.is_none()),
            "{shown} sets `watch`, `proxy` or `ca_file`, which a signed section cannot: each server takes the last two \
             from its [[operator.http]]"
        );
        Ok(Some(handler))
    }

    /// A new section for `artifact`.
    pub(super) fn derive(
        &self,
        name: &HandlerName,
        artifact: &Artifact,
        delegated: &Operator,
    ) -> anyhow::Result<Handler> {
        let said = &artifact.description;
        let mut handler = self.derive_from(name, &artifact.source, (&said.wants, said.defaults), delegated)?;
        if has_own_incident_requests(artifact) {
            output::warn(&allow_incident_keys(&mut handler.http, delegated));
        }
        Ok(handler)
    }

    fn derive_from(
        &self,
        name: &HandlerName,
        source: &Source,
        (wants, defaults): (&[Want], Defaults),
        delegated: &Operator,
    ) -> anyhow::Result<Handler> {
        let mut handler = Handler::parse_section(&format!("[[handler]]\nname = \"{name}\"\nsource = \"builtin:any\""))?;
        handler.timeout = handler.timeout_with(defaults);
        handler.derived.events_from = EventsFrom::Default;
        set_events(&mut handler, wants.iter().filter(|want| want.kind == "event").map(|want| &want.value));
        self.apply(&mut handler, source)?;
        grant_wants(&mut handler, wants)?;
        self.attach(&mut handler, delegated)?;
        let needs_secret = wants.iter().any(|want| want.kind == "secret" && want.need(&handler) == Need::Required);
        if needs_secret && self.secret.is_empty() {
            let mut fitting = delegated.http.iter().filter(|it| handler.http.iter().any(|grant| it.delegates(grant)));
            if let Some(auth) = fitting.find_map(|it| it.auth.first()) {
                bail!("the component needs a secret, and the server delegates one: add --secret {}", auth.secret);
            }
        }
        checked(&handler)
    }

    /// `handler` with another source, and with what the flags change.
    pub(super) fn adjust(
        &self,
        mut handler: Handler,
        source: &Source,
        delegated: &Operator,
    ) -> anyhow::Result<Handler> {
        self.apply(&mut handler, source)?;
        self.attach(&mut handler, delegated)?;
        checked(&handler)
    }

    /// Gives each secret of the flags to the grants for which it is delegated.
    fn attach(&self, handler: &mut Handler, delegated: &Operator) -> anyhow::Result<()> {
        attach_keys(&mut handler.dns, &self.secret, delegated)?;
        let is_key = |secret: &&SecretName| handler.dns.iter().any(|grant| grant.secret.as_ref() == Some(secret));
        let others: Vec<_> = self.secret.iter().filter(|secret| !is_key(secret)).cloned().collect();
        attach_secrets(&mut handler.http, &others, delegated, true)
    }

    /// `handler` with what a new component needs, as far as `--rights` allows. `is_unattended` if nobody reads the result.
    /// `implied` has the new rights that the component gets without a grant.
    pub(super) fn widen(
        &self,
        handler: Handler,
        artifact: &Artifact,
        delegated: &Operator,
        implied: &[String],
        is_unattended: bool,
    ) -> anyhow::Result<Handler> {
        if self.rights == Some(Rights::Current) {
            return Ok(handler);
        }
        let mut wider = handler.clone();
        grant_wants(&mut wider, &artifact.description.wants)?;
        let secrets: Vec<_> = handler.http.iter().flat_map(Grant::secrets).cloned().collect();
        attach_secrets(&mut wider.http[handler.http.len()..], &secrets, delegated, false)?;
        if has_own_incident_requests(artifact) {
            output::warn(&allow_incident_keys(&mut wider.http[handler.http.len()..], delegated));
        }
        let keys = handler.dns.iter().filter_map(|grant| grant.secret.as_ref()).chain(&self.secret);
        attach_keys(&mut wider.dns, &keys.cloned().collect::<Vec<_>>(), delegated)?;
        let gained = gains(Some(&handler), &wider);
        if is_unattended && self.rights.is_none() && !gained.is_empty() {
            bail!(
                "the new component needs more rights:\n  {}\nAdd `--rights asked` to grant them, or `--rights current` \
                 to run it without them",
                [&gained, implied].concat().join("\n  ")
            );
        }
        checked(&wider)
    }

    /// Checks that `--rights` allows the `implied` gains, which no section can withhold from the component.
    pub(super) fn accept_implied(&self, implied: &[String], is_unattended: bool) -> anyhow::Result<()> {
        let is_accepted = self.rights.map_or(!is_unattended, |rights| rights == Rights::Asked);
        ensure!(
            is_accepted || implied.is_empty(),
            "the new component needs more rights, and cannot run without them:\n  {}\nUse `--rights asked` to grant them",
            implied.join("\n  ")
        );
        Ok(())
    }

    fn apply(&self, handler: &mut Handler, source: &Source) -> anyhow::Result<()> {
        handler.source = source.clone();
        handler.config.retain(|key, _| !self.unset.contains(key));
        handler.config.extend(self.set.iter().cloned());
        set_events(handler, self.on.iter());
        if !self.app.is_empty() {
            handler.apps = self.app.iter().map(|app| Pattern::new(app)).collect();
        }
        let was_local = handler.has_access(Access::Machine);
        extend(&mut handler.files, self.file.iter().cloned());
        extend(&mut handler.actions, self.action.iter().cloned());
        // Files and actions belong to one machine, so each machine has to run the handler.
        if !was_local && handler.has_access(Access::Machine) {
            handler.run_on = RunOn::Every;
        }
        extend(&mut handler.values, self.value.iter().cloned());
        extend(&mut handler.tags, self.tag.iter().map(|tag| Pattern::new(tag)));
        for request in &self.allow {
            if wants::http(request, handler) != WantStatus::Granted {
                let grant = narrowest(request, handler).with_context(|| {
                    format!("cannot grant `{request}`: write a method and a URL, such as \"GET https://example.org/a\"")
                })?;
                handler.http.push(grant);
            }
        }
        Ok(())
    }
}

/// Subscribes to the events that match `patterns`, unless there are none.
fn set_events<'a>(handler: &mut Handler, patterns: impl Iterator<Item = &'a String> + Clone) {
    let events: Vec<_> = EventKind::ALL.into_iter().filter(|kind| patterns.clone().any(|it| kind.fits(it))).collect();
    if !events.is_empty() {
        handler.on = events;
    }
}

fn extend<T: PartialEq>(list: &mut Vec<T>, items: impl IntoIterator<Item = T>) {
    for item in items {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

/// Grants the wants that are not optional. New grants are appended. The error lists the flags for all other wants.
fn grant_wants(handler: &mut Handler, wants: &[Want]) -> anyhow::Result<()> {
    let (mut flags, present) = (Vec::new(), handler.http.len());
    let wants: Vec<&Want> = wants.iter().filter(|want| want.need(handler) == Need::Required).collect();
    let lacks_settings =
        |handler: &Handler| wants.iter().any(|it| it.kind == "config" && !handler.config.contains_key(&it.value));
    for want in &wants {
        let Want { kind, value, reason, .. } = want;
        if matches!(want_status(kind, value, handler), WantStatus::Granted | WantStatus::Unknown(_)) {
            continue;
        }
        let named = Named::ALL.into_iter().find(|named| named.as_str() == kind);
        let flag = match (kind.as_str(), named.and_then(|it| it.wanted(value, &handler.config).ok().flatten())) {
            ("config", _) => format!("--set {value}=VALUE"),
            ("http", _) => match narrowest(value, handler) {
                Some(grant) => {
                    let is_same_place = |it: &&mut Grant| it.origin == grant.origin && it.paths == grant.paths;
                    match handler.http[present..].iter_mut().find(is_same_place) {
                        Some(other) => other.methods.extend(grant.methods),
                        None => handler.http.push(grant),
                    }
                    continue;
                }
                None if lacks_settings(handler) => continue,
                None => format!(
                    "--set the key in braces, or --allow \"{}\" with its value",
                    wants::filled(value, &handler.config)
                ),
            },
            ("dns", _) => {
                // If a setting is missing, its own want reports that.
                handler.dns.extend(DnsGrant::wanted(value, &handler.config));
                continue;
            }
            ("value", Some(name)) => {
                extend(&mut handler.values, [name.parse()?]);
                continue;
            }
            ("tag", Some(name)) => {
                extend(&mut handler.tags, [Pattern::new(&name)]);
                continue;
            }
            ("file" | "action" | "value", name) => format!("--{kind} {}", name.as_deref().unwrap_or("NAME")),
            _ => continue,
        };
        flags.push(Screen::stderr().layout().wrap(Style::Plain, 6, &printable(&format!("{flag}  ({reason})"))));
    }
    ensure!(flags.is_empty(), "the component needs more, so add\n  {}", flags.join("\n  "));
    Ok(())
}

/// The grant for `METHOD URL`; `None` if it is invalid, or the config leaves a part of the URL open.
fn narrowest(request: &str, handler: &Handler) -> Option<Grant> {
    let url = wants::filled(request.split_once(' ')?.1.trim(), &handler.config);
    if url.replace(PLACEHOLDER, "").contains('{') {
        return None;
    }
    // The secret's placeholder looks like an open segment, which `granted` takes from the requests.
    let requests: Vec<Target> = Target::canonical(&url).into_iter().collect();
    wants::granted(request, handler, &requests).ok().filter(|grant| !grant.paths.is_empty())
}

/// Gives each grant the `auth` with which one of `secrets` is delegated for it. With `must_use`, each secret needs a grant.
fn attach_secrets(
    grants: &mut [Grant],
    secrets: &[SecretName],
    delegated: &Operator,
    must_use: bool,
) -> anyhow::Result<()> {
    for secret in secrets {
        let offers: Vec<&Grant> = delegated.http.iter().filter(|it| it.secrets().any(|own| own == secret)).collect();
        for grant in grants.iter_mut().filter(|grant| grant.auth.is_empty()) {
            grant.auth =
                offers.iter().find(|offer| offer.delegates(grant)).map(|offer| offer.auth.clone()).unwrap_or_default();
        }
        if must_use && !grants.iter().flat_map(Grant::secrets).any(|used| used == secret) {
            let list = |grants: &mut dyn Iterator<Item = &Grant>| {
                let lines: String = grants.flat_map(Grant::summary).map(|it| format!("\n  {it}")).collect();
                if lines.is_empty() { " nothing".to_owned() } else { lines }
            };
            bail!(
                "--secret {secret} fits none of the handler's grants. The server's [[operator.http]] delegates it for{}\n\
                 The handler has{}",
                list(&mut offers.into_iter()),
                list(&mut grants.iter())
            );
        }
    }
    Ok(())
}

/// Whether it is a notifier that may put an incident's key into a path. The built-in ones never do.
fn has_own_incident_requests(artifact: &Artifact) -> bool {
    artifact.description.is_notifier && !matches!(artifact.source, Source::Builtin(_))
}

/// Allows `%2F` in `grants`, so that a notifier can close the ticket of `server/web2`. A grant that would then lose its
/// delegation stays as it is, and gets a warning.
fn allow_incident_keys(grants: &mut [Grant], delegated: &Operator) -> Vec<String> {
    let is_delegated = |grant: &Grant| delegated.http.iter().any(|offer| offer.delegates(grant));
    let mut warnings = Vec::new();
    for grant in grants {
        let wider = Grant { allow_encoded_slash: true, ..grant.clone() };
        if is_delegated(&wider) || !is_delegated(grant) {
            *grant = wider;
            continue;
        }

        warnings.push(format!(
            "if the handler puts an incident's key, such as server/web2, into a path at {}, that request is denied. To allow it, \
             add allow_encoded_slash = true to the servers' [[operator.http]] before you sign",
            grant.origin
        ));
    }
    warnings.dedup();
    warnings
}

/// Gives each DNS grant without a key the one of `secrets` that is delegated for it.
fn attach_keys(grants: &mut [DnsGrant], secrets: &[SecretName], delegated: &Operator) -> anyhow::Result<()> {
    for grant in grants.iter_mut().filter(|grant| grant.secret.is_none()) {
        let offers = delegated.dns.iter().filter(|offer| offer.delegates(grant));
        let keys: Vec<&SecretName> = offers.filter_map(|offer| offer.secret.as_ref()).collect();
        grant.secret = match (keys.iter().find(|key| secrets.contains(key)), keys.first()) {
            (Some(key), _) => Some((*key).clone()),
            (None, Some(key)) => {
                bail!("the component needs a TSIG key, and the server delegates one: add --secret {key}")
            }
            (None, None) => bail!("no [[operator.dns]] of the server delegates a key for {}", grant.summary()),
        };
    }
    Ok(())
}

/// The handler as the servers will read it.
fn checked(handler: &Handler) -> anyhow::Result<Handler> {
    Handler::parse_section(&handler.to_section()).map_err(|errors| anyhow!("this gives no valid section\n{errors}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELEGATED: &str = r#"
        [operator]
        http = [
            { allow = "https://dns.example", paths = ["/zones"], auth = { header = "X-API-Key", secret = "dns" } },
            { allow = "https://chat.example", paths = ["/hooks/{secret}"], auth = { scheme = "path", secret = "chat" } },
        ]
        dns = [{ server = "ns.example", zone = "a.org", names = ["@", "www"], secret = "tsig" }]
    "#;
    const DNS: [(&str, &str, &str); 8] = [
        ("event", "app-*", ""),
        ("http", "GET {api}/zones/{zone}", ""),
        ("http", "PATCH {api}/zones/{zone}", ""),
        ("http", "PUT {api}/notify", "Optional: notifies"),
        ("config", "api", "The API"),
        ("config", "zone", "The zone"),
        ("secret", "header", "The key"),
        ("value", "release", ""),
    ];

    #[test]
    fn a_notifier_may_put_a_key_into_a_path_unless_that_costs_its_delegation() {
        let offers = |key: &str| {
            let text = format!(
                "[operator]\nhttp = [{{ allow = 'https://a.example', {key} auth = {{ header = 'X', secret = 's' }} }}]"
            );
            Operator::parse_section(&text).unwrap()
        };
        let allow = |url: &str, delegated: &Operator| {
            let mut grants = [Grant::for_request("POST".parse().unwrap(), &Target::canonical(url).unwrap())];
            let warnings = allow_incident_keys(&mut grants, delegated);
            (grants[0].allow_encoded_slash, warnings.len())
        };

        assert_eq!(allow("https://other.example/alerts", &offers("")), (true, 0));
        assert_eq!(allow("https://a.example/alerts", &offers("allow_encoded_slash = true,")), (true, 0));
        assert_eq!(allow("https://a.example/alerts", &offers("")), (false, 1));
    }

    fn derive(wants: &[(&str, &str, &str)], set: &[&str], secret: &[&str]) -> Result<String, String> {
        let want = |&(kind, value, reason): &(&str, &str, &str)| Want::new(kind, value, reason);
        let flags = SectionArgs {
            set: set.iter().map(|text| pair(text).unwrap()).collect(),
            secret: secret.iter().map(|name| name.parse().unwrap()).collect(),
            ..SectionArgs::default()
        };
        let (wants, delegated): (Vec<_>, _) = (wants.iter().map(want).collect(), Operator::parse_section(DELEGATED));
        let handler = flags.derive_from(
            &"h".parse().unwrap(),
            &Source::Builtin("a".into()),
            (&wants, Defaults::default()),
            &delegated.unwrap(),
        );
        handler.map(|handler| handler.to_section()).map_err(|error| error.to_string())
    }

    #[test]
    fn section_grants_only_what_is_needed() {
        let section = derive(&DNS, &["api=https://dns.example/", "zone=a.org"], &["dns"]).unwrap();
        let grant = "[[handler.http]]\nallow = \"https://dns.example\"\nmethods = [\"GET\", \"PATCH\"]\npaths = \
                     [\"/zones/a.org\"]\nauth = { scheme = \"header\", header = \"x-api-key\", secret = \"dns\" }\n";
        assert!(section.ends_with(&format!("zone = \"a.org\"\n\n{grant}")), "{section}");
        assert!(section.contains("on = [\"app-up\", \"app-down\"]\n") && section.contains("values = [\"release\"]"));
    }

    #[test]
    fn dns_grant_gets_only_a_key_that_is_named_and_delegated() {
        let wants = [("dns", "ns.example a.org {record}", ""), ("config", "record", ""), ("secret", "tsig", "")];
        let grant =
            "[[handler.dns]]\nserver = \"ns.example\"\nzone = \"a.org\"\nnames = [\"www.a.org\"]\nsecret = \"tsig\"\n";
        assert!(derive(&wants, &["record=www"], &["tsig"]).unwrap().ends_with(grant));
        for (set, secret, part) in [
            (&["record=www"][..], &[][..], "add --secret tsig"),
            (
                &["record=mail"],
                &["tsig"],
                "no [[operator.dns]] of the server delegates a key for ns.example a.org mail",
            ),
            (&[], &["tsig"], "--set record=VALUE"),
        ] {
            let error = derive(&wants, set, secret).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn secret_can_go_into_the_path() {
        let wants = [("http", "POST {url}", ""), ("config", "url", "")];
        let section = derive(&wants, &["url=https://chat.example/hooks/{secret}"], &["chat"]).unwrap();
        assert!(section.contains("paths = [\"/hooks/{secret}\"]\nauth = { scheme = \"path\""), "{section}");
    }

    #[test]
    fn errors_name_the_missing_flags() {
        let settings = ["api=https://dns.example", "zone=a.org"];
        let local = [
            ("action", "reboot", "Trust me"),
            ("file", "{file}", "A list"),
            ("http", "GET https://a.example/{id}", ""),
        ];
        for (result, part) in [
            (derive(&DNS, &[], &[]), "add\n  --set api=VALUE  (The API)\n  --set zone=VALUE  (The zone)"),
            (derive(&DNS, &settings, &[]), "add --secret dns"),
            (derive(&DNS, &["api=https://else.example", "zone=a"], &["dns"]), "--secret dns fits none"),
            (
                derive(&local, &[], &[]),
                "--action reboot  (Trust me)\n  --file NAME  (A list)\n  --set the key in braces",
            ),
        ] {
            let error = result.unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
