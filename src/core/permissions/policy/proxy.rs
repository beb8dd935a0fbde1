//! The HTTP proxy that a grant names for its requests.
//!
//! The operator chooses it, never the handler. The proxy is not the target of a request, so it needs neither a grant
//! nor `allow_private`, and a handler cannot use it for anything else.

use std::fmt;
use std::str::FromStr;

use super::{GrantError, Host, Target, quoted, url_help};
use crate::types::name::SecretName;

/// A proxy: `http://host:port`, and how it lets this machine in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    host: Host,
    port: u16,
    login: Option<Login>,
}

/// `proxy_auth` of a grant: the user and the password that the proxy asks for. They go to the proxy alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// Has no colon and no control character.
    pub user: String,
    /// Which secret of `[secrets]` is the password.
    pub secret: SecretName,
}

impl Proxy {
    /// The proxy's name or address.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// The port to connect to, 1 to 65535.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// What it asks for, if anything.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    /// The same proxy, with this login.
    pub fn with_login(self, login: Option<Login>) -> Self {
        Self { login, ..self }
    }
}

/// As the config writes it, always with the port and never with the login.
impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}:{}", self.host, self.port)
    }
}

impl FromStr for Proxy {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        const FORM: &str = "write proxy = \"http://proxy.example.org:3128\"";
        if text.contains('@') {
            // The text has a password in it, so the message does not quote it.
            let help = "write proxy = \"http://proxy.example.org:3128\" and proxy_auth = { user = \"USER\", secret = \"NAME\" }, \
                        and add the source of NAME to [secrets]";
            return Err(GrantError::new("`proxy` has a user or a password: the config must not contain secrets", help));
        }
        let rest = text.get(..7).filter(|scheme| scheme.eq_ignore_ascii_case("http://")).map(|_| &text[7..]);
        let Some(authority) = rest.map(|rest| rest.strip_suffix('/').unwrap_or(rest)) else {
            return Err(GrantError::new(format!("`proxy` does not start with http:// in `{}`", quoted(text)), FORM));
        };
        if authority.contains(['/', '?', '#']) {
            return Err(GrantError::new(
                format!("`proxy` has more than a host and a port in `{}`", quoted(text)),
                FORM,
            ));
        }
        if let Some(help) = url_help(text) {
            return Err(GrantError::new(
                format!("`proxy` has an IPv6 address without brackets in `{}`", quoted(text)),
                help,
            ));
        }
        let target = Target::canonical(&format!("http://{authority}"));
        let target = target.map_err(|error| GrantError::new(error.reason, FORM))?;
        Ok(Self { host: target.host().clone(), port: target.port(), login: None })
    }
}
