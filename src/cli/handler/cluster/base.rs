//! What a server reports about a handler, checked as far as the operator's own key and config allow.

use anyhow::{Context, bail, ensure};
use picored_core::config::{Config, Handler, Operator, Reviewed};
use picored_core::permissions::signature::OperatorKey;
use picored_core::permissions::wants::SharedOutput;
use picored_core::types::name::{ClusterName, HandlerName};

use crate::admin::RolloutBase;
use crate::operator::{Goal, SignedOrder, Target};

/// How far a reported sequence number may be ahead of this machine's clock, in milliseconds. A server that could choose
/// any number could hold back the signed order, and use it later to override newer ones.
const MAX_CLOCK_SKEW_MS: u64 = 5 * 60 * 1000;

/// The state that a new order starts from.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Base {
    /// The cluster's label.
    pub(super) cluster: String,
    /// What runs now.
    pub(super) current: Goal,
    /// What ran before, if it is kept.
    pub(super) previous: Option<Goal>,
    /// Whether a new version may inherit that as its fallback, because the present one is not proven.
    passes_fallback_on: bool,
    /// Whether that had the same settings as what runs now, and other code.
    had_only_other_code: bool,
    /// Whether a signature exists with which a server could bring another goal into force.
    pub(super) is_revocable: bool,
    /// Whether what runs now fails.
    pub(super) is_failing: bool,
    /// The goal of the newest order, if it failed and was rolled back.
    pub(super) failed: Option<Goal>,
    /// The section that runs now, signed or from the config.
    pub(super) section: Option<Handler>,
    /// The version that runs now.
    pub(super) version: Option<String>,
    /// Whether the goals and the section come from a verified order or from this machine's config.
    pub(super) is_trusted: bool,
    /// Whether the order in force needs another key than the operator's own. Signing it again then changes something.
    pub(super) has_other_signer: bool,
    /// What the server's config delegates. Each node enforces its own config, so a false report grants nothing.
    pub(super) delegated: Operator,
    /// The actions whose output the server shares with the handlers that may run them.
    pub(super) shared_output: SharedOutput,
    /// The size, origin and attributes of a component that waits for approval.
    pub(super) held_size: Option<u64>,
    pub(super) held_reference: Option<String>,
    pub(super) held_attributes: Option<Reviewed>,
    sequence: u64,
}

impl Base {
    pub(super) fn new(
        name: &HandlerName,
        reported: RolloutBase,
        own_key: &OperatorKey,
        config: Option<&Config>,
    ) -> anyhow::Result<Self> {
        let RolloutBase { cluster, sequence, is_rolled_back, held_size, held_reference, held_attributes, .. } =
            reported;
        ensure!(
            cluster.splitn(2, '/').all(|part| ClusterName::new(part).is_ok()),
            "the server reports no valid cluster"
        );
        if !reported.is_enabled {
            bail!(
                "the server accepts no signed changes: add [operator] with your public key in `keys` to each server's \
                 config, and run `picored reload`"
            );
        }
        ensure!(
            !reported.lacks_majority,
            "this server has no answers from a majority of its cluster, so nothing was signed: see `picored status`, \
             or run the command on another server"
        );
        let mut keys = vec![own_key.clone()];
        keys.extend(config.iter().flat_map(|config| config.operator.keys.iter().cloned()));
        let (mut current, mut previous, mut failed, mut is_trusted) = (Goal::Config, None, None, true);
        let mut has_other_signer = false;
        if let Some(signed) = reported.order.map(SignedOrder::try_from).transpose()? {
            let order = signed.unverified()?;
            ensure!(order.handler == *name, "the server reports an order for {} instead of {name}", order.handler);
            is_trusted = signed.verify_with(&keys, &cluster).is_ok();
            has_other_signer = signed.verify_with(&keys[..1], &cluster).is_err();
            (current, previous) = (normalized(order.goal)?, order.fallback.map(normalized).transpose()?);
            if is_rolled_back && let Some(fallback) = previous.take() {
                failed = Some(std::mem::replace(&mut current, fallback));
            }
        }
        // Only a server knows the grants that a short section has derived from a file or an artifact.
        // The config at the usual path is also read without its scripts.
        let is_partial = |own: &Handler| own.derived.deferred.is_some() || !own.args.is_complete();
        let config = config.filter(|it| !it.handlers.iter().any(|own| own.name == *name && is_partial(own)));
        let section = match (&current, config) {
            (Goal::Run(target), _) => Some(parse(&target.section)?),
            (Goal::Removed, _) => None,
            (Goal::Config, Some(config)) => {
                let own = config.handlers.iter().find(|handler| handler.name == *name);
                own.map(|handler| parse(&handler.to_section())).transpose()?
            }
            (Goal::Config, None) => {
                is_trusted &= reported.section.is_none();
                reported.section.as_deref().map(parse).transpose()?
            }
        };
        let earlier = match &previous {
            Some(Goal::Run(target)) => Some(&target.section),
            _ => reported.section.as_ref(),
        };
        let earlier = earlier.and_then(|section| parse(section).ok());
        let had_only_other_code = earlier.zip(section.as_ref()).is_some_and(|(old, new)| old.config == new.config)
            && previous.as_ref().is_some_and(|previous| has_other_code(previous, &current));
        let version = current.target().map(|target| target.version.clone()).or(reported.version);
        let delegated = Operator::parse_section(&reported.delegated).context("cannot read the server's [operator]")?;
        Ok(Self {
            is_revocable: reported.has_newer_order || previous.is_some() || failed.is_some(),
            passes_fallback_on: reported.passes_fallback_on,
            had_only_other_code,
            is_failing: reported.is_failing,
            shared_output: reported.shared_output,
            cluster,
            current,
            previous,
            failed,
            section,
            version,
            is_trusted,
            has_other_signer,
            delegated,
            held_size,
            held_reference,
            held_attributes,
            sequence,
        })
    }

