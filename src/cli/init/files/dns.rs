//! The answers about DNS, how they are read, and the handler's section for them.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use picored_core::config::MAX_RECORD_NAMES;
use picored_core::permissions::policy::{Host, Target};
use picored_core::types::quoting::toml_string;

use super::access::Access;
use super::answers::place;
use super::providers::Provider;
use super::text::setting;

/// A record at a provider.
#[derive(Clone, Debug)]
pub(crate) struct Dns {
    /// The DNS provider.
    pub(crate) provider: &'static Provider,
    /// The full names that visitors use.
    pub(crate) records: Vec<String>,
    /// The zone that has them.
    pub(crate) zone: String,
    /// The zone's id, if the API needs one.
    pub(crate) zone_id: Option<String>,
    /// The id of the access key.
    pub(crate) key_id: Option<String>,
    /// The URL of the API, or the name server.
    pub(crate) api: String,
    /// `api`, parsed.
    pub(crate) target: Target,
    /// The private addresses that the API's name stands for. An address in the URL is not among them.
    pub(crate) private: Vec<IpAddr>,
    /// The file of the token.
    pub(crate) token_file: PathBuf,
    /// Whether the handler only shows what it would write.
    pub(crate) dry_run: bool,
}

const DNS_PORT: u16 = 53;
const DRY_RUN: &str = "# No failover yet: `picored status` only shows what would be written.\ndry_run = true\n";

impl Dns {
    /// `[[handler]]` in its short form.
    pub(crate) fn section(&self) -> String {
        let Self { provider, records, zone, zone_id, key_id, token_file, .. } = self;
        let Provider { name, title, ttl, more, .. } = provider;
        let record = match &records[..] {
            [only] => toml_string(only),
            _ => format!("[{}]", records.iter().map(|record| toml_string(record)).collect::<Vec<_>>().join(", ")),
        };
        [
            format!("# Keeps the record at {title} equal to the addresses that are up. Every server needs the same section.\n"),
            format!("[[handler]]\nprovider = \"{name}\"\napps = [\"www\"]\n"),
            setting(if provider.is_name_server { "server" } else { "api" }, self.own_api()),
            setting("zone", Some(zone)),
            setting("zone_id", zone_id.as_deref()),
            format!("record = {record}\nttl = {ttl}\n"),
            provider.key_id.map(|key| setting(key.setting, key_id.as_deref())).unwrap_or_default(),
            setting("token_file", Some(&token_file.to_string_lossy())),
            if self.dry_run { DRY_RUN.to_owned() } else { String::new() },
            self.access().lines(),
            (*more).to_owned(),
        ]
        .concat()
    }

    /// `api`, unless it is the same for all of the provider's customers.
    pub(crate) fn own_api(&self) -> Option<&str> {
        (self.provider.api_question.is_some() || self.api != self.provider.api).then_some(self.api.as_str())
    }

    /// Where the API or the name server accepts TCP connections, as HOST:PORT.
    pub(crate) fn host_and_port(&self) -> String {
        let lacks_port = self.provider.is_name_server && place(&self.api, DNS_PORT).is_err();
        let port = if lacks_port { DNS_PORT } else { self.target.port() };
        match self.target.host() {
            Host::Address(address) => SocketAddr::new(*address, port).to_string(),
            Host::Name(name) => format!("{name}:{port}"),
        }
    }

    pub(crate) fn access(&self) -> Access<'_> {
        let name = self.provider.is_name_server.then_some(self.api.as_str());
        Access { target: &self.target, name, private: &self.private, sends_secret: !self.provider.signs }
    }

    /// Says how long resolvers may cache the existing record: `old_ttl` seconds, if a trial has shown that.
    pub(crate) fn cache_warning(&self, old_ttl: Option<u32>) -> String {
        let (record, Provider { ttl, title, propagation_delay, .. }) = (self.records.join(", "), self.provider);
        let Some(old) = old_ttl else {
            return format!(
                "picored sets the TTL of {record} to {ttl} s. If that record exists, resolvers may still cache it for as \
                 long as its old TTL (look it up at {title}), and their visitors miss a failover until then"
            );
        };
        let rounded = match old {
            0..120 => String::new(),
            120..7200 => format!(" ({} minutes)", old.div_ceil(60)),
            _ => format!(" ({} hours)", old.div_ceil(3600)),
        };
        let cached = format!("resolvers may still cache the old record of {record} for up to {old} s{rounded}");
        match old > ttl + propagation_delay {
            true => {
                format!("{cached} after picored lowers its TTL to {ttl} s. Their visitors miss a failover until then")
            }
            false => format!("{cached} after picored changes it"),
        }
    }
}

