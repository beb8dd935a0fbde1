//! The DNS providers that picored has a handler for: what each needs to know, and the sections that let the handler
//! write one record there and nothing else.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use picored_core::permissions::policy::{Origin, Target};

use super::access::Access;
use super::text::quoted;

/// One provider.
#[derive(Debug)]
pub(super) struct Provider {
    /// What `--dns` calls it. The handler inside picored is `dns-` and this.
    pub(super) name: &'static str,
    /// What people call it.
    pub(super) title: &'static str,
    /// The URL of its API. Where every customer has another one, that of this machine.
    pub(super) api: &'static str,
    /// Whether that is asked.
    pub(super) has_own_api: bool,
    /// Where the id of a zone is found, if the API needs one beside the name.
    pub(super) zone_id: Option<&'static str>,
    /// Whether requests are signed with a key that has an id.
    pub(super) has_key_id: bool,
    /// What it calls its token, which rights that needs at the least, and where it is made.
    pub(super) token: &'static str,
    secret: &'static str,
    file: &'static str,
    methods: &'static str,
    /// Below the URL of the API.
    paths: &'static [&'static str],
    auth: &'static str,
    ttl: u32,
    /// Keys of `[[handler]]` beside the usual ones.
    more: &'static str,
}

/// All of them.
pub(super) const PROVIDERS: [Provider; 5] = [
    Provider {
        name: "powerdns",
        title: "PowerDNS",
        api: "http://127.0.0.1:8081",
        has_own_api: true,
        zone_id: None,
        has_key_id: false,
        token: "the API key, `api-key` in pdns.conf. PowerDNS has one key, which may do everything.",
        secret: "pdns",
        file: "pdns.key",
        methods: "\"GET\", \"PATCH\"",
        paths: &["/api/v1/servers/localhost/zones/{zone}"],
        auth: "header = \"X-API-Key\"",
        ttl: 60,
        more: "",
    },
    Provider {
        name: "cloudflare",
        title: "Cloudflare",
        api: "https://api.cloudflare.com/client/v4",
        has_own_api: false,
        zone_id: Some("on the zone's overview page"),
        has_key_id: false,
        token: "an API token with the permission \"Zone, DNS, Edit\" for this zone alone.",
        secret: "cloudflare",
        file: "cloudflare-token",
        methods: "\"GET\", \"POST\"",
        paths: &["/zones/{zone_id}/dns_records"],
        auth: "scheme = \"bearer\"",
        ttl: 60,
        more: "",
    },
    Provider {
        name: "route53",
        title: "Amazon Route 53",
        api: "https://route53.amazonaws.com",
        has_own_api: false,
        zone_id: Some("of the hosted zone, such as Z1D633PJN98FT9"),
        has_key_id: true,
        token: "the secret access key of an IAM user that may list this zone's records\n\
                (route53:ListResourceRecordSets) and change them (route53:ChangeResourceRecordSets), nothing else.",
        secret: "aws",
        file: "aws-secret-access-key",
        methods: "\"GET\", \"POST\"",
        paths: &["/2013-04-01/hostedzone/{zone_id}/rrset"],
        auth: "scheme = \"sigv4\", access_key_id = {key_id}",
        ttl: 60,
        more: "",
    },
    Provider {
        name: "hetzner",
        title: "Hetzner",
        api: "https://api.hetzner.cloud/v1",
        has_own_api: false,
        zone_id: None,
        has_key_id: false,
        token: "an API token of the project that has the zone, with \"Read & Write\". It is good for the whole\n\
                project, servers too: keep the zone in a project of its own.",
        secret: "hetzner",
        file: "hetzner-token",
        methods: "\"GET\", \"POST\"",
        paths: &["/zones/{zone}/rrsets", "/zones/actions"],
        auth: "scheme = \"bearer\"",
        ttl: 60,
        more: "",
    },
    Provider {
        name: "desec",
        title: "deSEC",
        api: "https://desec.io/api/v1",
        has_own_api: false,
        zone_id: None,
        has_key_id: false,
        token: "a token whose policies allow writing the A and AAAA records of this name, nothing else.",
        secret: "desec",
        file: "desec-token",
        methods: "\"GET\", \"PATCH\"",
        paths: &["/domains/{zone}/rrsets"],
        auth: "scheme = \"token\"",
        // The least that deSEC accepts.
        ttl: 3600,
        more: "# An account at deSEC has 2000 requests a day.\nreconcile_every = \"1h\"\n",
    },
];

