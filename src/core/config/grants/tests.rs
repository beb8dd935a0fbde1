//! Every kind of grant gives its answers through the common interface.

use super::{Access, Writes};
use crate::config::{Handler, Operator};

const GET: &str = r#"http = [{ allow = "https://a.example" }]"#;
const POST: &str = r#"http = [{ allow = "https://a.example" }, { allow = "https://b.example", methods = ["POST"] }]"#;
const DNS: &str = r#"dns = [{ server = "ns", zone = "a.org", names = ["www"], secret = "key" }]"#;
const LISTS: &str = "tags = [\"b\", \"a*\"]\nvalues = [\"c\"]\nfiles = [\"d\"]\nactions = [\"e\"]";

fn handler(lines: &str) -> Handler {
    Handler::parse_section(&format!("[[handler]]\nname = \"h\"\nsource = \"builtin:a\"\n{lines}")).unwrap()
}

fn with_all_kinds() -> Handler {
    handler(&format!("{LISTS}\n{GET}\n{DNS}\nconfig = {{ f = 1 }}"))
}

#[test]
fn each_kind_states_its_access_and_whether_it_writes() {
    for (lines, access, writes) in [
        ("", None, Writes::No),
        ("tags = [\"a\"]", Some(Access::Members), Writes::No),
        ("values = [\"a\"]", Some(Access::ClusterState), Writes::No),
        ("files = [\"a\"]", Some(Access::Machine), Writes::Yes),
        ("actions = [\"a\"]", Some(Access::Machine), Writes::Yes),
        (GET, Some(Access::Network), Writes::Possibly),
        (POST, Some(Access::Network), Writes::Yes),
        (DNS, Some(Access::Network), Writes::Yes),
    ] {
        let handler = handler(lines);
        let all = [Access::Network, Access::Machine, Access::ClusterState, Access::Members];
        let found: Vec<_> = all.into_iter().filter(|it| handler.has_access(*it)).collect();
        assert_eq!((found, handler.writes()), (Vec::from_iter(access), writes), "{lines}");
    }
}

#[test]
fn gains_list_the_most_sensitive_kinds_first() {
    let (all, dns) = (with_all_kinds(), "dns ns a.org www.a.org with the secret key");
    let expected = ["http GET https://a.example/", dns, "file d", "action e", "value c", "tag a*", "tag b"];
    assert_eq!(all.gained_grants(None), expected);
    assert_eq!(all.gained_grants(Some(&all.clone().without_grants())), expected);
    assert_eq!(all.gained_grants(Some(&handler(&format!("{LISTS}\n{POST}")))), [dns]);
}

/// Operators sign this text, and nodes of different releases compare this digest.
#[test]
fn section_and_digest_keep_their_released_form() {
    let expected = format!(
        "{LISTS}\n\n[handler.config]\nf = \"1\"\n\n[[handler.http]]\nallow = \"https://a.example\"\nmethods = [\"GET\"]\n\
         paths = [\"/\"]\n\n[[handler.dns]]\nserver = \"ns\"\nzone = \"a.org\"\nnames = [\"www.a.org\"]\nsecret = \"key\"\n"
    );
    let all = with_all_kinds();
    assert!(all.to_section().ends_with(&expected), "{}", all.to_section());
    assert_eq!(all.digest().to_string(), "d0195676d9732b82e29265e5d53599e2555a3d1e1abf204cc896386d52091d3a");
}

