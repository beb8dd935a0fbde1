//! The DNS providers that picored has a handler for, and what `init` asks and says about each.

use std::path::{Path, PathBuf};

/// One provider.
#[derive(Debug)]
pub(crate) struct Provider {
    /// Its name in `--dns` and in `provider`.
    pub(crate) name: &'static str,
    /// Its name in messages.
    pub(crate) title: &'static str,
    /// The default URL of its API, or the default name server.
    pub(crate) api: &'static str,
    /// The question for `api`, if it differs between customers.
    pub(crate) api_question: Option<&'static str>,
    /// Whether it is a name server that takes DNS updates, instead of an HTTP API.
    pub(crate) is_name_server: bool,
    /// Where the id of a zone is found, if the API needs one beside the name.
    pub(crate) zone_id: Option<&'static str>,
    /// The public half of its key, if it has one.
    pub(crate) key_id: Option<KeyId>,
    /// Describes its token: what it is called, the minimum permissions, and where to create it.
    pub(crate) token: &'static str,
    /// A warning, if the token expires unless the user prevents it.
    pub(crate) expiry: Option<&'static str>,
    /// Whether requests contain a signature instead of the token.
    pub(crate) signs: bool,
    /// The TTL that `init` writes: a minute, or the provider's minimum.
    pub(crate) ttl: u32,
    /// The seconds that its handler adds to the reported TTL, because the name servers are slow to serve a change.
    pub(crate) propagation_delay: u32,
    /// Keys of `[[handler]]` beside the usual ones.
    pub(crate) more: &'static str,
    file: &'static str,
}

/// The answer to `--access-key-id`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyId {
    /// Its key in the section.
    pub(crate) setting: &'static str,
    pub(crate) question: &'static str,
}

const USUAL: Provider = Provider {
    name: "",
    title: "",
    api: "",
    api_question: None,
    is_name_server: false,
    zone_id: None,
    key_id: None,
    token: "",
    expiry: None,
    signs: false,
    ttl: 60,
    propagation_delay: 0,
    more: "",
    file: "",
};

/// All providers.
pub(crate) static PROVIDERS: &[Provider] = &[
    Provider {
        name: "powerdns",
        title: "PowerDNS",
        api: "http://127.0.0.1:8081",
        token: "the API key, `api-key` in pdns.conf. PowerDNS has one key, which may do everything.",
        file: "pdns.key",
        api_question: Some("The URL of PowerDNS's API"),
        ..USUAL
    },
    Provider {
        name: "cloudflare",
        title: "Cloudflare",
        api: "https://api.cloudflare.com/client/v4",
        token: "an API token with the permission \"Zone, DNS, Edit\" for this zone alone.",
        file: "cloudflare-token",
        zone_id: Some("on the zone's overview page"),
        propagation_delay: 300,
        ..USUAL
    },
    Provider {
        name: "route53",
        title: "Amazon Route 53",
        api: "https://route53.amazonaws.com",
        token: "the secret access key of an IAM user that may list this zone's records\n\
                (route53:ListResourceRecordSets) and change them (route53:ChangeResourceRecordSets), nothing else.",
        file: "aws-secret-access-key",
        zone_id: Some("of the hosted zone, such as Z1D633PJN98FT9"),
        key_id: Some(KeyId {
            setting: "access_key_id",
            question: "The id of the access key, such as AKIAIOSFODNN7EXAMPLE",
        }),
        signs: true,
        propagation_delay: 60,
        ..USUAL
    },
    Provider {
        name: "hetzner",
        title: "Hetzner",
        api: "https://api.hetzner.cloud/v1",
        token: "an API token of the project that has the zone, with \"Read & Write\". It is good for the whole\n\
                project, servers too: keep the zone in a project of its own.",
        file: "hetzner-token",
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "desec",
        title: "deSEC",
        api: "https://desec.io/api/v1",
        token: "a token whose policies allow writing the A and AAAA records of these names, nothing else.",
        file: "desec-token",
        ttl: 3600,
        more: "# An account at deSEC has 2000 requests a day.\nreconcile_every = \"1h\"\n",
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "digitalocean",
        title: "DigitalOcean",
        api: "https://api.digitalocean.com/v2",
        token: "a personal access token with the custom scopes create, read, update and delete for \"domain\".",
        expiry: Some(
            "DigitalOcean's tokens expire unless you choose otherwise, and failover then stops: choose no expiry",
        ),
        file: "digitalocean-token",
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "gandi",
        title: "Gandi",
        api: "https://api.gandi.net/v5/livedns",
        token: "a personal access token for this domain alone, which may manage its technical configuration.",
        expiry: Some("Gandi's tokens expire after a year at most, and failover then stops: note the date"),
        file: "gandi-token",
        ttl: 300,
        propagation_delay: 300,
        ..USUAL
    },
    Provider {
        name: "linode",
        title: "Linode",
        api: "https://api.linode.com/v4",
        token: "a personal access token with \"Read/Write\" for Domains, and no other access.",
        expiry: Some(
            "Linode's tokens expire unless you choose otherwise, and failover then stops: set Expiry to Never",
        ),
        file: "linode-token",
        zone_id: Some("the number in the URL of the domain's page"),
        ttl: 30,
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "porkbun",
        title: "Porkbun",
        api: "https://api.porkbun.com/api/json/v3",
        token: "the secret API key, which starts with sk1_. Turn on \"API Access\" for this domain alone.",
        file: "porkbun-secret-key",
        key_id: Some(KeyId { setting: "api_key", question: "The API key, which starts with pk1_" }),
        ttl: 600,
        propagation_delay: 300,
        ..USUAL
    },
    Provider {
        name: "vultr",
        title: "Vultr",
        api: "https://api.vultr.com/v2",
        token: "the API key of a user who may only manage DNS. Its access control must allow all your servers.",
        file: "vultr-token",
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "ovh",
        title: "OVH",
        api: "https://eu.api.ovh.com/1.0",
        token: "its three keys in one line, APPLICATION_KEY:APPLICATION_SECRET:CONSUMER_KEY, with the rights\n\
                GET, POST, PUT and DELETE for /domain/zone/ZONE/*.",
        file: "ovh-keys",
        api_question: Some("The URL of OVH's API in your account's region"),
        propagation_delay: 120,
        ..USUAL
    },
    Provider {
        name: "rfc2136",
        title: "the name server",
        api: "127.0.0.1:53",
        token: "a TSIG key that may update the A and AAAA records of your site.\n\
                It is the output of `tsig-keygen`, or one line hmac-sha256:NAME:BASE64.",
        file: "tsig-key",
        api_question: Some("The primary name server, HOST or HOST:PORT"),
        is_name_server: true,
        signs: true,
        ..USUAL
    },
];

