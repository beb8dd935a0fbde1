//! Reads and redacts the secrets in an action's `env` by the same rules as those of handlers.
//!
//! This runs in `picored apply` and `picored check`. The daemon may have no access to these secrets.

use std::collections::BTreeSet;

use picored_core::config::Config;
use picored_core::types::name::SecretName;

use super::egress::secrets::Secrets;
use crate::apply::ActionSecrets;

pub(crate) fn read_action_secrets(
    config: &Config,
    names: &BTreeSet<&SecretName>,
    arguments: &[String],
) -> Result<ActionSecrets, String> {
    let secrets = Secrets::read_named(&config.secrets, names.clone())
        .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
    let value = |name: &&SecretName| {
        let bytes = secrets.expose(name).expect("a valid config defines each secret that it uses");
        (SecretName::clone(name), String::from_utf8_lossy(&bytes).into_owned())
    };
    let values = names.iter().map(value).collect();
    let known = secrets.absent_from(&[arguments.join(" ").as_bytes(), arguments.concat().as_bytes()]);
    Ok(ActionSecrets { values, redact: Box::new(move |output| known.scrub_output(output)) })
}
