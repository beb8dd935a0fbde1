//! The secret that the handler host adds to a granted request, and its place there: the schemes, the placeholder in
//! paths, and the header's text.
//!
//! A grant has the name of a secret, never its value. Values are passed in as arguments. The config reads [`Auth`], and
//! the handler host applies it to the same request that the grant allowed.

use std::collections::BTreeMap;
use std::fmt;

use super::{FieldPlace, Hmac, Jwt, Origin, PolicyError, SignaturePlace, Target, fields_overlap};
use crate::types::name::SecretName;

/// The text in a component's URL, and in a grant's `paths`, that the secret replaces.
pub const PLACEHOLDER: &str = "{secret}";
/// The placeholder in a canonical path.
pub(crate) const CANONICAL_PLACEHOLDER: &str = "%7Bsecret%7D";

/// An entry of a grant's `auth`: a secret that is sent with each request that the grant allows, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    /// How it is sent.
    pub scheme: AuthScheme,
    /// The secret's name in `[secrets]`.
    pub secret: SecretName,
}

/// For the operator: which secret goes where, and in which form.
impl fmt::Display for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the secret {} (", self.secret)?;
        match &self.scheme {
            AuthScheme::Bearer => write!(f, "sent as Authorization: Bearer"),
            AuthScheme::Token => write!(f, "sent as Authorization: Token"),
            AuthScheme::Basic { user } => write!(f, "sent as the password of {user:?}"),
            AuthScheme::Header { header } => write!(f, "sent in the header {header}"),
            AuthScheme::Path => write!(f, "sent in the path"),
            AuthScheme::Query { parameter } => write!(f, "sent in the query parameter {parameter}"),
            AuthScheme::Form { field } => write!(f, "sent in the form field {field}"),
            AuthScheme::Json { field } => write!(f, "sent in the JSON field {field}"),
            AuthScheme::Ovh => write!(f, "signs for OVH, and its application and consumer keys are sent"),
            AuthScheme::HmacSha256Header { header } => write!(f, "only signs the body, in the header {header}"),
            AuthScheme::Hmac(hmac) => write!(f, "only signs, with {}", listed(&hmac.entries())),
            AuthScheme::Jwt(jwt) => write!(f, "only signs a JWT, with {}", listed(&jwt.entries())),
            AuthScheme::SigV4 { region, service, .. } => write!(f, "only signs, for AWS {service} in {region}"),
            AuthScheme::OAuth2 { endpoint, .. } | AuthScheme::OAuth2Jwt { endpoint } => {
                write!(f, "exchanged at {}", endpoint.url())?;
                endpoint.scope.iter().try_for_each(|scope| write!(f, " for {scope}"))?;
                endpoint.subject.iter().try_for_each(|subject| write!(f, " as {subject:?}"))?;
                endpoint.parameters.iter().try_for_each(|(name, value)| write!(f, ", {name} = {value:?}"))
            }
        }?;
        f.write_str(")")
    }
}

/// Keys and their values as the inside of an inline table.
pub(crate) fn listed(entries: &[(&str, String)]) -> String {
    Vec::from_iter(entries.iter().map(|(key, value)| format!("{key} = {value}"))).join(", ")
}

/// How a secret is sent with a request. If the component sets the same header, its value is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthScheme {
    /// `Authorization: Bearer SECRET`
    Bearer,
    /// `Authorization: Token SECRET`
    Token,
    /// `Authorization: Basic ...`, with this user and the secret as password.
    Basic {
        /// The user's name, without a colon or control character.
        user: String,
    },
    /// The secret is the whole value of this header.
    Header {
        /// The header, in lower case.
        header: String,
    },
    /// The percent-encoded secret replaces [`PLACEHOLDER`] in the path.
    Path,
    /// The secret is the value of this query parameter, which the component must not send itself.
    Query {
        /// The parameter: letters, digits, `-`, `_` and `.`.
        parameter: String,
    },
    /// The secret is the value of this field of a form, which the component must not send itself.
    Form {
        /// The field: letters, digits, `-`, `_` and `.`.
        field: String,
    },
    /// The secret is the value of this field of the body, which must be a JSON object without it.
    Json {
        /// The name of a top-level field, or a JSON pointer.
        field: String,
    },
    /// OVH's signature over the method, URL, body and time of the request. The secret holds the application key, the
    /// application secret and the consumer key.
    Ovh,
    /// This header has the value `sha256=` plus the HMAC-SHA256 of the request's body with the secret, in lower-case
    /// hexadecimal.
    HmacSha256Header {
        /// The header, in lower case.
        header: String,
    },
    /// An HMAC of the parts of the request that a template names.
    Hmac(Box<Hmac>),
    /// A JWT that the secret signs.
    Jwt(Box<Jwt>),
    /// AWS Signature Version 4 in `Authorization`, over the method, path, query, body and time of the request. The
    /// secret is the secret access key.
    SigV4 {
        /// The access key's id.
        access_key_id: String,
        /// The service's region.
        region: String,
        /// The service's name in signatures.
        service: String,
    },
    /// `Authorization: Bearer` with an access token for client credentials (RFC 6749, section 4.4). The secret is the
    /// client secret.
    OAuth2 {
        /// Where the token comes from.
        endpoint: TokenEndpoint,
        /// The client's id.
        client_id: String,
        /// How the id and the secret are sent to the endpoint.
        client_auth: ClientAuth,
    },
    /// `Authorization: Bearer` with an access token for a signed JWT (RFC 7523). The secret is a service account's key.
    OAuth2Jwt {
        /// Where the token comes from.
        endpoint: TokenEndpoint,
    },
}

