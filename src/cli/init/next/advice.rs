//! What a site needs besides its config: shared data, renewals of its certificate, retries, and a heartbeat.
//!
//! Each of these depends on the site's own software. So `init` names the page of the manual, and changes nothing itself.

use super::steps::Step;
use crate::cli::init::files::answers::{Answers, Check};
use crate::cli::init::files::chat::ChatService;
use crate::cli::init::questions::plan::Plan;
use crate::diagnostics::config_lint::pager;

/// The step for a site whose data is on one server.
pub(super) fn standby() -> Step {
    Step::new(
        "A second copy of this site in DNS would lose writes. So before the second server joins, make it a standby:",
    )
    .command("picored help standby")
}

/// The step for a site that may have a certificate from a public authority.
pub(super) fn certificates(answers: &Answers) -> Option<Step> {
    let subject = match &answers.check {
        Some(Check::Site(check)) if check.skips_verification => return None,
        Some(check) if check.is_https() => "Certificate renewals",
        // A check of the application's own port says nothing about the web server in front of it.
        Some(Check::Given(_)) if answers.dns.is_some() => "If the site has HTTPS, certificate renewals",
        _ => return None,
    };

    let text = format!(
        "{subject} now fail when their challenge reaches another server. Unless you use a DNS challenge, follow this \
         recipe on every server:"
    );
    Some(Step::new(text).command("picored help certificates"))
}

/// The advice that is no step of the setup.
pub(super) fn for_site(plan: &Plan) -> Vec<Step> {
    let answers = &plan.answers;
    let has_local_data = plan.has_local_data;

    let mut advice = Vec::new();
    if plan.can_refuse() && plan.refusal.is_none() {
        advice.push(Step::new(
            "Visitors leave a failed server minutes sooner if it refuses their connections. To turn that on, see \
             `picored help refuse`. `init` does it with --refuse-connections.",
        ));
    }
    if has_local_data {
        advice.push(Step::new(
            "You switch to a standby by hand. An automatic failover needs a database that all servers share, shared \
             storage for uploads, and for HTTPS `picored help certificates`.",
        ));
        advice.push(Step::new(
            "Until you switch, the standby can keep a blog, a wiki or documentation readable, but no site behind a login: \
             see `picored help readable`.",
        ));
    }
    if answers.chat.as_ref().is_some_and(|chat| matches!(chat.service, ChatService::PagerDuty)) {
        advice.push(Step::new(format!("Your {}.", pager::ADVICE)));
    }

    // The rest concerns the whole cluster, so only the first server shows it.
    if !answers.seeds.is_empty() {
        return advice;
    }

    if answers.dns.is_some() && !has_local_data {
        advice.push(Step::new(
            "From now on, deploy to each server by its address. The site's name leads to any of them, so rsync or ssh to \
             that name updates only one, and picored does not notice.",
        ));
    }
    // A request that is retried on a standby would read or change the wrong copy of the data.
    if answers.dns.is_some() && answers.check.is_some() && !has_local_data && plan.refused_ports().is_none() {
        advice.push(Step::new("To lose fewer visits, let nginx retry on another server: `picored help backups`."));
    }
    if answers.expect == Some(3) {
        advice.push(Step::new(
            "Put the three servers in three places. If two fail together, the third has no majority, and both stay in \
             DNS. With only two places, see `picored help setups.three-servers`.",
        ));
    }
    if answers.dns.is_some() || answers.chat.is_some() {
        advice.push(Step::new(
            "If picored dies on all servers, only an outside monitor can tell you: `picored help heartbeat`.",
        ));
    }
    advice
}
