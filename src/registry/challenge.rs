//! Parses the `WWW-Authenticate` challenge of a 401 response: Basic authentication, or a bearer token from a token
//! server.

use hyper::header::{HeaderMap, WWW_AUTHENTICATE};
use serde::Deserialize;
use url::Url;

/// How the registry wants the client to log in.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    /// Send the user name and password with every request.
    Basic,
    /// Log in once at a token server.
    Bearer(Bearer),
}

/// The parameters of a bearer challenge.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bearer {
    realm: String,
    service: Option<String>,
    scope: Option<String>,
}

impl Challenge {
    /// Returns the first supported challenge.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|header| header.to_str().ok()).find_map(Self::parse)
    }

    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once(' ').unwrap_or((text, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        let bearer = || {
            let [service, scope] = ["service", "scope"].map(|name| parameter(rest, name));
            Some(Bearer { realm: parameter(rest, "realm")?, service, scope })
        };
        scheme.eq_ignore_ascii_case("bearer").then(bearer).flatten().map(Self::Bearer)
    }
}

/// Extracts the value from `name="value"`. The parameters used here never contain quotes.
fn parameter(text: &str, name: &str) -> Option<String> {
    let mut rest = text;
    while let Some((key, value)) = rest.split_once("=\"") {
        let (value, after) = value.split_once('"')?;
        if key.trim_start_matches([',', ' ']).eq_ignore_ascii_case(name) {
            return Some(value.to_owned());
        }
        rest = after;
    }
    None
}

impl Bearer {
    /// Returns the URL to request a token from. `scope` is used if the challenge has none.
    pub(super) fn token_url(&self, scope: &str) -> Option<Url> {
        let mut url = Url::parse(&self.realm).ok()?;
        url.query_pairs_mut()
            .extend_pairs(self.service.iter().map(|service| ("service", service)))
            .append_pair("scope", self.scope.as_deref().unwrap_or(scope));
        Some(url)
    }

    /// Returns the URL and form body that exchange an identity token for an access token for `scope`.
    pub(super) fn form(&self, scope: &str, identity: &str) -> Option<(Url, String)> {
        let mut form = url::form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "refresh_token").append_pair("client_id", "picored");
        form.extend_pairs(self.service.iter().map(|service| ("service", service)));
        form.append_pair("scope", self.scope.as_deref().unwrap_or(scope)).append_pair("refresh_token", identity);
        Some((Url::parse(&self.realm).ok()?, form.finish()))
    }
}

/// Extracts the token from a token server's response.
pub(super) fn token(answer: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct TokenResponse {
        token: Option<String>,
        access_token: Option<String>,
    }
    let response: TokenResponse = serde_json::from_slice(answer).ok()?;
    response.token.or(response.access_token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_and_token_responses_are_parsed() {
        let text =
            r#"Bearer realm="https://auth.example/token",service="registry.example",scope="repository:a/b:pull,push""#;
        let Some(Challenge::Bearer(bearer)) = Challenge::parse(text) else { panic!("expected a bearer challenge") };
        let url = "https://auth.example/token?service=registry.example&scope=repository%3Aa%2Fb%3Apull%2Cpush";
        assert_eq!(bearer.token_url("other").unwrap().as_str(), url);
        let (url, form) = bearer.form("other", "a&b").unwrap();
        assert_eq!(url.as_str(), "https://auth.example/token");
        let rest = "service=registry.example&scope=repository%3Aa%2Fb%3Apull%2Cpush&refresh_token=a%26b";
        assert_eq!(form, format!("grant_type=refresh_token&client_id=picored&{rest}"));
        let Some(Challenge::Bearer(bearer)) = Challenge::parse("bearer realm=\"https://auth.example/?x=1\"") else {
            panic!("expected a bearer challenge");
        };
        assert_eq!(bearer.token_url("own").unwrap().as_str(), "https://auth.example/?x=1&scope=own");
        assert_eq!(Challenge::parse("Basic realm=\"x\""), Some(Challenge::Basic));
        for other in ["", "Negotiate", "Bearer", "Bearer service=\"x\"", "Bearer realm=\"x"] {
            assert_eq!(Challenge::parse(other), None, "{other}");
        }
        assert_eq!(token(br#"{"token":"a"}"#).as_deref(), Some("a"));
        assert_eq!(token(br#"{"access_token":"b","expires_in":1}"#).as_deref(), Some("b"));
        assert_eq!(token(b"{}"), None);
    }
}
