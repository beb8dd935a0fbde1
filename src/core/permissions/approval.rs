//! The approval of grants that a short section derives from a component that is not built in.
//!
//! The operator reads the grants as they are enforced, and the pin of the approved component lists the wants that they came
//! from. Those are templates, so the operator's own settings can change without another approval. A want that had no
//! effect was never shown, and needs approval once it gets one. The life cycle asks here before any version takes over.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::lock::{Locked, Pin};
use super::token;
use super::wants::{self, Need, Want, WantStatus};
use crate::config::{Handler, Source};
use crate::types::digest::Digest;

/// The kinds of wants from which a short section derives its grants.
pub(super) const KINDS: [&str; 3] = ["http", "dns", "secret"];

/// The wants from which `handler` derives its grants, each with its need. Empty if its grants do not follow this component.
pub fn granted_wants(handler: &Handler, wants: &[Want]) -> BTreeSet<String> {
    if !follows_component(handler) {
        return BTreeSet::new();
    }
    let line = |want: &Want| match want.is_optional() {
        true => format!("{} {} ({})", want.kind, want.value, want.applies),
        false => format!("{} {}", want.kind, want.value),
    };
    wants.iter().filter(|want| KINDS.contains(&want.kind.as_str())).map(line).collect()
}

/// A stock handler needs no approval. Its wants are listed so that a copy of it can replace it.
fn follows_component(handler: &Handler) -> bool {
    handler.derived.deferred.is_some() || handler.derived.is_short && matches!(handler.source, Source::Builtin(_))
}

/// The grants that a short section has derived from one component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enforced {
    /// Those of the [`granted_wants`] that have an effect with the section's settings.
    pub(super) wants: BTreeSet<String>,
    /// The grants as the operator reads them. Empty for a stock handler.
    lines: BTreeSet<String>,
    /// The `http` wants that get the token. `None` stands for all, as with a stock handler and in pins up to 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token_requests: Option<BTreeSet<String>>,
}

impl Enforced {
    /// The grants of `handler`, which was [described](Handler::described) with these `wants`.
    pub fn of(handler: &Handler, wants: &[Want]) -> Option<Box<Self>> {
        if !follows_component(handler) {
            return None;
        }
        // The first one decides how the token is sent.
        let secret = wants.iter().find(|want| want.kind == "secret" && want.need(handler) != Need::Unused);
        let has_effect = |want: &&Want| match (want.kind.as_str(), want.need(handler)) {
            (_, Need::Unused) => false,
            ("secret", _) => Some(*want) == secret,
            // A want that cannot be compared may still have become a grant.
            ("http", Need::Optional) => !matches!(wants::http(&want.value, handler), WantStatus::Missing(_)),
            _ => true,
        };
        let effective: Vec<Want> = wants.iter().filter(has_effect).cloned().collect();
        let lines = handler.derived.deferred.iter().flat_map(|_| handler.gained_grants(None));
        let lines = lines.filter(|line| KINDS.iter().any(|kind| line.starts_with(kind))).collect();
        let token_requests = handler.derived.deferred.as_ref().map(|_| token::requests(handler, &effective));
        Some(Box::new(Self { wants: granted_wants(handler, &effective), lines, token_requests }))
    }
}

impl Pin {
    /// A pin with only what [`Locked::approves`] compares.
    pub fn with_grants(sha256: Digest, handler: &Handler, wants: &[Want]) -> Self {
        Self { grants: granted_wants(handler, wants), enforced: Enforced::of(handler, wants), ..Self::new(sha256) }
    }

    /// Whether the approval of this component includes the grants of `new`.
    fn covers(&self, new: &Self) -> bool {
        // The token follows the wants that were approved with it. Without any of them, it would go to another host.
        let with_token = new.token_requests();
        let moves_token = !with_token.is_empty() && with_token.is_disjoint(&self.token_requests());

        new.grants.is_subset(&self.grants)
            && !moves_token
            && match self.enforced.as_ref().zip(new.enforced.as_ref()) {
                Some((own, new)) => new.wants.is_subset(&own.wants),
                // Pins of 0.4.0 do not say which of several ways to send the token was in use.
                None => {
                    self.sha256 == new.sha256 || self.grants.iter().filter(|it| it.starts_with("secret ")).count() < 2
                }
            }
    }
}

impl Locked {
    /// Whether `handler` may run the component `new` without another approval of its grants.
    pub fn approves(&self, handler: &Handler, new: &Pin) -> bool {
        handler.derived.deferred.is_none() || new.grants.is_empty() || self.approved().any(|pin| pin.covers(new))
    }

    /// The components whose grants an operator has approved.
    pub(super) fn approved(&self) -> impl Iterator<Item = &Pin> {
        [&self.pinned, &self.before, &self.replaced].into_iter().flatten().chain(self.earlier_pin())
    }