/// A URL of an API without a slash at its end, or a name server. Of a name server's `Target`, only the host counts.
pub(crate) fn api(provider: &Provider, text: &str) -> Result<(String, Target), String> {
    if provider.is_name_server {
        let server = text.parse::<Ipv6Addr>().map_or_else(|_| text.to_owned(), |address| format!("[{address}]:53"));
        let target = Target::canonical(&format!("http://{server}")).ok().filter(|_| !server.contains('/'));
        return Ok((server, target.ok_or_else(|| format!("`{text}` is not a name server, such as ns1.example.org"))?));
    }
    let text = text.trim_end_matches('/');
    let target = Target::canonical(text).map_err(|refusal| refusal.to_string())?;
    Ok((text.to_owned(), target))
}

/// Names with spaces or commas between them. A name without a dot, such as `www`, `*` or `@`, is relative to the zone,
/// which `zone` or a full name among them must tell. Returns the names, and the likely zone.
pub(crate) fn names(text: &str, zone: Option<&str>) -> Result<(Vec<String>, String), String> {
    let words: Vec<&str> = text.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    if words.len() > MAX_RECORD_NAMES {
        return Err(format!("one handler keeps at most {MAX_RECORD_NAMES} names: add another [[handler]] later"));
    }
    let read = |word: &&str| match *word {
        _ if word.contains("://") => domain_of_url(word),
        _ if word.contains('.') => domain(word.trim_end_matches('/')),
        "@" => Ok("@".to_owned()),
        _ => match domain(&format!("{word}.example.org")) {
            Ok(name) => Ok(name.trim_end_matches(".example.org").to_owned()),
            Err(_) => Err(format!("`{word}` is not a name, such as www.example.org")),
        },
    };
    let names: Vec<String> = words.iter().map(read).collect::<Result<_, _>>()?;
    let shortest = names.iter().filter(|name| name.contains('.')).min_by_key(|name| name.split('.').count());
    match shortest.map(|name| likely_zone(name)).or(zone).filter(|_| !names.is_empty()).map(str::to_owned) {
        Some(zone) => Ok((names, zone)),
        None => Err(format!("`{text}` is not a full domain name, such as www.example.org")),
    }
}

/// The name in a URL that was pasted from a browser. An error does not repeat the URL, which may have a password.
fn domain_of_url(text: &str) -> Result<String, String> {
    match url::Url::parse(text).ok().as_ref().and_then(url::Url::host_str) {
        Some(host) => domain(host),
        None => Err("that URL has no name: write only the name, such as www.example.org".to_owned()),
    }
}

/// A domain name or a wildcard in ASCII (Punycode), without the final dot.
fn domain(text: &str) -> Result<String, String> {
    let name = match url::Host::parse(text.trim_end_matches('.')) {
        Ok(url::Host::Domain(name)) => name,
        _ => String::new(),
    };
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    let labels = name.strip_prefix("*.").unwrap_or(&name);
    if !labels.contains('.') || !labels.split('.').all(is_label) {
        return Err(format!("`{text}` is not a full domain name, such as www.example.org"));
    }
    Ok(name)
}

/// The zone that most likely has this record.
fn likely_zone(record: &str) -> &str {
    match record.split_once('.') {
        Some((_, rest)) if rest.contains('.') => rest,
        _ => record,
    }
}

/// All zones that could have these full names, beginning with the `likely` one.
pub(crate) fn possible_zones(records: &[String], likely: &str) -> Vec<String> {
    let mut zones = vec![likely.to_owned()];
    let mut zone = records.first().map_or("", |first| first.trim_start_matches("*."));
    while let Some((_, parent)) = zone.split_once('.') {
        if zone != likely && !zone.starts_with("www.") && records.iter().all(|record| is_in_zone(record, zone)) {
            zones.push(zone.to_owned());
        }
        zone = parent;
    }
    zones
}

