//! `[operator]`: whose signed changes this node accepts, and what its config delegates to them.
//!
//! A signed section comes from another machine. It may call public hosts without a secret. Everything that belongs to
//! this machine (secrets, private addresses, proxies, trusted certificates, files and actions) it only gets by
//! delegation, which [`Operator::admit`] enforces.

use super::{Config, Handler, Pattern, Source};
use crate::permissions::policy::{DnsGrant, Grant, Origin};
use crate::permissions::signature::OperatorKey;
use crate::types::name::{ActionName, ClusterName, FileName, SecretName, ValueKey};

/// `[operator]`. The default has no keys, so it accepts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operator {
    /// The public keys. A signature by any of them is enough.
    pub keys: Vec<OperatorKey>,
    /// Tells this cluster from others with the same name and keys.
    pub cluster_id: Option<ClusterName>,
    /// `[[operator.http]]`: the widest grants in which signed sections may use secrets and private addresses. Here,
    /// an empty list of methods allows all.
    pub http: Vec<Grant>,
    /// `[[operator.dns]]`: the widest grants in which signed sections may use TSIG keys.
    pub dns: Vec<DnsGrant>,
    /// The files that signed sections may write.
    pub files: Vec<FileName>,
    /// The actions that signed sections may run.
    pub actions: Vec<ActionName>,
    /// Whether a component for which no `[[registry]]` requires a signature is accepted without its author's, although
    /// other components need one.
    pub unsigned_components: bool,
    /// The values that this node's handlers only see if an operator has signed them.
    pub signed_values: Vec<Pattern>,
}

/// What a signed section wants and may not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotDelegated {
    /// Its source is a local path.
    #[error("a signed section cannot have a `file:` source")]
    FileSource,
    /// A grant names a local path, or a route around the address filter.
    #[error("a signed section cannot set `{key}`: set it in an [[operator.http]] with allow = \"{origin}\"")]
    LocalKey {
        /// The key of the grant.
        key: &'static str,
        /// The grant's origin.
        origin: Origin,
    },
    /// A grant uses a secret.
    #[error(
        "the secret `{secret}` is not delegated for {origin}: the config needs an [[operator.http]] with the same \
         `allow` and `auth` that covers the grant's methods, paths and `allow_private`, and any `host_headers` and \
         `allow_encoded_slash`"
    )]
    Secret {
        /// The secret.
        secret: SecretName,
        /// Where the grant would send it.
        origin: Origin,
    },
    /// A grant opens private addresses.
    #[error(
        "private addresses are not delegated for {0}: the config needs an [[operator.http]] with the same `allow` \
         that covers the grant's methods, paths and `allow_private`"
    )]
    Private(Origin),
    /// A DNS grant, which always uses a key. The value has its server, zone and names.
    #[error(
        "the DNS updates `{0}` are not delegated: the config needs an [[operator.dns]] with the same `server`, `zone` \
         and `secret` that covers the grant's `names` and `allow_private`"
    )]
    Dns(String),
    /// It writes a file.
    #[error("the file `{0}` is not delegated: add it to `files` in [operator]")]
    File(FileName),
    /// It runs an action.
    #[error("the action `{0}` is not delegated: add it to `actions` in [operator]")]
    Action(ActionName),
}

impl Config {
    /// How signatures name this cluster: `NAME`, or `NAME/ID` if it has a `cluster_id`.
    pub fn cluster_label(&self) -> String {
        match &self.operator.cluster_id {
            Some(id) => format!("{}/{id}", self.cluster.name),
            None => self.cluster.name.to_string(),
        }
    }
}