impl Provider {
    /// The one that goes by this name.
    pub(super) fn find(name: &str) -> Result<&'static Self, String> {
        let plain = name.to_lowercase().replace([' ', '-'], "");
        PROVIDERS.iter().find(|provider| provider.name == plain).ok_or_else(|| {
            let known = PROVIDERS.map(|provider| provider.name).join(", ");
            format!("`{name}` is not one of: {known}, none")
        })
    }

    /// Where its token is kept, beside the cluster's key.
    pub(super) fn token_file(&self, key: &Path) -> PathBuf {
        key.with_file_name(self.file)
    }
}

/// A record at a provider.
#[derive(Clone, Debug)]
pub(super) struct Dns {
    /// Whose record.
    pub(super) provider: &'static Provider,
    /// The name that visitors use.
    pub(super) record: String,
    /// The zone that has it.
    pub(super) zone: String,
    /// The zone's id, if the API needs one.
    pub(super) zone_id: Option<String>,
    /// The id of the access key.
    pub(super) key_id: Option<String>,
    /// The URL of the API.
    pub(super) api: String,
    /// The same, taken apart.
    pub(super) target: Target,
    /// The private addresses that the API's name stands for. An address in the URL is not among them.
    pub(super) private: Vec<IpAddr>,
    /// The file of the token.
    pub(super) token_file: PathBuf,
}

impl Dns {
    /// `[[handler]]` with its grants, and `[secrets]`.
    pub(super) fn section(&self) -> String {
        let Self { provider, record, zone, zone_id, key_id, api, target, token_file, .. } = self;
        let Provider { name, title, secret, methods, paths, auth, ttl, more, .. } = provider;
        let fill =
            |text: &str| text.replace("{zone}", zone).replace("{zone_id}", zone_id.as_deref().unwrap_or_default());
        let (origin, base) = (Origin::of(target), target.path().trim_end_matches('/'));
        let paths: Vec<_> = paths.iter().map(|path| quoted(&format!("{base}{}", fill(path)))).collect();
        let auth = auth.replace("{key_id}", &quoted(key_id.as_deref().unwrap_or_default()));
        let signed_for = if provider.has_key_id { ", region = \"us-east-1\", service = \"route53\"" } else { "" };
        let setting = |key: &str, value: &Option<String>| {
            value.as_ref().map(|value| format!("{key} = {}\n", quoted(value))).unwrap_or_default()
        };
        let api = Some(api.clone()).filter(|api| provider.has_own_api || api != provider.api);
        let access = self.access().lines(Some(&format!("{auth}, secret = \"{secret}\"{signed_for}")));
        format!(
            "\
# Keeps the record at {title} equal to the addresses that are up. Every server needs the same section.
[[handler]]
name = \"dns\"
source = \"builtin:dns-{name}\"
apps = [\"www\"]
{more}
[handler.config]
{api}zone = {zone}
{zone_id}record = {record}
ttl = {ttl}

# The requests that it may send. All others are refused.
[[handler.http]]
allow = {origin}
methods = [{methods}]
paths = [{paths}]
{access}
[secrets]
{secret} = {{ file = {file} }}
",
            api = setting("api", &api),
            zone = quoted(zone),
            zone_id = setting("zone_id", zone_id),
            record = quoted(record),
            origin = quoted(&origin.to_string()),
            paths = paths.join(", "),
            file = quoted(&token_file.to_string_lossy()),
        )
    }

    pub(super) fn access(&self) -> Access<'_> {
        Access { target: &self.target, private: &self.private, sends_secret: !self.provider.has_key_id }
    }

