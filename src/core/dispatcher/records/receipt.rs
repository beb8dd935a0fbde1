//! Receipts: after each run that writes a DNS record, the node that ran the handler gossips whom it has published.
//!
//! People see them in `picored status` and `picored why`. A node that drains waits until no receipt names it. Receipts
//! outlive the process, so they stand in for decisions that restarts have lost.

use std::collections::BTreeSet;

use super::{RecordStore, unusable};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::dispatcher::facts::Context;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Receipt;
use crate::types::delivery::Delivery;
use crate::types::event::{DeliveryId, RunEnd};

impl RecordStore {
    /// Prepares the receipt that is gossiped if a run that starts now succeeds.
    pub(crate) fn draft_receipt(&mut self, cx: Context<'_>, delivery: &Delivery) {
        let Context { known, facts, now } = cx;
        let Some(app) = &delivery.key.app else { return };
        let Some(handler) = known.handler(&delivery.key).filter(|it| known.mode(it).has_receipts() && !it.dry_run)
        else {
            return;
        };
        let handler = ShortDigest::of_name(&handler.name);
        let held = known.receipts.get(&(handler, app.clone()));

        // After a start, a run leaves the address of a server alone that may still return, and so succeeds even with a token
        // that cannot write. A receipt without that server would make the alerts call it out of DNS.
        let mut left_alone = held.map(|held| known.unseen_among(app, &held.published)).unwrap_or_default();
        left_alone.retain(|server| known.is_left_alone(app, server));

        let published: BTreeSet<_> = facts.governor.published(app).chain(left_alone.iter().copied()).cloned().collect();
        let claims = known.view.claims(app);
        let others = claims.keys().filter(|member| !published.contains(*member));
        let (published, failures) = Receipt::tell(published.iter(), others, facts.governor.failures(app, now.at));
        let revision = match held {
            Some(held) if !left_alone.is_empty() && held.published == published => held.revision.clone(),
            _ => rendezvous::revision(facts.governor.wanted(app).unwrap_or_default()),
        };
        let epoch = self.next_epoch(known, now, &(handler, app.clone()));
        let (app, node) = (app.clone(), known.settings.name.clone());
        let receipt = Receipt { handler, app, node, epoch, revision, published, failures };
        self.drafts.insert(delivery.id.clone(), receipt);
    }

    /// The receipt that was prepared for a run that has ended.
    pub(crate) fn take_draft(&mut self, id: &DeliveryId) -> Option<Receipt> {
        self.drafts.remove(id)
    }

    /// Gossips the receipt of a run that has succeeded, if it says anything new, the DNS record has changed, or it
    /// ends a failure. Otherwise the older one keeps its time.
    pub(crate) fn issue_receipt(&self, known: &Known, draft: Option<&Receipt>, end: &RunEnd, out: &mut Outbox) {
        let draft = draft.filter(|draft| unusable::has_published(draft, end)).cloned();
        let has_changed = matches!(end, RunEnd::Done { changed: true, .. });
        let held = |receipt: &Receipt| known.receipts.get(&receipt.scope());
        let has_failed = |scope| self.reports.get(&scope).is_some_and(|runs| runs.failure(known, &scope).is_some());
        let is_new = |receipt: &Receipt| {
            has_changed || has_failed(receipt.scope()) || held(receipt).is_none_or(|held| !receipt.says_the_same(held))
        };
        if let Some(receipt) = draft.filter(is_new) {
            // The receipt decides which unusable members are passed over.
            let has_unusable = self.reports.get(&receipt.scope()).is_some_and(|runs| !runs.unusable.is_empty());
            out.push(Effect::Receipt(receipt));
            if has_unusable {
                out.push(Effect::Govern);
            }
        }
    }
}