    /// What a rollback of `next` goes back to: what runs now, unless that fails, or is only a step between two versions of
    /// the code that has not been proven.
    ///
    /// A change of settings is never skipped. Otherwise a crash of new code would send the alerts to last week's URL.
    pub(super) fn fallback(&self, next: &Goal) -> &Goal {
        let is_step = self.had_only_other_code && has_other_code(&self.current, next);
        let is_skipped = self.passes_fallback_on && (self.is_failing || is_step);
        self.previous.as_ref().filter(|_| is_skipped).unwrap_or(&self.current)
    }

    /// Whether the newest order had this section and component, and was rolled back.
    pub(super) fn has_failed(&self, goal: &Goal) -> bool {
        let both = self.failed.as_ref().and_then(Goal::target).zip(goal.target());
        both.is_some_and(|(failed, new)| (&failed.section, failed.digest) == (&new.section, new.digest))
    }

    /// The sequence number for an order that is signed at `now_ms`.
    pub(super) fn next_sequence(&self, now_ms: u64) -> anyhow::Result<u64> {
        let next = self.sequence.saturating_add(1);
        if next > now_ms.saturating_add(MAX_CLOCK_SKEW_MS) {
            bail!(
                "the server reports an order from the future: check this machine's clock. If the last order was signed \
                 with a wrong clock, add --sequence {next}"
            );
        }
        Ok(next.max(now_ms))
    }
}

fn has_other_code(old: &Goal, new: &Goal) -> bool {
    let code = |goal: &Goal| {
        let target = goal.target()?;
        let Handler { source, args, .. } = parse(&target.section).ok()?;
        Some((target.digest, target.version.clone(), source, args))
    };
    code(old) != code(new)
}

fn parse(section: &str) -> anyhow::Result<Handler> {
    Handler::parse_section(section).context("cannot read the handler's present section: is this picored older?")
}