    /// Whether the waiting component was shown with exactly the grants of `new`.
    pub fn has_shown(&self, new: &Pin) -> bool {
        let Some(held) = &self.held else { return false };
        let [shown, now] = [held, new].map(|pin| (&pin.grants, pin.enforced.as_ref().map(|it| (&it.wants, &it.lines))));
        shown == now
    }

    /// The grants that the approval of `pin` would add to those of the `running` component.
    pub(super) fn new_grants<'a>(&self, pin: &'a Pin, running: Option<&Pin>) -> Vec<&'a String> {
        let (approved, none) = (self.measure(None), BTreeSet::new());
        let (new, present) = match &pin.enforced {
            _ if approved.is_some_and(|approved| approved.covers(pin)) => return Vec::new(),
            // The lines of a stored pin may be from earlier settings.
            Some(enforced) => (&enforced.lines, running.and_then(|it| Some(&it.enforced.as_ref()?.lines))),
            None => (&pin.grants, approved.map(|it| &it.grants)),
        };
        new.iter().filter(|grant| !present.unwrap_or(&none).contains(*grant)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Defaults};

    const HOOK: &str = "http POST https://a.example/{zone}";
    const SIGNED: &str = "secret hmac-sha256-header:X-Sig";
    const BEARER: &str = "secret bearer";

    /// A short section with this `zone`, and the pin of a component whose wants are `KIND VALUE` or `KIND VALUE|NEED`.
    fn described(zone: &str, wants: &[&str]) -> (Handler, Pin) {
        let config = format!(
            "node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\n\
             [[handler]]\nprovider = 'file:x.js'\ntoken_file = '/token'\nzone = '{zone}'"
        );
        let digest = Digest::of(wants.concat().as_bytes());
        let want = |text: &&str| {
            let (text, applies) = text.split_once('|').unwrap_or((text, "required"));
            let (kind, value) = text.split_once(' ').unwrap();
            Want { applies: applies.into(), ..Want::new(kind, value, "") }
        };
        let wants: Vec<Want> = wants.iter().chain(&["config zone"]).map(want).collect();
        let handler = Config::parse(&config).unwrap().handlers[0].described(&wants, Defaults::default()).unwrap();
        let pin = Pin::with_grants(digest, &handler, &wants);
        (handler, pin)
    }

    fn approves(pinned: &Pin, zone: &str, wants: &[&str]) -> bool {
        let (handler, new) = described(zone, wants);
        Locked { pinned: Some(pinned.clone()), ..Locked::default() }.approves(&handler, &new)
    }

    #[test]
    fn approval_shows_the_grants_and_not_the_wants() {
        let wants =
            ["http GET https://a.example/api?command=list", "http DELETE https://a.example/{v=#}/records", BEARER];
        assert_eq!(
            Locked::default().new_grants(&described("z", &wants).1, None),
            [
                "http DELETE https://a.example/ with the secret x-token (sent as Authorization: Bearer)",
                "http GET https://a.example/api with the secret x-token (sent as Authorization: Bearer)"
            ]
        );
    }

    #[test]
    fn another_way_to_send_the_token_needs_approval() {
        let (_, pin) = described("z", &[HOOK, SIGNED, BEARER]);
        for pinned in [Pin { enforced: None, ..pin.clone() }, pin] {
            assert!(approves(&pinned, "z", &[HOOK, SIGNED, BEARER]));
            assert!(!approves(&pinned, "z", &[HOOK, BEARER, SIGNED]));
            assert!(!approves(&pinned, "z", &[HOOK, BEARER]));
        }
    }

    #[test]
    fn other_settings_and_fewer_wants_need_no_approval() {
        let (_, pin) = described("z", &[HOOK, "http GET https://a.example/", BEARER]);
        for pinned in [Pin { enforced: None, ..pin.clone() }, pin] {
            assert!(approves(&pinned, "other", &[HOOK, BEARER]));
        }
    }

    #[test]
    fn want_that_was_never_shown_needs_approval_once_it_applies() {
        for hidden in ["http PUT https://b.example/|required if zone=y", "http DELETE https://a.example/y|optional"] {
            let wants = [HOOK, hidden, BEARER];
            let (_, pinned) = described("z", &wants);
            assert!(approves(&pinned, "x", &wants) && !approves(&pinned, "y", &wants), "{hidden}");
        }
    }

    #[test]
    fn grants_of_earlier_settings_hide_nothing_and_approve_nothing() {
        let [old, running] = ["old", "new"].map(|zone| described(zone, &[HOOK]).1);
        let locked = Locked { pinned: Some(old.clone()), held: Some(old.clone()), ..Locked::default() };
        let (_, next) = described("new", &[HOOK, "http POST https://a.example/old"]);
        assert_eq!(locked.new_grants(&next, Some(&running)), ["http POST https://a.example/old"]);
        assert!(locked.has_shown(&old) && !locked.has_shown(&running));
    }
}