impl Operator {
    /// Whether this node accepts signed changes at all.
    pub fn is_enabled(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Whether handlers only see the value of `key` if it is signed.
    pub fn requires_signature(&self, key: &ValueKey) -> bool {
        self.signed_values.iter().any(|pattern| pattern.matches(key.as_str()))
    }

    /// The handler of a signed section as it runs on this node: each delegated grant gets the proxy, the trusted
    /// certificates and the private ranges of its delegation.
    ///
    /// # Errors
    /// The first thing that the section may not have.
    pub fn admit(&self, signed: Handler) -> Result<Handler, NotDelegated> {
        // This also rules out `watch`, which is only valid with a file.
        if matches!(signed.source, Source::File(_)) {
            return Err(NotDelegated::FileSource);
        }
        self.admit_grants(signed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"
        node = { name = "a", bind = "127.0.0.1:0" }
        cluster = { name = "shop" }
        secrets = { dns = { env = "DNS" }, chat = { env = "CHAT" }, other = { env = "OTHER" } }
        file.list = { path = "/list", any_text = true }
        file.hosts = { path = "/hosts", any_text = true }
        action.deploy = { command = ["/deploy"] }
        action.reboot = { command = ["/reboot"] }

        [operator]
        keys = ["RWQAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYn"]
        files = ["list"]
        actions = ["deploy"]

        [[operator.http]]
        allow = "https://dns.example"
        methods = ["GET", "PATCH"]
        paths = ["/zones"]
        auth = { header = "X-API-Key", secret = "dns" }
        allow_private = ["10.0.0.0/16"]
        ca_file = "/ca.pem"
        proxy = "http://proxy.example:3128"

        [[operator.http]]
        allow = "https://chat.example"
        paths = ["/bot{secret}"]
        auth = { scheme = "path", secret = "chat" }

        [[operator.dns]]
        server = "ns.example"
        zone = "shop.example"
        names = ["@", "www"]
        secret = "other"
        allow_private = ["10.0.0.0/16"]
    "#;
    const DNS: &str = r#"allow = "https://dns.example", paths = ["/zones/a"]"#;
    const KEY: &str = r#"auth = { header = "x-api-key", secret = "dns" }"#;

    fn admit(lines: &str) -> Result<Handler, NotDelegated> {
        let source = if lines.contains("source") { "" } else { "source = \"builtin:a\"" };
        let section = Handler::parse_section(&format!("[[handler]]\nname = \"h\"\n{source}\n{lines}")).unwrap();
        Config::parse(CONFIG).unwrap().operator.admit(section)
    }

    fn grant(keys: &str) -> Result<Grant, NotDelegated> {
        admit(&format!("http = [{{ {keys} }}]")).map(|mut handler| handler.http.remove(0))
    }

    #[test]
    fn delegated_grant_gets_the_local_route() {
        let admitted = grant(&format!("{DNS}, {KEY}")).unwrap();
        assert!(admitted.proxy.is_some() && admitted.ca_file.is_some() && admitted.opens([10, 0, 9, 9].into()));
        let narrower = grant(&format!("{DNS}, allow_private = [\"10.0.1.0/24\"]")).unwrap();
        assert!(narrower.auth.is_empty() && !narrower.opens([10, 0, 9, 9].into()));
        let public = grant(r#"allow = "https://*.example", methods = ["POST"]"#).unwrap();
        assert!(public.proxy.is_none() && public.allow_private.is_empty());
        let chat = r#"allow = "https://chat.example", methods = ["POST"], paths = ["/bot{secret}/send"]"#;
        grant(&format!("{chat}, auth = {{ scheme = \"path\", secret = \"chat\" }}")).unwrap();
    }

    #[test]
    fn secret_goes_only_where_and_how_it_is_delegated() {
        for keys in [
            format!(r#"allow = "https://else.example", paths = ["/zones"], {KEY}"#),
            format!(r#"allow = "https://dns.example:8443", paths = ["/zones"], {KEY}"#),
            format!(r#"allow = "https://a.dns.example", paths = ["/zones"], {KEY}"#),
            format!(r#"allow = "https://dns.example", {KEY}"#),
            format!(r#"allow = "https://dns.example", paths = ["/zones", "/zones2"], {KEY}"#),
            format!(r#"{DNS}, methods = ["GET", "DELETE"], {KEY}"#),
            format!(r#"{DNS}, allow_private = ["10.0.0.0/8"], {KEY}"#),
            format!(r#"{DNS}, auth = {{ header = "User-Agent", secret = "dns" }}"#),
            format!(r#"{DNS}, auth = {{ header = "X-API-Key", secret = "other" }}"#),
            r#"allow = "http://dns.example:443", paths = ["/zones"], auth = { header = "X-API-Key", secret = "dns", allow_plaintext = true }"#.into(),
            r#"allow = "https://dns.example", paths = ["/zones/{secret}"], auth = { scheme = "path", secret = "dns" }"#.into(),
            r#"allow = "https://chat.example", paths = ["/botMINE/{secret}"], auth = { scheme = "path", secret = "chat" }"#.into(),
        ] {
            assert!(matches!(grant(&keys), Err(NotDelegated::Secret { .. })), "{keys}");
        }
    }

    #[test]
    fn encoded_slashes_and_host_headers_go_with_a_secret_only_if_delegated() {
        let section = |line: &str| {
            format!("[[handler]]\nname = \"h\"\nsource = \"builtin:a\"\nhttp = [{{ {DNS}, {KEY}, {line} }}]")
        };
        let wide = CONFIG.replacen(
            "methods = [",
            "allow_encoded_slash = true\nhost_headers = [\"a.example\"]\nmethods = [",
            1,
        );
        for (line, shown) in
            [("allow_encoded_slash = true", "%2F"), ("host_headers = [\"a.example\"]", "Host a.example")]
        {
            let admit =
                |config| Config::parse(config).unwrap().operator.admit(Handler::parse_section(&section(line)).unwrap());
            assert!(matches!(admit(CONFIG), Err(NotDelegated::Secret { .. })), "{line}");
            let summary = admit(&wide).unwrap().http[0].summary();
            assert!(summary[0].contains(shown), "{summary:?}");
        }
    }

    #[test]
    fn secret_signs_only_what_is_delegated() {
        for (auth, from, to) in [
            (r#"scheme = "hmac", message = "{path}{body}", header = "X-Sign""#, "{path}", ""),
            (r#"scheme = "jwt", algorithm = "HS256", claims.role = "reader""#, "reader", "admin"),
        ] {
            let auth = format!(r#"auth = {{ {auth}, secret = "dns" }}"#);
            let config = CONFIG.replace(r#"auth = { header = "X-API-Key", secret = "dns" }"#, &auth);
            let operator = Config::parse(&config).unwrap().operator;
            let admit = |auth: &str| {
                let section =
                    format!("[[handler]]\nname = \"h\"\nsource = \"builtin:a\"\nhttp = [{{ {DNS}, {auth} }}]");
                operator.admit(Handler::parse_section(&section).unwrap())
            };
            admit(&auth).unwrap();
            assert!(matches!(admit(&auth.replace(from, to)), Err(NotDelegated::Secret { .. })), "{auth}");
        }
    }

    #[test]
    fn secret_is_exchanged_only_at_the_delegated_token_endpoint() {
        let auth =
            r#"auth = { scheme = "oauth2-jwt", token_url = "https://id.example/t", scope = "dns", secret = "dns" }"#;
        let operator = Config::parse(&CONFIG.replace(r#"auth = { header = "X-API-Key", secret = "dns" }"#, auth))
            .unwrap()
            .operator;
        let admit = |auth: &str| {
            let section = format!("[[handler]]\nname = \"h\"\nsource = \"builtin:a\"\nhttp = [{{ {DNS}, {auth} }}]");
            operator.admit(Handler::parse_section(&section).unwrap())
        };
        let summary = admit(auth).unwrap().http[0].summary();
        assert!(summary[0].contains("the secret dns (exchanged at https://id.example/t for dns)"), "{summary:?}");
        for (from, to) in [("id.example", "else.example"), ("/t", "/u"), ("scope = \"dns", "scope = \"all")] {
            assert!(matches!(admit(&auth.replace(from, to)), Err(NotDelegated::Secret { .. })), "{to}");
        }
    }

    #[test]
    fn tsig_key_is_used_only_for_delegated_names() {
        let keys = r#"server = "ns.example", zone = "shop.example", names = ["www"], secret = "other""#;
        let admit = |keys: &str| admit(&format!("dns = [{{ {keys} }}]"));
        assert!(admit(keys).unwrap().dns[0].allowed_addresses(&[[10, 0, 9, 9].into()]).is_ok());
        for (from, to) in [
            ("ns.example", "ns.example:54"),
            ("\"shop.example", "\"other.example"),
            ("\"www\"", "\"www\", \"mail\""),
            ("\"other\"", "\"dns\""),
            ("secret", "allow_private = [\"10.0.0.0/8\"], secret"),
        ] {
            assert!(matches!(admit(&keys.replace(from, to)), Err(NotDelegated::Dns(_))), "{to}");
        }
    }

    #[test]
    fn local_resources_need_a_delegation() {
        let origin = || "https://dns.example".parse().unwrap();
        for (keys, refusal) in [
            (r#"proxy = "http://10.0.0.1:80""#, NotDelegated::LocalKey { key: "proxy", origin: origin() }),
            (r#"ca_file = "/ca.pem""#, NotDelegated::LocalKey { key: "ca_file", origin: origin() }),
            (r#"allow_private = ["10.1.0.0/24"]"#, NotDelegated::Private(origin())),
        ] {
            assert_eq!(grant(&format!("{DNS}, {keys}")), Err(refusal));
        }
        assert_eq!(admit("source = \"file:/a.wasm\"\nwatch = true"), Err(NotDelegated::FileSource));
        assert_eq!(admit("files = [\"list\", \"hosts\"]"), Err(NotDelegated::File("hosts".parse().unwrap())));
        assert_eq!(admit("actions = [\"reboot\"]"), Err(NotDelegated::Action("reboot".parse().unwrap())));
        admit("files = [\"list\"]\nactions = [\"deploy\"]").unwrap();
    }

    #[test]
    fn delegations_survive_their_text() {
        let operator = Config::parse(CONFIG).unwrap().operator;
        let read = Operator::parse_section(&operator.to_section()).unwrap();
        let portable = operator.http.iter().map(|grant| Grant { proxy: None, ca_file: None, ..grant.clone() });
        assert_eq!(read, Operator { keys: Vec::new(), http: portable.collect(), ..operator.clone() });
    }

    #[test]
    fn mistakes_name_their_remedy() {
        let key = CONFIG.lines().find(|line| line.contains("keys =")).unwrap();
        for (from, to, part) in [
            (key, "keys = [\"/etc/picored/operator.pub\"]", "the last line of"),
            (key, "", "[operator] has no `keys`"),
            ("files = [\"list\"]", "files = [\"lost\"]", "there is no file `lost`"),
            ("secret = \"chat\"", "secret = \"chats\"", "there is no secret `chats`"),
            ("https://dns.example", "https://*.dns.example", "every host below"),
        ] {
            let errors = Config::parse(&CONFIG.replace(from, to)).unwrap_err().to_string();
            assert!(errors.contains(part), "{errors}");
        }
    }
}