    /// Says how long resolvers may cache the existing record: `old_ttl` seconds, if a trial has shown that.
    pub(super) fn cache_warning(&self, old_ttl: Option<u32>) -> String {
        let (record, Provider { ttl, title, .. }) = (&self.record, self.provider);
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
        match old > *ttl {
            true => {
                format!("{cached} after picored lowers its TTL to {ttl} s. Their visitors miss a failover until then")
            }
            false => format!("{cached} after picored changes it"),
        }
    }
}

/// A URL of an API, without a slash at its end.
pub(super) fn api(text: &str) -> Result<(String, Target), String> {
    let text = text.trim_end_matches('/');
    let target = Target::canonical(text).map_err(|refusal| refusal.to_string())?;
    Ok((text.to_owned(), target))
}

/// A domain name or a wildcard in ASCII (Punycode), without the final dot.
pub(super) fn domain(text: &str) -> Result<String, String> {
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
pub(super) fn likely_zone(record: &str) -> &str {
    match record.split_once('.') {
        Some((_, rest)) if rest.contains('.') => rest,
        _ => record,
    }
}

/// A zone that has the record.
pub(super) fn zone_of(record: &str, text: &str) -> Result<String, String> {
    let zone = domain(text)?;
    let is_inside = record.strip_suffix(&zone).is_some_and(|front| front.is_empty() || front.ends_with('.'));
    if is_inside { Ok(zone) } else { Err(format!("{record} is not in the zone {zone}")) }
}

/// The id of a zone or of a key.
pub(super) fn id(text: &str) -> Result<String, String> {
    let id = text.rsplit('/').next().unwrap_or_default();
    let is_id = !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric());
    if is_id { Ok(id.to_owned()) } else { Err(format!("`{text}` is not an id: an id has only letters and digits")) }
}

#[cfg(test)]
mod tests {
    use picored_core::config::Config;

    use super::*;

    /// What `picored init` writes for each provider is what its example has.
    #[test]
    fn sections_are_those_of_the_examples() {
        for (name, example) in [
            ("cloudflare", include_str!("../../../examples/cloudflare.toml")),
            ("route53", include_str!("../../../examples/route53.toml")),
            ("hetzner", include_str!("../../../examples/hetzner.toml")),
            ("desec", include_str!("../../../examples/desec.toml")),
        ] {
            let provider = Provider::find(name).unwrap();
            let (api, target) = api(provider.api).unwrap();
            let example = Config::parse(example).unwrap();
            let id = |key: &str| example.handlers[0].config.get(key).cloned();
            let dns = Dns {
                provider,
                record: "www.example.org".into(),
                zone: "example.org".into(),
                zone_id: id("zone_id"),
                key_id: provider.has_key_id.then(|| "AKIAIOSFODNN7EXAMPLE".into()),
                api,
                target,
                private: Vec::new(),
                token_file: provider.token_file(Path::new("/etc/picored/key")),
            };
            assert_eq!(dns.access().allowance(), None, "{name}");
            let text = format!(
                "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n{}",
                dns.section()
            );
            let written = Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
            assert_eq!((written.handlers, written.secrets), (example.handlers, example.secrets), "{name}");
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
        assert_eq!(zone_of("example.org", "example.org.").as_deref(), Ok("example.org"));
        assert!(zone_of("www.badexample.org", "example.org").is_err());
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
            let provider = Provider::find("powerdns").unwrap();
            let (api, target) = api(url).unwrap();
            let dns = Dns {
                provider,
                record: "www.example.org".into(),
                zone: "example.org".into(),
                zone_id: None,
                key_id: None,
                api,
                target,
                private: private.to_vec(),
                token_file: "/etc/picored/pdns.key".into(),
            };
            let text = format!(
                "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n{}",
                dns.section()
            );
            let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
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
