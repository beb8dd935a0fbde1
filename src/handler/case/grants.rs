//! The section with which a case runs. It grants what the component asks for, so that its author learns what `describe` lacks.

use std::collections::BTreeSet;
use std::str::FromStr;

use picored_core::config::Handler;
use picored_core::permissions::policy::{DnsGrant, Grant, HostHeader, Target};
use picored_core::permissions::wants::{self, Named};

use super::Case;

impl Case {
    /// The section that replaces `original` for a component that has these wants, each a kind and a value.
    pub(crate) fn section(&self, original: &Handler, wants: &[(&str, &str)]) -> Handler {
        let wanted = |of: &str| Vec::from_iter(wants.iter().filter(|(kind, _)| *kind == of).map(|(_, value)| *value));
        let mut section = Handler {
            config: self.config.clone(),
            timeout: self.timeout.unwrap_or(original.timeout),
            memory_limit: self.memory_limit.or(original.memory_limit),
            args: if self.args.is_empty() { &original.args } else { &self.args }.clone(),
            ..original.clone()
        };
        section.http = self.http_grants(&section, &wanted("http"));

        let dns = wanted("dns").into_iter().filter_map(|value| DnsGrant::wanted(value, &self.config).ok());
        section.dns = dns.chain(self.dns_grants.iter().cloned()).collect();
        section.values = self.values.keys().cloned().collect();

        let files = self.files.iter().map(|file| &file.name);
        section.files = granted_names(Named::File, self, &wanted("file"), &self.granted_files, files);
        let actions = self.actions.iter().map(|action| &action.name);
        section.actions = granted_names(Named::Action, self, &wanted("action"), &self.granted_actions, actions);
        section
    }

    fn http_grants(&self, section: &Handler, wanted: &[&str]) -> Vec<Grant> {
        let requests: Vec<Target> = self.http.iter().map(|exchange| exchange.target.clone()).collect();
        // A want that is malformed, or that needs a value which this config lacks, grants nothing.
        let wanted = wanted.iter().filter_map(|value| wants::granted(value, section, &requests).ok());
        // As in a section with `provider`.
        let wanted = wanted.map(|grant| Grant { allow_encoded_slash: true, ..grant });

        // A case grants the `Host` headers that it expects.
        let headers = self.http.iter().flat_map(|exchange| &exchange.headers).filter(|(name, _)| name == "host");
        let hosts: Vec<HostHeader> = headers.filter_map(|(_, value)| value.parse().ok()).collect();
        wanted.chain(self.grants.iter().cloned()).map(|grant| Grant { host_headers: hosts.clone(), ..grant }).collect()
    }
}

/// The files or actions that a case grants: those that it lists, and those that the component asks for. If the
/// component leaves the name to the operator, the `expected` ones are granted as well.
fn granted_names<'c, N: FromStr + Ord + Clone + 'c>(
    named: Named,
    case: &Case,
    wants: &[&str],
    listed: &[N],
    expected: impl Iterator<Item = &'c N> + Clone,
) -> Vec<N> {
    let mut names: BTreeSet<N> = listed.iter().cloned().collect();
    for value in wants {
        match named.wanted(value, &case.config) {
            Ok(Some(name)) => names.extend(name.parse().ok()),
            Ok(None) => names.extend(expected.clone().cloned()),
            Err(_) => {}
        }
    }
    names.into_iter().collect()
}
