//! Credentials that an operator has written into the config itself, instead of `[secrets]`: in a handler's settings, or in the
//! arguments or the environment of a command. They are recognized by their names or their places in a connection string, and
//! redacted from what people read.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use picored_core::config::{Check, Config, Handler};
use picored_core::types::credential::{is_credential, is_short_key};
use picored_core::types::embedded_credentials::embedded_credentials;

use super::redact::Needles;
use super::{Known, MAX_SECRET_BYTES, MIN_SECRET_BYTES};

/// A shorter value is part of too many ordinary words.
const LENGTHS: RangeInclusive<usize> = 5..=MAX_SECRET_BYTES;

#[derive(Default)]
pub(super) struct Written {
    /// Those that are long enough to be found in any encoding.
    pub(super) long: Known,
    /// The others, which are only found as they are.
    short: Vec<String>,
}

impl Written {
    pub(super) fn of_config(config: &Config, handlers: &[Handler]) -> Self {
        let mut search = Search::default();
        search.public.push(config.node.name.to_string());
        for app in &config.apps {
            search.public.push(app.name.to_string());
            search.public.extend(config.published_names(app));
        }

        for handler in handlers {
            search.add_settings(handler);
        }
        for action in config.actions.values() {
            search.add_command(&action.command.arguments, &action.env);
        }
        for app in &config.apps {
            if let Check::Exec(check) = &app.check {
                search.add_command(&check.arguments, &check.env);
            }
        }
        Self::new(search.found)
    }

    fn new(values: BTreeSet<String>) -> Self {
        let mut written = Self::default();
        for value in values.into_iter().filter(|value| LENGTHS.contains(&value.len())) {
            if value.len() < MIN_SECRET_BYTES {
                written.short.push(value);
            } else {
                written.long.0.push(Arc::new(Needles::new(value.as_bytes())));
            }
        }
        written
    }

    pub(super) fn scrub_short<'t>(&self, mut text: Cow<'t, str>) -> Cow<'t, str> {
        for value in &self.short {
            if text.contains(value) {
                text = text.replace(value, "[secret]").into();
            }
        }
        text
    }
}

/// Collects the texts to redact.
#[derive(Default)]
struct Search {
    /// The names that the log and the reports about DNS must keep.
    public: Vec<String>,
    found: BTreeSet<String>,
}

impl Search {
    fn add_settings(&mut self, handler: &Handler) {
        self.found.extend(handler.credential_settings().map(|(_, value)| value.clone()));
        for value in handler.config.values() {
            self.add_embedded(value);
        }
    }

    fn add_command(&mut self, arguments: &[String], env: &BTreeMap<String, String>) {
        for (name, value) in env {
            if is_credential(name.as_bytes(), value.as_bytes()) {
                self.found.insert(value.clone());
            }
            if is_short_key(name, value) && !self.is_ordinary(value) {
                self.found.insert(value.clone());
            }
            self.add_embedded(value);
        }
        for argument in arguments {
            self.add_embedded(argument);
        }
    }

    fn add_embedded(&mut self, value: &str) {
        for credential in embedded_credentials(value) {
            // With the password `gitea`, the record gitea.example.org must keep its name. So the whole connection string is
            // redacted instead.
            if self.is_ordinary(credential) {
                self.found.insert(value.to_owned());
                continue;
            }

            self.found.insert(credential.to_owned());
            // A client prints the password of a URL as it has decoded it.
            self.found.extend(percent_decode_str(credential).decode_utf8().map(Cow::into_owned));
        }
    }

    /// Whether redacting `value` would garble other text.
    fn is_ordinary(&self, value: &str) -> bool {
        value.len() < *LENGTHS.start() || self.public.iter().any(|name| name.contains(value))
    }
}

/// Redacts the credentials in the settings of `handler` from `text`. For the trial of a config that is not in force.
pub(crate) fn without_credentials(handler: &Handler, text: &str) -> String {
    let mut search = Search::default();
    search.add_settings(handler);
    let written = Written::new(search.found);
    written.scrub_short(written.long.scrub(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::super::Secrets;
    use super::*;

    /// What remains of `printed` in the output of a check with these arguments and variables.
    fn shown(arguments: &str, env: &str, printed: &str) -> String {
        let config = Config::parse(&format!(
            "[node]\nname = 'web1'\nbind = '127.0.0.1:7946'\n[cluster]\nname = 'site'\n[[app]]\nname = 'gitea'\n\
             publish = ['192.0.2.1']\ncheck = {{ exec = ['/bin/true', {arguments}], env = {{ {env} }} }}"
        ));
        Secrets::read_for_daemon(&config.unwrap(), &[]).unwrap().scrub_output(printed)
    }

    #[test]
    fn credentials_of_a_command_are_redacted_from_its_output() {
        for (arguments, env, printed, expected) in [
            ("", "DSN = 'shop:Xr4nW8pL@tcp(db)/shop'", "no shop:Xr4nW8pL@tcp(db)", "no shop:[secret]@tcp(db)"),
            ("", "DSN = 'host=db password=Xr4nW8'", "Xr4nW8 is wrong", "[secret] is wrong"),
            ("", "URL = 'mysql://shop:Xr4%2FnW8pL@db'", "Xr4/nW8pL is wrong", "[secret] is wrong"),
            ("", "LICENSE_KEY = 'Xr4nW8pLq2Vz'", "Xr4nW8pLq2Vz has expired", "[secret] has expired"),
            ("'--password=Xr4nW8pL'", "", "bad option --password=Xr4nW8pL", "bad option --password=[secret]"),
        ] {
            assert_eq!(shown(arguments, env, printed), expected);
        }
    }

    #[test]
    fn short_or_public_password_is_redacted_only_with_its_connection_string() {
        for dsn in ["git:e@tcp(db)/git", "git:gitea@tcp(db)/git"] {
            let printed = format!("gitea gets no answer from {dsn}");
            assert_eq!(shown("", &format!("DSN = '{dsn}'"), &printed), "gitea gets no answer from [secret]");
        }
    }

    #[test]
    fn harmless_variables_stay() {
        let env = "SORT_KEY = 'title', SSH_KEY = '/etc/id_2', TOKEN_TTL = '86400', DB_HOST = 'db1.example.org'";
        let printed = "title /etc/id_2 86400 db1.example.org";
        assert_eq!(shown("", env, printed), printed);
    }
}
