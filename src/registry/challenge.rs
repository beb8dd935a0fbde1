//! Parses the `WWW-Authenticate` challenge of a 401 response: Basic authentication, or a bearer token from a token
//! server.

use http_auth::ChallengeRef;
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
        http_auth::parse_challenges(text).ok()?.iter().find_map(Self::if_supported)
    }

    fn if_supported(challenge: &ChallengeRef<'_>) -> Option<Self> {
        let parameter = |wanted: &str| {
            let (_, value) = challenge.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
            Some(value.to_unescaped())
        };
        match challenge.scheme.to_ascii_lowercase().as_str() {
            "basic" => Some(Self::Basic),
            "bearer" => {
                let realm = parameter("realm")?;
                Some(Self::Bearer(Bearer { realm, service: parameter("service"), scope: parameter("scope") }))
            }
            _ => None,
        }
    }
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
        let second = Challenge::parse(r#"Negotiate, Bearer service=registry, realm="a""#);
        assert_eq!(
            second,
            Some(Challenge::Bearer(Bearer { realm: "a".into(), service: Some("registry".into()), scope: None }))
        );
        for other in ["", "Negotiate", "Bearer", "Bearer service=\"x\"", "Bearer realm=\"x"] {
            assert_eq!(Challenge::parse(other), None, "{other}");
        }
        assert_eq!(token(br#"{"token":"a"}"#).as_deref(), Some("a"));
        assert_eq!(token(br#"{"access_token":"b","expires_in":1}"#).as_deref(), Some("b"));
        assert_eq!(token(b"{}"), None);
    }
}