/// Rewrites the section as it will be shown, so that no text is signed that the operator did not see.
fn normalized(goal: Goal) -> anyhow::Result<Goal> {
    Ok(match goal {
        Goal::Run(target) => Goal::Run(Target { section: parse(&target.section)?.to_section(), ..target }),
        other => other,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::operator::Order;
    use crate::operator::testing::TestKey;

    pub(in crate::cli::handler::cluster) fn goal(version: &str, lines: &str) -> Goal {
        let section =
            parse(&format!("[[handler]]\nname = \"dns\"\nsource = \"builtin:a\"\n{lines}")).unwrap().to_section();
        let (version, evidence) = (version.into(), Box::default());
        Goal::Run(Target { section, digest: None, size: 0, version, reference: None, evidence })
    }

    pub(in crate::cli::handler::cluster) fn order(goal: Goal, fallback: Option<Goal>) -> Order {
        Order { cluster: "shop".into(), handler: "dns".parse().unwrap(), sequence: 1000, goal, fallback }
    }

    /// Builds the base for an operator with the key `own`, from a server that reports `signed` and the fields in
    /// `json`.
    pub(in crate::cli::handler::cluster) fn base(
        own: &TestKey,
        signed: Option<SignedOrder>,
        json: &serde_json::Value,
    ) -> anyhow::Result<Base> {
        let cluster = "shop".into();
        let delegated = "[operator]".into();
        let order = signed.map(String::from);
        let usual = RolloutBase { cluster, delegated, order, is_enabled: true, sequence: 1000, ..Default::default() };
        let mut reported = serde_json::to_value(usual)?;
        reported.as_object_mut().unwrap().extend(json.as_object().unwrap().clone());
        Base::new(&"dns".parse()?, serde_json::from_value(reported)?, &own.public().parse()?, None)
    }

    #[test]
    fn only_a_verified_order_is_trusted() {
        let (own, order, none) = (TestKey::new(), order(goal("2", ""), Some(goal("1", ""))), serde_json::json!({}));
        assert!(base(&own, Some(own.sign(&order)), &none).unwrap().is_trusted);
        assert!(base(&own, None, &none).unwrap().is_trusted, "there is nothing to distrust");
        let widened = String::from(own.sign(&order)).replace("builtin:a", "builtin:b").try_into().unwrap();
        let of_staging = own.sign(&Order { cluster: "staging".into(), ..order.clone() });
        for signed in [widened, of_staging, TestKey::new().sign(&order)] {
            assert!(!base(&own, Some(signed), &none).unwrap().is_trusted);
        }
        let section = serde_json::json!({ "section": order.goal.target().unwrap().section });
        assert!(!base(&own, None, &section).unwrap().is_trusted);
        assert!(base(&own, None, &serde_json::json!({ "cluster": "shop\x1b[2K" })).is_err());
    }

    #[test]
    fn after_a_failure_the_fallback_is_current_and_nothing_is_previous() {
        let own = TestKey::new();
        let signed = own.sign(&order(goal("2", ""), Some(goal("1", ""))));
        let base = base(&own, Some(signed), &serde_json::json!({ "is_rolled_back": true })).unwrap();
        assert!(base.has_failed(&goal("2", "")) && !base.has_failed(&goal("2", "config = { url = \"fixed\" }")));
        assert_eq!((base.current, base.previous, base.failed), (goal("1", ""), None, Some(goal("2", ""))));
    }

    #[test]
    fn unproven_version_passes_its_fallback_on() {
        let own = TestKey::new();
        for (is_unproven, fallback) in [(true, "1"), (false, "2")] {
            let signed = own.sign(&order(goal("2", ""), Some(goal("1", ""))));
            let base = base(&own, Some(signed), &serde_json::json!({ "passes_fallback_on": is_unproven })).unwrap();
            assert_eq!(*base.fallback(&goal("3", "")), goal(fallback, ""));
        }
    }

    #[test]
    fn rollback_never_skips_a_change_of_settings_that_works() {
        let own = TestKey::new();
        let at = |version, url| goal(version, &format!("config = {{ url = '{url}' }}"));
        for (previous, current, next) in [
            (at("1", "old"), at("1", "new"), at("2", "new")),
            (at("1", "old"), at("2", "new"), at("3", "new")),
            (at("1", "old"), at("2", "old"), at("2", "new")),
        ] {
            let signed = own.sign(&order(current.clone(), Some(previous.clone())));
            for (is_failing, expected) in [(false, &current), (true, &previous)] {
                let reported = serde_json::json!({ "passes_fallback_on": true, "is_failing": is_failing });
                assert_eq!(base(&own, Some(signed.clone()), &reported).unwrap().fallback(&next), expected);
            }
        }
    }

    #[test]
    fn server_cannot_choose_a_sequence_number_from_the_future() {
        let next = |highest: u64| {
            let base = base(&TestKey::new(), None, &serde_json::json!({ "sequence": highest })).unwrap();
            base.next_sequence(5000).ok()
        };
        assert_eq!([0, 6000, 5000 + MAX_CLOCK_SKEW_MS, u64::MAX].map(next), [Some(5000), Some(6001), None, None]);
    }
}