/// The server that issues access tokens. Only the handler host sends requests to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenEndpoint {
    /// Its URL.
    pub target: Target,
    /// The scopes to ask for, separated by spaces.
    pub scope: Option<String>,
    /// The `sub` claim of an assertion.
    pub subject: Option<String>,
    /// Further fields of the request for a token.
    pub parameters: BTreeMap<String, String>,
}

impl TokenEndpoint {
    /// Its URL without a default port, as servers compare it with a JWT's audience.
    pub fn url(&self) -> String {
        format!("{}{}", Origin::of(&self.target), self.target.path_and_query())
    }
}

/// How a client authenticates to a token endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// With `Authorization: Basic`.
    Basic,
    /// With fields of the form.
    Form,
}

impl ClientAuth {
    /// All methods.
    pub const ALL: [Self; 2] = [Self::Basic, Self::Form];

    /// The method as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Basic => "basic",
            Self::Form => "form",
        }
    }
}

impl AuthScheme {
    /// The schemes as the config writes them.
    pub const NAMES: [&'static str; 15] = [
        "bearer",
        "token",
        "basic",
        "header",
        "path",
        "query",
        "form",
        "json",
        "ovh",
        "hmac-sha256-header",
        "hmac",
        "jwt",
        "sigv4",
        "oauth2",
        "oauth2-jwt",
    ];

    /// The scheme as the config writes it.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Bearer => "bearer",
            Self::Token => "token",
            Self::Basic { .. } => "basic",
            Self::Header { .. } => "header",
            Self::Path => "path",
            Self::Query { .. } => "query",
            Self::Form { .. } => "form",
            Self::Json { .. } => "json",
            Self::Ovh => "ovh",
            Self::HmacSha256Header { .. } => "hmac-sha256-header",
            Self::Hmac(_) => "hmac",
            Self::Jwt(_) => "jwt",
            Self::SigV4 { .. } => "sigv4",
            Self::OAuth2 { .. } => "oauth2",
            Self::OAuth2Jwt { .. } => "oauth2-jwt",
        }
    }

    /// Where the secret is exchanged for an access token.
    pub const fn token_endpoint(&self) -> Option<&TokenEndpoint> {
        match self {
            Self::OAuth2 { endpoint, .. } | Self::OAuth2Jwt { endpoint } => Some(endpoint),
            _ => None,
        }
    }

    /// The header that it sets, in lower case.
    pub fn header(&self) -> Option<&str> {
        match self {
            Self::Bearer
            | Self::Token
            | Self::Basic { .. }
            | Self::SigV4 { .. }
            | Self::OAuth2 { .. }
            | Self::OAuth2Jwt { .. } => Some("authorization"),
            Self::Header { header } | Self::HmacSha256Header { header } => Some(header),
            Self::Hmac(hmac) => match &hmac.place {
                SignaturePlace::Header(header) => Some(header),
                SignaturePlace::Field(..) => None,
            },
            Self::Jwt(jwt) => Some(&jwt.header),
            Self::Ovh => Some("x-ovh-signature"),
            Self::Path | Self::Query { .. } | Self::Form { .. } | Self::Json { .. } => None,
        }
    }

    /// The query parameter or body field that it sets.
    pub fn field(&self) -> Option<(FieldPlace, &str)> {
        match self {
            Self::Query { parameter } => Some((FieldPlace::Query, parameter)),
            Self::Form { field } => Some((FieldPlace::Form, field)),
            Self::Json { field } => Some((FieldPlace::Json, field)),
            Self::Hmac(hmac) => match &hmac.place {
                SignaturePlace::Field(place, name) => Some((*place, name)),
                SignaturePlace::Header(_) => None,
            },
            _ => None,
        }
    }

    /// Whether both would use the same place of a request.
    pub fn collides_with(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Path, Self::Path))
            || self.header().zip(other.header()).is_some_and(|(a, b)| same_header(a, b))
            || self.field().zip(other.field()).is_some_and(|((_, a), (_, b))| fields_overlap(a, b))
    }

    /// Whether a reader of the request learns the secret, a part of it or a token for it, or could compute it. The
    /// signature of `hmac` counts as a token: if it does not cover the body, as with DingTalk, it fits other requests too.
    pub const fn discloses(&self) -> bool {
        !matches!(self, Self::HmacSha256Header { .. } | Self::SigV4 { .. })
    }
}

impl fmt::Display for AuthScheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Whether some servers take two header names for the same. Letter case never matters, and CGI programs cannot tell `_`
/// from `-`.
pub fn same_header(a: &str, b: &str) -> bool {
    let plain = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    a.bytes().map(plain).eq(b.bytes().map(plain))
}

/// The path and query of `target` with the placeholder replaced by `secret`. All characters but unreserved ones and
/// `:`, which Telegram's tokens have, are percent-encoded, so that the secret stays inside its segment. Placeholders in
/// the query stay.
///
/// # Errors
/// `Invalid` if the path does not have the placeholder exactly once.
pub fn path_with_secret(target: &Target, secret: &[u8]) -> Result<String, PolicyError> {
    let count = target.path().matches(CANONICAL_PLACEHOLDER).count();
    if count != 1 {
        return Err(PolicyError::invalid(format!(
            "the path has {PLACEHOLDER} {count} times, but its grant needs it exactly once"
        )));
    }
    let mut encoded = String::with_capacity(3 * secret.len());
    for byte in secret {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b':' => {
                encoded.push(char::from(*byte));
            }
            byte => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    // The first match is in the path, which comes before the query.
    Ok(target.path_and_query().replacen(CANONICAL_PLACEHOLDER, &encoded, 1))
}
