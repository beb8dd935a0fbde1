//! Credentials that an operator has written into the config itself, instead of `[secrets]`: in a handler's settings, or in the
//! environment of a command. They are recognized by their names, and redacted from what people read.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

use picored_core::config::{Check, Config, Handler};
use picored_core::types::credential::is_credential;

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
        let checks =
            config.apps.iter().filter_map(|app| if let Check::Exec(it) = &app.check { Some(&it.env) } else { None });
        let variables = config.actions.values().map(|action| &action.env).chain(checks).flatten();
        let variables = variables.filter(|(name, value)| is_credential(name.as_bytes(), value.as_bytes()));
        Self::new(handlers.iter().flat_map(Handler::credentials).chain(variables.map(|(_, value)| value.as_str())))
    }

    fn new<'v>(values: impl Iterator<Item = &'v str>) -> Self {
        let mut written = Self::default();
        for value in values.filter(|value| LENGTHS.contains(&value.len())) {
            if value.len() < MIN_SECRET_BYTES {
                written.short.push(value.to_owned());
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

/// Redacts the credentials in the settings of `handler` from `text`. For the trial of a config that is not in force.
pub(crate) fn without_credentials(handler: &Handler, text: &str) -> String {
    let written = Written::new(handler.credentials());
    written.scrub_short(written.long.scrub(text)).into_owned()
}
