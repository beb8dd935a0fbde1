//! Whether a server that joins a site gets its visitors, and if not, which application it has.
//!
//! The other servers put each healthy `www` into the site's record, also if this server's config has no DNS handler. A server
//! that was given no name of the site may be a backend, whose port 80 has a default page. So it gets `www` only if the operator
//! says so.

use picored_core::types::name::AppName;

use super::Questions;
use super::plan::Plan;
use super::prompt::Question;
use crate::cli::common::arguments::UsageError;
use crate::cli::init::files::answers::{Answers, Check, WEBSITE_APP};

/// The application to which the recipes for nginx and HAProxy pass requests.
const BACKEND_APP: &str = "api";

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
            if self.args.app.is_some() {
                let why = "--app is for a backend, which has --seed and a check, but no DNS record";
                return Err(UsageError(why.to_owned()).into());
            }
            plan.answers.app = None;
            return Ok(());
        }
        if plan.answers.app.is_some() {
            return Ok(());
        }

        let gets_visitors = self.args.app.is_none() && self.gets_visitors()?;
        plan.answers.app = Some(if gets_visitors { WEBSITE_APP.to_owned() } else { self.backend_app(&plan.answers)? });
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
        Ok(!self.args.publish.is_empty() || self.ask.has_asked_pipe())
    }

    fn backend_app(&self, answers: &Answers) -> anyhow::Result<String> {
        let default = proposed_app(answers.check.as_ref());
        if self.args.app.is_none() && !self.ask.needs_confirmation() {
            self.ask.warn([format!(
                "this server is a backend with the application {default}, and stays out of the site's DNS record. To give \
                 it the website's visitors, pass --publish or --record. To name another application, pass --app"
            )])?;
            return Ok(default);
        }

        if self.args.app.is_none() {
            self.ask.say(&format!(
                "Servers with the same application share its requests. The recipes for nginx and HAProxy pass them to \
                 `{BACKEND_APP}`, so a database needs another name."
            ))?;
        }
        let question = Question {
            flag: "--app",
            text: "The name of this server's application",
            default: Some(default),
            given: self.args.app.clone(),
        };
        let read = |text: &str| match AppName::new(text) {
            Ok(name) if name.as_str() == WEBSITE_APP => {
                Err(format!("`{name}` gets the website's visitors: choose another name"))
            }
            Ok(name) => Ok(name.to_string()),
            Err(error) => Err(error.to_string()),
        };
        self.ask.ask(question, read, |_| Ok(()))
    }
}

/// A service that may not speak HTTP is named after its port. As [`BACKEND_APP`], a database would get the proxies' requests.
fn proposed_app(check: Option<&Check>) -> String {
    match check.filter(|check| !check.may_be_http()).and_then(Check::port) {
        Some(port) => format!("port-{port}"),
        None => BACKEND_APP.to_owned(),
    }
}
