//! How a DNS handler reaches its provider from this server, in a form that other nodes may see.
//!
//! A secret appears only as a short digest. Called by the driver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use picored_core::config::Handler;
use picored_core::permissions::policy::Grant;
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::name::SecretName;
use picored_core::types::role::{ProviderAccess, ProviderLocation};
use ring::digest::{Context, SHA256};

use super::{Host, Loaded};

impl Host {
    /// The fingerprints of the secrets in use. A secret's file is read again if it has changed.
    pub fn secret_fingerprints(&self) -> BTreeMap<SecretName, ShortDigest> {
        self.shared.secrets().fingerprints()
    }

    /// How `loaded` reaches its provider now. A secret's file is read again if it has changed.
    pub fn access(&self, loaded: &Loaded) -> ProviderAccess {
        let (Handler { http, dns, .. }, secrets) = (loaded.handler(), self.shared.secrets());
        let names: BTreeSet<_> =
            http.iter().flat_map(Grant::secrets).chain(dns.iter().flat_map(|it| &it.secret)).collect();
        let mut context = Context::new(&SHA256);
        names.iter().filter_map(|name| secrets.expose(name)).for_each(|value| context.update(&value));
        let token = context.finish().as_ref().first_chunk().map(|start| u32::from_be_bytes(*start));
        // A proxy's address says nothing about the provider behind it.
        let location = match http.iter().all(|grant| grant.proxy.is_none()) {
            true => *loaded.location.lock().unwrap_or_else(PoisonError::into_inner),
            false => ProviderLocation::Unknown,
        };
        ProviderAccess {
            token: token.filter(|_| !names.is_empty()),
            has_declared_reads: loaded.has_declared_reads(),
            location,
        }
    }
}