#[test]
fn every_secret_and_certificate_is_a_credential() {
    let grant = |keys: &str| handler(&format!("http = [{{ allow = \"https://a.example\", {keys} }}]"));
    let proxy = r#"proxy = "http://proxy.example:3128""#;
    assert!(!grant(proxy).needs_credentials() && !handler(LISTS).needs_credentials());
    assert!(handler(DNS).needs_credentials());
    let login = format!(r#"{proxy}, proxy_auth = {{ user = "u", secret = "s" }}"#);
    for keys in [r#"auth = { scheme = "bearer", secret = "s" }"#, r#"ca_file = "/ca.pem""#, &login] {
        assert!(grant(keys).needs_credentials(), "{keys}");
    }
}

#[test]
fn changed_grants_are_named_by_their_keys() {
    let keys: Vec<_> = with_all_kinds().differing_grants(&handler(GET)).collect();
    assert_eq!(keys, ["tags", "values", "files", "actions", "dns"]);
    let some = Operator::parse_section(&format!("[operator]\nfiles = [\"a\"]\n{GET}")).unwrap();
    assert_eq!(Operator::default().differing_delegations(&some).collect::<Vec<_>>(), ["files", "http"]);
}

fn http_grant(lines: &str) -> Result<Handler, String> {
    let head = "[[handler]]\nname = 'h'\nsource = 'file:h.js'\n[[handler.http]]\nallow = 'https://a.example'";
    Handler::parse_section(&format!("{head}\n{lines}")).map_err(|errors| errors.to_string())
}

#[test]
fn fields_access_and_several_secrets_read_back() {
    let handler = http_grant(
        r#"access = "read"
        query = { "a.b" = "x\"\n", Command = ["list", "get"] }
        json = { "/params/zone" = "a.org" }
        auth = [
            { scheme = "json", field = "/params/key", secret = "a" },
            { scheme = "oauth2-jwt", token_url = "https://b.example/", subject = "me", parameters.audience = "x", secret = "b" },
        ]"#,
    )
    .unwrap();
    assert_eq!(Handler::parse_section(&handler.to_section()).unwrap(), handler);
    assert_eq!(handler.writes(), Writes::No);
    assert_eq!(http_grant("access = 'write'").unwrap().writes(), Writes::Yes);
}

#[test]
fn contradictory_fields_and_secrets_are_refused() {
    for (lines, words) in [
        ("access = 'readonly'", "there is no `access`"),
        ("query.a = []", "has no value"),
        ("query.'/a/b' = 'x'", "not a valid name"),
        ("json.'/a//b' = 'x'", "JSON pointer"),
        ("query.a = 'x'\nform.A = 'x'", "twice"),
        ("query.key = 'x'\nauth = { scheme = 'query', parameter = 'key', secret = 's' }", "twice"),
        ("json.a = 'x'\nauth = { scheme = 'form', field = 'key', secret = 's' }", "both a form and JSON"),
        ("auth = [{ scheme = 'bearer', secret = 's' }, { header = 'Authorization', secret = 't' }]", "same place"),
        (
            "auth = { scheme = 'oauth2-jwt', token_url = 'https://b/', parameters.scope = 'x', secret = 's' }",
            "cannot have",
        ),
        (
            "auth = [{ header = 'A', secret = 's' }, { scheme = 'oauth2-jwt', token_url = 'http://b/', secret = 't' }]",
            "unencrypted",
        ),
    ] {
        let error = http_grant(lines).unwrap_err();
        assert!(error.contains(words), "{lines}: {error}");
    }
}

#[test]
fn signed_grant_keeps_the_fields_and_access_of_its_delegation() {
    let section = |lines| http_grant(&format!("auth = {{ scheme = 'bearer', secret = 's' }}\n{lines}")).unwrap();
    let operator = Operator { http: section("access = 'write'\nquery.do = ['a', 'b']").http, ..Operator::default() };
    let admitted = operator.admit_grants(section("query = { do = 'a', zone = 'z' }")).unwrap();
    assert_eq!(admitted.http[0].access, operator.http[0].access);
    for wider in ["", "query.do = ['a', 'c']", "form.do = 'a'", "query.do = 'a'\naccess = 'read'"] {
        assert!(operator.admit_grants(section(wider)).is_err(), "{wider}");
    }
    assert_eq!(section("access = 'read'").gained_grants(Some(&section(""))).len(), 1);
}

#[test]
fn reads_of_built_in_handlers_are_declared_without_a_key() {
    assert!(handler(GET).has_declared_reads() && handler(DNS).has_declared_reads());
    assert_eq!(handler(POST).with_declared_reads_only(), handler(POST));
    assert!(!handler("http = [{ allow = 'https://a.example', methods = ['POST'] }]").has_declared_reads());
    assert!(!http_grant("").unwrap().has_declared_reads());
}

#[test]
fn signatures_read_back_and_a_review_shows_each_key() {
    for keys in [
        r#"scheme = "hmac", hash = "sha1", secret_encoding = "base64", key = "{secret}&", message = "a\n{json:/b/c}",
           encoding = "base64url", prefix = "t={expires},", form = "Sig""#,
        r#"scheme = "jwt", algorithm = "HS256", secret_encoding = "hex", key_id = "k", claims = { a = [1, true], "b.c" = { d = "e" } },
           lifetime = "90s", header = "x-token", prefix = """#,
    ] {
        let handler = http_grant(&format!("auth = {{ {keys}, secret = 's' }}")).unwrap();
        assert_eq!(Handler::parse_section(&handler.to_section()).unwrap(), handler);

        let (_, others) = keys.split_once(", ").unwrap();
        let others = Vec::from_iter(others.split_whitespace()).join(" ");
        for shown in [handler.to_section(), handler.http[0].summary().concat()] {
            assert!(shown.contains(&others), "{shown}");
        }
    }
}

#[test]
fn unsafe_or_unclear_signatures_are_refused() {
    for (keys, words) in [
        ("'hmac', message = '{bdy}', header = 'S'", "no word {bdy}"),
        ("'hmac', message = '{query:a b}', header = 'S'", "no word"),
        ("'hmac', message = '{body', header = 'S'", "not closed"),
        ("'hmac', message = '', prefix = '{secret}', header = 'S'", "`prefix` cannot be sent"),
        ("'hmac', message = '', prefix = '{header:A}', header = 'S'", "`prefix` cannot be sent"),
        ("'hmac', message = '', key = 'pasted-key', header = 'S'", "`key` has no {secret}"),
        ("'hmac', message = '{header:s}', header = 'S'", "cannot cover itself"),
        ("'hmac', message = ''", "where the signature goes"),
        ("'hmac', message = '', header = 'S', query = 's'", "where the signature goes"),
        ("'hmac', header = 'S'", "has no `message`"),
        ("'hmac', message = '', header = 'Host'", "cannot be sent in this `header`"),
        ("'jwt', algorithm = 'none'", "there is no `algorithm`"),
        ("'jwt', algorithm = 'HS256', claims.exp = 1", "cannot have `exp`"),
        ("'jwt', algorithm = 'HS256', lifetime = '61m'", "lifetime"),
        ("'jwt', algorithm = 'HS256', lifetime = '1s'", "lifetime"),
        ("'jwt', algorithm = 'RS256', secret_encoding = 'hex'", "does not go with RS256"),
        ("'bearer', message = ''", "does not go with the scheme bearer"),
    ] {
        let error = http_grant(&format!("auth = {{ secret = 's', scheme = {keys} }}")).unwrap_err();
        assert!(error.contains(words) && !error.contains("pasted-key"), "{keys}: {error}");
    }
}
