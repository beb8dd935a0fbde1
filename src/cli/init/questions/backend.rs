//! Whether a server that joins a site gets its visitors.
//!
//! The other servers put each healthy `www` into the site's record, also if this server's config has no DNS handler. A server
//! that was given no name of the site may be a backend, whose port 80 has a default page. So it gets `www` only if the operator
//! says so.

use super::Questions;
use super::plan::Plan;
use crate::cli::init::files::answers::{Answers, BACKEND_APP, Check};

impl Plan {
    /// Whether this server joins others with a check, and nothing shows that it has their website.
    pub(super) fn may_be_backend(&self) -> bool {
        let Answers { seeds, check, .. } = &self.answers;
        !seeds.is_empty() && matches!(check, Some(Check::Given(_))) && self.records().is_empty()
    }
}

impl Questions<'_> {
    /// Brings the choice up to date with the rest of the plan.
    pub(super) fn set_visitors(&self, plan: &mut Plan) -> anyhow::Result<()> {
        if !plan.may_be_backend() {
            plan.answers.gets_visitors = None;
        } else if plan.answers.gets_visitors.is_none() {
            plan.answers.gets_visitors = Some(self.gets_visitors()?);
        }
        Ok(())
    }

    fn gets_visitors(&self) -> anyhow::Result<bool> {
        if self.ask.needs_confirmation() {
            self.ask.say(
                "With yes, the other servers add this one to the site's DNS record while its check passes. With no, it is a \
                 backend, which gets requests only from your proxies.",
            )?;
            return self.ask.decide("--record", "Should this server get the website's visitors? (yes or no)");
        }

        // A pipe has answered the question for the addresses that visitors use.
        if !self.args.publish.is_empty() || self.ask.has_asked_pipe() {
            return Ok(true);
        }

        self.ask.warn([format!(
            "this server is a backend with the application {BACKEND_APP}, and stays out of the site's DNS record. To give \
             it the website's visitors, pass --publish or --record"
        )])?;
        Ok(false)
    }
}