/// A name without a dot is relative to the zone.
pub(crate) fn full_name(name: &str, zone: &str) -> String {
    match name {
        "@" => zone.to_owned(),
        _ if name.contains('.') => name.to_owned(),
        _ => format!("{name}.{zone}"),
    }
}

pub(crate) fn is_in_zone(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|front| front.is_empty() || front.ends_with('.'))
}

/// A zone that has all of `names`, and their full forms, each once.
pub(crate) fn zone_of(names: &[String], text: &str) -> Result<(String, Vec<String>), String> {
    let (zone, mut records) = (domain(text)?, Vec::new());
    for name in names {
        let record = full_name(name, &zone);
        if !is_in_zone(&record, &zone) {
            return Err(format!("{record} is not in the zone {zone}"));
        }
        if !records.contains(&record) {
            records.push(record);
        }
    }
    Ok((zone, records))
}

/// The id of a zone or of a key.
pub(crate) fn id(text: &str) -> Result<String, String> {
    let id = text.rsplit('/').next().unwrap_or_default();
    let is_id = !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_id {
        Ok(id.to_owned())
    } else {
        Err(format!("`{text}` is not an id: an id has only letters, digits and `_`"))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use picored_core::config::{Config, stock};

    use super::super::providers::PROVIDERS;
    use super::*;

    fn dns(provider: &str, url: Option<&str>) -> Dns {
        let provider = Provider::find(provider).unwrap();
        let (api, target) = api(provider, url.unwrap_or(provider.api)).unwrap();
        Dns {
            provider,
            dry_run: false,
            records: vec!["www.example.org".into()],
            zone: "example.org".into(),
            zone_id: provider.zone_id.map(|_| "1".into()),
            key_id: provider.key_id.map(|_| "AKIAIOSFODNN7EXAMPLE".into()),
            api,
            target,
            private: Vec::new(),
            token_file: provider.token_file(Path::new("/etc/picored/key")),
        }
    }

    fn config(dns: &Dns) -> Config {
        let text = "node = { name = \"a\", bind = \"127.0.0.1:0\" }\ncluster = { name = \"a\" }\n";
        Config::parse(&format!("{text}{}", dns.section()))
            .unwrap_or_else(|errors| panic!("{errors}\n{}", dns.section()))
    }

    /// Servers that were set up from an example, or by an earlier release, agree with those that `init` sets up.
    #[test]
    fn sections_have_the_digests_of_the_examples() {
        for (name, example) in [
            ("cloudflare", include_str!("../../../../examples/cloudflare.toml")),
            ("route53", include_str!("../../../../examples/route53.toml")),
            ("hetzner", include_str!("../../../../examples/hetzner.toml")),
            ("desec", include_str!("../../../../examples/desec.toml")),
        ] {
            let example = Config::parse(example).unwrap();
            let written =
                config(&Dns { zone_id: example.handlers[0].config.get("zone_id").cloned(), ..dns(name, None) });
            let facts = |config: &Config| {
                let handler = &config.handlers[0];
                let tokens: Vec<_> = config.secrets.values().cloned().collect();
                (handler.name.clone(), handler.source.clone(), handler.digest(), handler.reconcile_every, tokens)
            };
            assert_eq!(facts(&written), facts(&example), "{name}");
        }
    }

    #[test]
    fn every_stock_dns_handler_has_a_place_and_its_own_api() {
        let stock = stock::Provider::all();
        let stock: Vec<_> = stock.iter().filter(|it| it.builtin.starts_with("dns-")).map(|it| it.name).collect();
        assert_eq!(stock.len(), PROVIDERS.len(), "{stock:?}");
        for name in stock {
            let dns = dns(name, None);
            let grants = config(&dns).handlers.remove(0).http;
            let is_below_api =
                |path: &picored_core::permissions::policy::PathPrefix| path.as_str().starts_with(dns.target.path());
            assert!(
                grants.iter().all(|it| it.origin.matches(&dns.target) && it.paths.iter().all(is_below_api)),
                "{name}"
            );
        }
    }

    #[test]
    fn several_names_become_full_names_in_one_zone() {
        let read = |text: &str, zone: Option<&str>| names(text, zone).and_then(|(names, zone)| zone_of(&names, &zone));
        let expected = ["example.org", "www.example.org", "*.example.org"].map(String::from).to_vec();
        for (text, zone) in [
            ("example.org, WWW *", None),
            ("@ www * www.example.org", None),
            ("@ www *", Some("example.org")),
            ("example.org/ https://WWW.example.org/shop?a=b *", None),
        ] {
            assert_eq!(read(text, zone), Ok(("example.org".to_owned(), expected.clone())), "{text}");
        }
        for (text, reason) in [
            ("www *", "is not a full domain name"),
            ("example.org www.example.net", "www.example.net is not in the zone example.org"),
            ("example.org w/w", "`w/w` is not a name"),
            ("https://me:secret@192.0.2.1/", "`192.0.2.1` is not a full domain name"),
            ("https://", "that URL has no name"),
            ("example.org a b c d e f g h", "at most 8 names"),
        ] {
            assert!(read(text, None).unwrap_err().contains(reason), "{text}");
        }
    }

    #[test]
    fn a_name_may_be_in_its_own_zone_or_that_of_any_parent() {
        for (name, zones) in [
            ("www.example.org", "example.org"),
            ("example.co.uk", "co.uk example.co.uk"),
            ("*.eu.example.org", "eu.example.org example.org"),
        ] {
            assert_eq!(possible_zones(&[name.to_owned()], likely_zone(name)).join(" "), zones);
        }
    }

    #[test]
    fn names_are_read_as_people_type_them() {
        assert_eq!(domain("WWW.Example.org.").as_deref(), Ok("www.example.org"));
        for wrong in ["www", "", "a..b", "www.example.org/", "w w.example.org", "a.*.example.org", "*.org"] {
            assert!(domain(wrong).unwrap_err().contains("is not a full domain name"), "{wrong}");
        }
        assert_eq!(domain("www.B\u{fc}cher.example").as_deref(), Ok("www.xn--bcher-kva.example"));
        assert_eq!(domain("*.example.org").as_deref(), Ok("*.example.org"));
        for (record, zone) in [("www.example.org", "example.org"), ("example.org", "example.org")] {
            assert_eq!(likely_zone(record), zone);
        }
        assert_eq!(zone_of(&["example.org".into()], "example.org.").unwrap().0, "example.org");
        assert!(zone_of(&["www.badexample.org".into()], "example.org").is_err());
        assert_eq!(id("/hostedzone/Z1D633PJN98FT9").as_deref(), Ok("Z1D633PJN98FT9"));
        assert!(id("a b").is_err());
        assert!(Provider::find("Route 53").is_ok_and(|provider| provider.name == "route53"));
        assert!(Provider::find("bind").unwrap_err().contains("is not one of: powerdns, cloudflare"));
    }

    /// The grant that an API needs, and no more than that.
    #[test]
    fn the_grant_fits_the_address_of_the_api() {
        let internal = ["10.0.0.53".parse().unwrap()];
        for (url, private, ranges, plaintext, remark) in [
            ("http://127.0.0.1:8081/", &[][..], "127.0.0.1/32", false, ""),
            ("http://[::1]:8081", &[], "::1/128", false, ""),
            ("http://localhost:8081", &[], "127.0.0.1/32 ::1/128", false, ""),
            ("https://dns.example.org", &[], "", false, ""),
            ("https://10.0.0.53", &[], "10.0.0.53/32", false, "a private address. The config"),
            ("http://10.0.0.53:8081", &[], "10.0.0.53/32", true, "a private address and no encryption"),
            ("http://dns.example.org", &internal, "10.0.0.53/32", true, "a private address and no encryption"),
            ("http://dns.example.org", &[], "", true, "has no encryption"),
        ] {
            let dns = Dns { private: private.to_vec(), ..dns("powerdns", Some(url)) };
            let (text, config) = (dns.section(), config(&dns));
            let opened: Vec<_> = config.handlers[0].http[0].allow_private.iter().map(ToString::to_string).collect();
            assert_eq!(
                (opened.join(" "), text.contains("allow_plaintext = true")),
                (ranges.into(), plaintext),
                "{url}"
            );
            assert!(
                dns.access().allowance().unwrap_or_default().contains(remark),
                "{url}: {:?}",
                dns.access().allowance()
            );
            assert_eq!(dns.access().allowance().is_some(), !remark.is_empty(), "{url}");
            assert_eq!(dns.access().is_exposed(), remark == "has no encryption", "{url}");
        }
    }
}
