//! All that `init` is going to write, and the order of the questions that lead to it.
//!
//! A terminal is asked only what cannot be found out. A pipe answers four questions, whose order is released: the
//! server's name, its addresses, the seeds and the check.

use std::collections::BTreeSet;
use std::net::IpAddr;

use zeroize::Zeroizing;

use super::Questions;
use super::refusal::Refusal;
use crate::cli::init::files::answers::Answers;
use crate::cli::init::files::new_files::is_free;
use crate::cli::init::files::service::Service;
use crate::cli::init::probes::zone::{Additions, Zone};

/// The answers, with what they were derived from and what goes into other files than the config.
pub(crate) struct Plan {
    pub(crate) answers: Answers,
    /// The answer to `--record`, as it was typed.
    pub(crate) record: Option<String>,
    /// The full names in it. The handler may get others, which these lead to.
    pub(crate) names: Vec<String>,
    /// Why the handler gets other names.
    pub(crate) remarks: Vec<String>,
    /// Whether the operator has corrected the proposed names, so that none is added again.
    pub(crate) has_final_names: bool,
    /// What the provider has, if that was read.
    pub(crate) zone: Option<Zone>,
    /// The provider's token, if it was typed.
    pub(crate) token: Option<Zeroizing<String>>,
    pub(crate) chat_secret: Option<Zeroizing<String>>,
    pub(crate) service: Option<Service>,
    /// Whether visitors change data that only this server has.
    pub(crate) has_local_data: bool,
    /// Whether it refuses connections while its site fails, if the operator has chosen.
    pub(crate) refusal: Option<Refusal>,
}

impl Plan {
    /// The addresses that the names have today, as far as that is known.
    pub(crate) fn in_dns(&self) -> Vec<IpAddr> {
        let Some(zone) = &self.zone else { return Vec::new() };
        let all: BTreeSet<IpAddr> = self.names.iter().flat_map(|name| zone.resolve(name).0).copied().collect();
        all.into_iter().collect()
    }

    /// The names that picored will write.
    pub(crate) fn records(&self) -> &[String] {
        self.answers.dns.as_ref().map_or(&self.names, |dns| &dns.records)
    }

    /// Why picored could not write one of them.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.records().iter().find_map(|name| self.zone.as_ref()?.obstacle(name))
    }

    /// How long resolvers may keep the existing record, unless it is known to be new or behind a proxy.
    pub(crate) fn cache_warning(&self) -> Option<String> {
        let dns = self.answers.dns.as_ref()?;
        let Some(zone) = &self.zone else {
            // Later servers usually find the record that the first one wrote.
            return self.answers.seeds.is_empty().then(|| dns.cache_warning(None));
        };

        let mut cached = dns.clone();
        cached.records.retain(|name| !zone.proxied.contains(name) && !zone.resolve(name).0.is_empty());
        let ttl = cached.records.iter().filter_map(|name| zone.resolve(name).1).max();
        (!cached.records.is_empty()).then(|| cached.cache_warning(ttl))
    }
}

impl Questions<'_> {
    /// Goes through all questions once.
    pub(crate) fn plan(&self) -> anyhow::Result<Plan> {
        let service = self.service(true)?;
        let answers = self.name(&self.start()?)?;
        let record = self.record()?;
        let mut plan = Plan {
            answers: self.size(answers)?,
            names: self.full_names(record.as_deref()),
            record,
            remarks: Vec::new(),
            has_final_names: false,
            zone: None,
            token: None,
            chat_secret: None,
            service,
            has_local_data: false,
            refusal: None,
        };
        self.dns(&mut plan)?;

        if self.ask.talks() && self.tries() && self.has_site() {
            self.ask.say("looking for the site on this server ...")?;
        }
        let in_dns = plan.in_dns();
        plan.answers = self.publish(&plan.answers, &plan.names, &in_dns)?;

        // A copied key, or a site that runs elsewhere, suggests that this is not the first server.
        let is_elsewhere = !in_dns.is_empty() && !in_dns.iter().any(|it| plan.answers.publish.contains(it));
        let questions = if is_elsewhere || !is_free(&self.args.key) { self.asking() } else { *self };
        plan.answers = questions.seeds(&plan.answers)?;
        self.select_names(&mut plan);

        plan.answers = self.check(&plan.answers, &plan.names)?;
        self.warn_of_other_sites(&plan)?;
        self.lint_cluster(&plan.answers)?;
        plan.answers = self.witness(plan.answers)?;
        plan.answers.page = self.page(false)?;
        self.set_chat(&mut plan)?;
        self.set_visitors(&mut plan)?;
        plan.answers.port = self.port(&plan.answers)?;
        plan.has_local_data = self.has_local_data(&plan.answers)?;
        self.set_refusal(&mut plan)?;
        Ok(plan)
    }

    /// Gives the handler the names that suit the zone. Only a plan that the operator confirms gains a name.
    pub(crate) fn select_names(&self, plan: &mut Plan) {
        // A later server must come to the same names as the first one.
        let servers = if plan.answers.seeds.is_empty() { plan.answers.publish.clone() } else { plan.in_dns() };
        let additions = if !self.ask.needs_confirmation() || plan.has_final_names {
            Additions::None
        } else if self.args.record.is_empty() {
            Additions::TargetsAndTwins(&servers)
        } else {
            Additions::Targets
        };

        plan.remarks.clear();
        if let (Some(zone), Some(dns)) = (&plan.zone, &mut plan.answers.dns) {
            let selection = zone.select(&plan.names, additions);
            (dns.records, plan.remarks) = (selection.records, selection.remarks);
        }
    }

    pub(crate) fn set_chat(&self, plan: &mut Plan) -> anyhow::Result<()> {
        (plan.answers, plan.chat_secret) = self.chat(Answers { chat: None, ..plan.answers.clone() })?;
        self.ask.warn(plan.answers.chat.as_ref().and_then(|chat| chat.access().allowance()))
    }
}