impl Provider {
    /// Finds a provider by name.
    pub(crate) fn find(name: &str) -> Result<&'static Self, String> {
        let plain = name.to_lowercase().replace([' ', '-'], "");
        PROVIDERS
            .iter()
            .find(|provider| provider.name == plain)
            .ok_or_else(|| format!("`{name}` is not one of: {}, none. {}", Self::names(), alternative(&plain)))
    }

    /// The names of all providers, with commas between them.
    pub(crate) fn names() -> String {
        PROVIDERS.iter().map(|provider| provider.name).collect::<Vec<_>>().join(", ")
    }

    /// Where its token is kept, beside the cluster's key.
    pub(crate) fn token_file(&self, key: &Path) -> PathBuf {
        key.with_file_name(self.file)
    }
}

/// The ways to use a provider that is not built in.
pub(crate) const OTHER_PROVIDERS: &str = "Another provider needs a CNAME, or a script from `picored handler new --dns NAME`. \
    There are examples for IONOS, GoDaddy and netcup: see `picored help layouts.a-provider-that-is-not-built-in`";

/// What to do instead of answering `name`.
fn alternative(name: &str) -> String {
    match name {
        "bind" | "bind9" | "knot" | "nsupdate" => "For BIND and Knot, answer rfc2136".to_owned(),
        "ionos" | "godaddy" | "netcup" => format!(
            "Answer none, and then start from the example script: `picored handler new --dns --example {name} dns-{name}`"
        ),
        _ => OTHER_PROVIDERS.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With too short a delay, `init` would announce that it lowers a TTL that is already right.
    #[test]
    fn propagation_delays_are_those_of_the_handlers() {
        for Provider { name, propagation_delay, .. } in PROVIDERS {
            let path = format!("{}/handlers-wasm/dns-{name}/src/lib.rs", env!("CARGO_MANIFEST_DIR"));
            let source = std::fs::read_to_string(path).unwrap();
            let stated = source.split_once("PROPAGATION_DELAY: u32 = ").and_then(|(_, rest)| rest.split(';').next());
            assert_eq!(stated.unwrap_or("0"), propagation_delay.to_string(), "{name}");
        }
    }
}
